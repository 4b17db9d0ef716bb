"""Judges the counts of survival_counts.py. These functions have no effects.

The verdict is the same in every mode: plain OTP is the control, and a loss there fails its case too.
"""
from comparison_verdict import FIRM, FIRM_BETWEEN_CONNECTED_VMS

TRAFFIC = ('broadcasts', 'rpcs', 'casts', 'writes')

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
    'wrong': 'link served no registration and call after the bulk casts',
}
# Waiting cannot bring these counts back to zero.
IRREVERSIBLE = ('nodedowns', 'killed', 'broken_links', 'not_found', 'reordered_casts', 'wrong')


def violations(counts):
    idle = [f'the traffic had no {name}' for name in TRAFFIC if not counts[name]]
    return idle + [f'{counts[name]} {text}' for name, text in LOSSES.items() if counts[name]]


def is_final(counts):
    """Returns whether waiting cannot change the verdict."""
    return any(counts[name] for name in IRREVERSIBLE) or not any(counts[name] for name in LOSSES)
