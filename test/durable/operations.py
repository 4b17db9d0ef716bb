"""What operators and outages do to the database, as faults for auctions.py. Each may return further cases."""
import time

import database
import network
import replica
from hosts import HOSTS, others, wait_until

KINDS = 2  # Each host runs auctions and accounts.


def refuse_host(cluster, host):
    database.primary.admit(*[f'{network.address(each)}/32' for each in others(host)])
    database.query('SELECT pg_terminate_backend(pid) FROM pg_stat_activity '
                   f"WHERE client_addr = '{network.address(host)}'")
    await_handover(cluster, host)
    database.primary.admit('samenet')


def silence_host(cluster, host):
    network.drop([network.DATABASE], [host])
    await_handover(cluster, host)
    network.heal(host)


def await_handover(cluster, host):
    wait_until(f'host {host} gives up its shards', lambda: not cluster.has_shards(host))
    cluster.await_progress()


def raise_tokens(cluster, _host):
    token = int(database.query('SELECT max(token) + (1 << 30) FROM remora_durable_entities'))
    database.query(f'UPDATE remora_durable_entities SET token = {token} WHERE ctid = ANY (ARRAY('
                   'SELECT ctid FROM remora_durable_entities FOR UPDATE SKIP LOCKED))')
    for host in HOSTS:
        cluster.remora('election', 'raise', str(token), '--node', f'app_remora@{network.address(host)}', host=host)
    raised = f'SELECT count(*) > 20 FROM remora_durable_entities WHERE token > {token}'
    wait_until('the shards get greater tokens', lambda: database.query(raised) == 't')


def switch_over(*_):
    replica.switch_over()


def fail_over(*_):
    replica.fail_over()


def lock_table(*_):
    """Five of a kind's six lanes keep trying. The advisory lock of a lane admits one statement at a time."""
    counts = database.query("""
        LOCK remora_durable_entities;
        SELECT pg_sleep(25);
        SELECT coalesce(max(statements) || ' ' || sum(without_lane), '0 0')
        FROM (SELECT count(*) AS statements, count(*) FILTER (WHERE NOT has_lane) AS without_lane
              FROM (SELECT pid, bool_or(locktype = 'advisory') AS has_lane FROM pg_locks
                    GROUP BY pid HAVING bool_or(NOT granted)) AS waiting
              JOIN pg_stat_activity USING (pid) GROUP BY client_addr) AS hosts""")
    most, without_lane = map(int, counts.split())
    return {f'no host has more waiting statements than lanes ({most})': 0 < most <= 5 * KINDS,
            f'none waits outside a lane ({without_lane})': without_lane == 0}


def cut_off(cluster, host):
    began = time.time() * 1000
    network.drop([host], others(host))
    network.drop(others(host), [host])
    cluster.await_progress(others(host))
    cluster.await_progress(others(host))
    delays = []
    for other in others(host):
        events = [event for event in cluster.history([other]) if event[0] in ('due', 'fired')]
        times = {(name, key): int(rest[0]) for name, key, *rest in events}
        delays += [times['fired', key] - due for (name, key), due in times.items()
                   if name == 'due' and due > began and ('fired', key) in times]
    for each in HOSTS:
        network.heal(each)
    return {f'{len(delays)} timers elsewhere are at most 2.5 s late ({max(delays)} ms)': max(delays) < 2500}


FAULTS = [switch_over, raise_tokens, refuse_host, fail_over, silence_host, lock_table, cut_off]
