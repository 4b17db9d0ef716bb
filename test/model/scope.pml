/* scope.pml: who may say yes to a name, as cnode/scope decides it, for spin to go through in full: three owners and one name
 * that each may ask for (arbitrated), over connections that are lost and made again.
 *
 * Source: cnode/doc/scope_protocol.md. Lines say which function of cnode/scope they stand for. A log is its last word on the name,
 * because nothing else is in it; what an owner has put goes to the others some time later (flush), and its answers to others at
 * once. A connection keeps the order of what it carries, and loses what is under way when it is cut. Stamps are any, as clocks
 * are. There is no time: a companion is passed over, and entries behind a lost connection go, whenever it likes.
 *
 * Asserted: two have a yes at the same time only if they were not connected all the time since the first of them asked, or if
 * each passed the other one over. And at rest one has the name, and all know who. run.sh takes the rules out one by one
 * (-DBREAK_...) and expects spin to find each one missing.
 */

#define N 3 /* owners */
/* How often, in all: run.sh says it (-DASKS=2 -DCUTS=1 -DPASSES=0). Each pair of PASSES may pass each other over. */
#define STAMPS 2
#define ROOM 4 /* messages under way, for each direction */

#define FREE 0
#define CLAIM 1
#define NAME 2

#define STATE 1 /* operations, or the log of who was just connected: FREE, CLAIM or NAME, and its stamp */
#define JUDGED 2 /* ack: of the claim with that stamp */
#define HELD 3 /* an objection to it, and whose name it is */

chan wire[N * N] = [ROOM] of { byte, byte, byte }; /* [from * N + to] */

byte own[N];   /* FREE, CLAIM or NAME */
byte stamp[N];
byte last[N];  /* stamp */
bool open[N];  /* something is in the log that has not been sent */
byte seen[N * N]; /* [who * N + whose]: what it has of another's log */
byte seen_stamp[N * N];
bool up[N * N];
bool judged[N * N]; /* [whose * N + by] */
bool passed[N * N]; /* [who * N + whom]: it does not wait for it */

/* For the assertion. */
bool apart[N * N]; /* once, since the first of them asked */
bool over[N * N];  /* passed over, once, in this claim */

byte asks, cuts, passes;
byte n, m, k, what, at, who; /* of the step */

#define AT(a, b) ((a) * N + (b))
#define EARLIER(sa, a, sb, b) ((sa) < (sb) || ((sa) == (sb) && (a) < (b)))
#define HAS_ROOM(a) (len(wire[AT(a, 0)]) + 2 <= ROOM && len(wire[AT(a, 1)]) + 2 <= ROOM && len(wire[AT(a, 2)]) + 2 <= ROOM)
#define SILENT (len(wire[1]) + len(wire[2]) + len(wire[3]) + len(wire[5]) + len(wire[6]) + len(wire[7]) == 0)
#define WHOLE (up[1] && up[2] && up[5])
#define WAITS(a, b) (up[AT(a, b)] && !judged[AT(a, b)] && !passed[AT(a, b)])
#ifndef BREAK_WAIT
#define HEARD(x) (!WAITS(x, 0) && !WAITS(x, 1) && !WAITS(x, 2))
#else
#define HEARD(x) true
#endif
#define NOT_ASKED (own[0] != CLAIM && own[1] != CLAIM && own[2] != CLAIM)

inline become(x, state) {
  own[x] = state;
  open[x] = true;
  k = 0;
  do
  :: k < N ->
     if
     :: own[x] == FREE && own[k] == FREE -> apart[AT(x, k)] = false; apart[AT(k, x)] = false
     :: else
     fi;
     k++
  :: else -> break
  od
}

/* judge_between: x's entry and what it has of y's log. */
inline judge(x, y) {
  if
  :: own[x] == CLAIM && (seen[AT(x, y)] == NAME ||
     (seen[AT(x, y)] == CLAIM && EARLIER(seen_stamp[AT(x, y)], y, stamp[x], x))) ->
     become(x, FREE)
  :: own[x] != FREE && seen[AT(x, y)] == CLAIM &&
     !(own[x] == CLAIM && EARLIER(seen_stamp[AT(x, y)], y, stamp[x], x)) ->
#ifndef BREAK_OBJECT
     if
     :: up[AT(x, y)] -> wire[AT(x, y)]!HELD(seen_stamp[AT(x, y)], x)
     :: else
     fi
#else
     skip
#endif
  :: own[x] == NAME && seen[AT(x, y)] == NAME && EARLIER(seen_stamp[AT(x, y)], y, stamp[x], x) ->
#ifndef BREAK_CONFLICT
     become(x, FREE)
#else
     skip
#endif
  :: else
  fi
}

inline pick(x) {
  x = 0;
  do
  :: x + 1 < N -> x++
  :: break
  od
}

inline say_state(x, y) { wire[AT(x, y)]!STATE(own[x], stamp[x]) }

