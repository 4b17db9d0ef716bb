/* shard.pml: one shard on two nodes, as cnode/shard/holder.cpp lends it to the VM and remora_entity_tenure runs it.
 *
 * The election is taken as given (election.pml): it grants a free name to a candidate, and may revoke it once every lease that it
 * has given is over. Assignments are arbitrary, because safety must not depend on the planner. A VM has one report in flight, whose
 * answer may be late or lost. Time is one bit for each lease: when a lease ends, so do all earlier ones of that node.
 *
 * Asserted: the two VMs never both have processes, and a new owner has a greater token. A paused VM is not modelled. run.sh takes
 * the rules out one by one (-DBREAK_...) and expects spin to find each one missing.
 */

#define GRANTS 3
#define NOBODY 2

mtype = { none, wanted, running, closing, lost, idle, asked, answered };

byte holder = NOBODY, last_token, last_started, last_starter = NOBODY;
bool has_processes[2];

active [2] proctype node() {
  mtype phase = none, line = idle, answer_phase = none, view_phase = none;
  byte token, version = 1, last_run_in; /* These are the companion's. */
  bool promised;
  byte seen, view_token, run_token; /* These are the VM's. */
  bool view_lease;
  byte report_seen, answer_version, answer_token; /* These are in flight. */
  bool report_stopping, answer_lease;

end:
  do
  /* holder::assigned and holder::held */
  :: d_step { phase == none -> phase = wanted }
  :: d_step { phase == wanted && holder == NOBODY && last_token < GRANTS ->
       holder = _pid; last_token++; token = last_token; phase = running; version++; last_run_in = version }
  :: d_step { phase == running -> phase = closing; version++ }
  :: d_step { holder == _pid && !promised -> holder = NOBODY; phase = lost; version++ }

  /* holder::has_expired */
  :: d_step {
#ifdef BREAK_PROMISE
       holder == _pid ->
#else
       holder == _pid && !promised ->
#endif
       holder = NOBODY; phase = none; version++ }

  /* holder::reported and holder::answer */
  :: d_step { line == asked ->
       if
       :: ((phase == closing || phase == lost)
#ifndef BREAK_SEEN
          && last_run_in < report_seen
#endif
#ifndef BREAK_STOPPING
          && !report_stopping
#endif
          ) -> holder = (holder == _pid -> NOBODY : holder); phase = none; version++
       :: else
       fi;
       answer_lease = (phase == running || phase == closing); promised = promised || answer_lease;
       answer_phase = phase; answer_token = token; answer_version = version;
       report_seen = 0; report_stopping = false; line = answered }

  /* remora_entity_host */
  :: d_step { line == idle ->
       report_seen = seen; report_stopping = has_processes[_pid] && !(view_phase == running && view_token == run_token); line = asked }
  :: atomic { line == answered ->
       if
       :: seen = answer_version; view_phase = answer_phase; view_token = answer_token; view_lease = answer_lease
       :: skip
       fi;
       answer_phase = none; answer_token = 0; answer_version = 0; answer_lease = false; line = idle }
  :: d_step { seen != 0 -> seen = 0; view_phase = none; view_token = 0; view_lease = false } /* It restarts. */

  /* remora_entity_tenure */
  :: d_step { !has_processes[_pid] && view_phase == running && view_lease ->
       assert(!has_processes[1 - _pid]);
       assert(view_token > last_started || (view_token == last_started && last_starter == _pid));
       has_processes[_pid] = true; run_token = view_token; last_started = view_token; last_starter = _pid }
  :: d_step { has_processes[_pid] -> has_processes[_pid] = false; run_token = 0 }

  /* The last lease ends. The VM counts it from its report, so it has ended in a late answer too. */
  :: d_step { promised ->
       promised = false; view_lease = false;
#ifndef BREAK_COUNT_FROM_REPORT
       answer_lease = false;
#endif
#ifndef BREAK_KILL
       has_processes[_pid] = false; run_token = 0
#endif
     }
  od
}
