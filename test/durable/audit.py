"""Compares what the nodes of auctions.py saw with what the database has at the end."""
from collections import Counter, defaultdict

KINDS = ['bid-lost', 'bid-doubled', 'never-closed', 'closed-twice', 'field-lost', 'call-failed']


def findings(history, rows):
    """Returns the keys with each kind of fault. A row is a key, its phase, its note and the ids of its bids."""
    found = {kind: set() for kind in KINDS}
    phases = {key: phase for key, phase, *_ in rows}
    notes = {key: note for key, _, note, *_ in rows}
    stored = Counter((key, bid) for key, _, _, *bids in rows for bid in bids)
    events = defaultdict(Counter)
    for name, *details in history:
        events[name][tuple(details[:2])] += 1

    def report(kind, subjects):
        found[kind].update(subject[0] for subject in subjects)

    report('bid-lost', events['accepted'].keys() - stored.keys())
    report('bid-doubled', repeated(stored) + repeated(events['committed']))
    # The rules refuse a bid that they see for the second time.
    report('bid-doubled', events['refused'].keys() & stored.keys())
    report('never-closed', [(key,) for key, in events['opened'] if phases.get(key) != 'closed'])
    report('never-closed', [(key,) for key, phase in phases.items() if phase != 'closed'])
    report('closed-twice', repeated(events['closed']))
    report('field-lost', [(key,) for key, in events['noted'] if notes.get(key) != 'noted'])
    report('call-failed', events['failed'])
    print(', '.join(f'{len(events[name])} {name}' for name in sorted(events) if name != 'finished'))
    return found


def repeated(counter):
    return [subject for subject, count in counter.items() if count > 1]


def expect_none(history, rows):
    cases = {' '.join(['no', kind, *sorted(keys)[:5]]): not keys
             for kind, keys in findings(history, rows).items()}
    return {**cases, 'bids were accepted': any(event[0] == 'accepted' for event in history)}
