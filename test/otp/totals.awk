# totals.awk: how many of the cases of cases.txt pass, as the table of cnode/doc/testing.md. support/readme.sh compares.
function row(name, of) {
  printf "| %s |", name
  for (i = 1; i <= releases; i++) printf " %s |", listed[of, release[i]] ? passes[of, release[i]] + 0 " of " listed[of, release[i]] : ""
  print ""
}
function add(list, passed,   all, n, k) {
  n = split(list, all, ",")
  for (k = 1; k <= n; k++) {
    if (all[k] != 25 && all[k] != 29) continue # The table has the oldest and the newest release.
    listed[suite, all[k]]++; listed["", all[k]]++; count++
    if (passed) { passes[suite, all[k]]++; passes["", all[k]]++; good++ }
  }
}
BEGIN { releases = split("25 29", release, " ") }
/^#/ || NF == 0 { next }
$1 ~ /_SUITE$/ { suites[++suite_count] = suite = $1; next }
{ add($3, 1); add($4, 0) }
END {
  for (s = 1; s <= suite_count; s++) row("`" suites[s] "`", suites[s])
  row("all: " good " of " count, "")
}
