//// The settings: their bounds, and that each is what it was set to.

import remora/settings

pub fn bounds_of_the_message_size_test() {
  let assert Error(settings.OutOfRange(0, 1, highest)) =
    settings.set_max_message_size(0)
  let assert Ok(Nil) = settings.set_max_message_size(highest)
  let assert Error(settings.OutOfRange(_, 1, _)) =
    settings.set_max_message_size(highest + 1)
  let assert True = settings.max_message_size() == highest
  let assert Ok(Nil) = settings.set_max_message_size(10_485_760)
}

pub fn bounds_of_the_atom_budget_test() {
  let before = settings.max_new_atoms()
  let assert Error(settings.OutOfRange(-1, 0, highest)) =
    settings.set_max_new_atoms(-1)
  let assert Error(_) = settings.set_max_new_atoms(highest + 1)
  let assert True = settings.max_new_atoms() == before
}

// One of the two is enough.
pub fn atoms_are_allowed_by_one_call_test() {
  settings.set_allow_atom_creation(False)
  let assert Ok(Nil) = settings.set_max_new_atoms(7)
  let assert True = settings.allows_atom_creation()
  let assert Ok(Nil) = settings.set_max_new_atoms(0)
  settings.set_allow_atom_creation(True)
  let assert 10_000 = settings.max_new_atoms()
  settings.set_allow_atom_creation(False)
}
