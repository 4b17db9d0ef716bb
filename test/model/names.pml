/* names.pml: whatever ends or replaces a registration reaches every node that the registration reached
 * (cnode/global/coverage.hpp, cnode/global/recall.hpp and erl/src/global/remora_global_recall.erl).
 *
 * A VM writes one name, itself or through its companion. Each of the two can lose a peer that the other keeps. A row is the
 * number of its holder. Writes and joins hold the lock, so each is one step. The VM's recall does not, and two things are
 * assumed for it: it ends before the next join, and a peer that dials the VM connects before the companion loses that peer.
 *
 * Asserted: a join never meets the row of a former holder. run.sh takes the rules out one by one.
 */

#define PEERS 2
#define HOLDERS 3

byte holder, holders, row[PEERS];
bool is_by_companion;
bool vm_has[PEERS] = true, companion_has[PEERS] = true, is_connected[PEERS] = true;

#ifdef BREAK_COVERAGE
#define IS_COVERED true
#else
#define IS_COVERED ((companion_has[0] || !vm_has[0]) && (companion_has[1] || !vm_has[1]))
#endif
#ifdef BREAK_COMPANION_RECALL
#define COMPANION_RECALLS false
#else
#define COMPANION_RECALLS (is_by_companion && companion_has[i] && !vm_has[i])
#endif
#ifdef BREAK_VM_RECALL
#define VM_RECALLS false
#else
#define VM_RECALLS (is_connected[i] && !vm_has[i] && row[i] == holder)
#endif

inline write(by_companion, successor) {
  for (i : 0 .. PEERS - 1) {
    if
    :: (by_companion -> companion_has[i] : vm_has[i]) -> row[i] = successor
    :: else -> row[i] = (COMPANION_RECALLS || VM_RECALLS -> 0 : row[i])
    fi
  }
  holder = successor;
  is_by_companion = by_companion
}

active [PEERS] proctype peer() {
end:
  do
  :: d_step { vm_has[_pid] = false; is_connected[_pid] = false; row[_pid] = 0 }
  :: d_step { row[_pid] == 0 || is_connected[_pid] -> companion_has[_pid] = false }
  :: companion_has[_pid] = true
  :: is_connected[_pid] = true

  /* It joins the VM. */
  :: d_step { is_connected[_pid] && !vm_has[_pid] ->
       assert(row[_pid] == 0 || row[_pid] == holder);
       row[_pid] = holder; vm_has[_pid] = true; companion_has[_pid] = true }
  /* It joins the other peer, which introduces it to its own members. */
  :: d_step { row[1 - _pid] != 0 ->
       assert(row[1 - _pid] == holder);
       row[_pid] = row[1 - _pid];
       vm_has[_pid] = vm_has[_pid] || vm_has[1 - _pid];
       companion_has[_pid] = companion_has[_pid] || companion_has[1 - _pid];
       is_connected[_pid] = is_connected[_pid] || vm_has[_pid] || !companion_has[_pid] }
  od
}

active proctype vm() {
  byte i;
end:
  do
  :: atomic { holders < HOLDERS -> holders++; write(false, holders) }
  :: atomic { holders < HOLDERS && IS_COVERED -> holders++; write(true, holders) }
  :: atomic { holder != 0 -> write(false, 0) }
  :: atomic { holder != 0 && IS_COVERED -> write(true, 0) }
  od
}
