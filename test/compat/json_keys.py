"""json_keys.py PAGE STATUS ALL: fails unless the two outputs of `remora status --json` have the keys of the page."""
import json
import re
import sys

# The first three are values. The others need TLS or hidden peers, and tls_SUITE and hidden_SUITE check them.
ELSEWHERE = {"up", "dialling", "awaited", "certificate", "certificate_source", "certificate_until", "days_left",
             "expired", "sees_hidden"}


def keys_in(value):
    if isinstance(value, dict):
        return set(value) | keys_in(list(value.values()))
    return set().union(*map(keys_in, value)) if isinstance(value, list) else set()


def read(path):
    with open(path, encoding="utf-8") as file:
        return file.read()


page, status, views = map(read, sys.argv[1:])
parts = json.loads(status)
parts = {**parts, "top": dict.fromkeys(parts), "each": json.loads(views)}
# The section goes on with the output of `remora entities`, whose keys entity_insight_SUITE checks.
section = page.split("## JSON status")[1].split("\n## ")[0].split("\n`remora entities --json`")[0]
rows = re.findall(r"^\| `?(\w+)[^|]*\|(.*`.*)\|$", section, re.MULTILINE)
assert len(rows) > 10
missing = [f"{part}.{key}" for part, fields in rows
           for key in set(re.findall(r"`(\w+)`", fields)) - keys_in(parts.get(part)) - ELSEWHERE]
sys.exit("missing: " + ", ".join(missing) if missing else 0)
