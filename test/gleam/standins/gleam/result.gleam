pub fn map(over result: Result(a, e), with fun: fn(a) -> b) -> Result(b, e) {
  case result {
    Ok(x) -> Ok(fun(x))
    Error(e) -> Error(e)
  }
}

pub fn map_error(
  over result: Result(a, e),
  with fun: fn(e) -> f,
) -> Result(a, f) {
  case result {
    Ok(x) -> Ok(x)
    Error(e) -> Error(fun(e))
  }
}

pub fn try(
  result: Result(a, e),
  apply fun: fn(a) -> Result(b, e),
) -> Result(b, e) {
  case result {
    Ok(x) -> fun(x)
    Error(e) -> Error(e)
  }
}

pub fn unwrap(result: Result(a, e), or default: a) -> a {
  case result {
    Ok(x) -> x
    Error(_) -> default
  }
}

pub fn replace(result: Result(a, e), value: b) -> Result(b, e) {
  map(result, fn(_) { value })
}

pub fn replace_error(result: Result(a, e), error: f) -> Result(a, f) {
  map_error(result, fn(_) { error })
}

pub fn is_ok(result: Result(a, e)) -> Bool {
  case result {
    Ok(_) -> True
    Error(_) -> False
  }
}

pub fn is_error(result: Result(a, e)) -> Bool {
  case result {
    Ok(_) -> False
    Error(_) -> True
  }
}

pub fn flatten(result: Result(Result(a, e), e)) -> Result(a, e) {
  try(result, fn(inner) { inner })
}

pub fn try_recover(
  result: Result(a, e),
  with recover: fn(e) -> Result(a, f),
) -> Result(a, f) {
  case result {
    Error(why) -> recover(why)
    Ok(value) -> Ok(value)
  }
}
