/* extension.pml: a leader extends a lease beyond the time that a new leader waits by default (cnode/raft/extension.cpp).
 *
 * The election is taken as given (election.pml): any majority can choose any of its members, and the last leader has stopped
 * granting by then. Voters restart, and change one at a time.
 * Each time is the number of ticks that are left.
 *
 * Asserted: a new leader waits until the lease has ended. run.sh takes the rules out one by one.
 */

#define SHORT 1
#define LONG 3
#define HAS(set, n) (((set) >> (n)) & 1)
#define COUNT(set) (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) + HAS(set, 3))
#define IS_QUORUM(set, of) (2 * COUNT((set) & (of)) > COUNT(of))
#define LESS(t) t = (t > 0 -> t - 1 : 0)
#define RAISE(t, to) t = (t > (to) -> t : (to))

byte voters = 7, leader = 0, lease, horizon[4];
byte informed = 1; /* These nodes have confirmed the leader's present horizon. */

inline elect(candidate, set) {
  for (i : 0 .. 3) {
#ifndef BREAK_VOTE
    RAISE(horizon[candidate], HAS(set, i) * horizon[i]);
#endif
    skip
  }
  assert(lease <= SHORT || lease <= horizon[candidate]);
  leader = candidate; informed = 1 << candidate
}

active proctype cluster() {
  byte n, set, i;
end:
  do
  :: atomic {
       select (n : 0 .. 3);
       if
       :: LESS(lease); LESS(horizon[0]); LESS(horizon[1]); LESS(horizon[2]); LESS(horizon[3])
       :: horizon[leader] = LONG; informed = 1 << leader
       :: RAISE(horizon[n], horizon[leader]); informed = informed | (1 << n)
       :: RAISE(lease, SHORT)
#ifdef BREAK_MAJORITY
       :: RAISE(lease, horizon[leader])
#else
       :: IS_QUORUM(informed, voters) -> RAISE(lease, horizon[leader])
#endif
       /* A restart. The disk says only whether there was a horizon. */
#ifdef BREAK_DISK
       :: n != leader -> horizon[n] = 0
#else
       :: n != leader && horizon[n] > 0 -> horizon[n] = LONG
#endif
       :: (n != leader
#ifndef BREAK_CHANGE
          && (horizon[leader] == 0 || IS_QUORUM(informed, voters ^ (1 << n)))
#endif
          ) -> voters = voters ^ (1 << n)
       :: select (set : 1 .. 15);
          if
          :: HAS(set & voters, n) && IS_QUORUM(set, voters) -> elect(n, set)
          :: else
          fi
       fi;
       n = 0; set = 0; i = 0 }
  od
}
