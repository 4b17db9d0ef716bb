/* alone.pml: a node that is alone keeps its name through a stall, while a second node may join at any time. It stands for a
 * singleton (remora_turn) and for a shard (remora_entity_tenure) alike.
 *
 * The companion tells its VM when it is no longer alone. A VM that runs reads that news, or the end of the connection, within a
 * lease. Answers may be late. The VM may pause, and looks at its clock first when it resumes. The companion may stall, exit or be
 * killed as hung; a successor then waits for one lease. Time is one bit for each lease: when a lease ends, so do all earlier ones.
 *
 * Asserted: beside a second owner, the first gets no routed message, and has processes only until it has read the news that arrived
 * during its pause. A node that stays alone with its companion never loses them. run.sh takes the rules out one by one
 * (-DBREAK_...) and expects spin to find each one missing.
 */

#ifdef BREAK_KEEP
#define KEEPS false
#else
#define KEEPS (lives && is_alone)
#endif
#ifdef BREAK_READ
#define HAS_READ true
#else
#define HAS_READ (!slept)
#endif
#ifdef BREAK_GATE
#define DELIVERS has_processes
#else
#define DELIVERS (has_processes && (lease || last_lease))
#endif

mtype = { idle, asked, yes, no };

/* The companion. */
bool lives = true, is_alone = true, holds = true, promised = true, waits, wait_covers_last;
/* In flight. */
bool news, answer_lease, slept; /* The VM has been paused while the news waited. */
mtype line = idle;
/* The VM. */
bool has_processes = true, is_paused, believes_alone = true, lease = true, last_lease, found_hung;
bool second_runs;

/* remora_turn:check_time/2 */
inline look_at_clock() {
  slept = news && (slept || is_paused);
#ifdef BREAK_BELIEF
  has_processes = has_processes && (is_paused || lease || last_lease);
#else
  has_processes = has_processes && (is_paused || lease || last_lease || believes_alone);
#endif
  assert(!(second_runs && !is_paused && DELIVERS));
  assert(!(second_runs && !is_paused && has_processes && !news));
  assert(has_processes || !is_alone || !lives || found_hung)
}

/* election::shared::check_alone, or the start of the next companion */
inline begin_wait() {
  waits = true; wait_covers_last = last_lease
}

/* remora_beat: it counts from a time at which the VM had read all news, and so has ended if the VM has slept on some. */
inline take_last_lease() {
  if
  :: believes_alone && HAS_READ -> last_lease = true; wait_covers_last = !slept
  :: else
  fi;
  believes_alone = false
}

active proctype node() {
end:
  do
  /* The second node joins, and takes the name once it is free. */
  :: d_step { lives && is_alone ->
       is_alone = false;
#ifndef BREAK_TELL
       news = true;
#endif
#ifndef BREAK_WAIT
       begin_wait()
#endif
     }
  :: d_step { !holds && !second_runs -> second_runs = true; look_at_clock() }

  /* The companion answers, gives up a silent VM, or ends. */
  :: d_step { lives && line == asked -> line = (holds -> yes : no); answer_lease = holds; promised = promised || holds }
  :: d_step { holds && !promised && !waits && !KEEPS -> holds = false }
  :: d_step { lives -> lives = false; news = true; if :: is_alone -> begin_wait() :: else fi }

  /* The VM. */
  :: d_step { slept = news && (slept || is_paused); is_paused = !is_paused; look_at_clock() }
  :: d_step { !is_paused && line == idle -> line = asked }
  :: d_step { !is_paused && line == yes -> lease = lease || answer_lease; answer_lease = false; line = idle; look_at_clock() }
  :: d_step { !is_paused && line == no -> line = idle; believes_alone = false; look_at_clock() }
  :: d_step { !is_paused && news -> take_last_lease(); news = false; look_at_clock() }
  :: d_step { !is_paused && believes_alone -> found_hung = true; take_last_lease(); look_at_clock() }

  /* Leases end. */
  :: d_step { lease -> lease = false; look_at_clock() }
  :: d_step { last_lease -> last_lease = false; look_at_clock() }
  :: d_step { promised -> promised = false; lease = false; answer_lease = false; look_at_clock() }
  :: d_step { waits && (is_paused || !news) ->
       waits = false; last_lease = last_lease && !wait_covers_last; look_at_clock() }
  od
}