init {
  d_step {
    n = 0;
    do
    :: n < N -> m = 0;
       do
       :: m < N -> up[AT(n, m)] = (n != m); m++
       :: else -> break
       od;
       n++
    :: else -> break
    od;
    n = 0; m = 0
  }
  do
  :: atomic {
       pick(n);
       pick(m);
       if
       /* put_name: nobody has it, nor asks for it, as far as this one knows. */
       :: own[n] == FREE && asks < ASKS && last[n] < STAMPS &&
          seen[AT(n, 0)] == FREE && seen[AT(n, 1)] == FREE && seen[AT(n, 2)] == FREE ->
          asks++;
          if
          :: stamp[n] = last[n] + 1
          :: stamp[n] = STAMPS
          fi;
          last[n] = stamp[n];
          k = 0;
          do
          :: k < N ->
             judged[AT(n, k)] = false;
             over[AT(n, k)] = passed[AT(n, k)];
             if
             :: k != n && !up[AT(n, k)] -> apart[AT(n, k)] = true; apart[AT(k, n)] = true
             :: else
             fi;
             k++
          :: else -> break
          od;
          become(n, CLAIM)
       /* flush. */
       :: open[n] && HAS_ROOM(n) ->
          open[n] = false;
          k = 0;
          do
          :: k < N ->
             if
             :: up[AT(n, k)] -> say_state(n, k)
             :: else
             fi;
             k++
          :: else -> break
          od
       /* settle, confirm. */
       :: own[n] == CLAIM && HAS_ROOM(n) && HEARD(n) ->
          become(n, NAME);
          m = 0;
          do
          :: m < N ->
             assert(m == n || own[m] != NAME || apart[AT(n, m)] || (over[AT(n, m)] && over[AT(m, n)])); /* one yes */
             judge(n, m);
             m++
          :: else -> break
          od
       /* drop: it is given back, or its process ends. */
       :: own[n] == NAME -> become(n, FREE)
       /* pass_over. */
       :: n != m && own[n] == CLAIM && WAITS(n, m) && passes < PASSES * 2 ->
          passes++;
          passed[AT(n, m)] = true;
          over[AT(n, m)] = true
       /* A message arrives: n reads what m has said. */
       :: n != m && len(wire[AT(m, n)]) > 0 && HAS_ROOM(n) ->
          wire[AT(m, n)]?what, at, who;
          if
          :: what == STATE -> /* carry_out, judge, acknowledge */
             seen[AT(n, m)] = at;
             seen_stamp[AT(n, m)] = who;
             if
             :: own[n] != FREE -> judge(n, m)
             :: own[n] == FREE && at == CLAIM -> /* for a third one, whose name is known here */
                k = 0;
                do
                :: k < N ->
                   if
                   :: k != m && seen[AT(n, k)] == NAME -> wire[AT(n, m)]!HELD(who, k); break
                   :: else
                   fi;
                   k++
                :: else -> break
                od
             :: else
             fi;
             if
             :: at == CLAIM -> wire[AT(n, m)]!JUDGED(who, 0)
             :: else
             fi
          :: what == JUDGED ->
             passed[AT(n, m)] = false;
             if
             :: own[n] == CLAIM && stamp[n] == at -> judged[AT(n, m)] = true
             :: else
             fi
          :: what == HELD && own[n] == CLAIM && stamp[n] == at && who != n && (who == m || !up[AT(n, who)]) ->
             become(n, FREE)
          :: else
          fi
       /* peer_down on both sides: what is under way is lost. */
       :: n < m && up[AT(n, m)] && cuts < CUTS ->
          cuts++;
          up[AT(n, m)] = false;
          up[AT(m, n)] = false;
          do
          :: len(wire[AT(n, m)]) > 0 -> wire[AT(n, m)]?what, at, who
          :: len(wire[AT(m, n)]) > 0 -> wire[AT(m, n)]?what, at, who
          :: else -> break
          od;
          if
          :: own[n] != FREE || own[m] != FREE -> apart[AT(n, m)] = true; apart[AT(m, n)] = true
          :: else
          fi
       /* drop_all: its entries went, after grace. */
       :: n != m && !up[AT(n, m)] && seen[AT(n, m)] != FREE -> seen[AT(n, m)] = FREE
       /* peer_up, ask, begin_log: each says what it has, also a claim that it had said before. */
       :: n < m && !up[AT(n, m)] && HAS_ROOM(n) && HAS_ROOM(m) ->
          up[AT(n, m)] = true;
          up[AT(m, n)] = true;
          judged[AT(n, m)] = false;
          judged[AT(m, n)] = false;
          passed[AT(n, m)] = false;
          passed[AT(m, n)] = false;
          say_state(n, m);
          say_state(m, n)
       :: else
       fi;
       assert(!(SILENT && WHOLE && NOT_ASKED && !open[0] && !open[1] && !open[2]) ||
              ((own[0] == NAME) + (own[1] == NAME) + (own[2] == NAME) <= 1 &&
               seen[1] == own[1] && seen[2] == own[2] && seen[3] == own[0] && seen[5] == own[2] && seen[6] == own[0] &&
               seen[7] == own[1]));
       what = 0; at = 0; who = 0; k = 0; n = 0; m = 0
     }
  od
}
