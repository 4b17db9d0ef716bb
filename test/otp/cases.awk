# cases.awk: the lines of cases.txt that a run is about, as `SUITE NAME PEERS pass|fail ERLANG'.
# Variables: otp (a release), suite (without _SUITE) and only (names), both may be empty.
/^#/ || NF == 0 { next }
$1 ~ /_SUITE$/ { in_suite = $1; next }
{
  if (suite != "" && in_suite != suite "_SUITE") next
  name = $1
  if (only ~ /[^ ]/ && index(only, " " name " ") == 0) next
  result = index("," $3 ",", "," otp ",") ? "pass" : index("," $4 ",", "," otp ",") ? "fail" : ""
  if (result == "") next # this release has no such case
  slash = index(name, "/")
  erlang = slash ? "{" substr(name, 1, slash - 1) "," substr(name, slash + 1) "}" : name
  print in_suite, name, $2, result, erlang
}
