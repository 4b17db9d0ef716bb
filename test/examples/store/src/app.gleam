//// Supervises and calls the service of store.cpp. The module `store` is the
//// output of `build/store --describe gleam`.

import gleam/bit_array
import gleam/dict
import gleam/int
import gleam/io
import gleam/option.{Some}
import gleam/otp/static_supervisor as supervisor
import remora/native
import store.{ValueInt, ValueNil, ValueString, ZipOptions}

pub fn main() {
  let service = native.new("store", "build/store")
  let assert Ok(_) =
    supervisor.new(supervisor.OneForOne)
    |> supervisor.add(native.supervised(service))
    |> supervisor.start

  let assert Ok([]) = store.query(service, "create table t(id, name, note)", [])
  let ada = [ValueInt(1), ValueString("Ada"), ValueNil]
  let assert Ok([]) = store.query(service, "insert into t values(?, ?, ?)", ada)
  let assert Ok([row]) = store.query(service, "select * from t", [])
  let assert Ok(ValueString(name)) = dict.get(row, "name")
  io.println("name: " <> name)

  let assert Error(error) = store.query(service, "select * from missing", [])
  io.println(native.describe_call_error(error))

  let assert Ok(zipped) = store.zip(service, <<0:80_000>>, ZipOptions(Some(9)))
  io.println("zipped: " <> int.to_string(bit_array.byte_size(zipped)))
}
