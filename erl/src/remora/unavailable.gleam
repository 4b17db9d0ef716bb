//// Why the companion did not do what it was asked: the same for every module.
////
//// Functions that can fail for no other reason return it as it is, for example
//// `cluster.nodes`. The errors of the others hold it in a constructor whose name
//// ends with `Unavailable`, so one function can decide for all of them.
////
//// After `NotRunning`, it is safe to repeat a remote call or a membership
//// event. A request that sets a state, such as a drain or a change of voters,
//// may have taken effect before the companion ended, so its repeat can find
//// the work done.
////
//// ```gleam
//// import remora/groups
//// import remora/unavailable.{type Unavailable, NotRunning, Timeout}
////
//// let may_try_again = fn(why: Unavailable) {
////   case why {
////     NotRunning -> True
////     // The request may have taken effect.
////     Timeout -> False
////   }
//// }
//// let assert True = case groups.members("printers") {
////   Ok(_members) -> True
////   Error(groups.Unavailable(why)) -> may_try_again(why)
////   Error(_other) -> False
//// }
//// ```

/// Why the companion did not do what it was asked.
pub type Unavailable {
  /// Remora is not started, or the call needs the companion (status, connecting)
  /// and it is restarting. `remora.CompanionUp` reports its return. A remote call
  /// with this error was never sent; one that may have run has another error.
  NotRunning
  /// The companion did not answer in time. It may have done what it was asked.
  /// For a write, it can also mean that the companion was not back in time.
  Timeout
}

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/unavailable
///
/// let assert "remora is not running; start it, or retry after its restart" =
///   unavailable.describe(unavailable.NotRunning)
/// ```
pub fn describe(why: Unavailable) -> String {
  case why {
    NotRunning -> "remora is not running; start it, or retry after its restart"
    Timeout ->
      "the request to the companion timed out; it may still take effect"
  }
}
