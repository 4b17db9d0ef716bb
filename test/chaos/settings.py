"""What `--set NAME=VALUE` and a script's `set NAME VALUE` can change."""
from dataclasses import dataclass

CHOICES = {'arbiter': ('voters', 'automatic', 'lease', 'postgres'), 'visibility': ('visible', 'hidden', 'mixed'),
           'listing': ('file', 'kubernetes')}


@dataclass
class Settings:
    hosts: int = 3
    # `voters` are named and have disks, `automatic` is cluster_size, `lease` starts a Kubernetes API server, and
    # `postgres` keeps the lease in PostgreSQL.
    arbiter: str = 'voters'
    # With 1, the URL of that lease leads through PgBouncer.
    pgbouncer: int = 0
    # In a `mixed` cluster every other companion is hidden, and a VM changes over each time it restarts.
    visibility: str = 'visible'
    # In deploys, discovery reads a node file, or the EndpointSlice of a Kubernetes API server.
    listing: str = 'file'
    # With 0, deploys leave out the slow rounds in which old and new pods cannot meet.
    splits: int = 1
    # In deploys, each of the five callers of a VM pauses this long after a call.
    call_pause_ms: int = 10
    net_ticktime: int = 60
    # This many processes per VM make random calls, from the step `work` to the next quiet point. With any
    # workers, six more per VM hand names over to each other.
    workers: int = 0
    # With any accounts, the run has a PostgreSQL server, and each VM pays into these entities; see bank.py.
    accounts: int = 0
    # The workers and the schedule of faults draw from this seed.
    seed: int = 1
    # The harness waits this many seconds for anything that must happen, such as a boot or convergence.
    patience: int = 120
    # A call may exceed its timeout, and a resumed singleton may write, for this many seconds. Lower it on an idle
    # machine for a stricter test.
    slack: int = 20

    def set(self, name, value):
        if name not in vars(self):
            raise ValueError(f'unknown setting {name}; the settings are {", ".join(vars(self))}')
        if name in CHOICES and value not in CHOICES[name]:
            raise ValueError(f'unknown {name} {value}; use {", ".join(CHOICES[name])}')
        setattr(self, name, value if name in CHOICES else int(value))
