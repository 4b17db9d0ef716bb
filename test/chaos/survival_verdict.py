"""Judges the counts of survival_counts.py. These functions have no effects.

The verdict is the same in every mode: plain OTP is the control, and a loss there fails its case too. It has no rooms.
"""
from typing import NamedTuple

from comparison_verdict import FIRM, FIRM_BETWEEN_CONNECTED_VMS

TRAFFIC = ('broadcasts', 'rpcs', 'casts', 'writes')
ROOM_TRAFFIC = ('lines', 'listed_members')

# These counts must be zero. None of them grows when the machine is merely slow.
LOSSES = {name: (FIRM | FIRM_BETWEEN_CONNECTED_VMS)[name]
          for name in ('nodedowns', 'split', 'returned', 'disputed', 'missed', 'unfinished', 'repeated_rpcs')} | {
    'killed': 'holders of names were killed',
    'lost_names': 'living holders lost their name',
    'not_found': 'lookups did not find the name of a running VM',
    'broken_links': 'processes died of a link to another VM',
    'lost_casts': 'casts never ran',
    'repeated_casts': 'casts ran twice',
    'reordered_casts': 'casts overtook an earlier one of their caller',
    'lost_replicas': "times a VM's mnesia did not see another as running",
    'lost_writes': 'copies of acknowledged writes were missing',
    'missed_lines': 'times a member missed a line that its room had confirmed',
    'missed_first_lines': 'newcomers missed their own first line',
    'repeated_lines': 'times a member heard a line twice',
    'unfit_events': 'events did not fit the list of their watcher',
    'wrong_lists': 'watched lists differed from their group',
    'wrong': 'messages, names or answers that the fault checks itself were lost',
}
# Waiting cannot bring these counts back to zero.
IRREVERSIBLE = ('nodedowns', 'killed', 'broken_links', 'not_found', 'reordered_casts', 'repeated_lines',
                'unfit_events', 'wrong')


def violations(counts, mode):
    traffic = TRAFFIC if mode == 'plain' else TRAFFIC + ROOM_TRAFFIC
    idle = [f'the traffic had no {name}' for name in traffic if not counts[name]]
    return idle + [f'{counts[name]} {text}' for name, text in LOSSES.items() if counts[name]]


def is_final(counts):
    """Returns whether waiting cannot change the verdict."""
    return any(counts[name] for name in IRREVERSIBLE) or not any(counts[name] for name in LOSSES)


# ---- The ordinary day ----

# This alert measures how busy the machine is.
CLOCK_ALERTS = ('RemoraLoopLate',)


class Day(NamedTuple):
    """The probes are those of the whole day. `diagnoses` has the output of each `doctor` that fails at its end."""
    passed_probes: int
    failed_probes: list[str]
    diagnoses: list[str]
    alerts: list[dict[str, str]]
    unscraped: list[str]
    has_shown_outage: bool


def day_violations(day: Day) -> list[str]:
    found = []
    if day.failed_probes:
        found.append(f'{len(day.failed_probes)} probes failed, first: {day.failed_probes[0]}')
    if not day.passed_probes:
        found.append('no probe passed')
    if not day.has_shown_outage:
        found.append('no alert was pending for some node while DNS failed')
    return found + unrest(day)


def unrest(day: Day) -> list[str]:
    """Returns the violations that waiting may end. A pending alert counts, as the day is shorter than most `for`."""
    return ([f'doctor fails:\n{text}' for text in day.diagnoses]
            + [f'Prometheus does not scrape {name}' for name in day.unscraped]
            + [f'{alert["alertname"]} is {alert["alertstate"]} for {alert["instance"]}'
               for alert in day.alerts if alert['alertname'] not in CLOCK_ALERTS])
