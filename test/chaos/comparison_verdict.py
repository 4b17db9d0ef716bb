"""Judges and tabulates the counts of comparison_counts.py. These functions have no effects.

`results` maps a fault and a mode to the counts of each of their trials.
"""
from statistics import mean

from comparison_counts import BLOCKING
from comparison_faults import COMPANION_FAULTS, NO_FAULTS

MODES = ('plain', 'visible', 'hidden')
COLUMNS = {
    'returned': 'returned names', 'killed': 'killed without a rival', 'silent_losers': 'silent losers',
    'disputed': 'disputed names', 'registry_blocked': 'registry blocked, s',
    'register_name_blocked': '`global:register_name`, s', 'trans_blocked': '`global:trans`, s',
    'rpc_blocked': 'RPC, s', 'nodedowns': 'nodedowns', 'reported_down': 'reported down',
    'missed': 'missed broadcasts', 'failed_rpcs': 'failed RPCs', 'not_found': 'names not found',
    'wrong': 'wrong results', 'first_registration': 'first registration, ms',
}

# With remora these counts must be zero. None of them grows when the machine is merely slow.
FIRM = {
    'returned': 'released names returned',
    'killed': 'holders were killed although they had no rival',
    'silent_losers': 'holders lost their name without a notice',
    'disputed': 'names differ between the tables at the end',
    'split': 'cluster was still split at the end',
    'unfinished': 'calls never returned',
    'repeated_rpcs': 'RPCs ran twice',
    'wrong': "results of the row's own work were wrong",
}
FIRM_BETWEEN_CONNECTED_VMS = {
    'missed': 'copies of broadcasts were missed',
    'nodedowns': 'times a VM lost another VM',
    'reported_down': 'times remora reported a VM down',
    'unexplained_rpcs': 'RPCs failed that were not in flight through a lost companion',
}
FIRM_WITHOUT_A_FAULT = {'lost_companions': 'times a VM lost a companion'}


def violations(fault, mode, counts):
    """Returns why a trial fails. Plain OTP fails only if its traffic did not run, which would make it look good."""
    found = [f'the traffic had no {name}' for name in ('releases', 'broadcasts', 'rpcs') if not counts[name]]
    if mode == 'plain':
        return found
    firm = FIRM | (FIRM_BETWEEN_CONNECTED_VMS if fault in NO_FAULTS | COMPANION_FAULTS else {})
    firm |= FIRM_WITHOUT_A_FAULT if fault in NO_FAULTS else {}
    return found + [f'{counts[name]} {text}' for name, text in firm.items() if counts[name]]


def missed_targets(results):
    """Returns the fault, mode and column of each mean that exceeds plain OTP's by more than the range of its trials."""
    misses = []
    for (fault, mode), trials in results.items():
        if (fault, 'plain') not in results and fault not in COMPANION_FAULTS:
            continue
        for name in COLUMNS:
            # Plain OTP reports a VM down with nodedown, and has no companion whose fault could cost it anything.
            plain_name = 'nodedowns' if name == 'reported_down' else name
            plain = [counts[plain_name] for counts in results.get((fault, 'plain'), [])] or [0]
            if mean(counts[name] for counts in trials) > mean(plain) + max(plain) - min(plain):
                misses.append((fault, mode, name))
    return misses


def table(results, modes):
    """Counts are sums over the trials, and times are those of the worst. A value that misses the target is bold."""
    misses = missed_targets(results)

    def value(fault, mode, name):
        numbers = [counts[name] for counts in results.get((fault, mode), [])]
        if not numbers or (mode, name) == ('plain', 'reported_down'):
            return '-'
        text = str(max(numbers) if name in (*BLOCKING, 'first_registration') else sum(numbers))
        return f'**{text}**' if (fault, mode, name) in misses else text

    def cell(fault, name):
        values = [value(fault, mode, name) for mode in modes]
        return '0' if set(values) <= {'0', '-'} else '/'.join(values)

    runs = {fault: len(trials) for (fault, _), trials in results.items()}
    rows = [['fault (runs)', *COLUMNS.values()], ['---'] * (1 + len(COLUMNS))]
    rows += [[f'{fault} ({number})', *(cell(fault, name) for name in COLUMNS)] for fault, number in runs.items()]
    return '\n'.join([f'Cells are {"/".join(modes)}.', '', *(f'| {" | ".join(row)} |' for row in rows)])
