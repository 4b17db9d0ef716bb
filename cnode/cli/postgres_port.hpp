// The port program behind remora_postgres.erl. It is a process of its own, so it needs no node name, and large states delay
// nothing in a companion. Each packet has four bytes of length, and a term:
//
//   {Tag, Url, {Sql, [Parameter], SilenceMs}}   ->  {Tag, {ok, [Text]} | {error, Text, Sqlstate}}
//   {Tag, Url, check}                           ->  {Tag, ok | {error, Text}}
//   {Tag, Url, ping}                            ->  {Tag, ok}
#pragma once

namespace remora::cli {

int serve_postgres_port(); // It ends with its standard input.

} // namespace remora::cli
