#!/bin/sh
# run.sh: runs the chat on three nodes, types into their terminals, stalls one node and kills another.
set -eu
cd "$(dirname "$0")"
. ../nodes.sh

enter() { echo "$2" >"pipes/$1"; } # NAME LINE
shows() { grep -aqxF "$2" "$1"; }
lists() { [ "$(grep -a '^online: ' "$1" | tail -n 1)" = "online: $2" ]; }
everywhere() { for name in $nodes; do await "$1" "$name" "$2"; done; }
heard() { grep -aE '^(ann|ben|cyd): ' "$1"; }
same_lines() { [ "$(heard "$1")" = "$(heard "$2")" ]; }
has_every_line() { ! heard "$2" | grep -aqvxFf "$1"; } # NAME OTHER
is_answered() { shows "$1" "$2: $3" || shows "$1" "not confirmed: $3"; }

# A line is not confirmed while its room has no owner, so this types new ones until the room publishes one.
attempt=0
say() { # NAME USER
  attempt=$((attempt + 1))
  [ "$attempt" -le 30 ] || fail "the room does not answer"
  enter "$1" "attempt $attempt"
  await is_answered "$1" "$2" "attempt $attempt"
  shows "$1" "$2: attempt $attempt" || say "$@"
}

# The VM prints its companion's pid, because a stall stops both. With this tick time, only membership can detect one.
report='spawn(fun Report() ->
  case remora_door:call(remora_door:hello()) of
    {ok, {ok, #{os_pid := Pid}}} -> io:format("companion ~b~n", [Pid]);
    _ -> timer:sleep(100), Report()
  end end)'
nodes="a b c"
mkdir pipes
for name in $nodes; do
  input=pipes/$name
  mkfifo "$input"
  start "$name" "io:setopts([binary]), $report, chat:main()" -noshell -kernel net_ticktime 600
done

enter a "/login ann lobby"
enter b "/login ben lobby"
enter c "/login cyd lobby"
everywhere lists "ann, ben, cyd"
for user in a:ann b:ben c:cyd; do say "${user%:*}" "${user#*:}"; done
echo "ann, ben and cyd are in the lobby, each on another node, and see each other"

for number in $(seq 20); do
  enter c "/login cyd room$number
first in room$number"
  await shows c "cyd: first in room$number"
done
enter c "/login cyd lobby"
everywhere lists "ann, ben, cyd"
echo "a newcomer sees its own first line in each of 20 rooms"

say c cyd
everywhere shows "cyd: attempt $attempt"
stalled="$(companion c)"
for name in $nodes; do : >"$name"; done
for number in $(seq 20); do
  for name in $nodes; do enter "$name" "line $number"; done
done
for user in ann ben cyd; do everywhere shows "$user: line 20"; done
[ "$(heard a | wc -l)" -eq 60 ] || fail "a line is lost or doubled"
everywhere same_lines a
echo "all three see 60 concurrent lines in the same order"

enter b "/status away"
everywhere shows "ben is ben (away)"
everywhere lists "ann, ben (away), cyd"
echo "all three see ben's new status"

enter b "/login ann lobby"
await grep -aq "^closed: the name is already registered" b
await shows a "ben (away) has left"
enter b "/login ben lobby"
everywhere lists "ann, ben, cyd"
echo "a second login of ann is refused"

pause c "$stalled"
await lists a "ann, ben"
await lists b "ann, ben"
echo "cyd's node stalls, and cyd leaves the lists"
say a ann
resume
await shows b "ann: attempt $attempt"
await has_every_line c b
everywhere lists "ann, ben, cyd"
echo "it resumes: cyd has missed no line, and is listed again"

pause c "$stalled"
await lists a "ann, ben"
await lists b "ann, ben"
# The old login stays for the scope's grace period.
takes_over() { lists b "ann, cyd" || { enter b "/login cyd lobby" && sleep 1 && false; }; }
await takes_over
echo "it stalls again, and cyd logs in on another node"
resume
await grep -aq "^closed: .*NameConflict" c
is_logged_out() { enter c "" && shows c "type /login USER ROOM"; }
await is_logged_out
enter c "/login ben lobby"
everywhere lists "ann, ben, cyd"
echo "it resumes: the old login is closed, and cyd is listed once"

stop a KILL
nodes="b c"
everywhere lists "ben, cyd"
say b cyd
everywhere shows "cyd: attempt $attempt"
echo "ann's VM is killed: she leaves the list, and the lobby goes on"
