/* alone.pml: a node that is alone keeps its name through a stall, while a second node may join at any time. It stands for a
 * singleton (remora_turn) and for a shard (remora_entity_tenure) alike.
 *
 * The companion tells its VM when it is no longer alone. That news, and each answer, may be late. The VM may pause, and looks at its
 * clock first when it resumes. The companion may stall, exit or be killed as hung; a successor then waits for one lease.
 * Time is one bit for each lease: when a lease ends, so do all that began before it.
 *
 * Asserted: the two VMs never both run processes, and a node that stays alone with its companion never loses them. run.sh takes
 * the rules out one by one (-DBREAK_...) and expects spin to find each one missing.
 */

#ifdef BREAK_KEEP
#define KEEPS false
#else
#define KEEPS (lives && is_alone)
#endif
#ifdef BREAK_READ
#define HAS_READ true
#else
#define HAS_READ (lives && !news)
#endif

mtype = { running, suspended, gone, idle, asked, yes, no };

/* The companion. */
bool lives = true, is_alone = true, holds = true, promised = true, waits, wait_covers_last;
/* In flight. */
bool news, answer_lease;
mtype line = idle;
/* The VM. */
mtype processes = running;
bool is_paused, believes_alone = true, lease = true, last_lease, found_hung;
bool second_runs;

/* remora_turn:check_suspension/2 and check_time/2 */
inline look_at_clock() {
  if
  :: is_paused || processes == gone
  :: else ->
     if
     :: lease || last_lease -> processes = running
#if defined(BREAK_SUSPEND)
     :: !(lease || last_lease) && believes_alone -> skip
#elif !defined(BREAK_BELIEF)
     :: !(lease || last_lease) && believes_alone -> processes = suspended
#endif
     :: else -> processes = gone
     fi
  fi
}

/* election::shared::check_alone, or the start of the next companion */
inline begin_wait() {
  waits = true; wait_covers_last = last_lease
}

inline check() {
  assert(!(second_runs && processes == running && !is_paused));
  assert(processes != gone || !is_alone || !lives || found_hung)
}

active proctype node() {
end:
  do
  /* The second node joins, and takes the name once it is free. */
  :: d_step { lives && is_alone -> is_alone = false; news = true;
#ifndef BREAK_WAIT
       begin_wait()
#endif
     }
  :: d_step { !holds && !second_runs -> second_runs = true; check() }

  /* The companion answers, gives up a silent VM, or ends. */
  :: d_step { lives && line == asked ->
       line = (holds -> yes : no); answer_lease = holds; promised = promised || holds }
  :: d_step { holds && !promised && !waits && !KEEPS -> holds = false }
  :: d_step { lives -> lives = false; if :: is_alone -> begin_wait() :: else fi }

  /* The VM. */
  :: d_step { is_paused = !is_paused; look_at_clock(); check() }
  :: d_step { !is_paused && line == idle -> line = asked }
  :: d_step { !is_paused && line == yes -> lease = lease || answer_lease; answer_lease = false; line = idle; look_at_clock(); check() }
  :: d_step { !is_paused && line == no -> line = idle; believes_alone = false; look_at_clock(); check() }
  :: d_step { !is_paused && (news || !lives) -> news = false; believes_alone = false; look_at_clock(); check() }

  /* remora_beat: the VM has run for seconds without an answer, so it has read the news and seen an exit. */
  :: d_step { !is_paused && believes_alone && HAS_READ ->
       found_hung = true; believes_alone = false; last_lease = true; look_at_clock(); check() }

  /* Leases end. */
  :: d_step { lease -> lease = false; look_at_clock(); check() }
  :: d_step { last_lease -> last_lease = false; look_at_clock(); check() }
  :: d_step { promised -> promised = false; lease = false; answer_lease = false; look_at_clock(); check() }
  :: d_step { waits -> waits = false; last_lease = last_lease && !wait_covers_last; look_at_clock(); check() }
  od
}
