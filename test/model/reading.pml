/* reading.pml: a node renews its session by reading the Kubernetes Lease (cnode/raft/leased.cpp).
 *
 * Reads and writes take any time, and may be lost. The holder may list the session as silent at any moment, and another node
 * may take the Lease over at any moment. Each time is the number of ticks that are left.
 *
 * Asserted: nobody else gets the node's names while its session lasts. run.sh takes the rules out one by one.
 */

#define LEASE 3
#define LESS(t) t = (t > 0 -> t - 1 : 0)

mtype = { idle, sent, served };

bool is_listed, is_taken_over;          /* These are in the Lease. */
byte session = LEASE, read_lease;       /* These are the node's. */
mtype read = idle, write = idle;
bool read_allows, write_lists;
byte desk = LEASE, successor_waits;     /* These are the leaders'. */
bool is_silent, is_revoked, is_over, is_given;

active proctype cluster() {
end:
  do
  :: d_step { LESS(session); LESS(read_lease); LESS(desk); LESS(successor_waits) }
  :: assert(!is_given || session == 0)

  /* A heartbeat renews it. */
  :: d_step { session > 0 && !is_over && !is_taken_over ->
       session = LEASE; desk = LEASE; is_silent = false;
#ifndef BREAK_RETURN
       is_revoked = false
#endif
     }
  :: d_step { !is_over -> is_silent = true }

  :: d_step { read == idle -> read = sent; read_lease = LEASE }
  :: d_step { read == sent -> read = served;
#ifdef BREAK_TERM
       read_allows = !is_listed
#else
       read_allows = !is_listed && !is_taken_over
#endif
     }
  :: d_step { read == served -> read = idle;
#ifdef BREAK_COUNT_FROM_READ
       read_lease = LEASE;
#endif
#ifndef BREAK_REVIVE
       read_allows = read_allows && session > 0;
#endif
       session = (read_allows && read_lease > session -> read_lease : session) }
  :: read = idle

  :: d_step { write == idle -> write = sent; write_lists = is_silent }
  :: d_step { write == sent && !is_taken_over -> write = served; is_listed = write_lists }
#ifdef BREAK_CONFIRM
  :: d_step { write != idle && write_lists && is_silent && !is_revoked ->
#else
  :: d_step { write == served && write_lists && is_silent && !is_revoked ->
#endif
       is_revoked = true;
#ifndef BREAK_WAIT
       desk = LEASE
#endif
     }
  :: write = idle
  /* A session that is over leaves the list. */
  :: d_step { is_revoked && desk == 0 -> is_over = true; is_silent = false; is_given = true }

  :: d_step { !is_taken_over -> is_taken_over = true; successor_waits = LEASE }
  :: d_step { is_taken_over && successor_waits == 0 -> is_given = true }
  od
}
