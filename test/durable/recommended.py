"""The set-up that the guides recommend: two nodes with one URL for the lease and the entities, with TLS and SCRAM."""
import contextlib
import subprocess
import time
from pathlib import Path

import audit
import database
import network
import postgres
import replica
from hosts import wait_until


def play(cluster):
    shown = _shown(cluster)
    for fault in restart, fail_over:
        fault(cluster)
        ended = time.monotonic()
        shown += _shown(cluster)
        _await_renewal()
        cluster.await_progress()
        print(f'{fault.__name__}: eight more auctions on each host took {time.monotonic() - ended:.1f} s', flush=True)
    uses_tls = database.query("SELECT bool_and(ssl) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) "
                              "WHERE usename = 'app'")
    cases = audit.expect_none(*cluster.finish())
    files = b''.join(path.read_bytes() for path in cluster.directory.rglob('*') if path.is_file())
    return {**cases,
            'all connections use TLS': uses_tls == 't',
            'the last node releases the lease': database.query('SELECT is_released FROM remora_leases') == 't',
            'no password is in an argument or a status': postgres.PASSWORD not in shown,
            'no password is in a log or another file': postgres.PASSWORD.encode() not in files}


def restart(cluster):
    """The database stays away until both nodes have written about it."""
    def complaints(host):
        return (cluster.directory / str(host) / 'log').read_bytes().count(b'lease cannot be used')
    before = {host: complaints(host) for host in cluster.hosts}
    database.primary.stop()
    wait_until('the nodes log the outage', lambda: all(complaints(host) > before[host] for host in cluster.hosts))
    database.primary.start()


def fail_over(cluster):
    """The kernel keeps trying the old address for longer than the test waits, so only remora's deadlines help."""
    replica.create(network.address(network.NEXT_DATABASE), database.PORT)
    cluster.await_progress()
    for host in cluster.hosts:
        subprocess.run(network.command_on(host, 'sysctl', '--quiet', 'net.ipv4.tcp_syn_retries=127'), check=True)
    network.drop([network.DATABASE], cluster.hosts)
    replica.take_over_name()


def _await_renewal():
    version = 'SELECT version FROM remora_leases'
    before = database.query(version)
    wait_until('the lease is renewed', lambda: database.query(version) != before)


def _shown(cluster):
    """/proc has only the processes of this run."""
    texts = [cluster.remora('call', f'app_remora@{network.address(host)}', 'remora', 'status', host=host)
             for host in cluster.hosts]
    for path in Path('/proc').glob('[0-9]*/cmdline'):
        with contextlib.suppress(OSError):
            texts.append(path.read_text())
    return ''.join(texts)
