# count.awk REPORT: adds up the cases in ctest's JUnit report, and fails unless some passed and none failed.
#
# A test's cases are those of its last `N passed, N failed` line; without that line the test is one case. A test that crashed,
# timed out or never started counts at least one failure, whatever it printed. The setup of a fixture counts only if it fails.

/^\t<testcase / {
  split($0, quoted, "\"")
  is_setup = quoted[2] ~ /^setup\./
  ran = $0 ~ /status="run"/
  passed = ran && !is_setup
  failed = 0
}
{ sub(/^\t*<system-out>/, "") }
/^[0-9]+ passed, [0-9]+ failed$/ { passed = $1; failed = $3 }
/^([0-9]+ skipped|Gleam libraries): / && !seen[$0]++ { print quoted[2] ": " $0 }
/^\t<\/testcase>/ {
  all_passed += passed
  all_failed += ran || failed ? failed : 1
}

END {
  if (all_failed) print "`make retest` runs the failed tests again."
  else if (!all_passed) print "No case matches in this tier. TIER=ci or TIER=release selects another, also for `make test-list`."
  printf "%d passed, %d failed\n", all_passed, all_failed
  exit all_failed || !all_passed
}
