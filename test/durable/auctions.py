"""The auction example on several hosts, under faults and deploys."""
import os
import random
import shutil
import signal
import time

import audit
import database
import network
import operations
import recommended
import replica
import transfers
from hosts import HOSTS, RELEASES, Cluster, others, wait_until


def kill_vm(cluster, host):
    cluster.stop([host], signal.SIGKILL)
    cluster.await_progress(others(host))
    cluster.start([host])


def restart_database(*_):
    database.primary.crash()
    time.sleep(2)
    database.primary.start()


def pause_vm(cluster, host):
    cluster.signal(host, signal.SIGSTOP)
    cluster.await_progress(others(host))
    cluster.signal(host, signal.SIGCONT)


def kill_all(cluster, _host):
    cluster.stop(HOSTS, signal.SIGKILL)
    time.sleep(2)
    cluster.start(HOSTS)


def partition(cluster, host):
    network.drop([host], others(host))
    network.drop(others(host), [host])
    cluster.await_progress(others(host))
    for each in HOSTS:
        network.heal(each)


def lose_database_replies(_cluster, host):
    network.drop([network.DATABASE], [host])
    time.sleep(12)  # This outlasts the timeout of a query.
    network.heal(host)


FAULTS = [kill_vm, restart_database, kill_all, pause_vm, partition, lose_database_replies]


def chaos(cluster, rounds, seed=1):
    chance = random.Random(seed)
    for fault in (FAULTS + chance.choices(FAULTS, k=rounds))[:rounds]:
        host = chance.choice(HOSTS)
        print(time.strftime('%T'), fault.__name__, host, flush=True)
        fault(cluster, host)
        cluster.await_progress()
    shown = cluster.inspect(next(event[1] for event in cluster.history() if event[0] == 'opened'))
    return {**audit.expect_none(*cluster.finish()), 'an operator sees a state': 'state: Auction(' in shown}


def operate(cluster, rounds, seed=1):
    chance = random.Random(seed)
    replica.create()
    cases = {}
    for fault in (operations.FAULTS + chance.choices(operations.FAULTS, k=rounds))[:rounds]:
        host = chance.choice(HOSTS)
        wait_until(f'host {host} has shards', lambda: cluster.has_shards(host))
        began = time.monotonic()
        cases.update(fault(cluster, host) or {})
        ended = time.monotonic()
        cluster.await_progress()
        print(time.strftime('%T'), fault.__name__, host, f'took {ended - began:.1f} s, and eight more auctions on '
              f'each host {time.monotonic() - ended:.1f} s', flush=True)
    return {**cases, **audit.expect_none(*cluster.finish())}


def last_release(cluster: Cluster) -> dict[str, bool]:
    for tree in None, os.environ['OLD_RELEASE'], None:
        replace_remora(cluster, tree)
    return audit.expect_none(*cluster.finish())


def moves(cluster: Cluster) -> dict[str, bool]:
    replace_remora(cluster, None)
    return audit.expect_none(*cluster.finish())


def replace_remora(cluster: Cluster, tree: str | None) -> None:
    for host in HOSTS:
        print(time.strftime('%T'), 'host', host, 'gets', 'the old release' if tree else 'this release', flush=True)
        cluster.stop([host], signal.SIGTERM)
        cluster.start([host], tree=tree)
        cluster.await_progress()


def deploys(cluster, rounds):
    for number in range(1, rounds + 1):
        release = RELEASES[number % 2]
        for host in HOSTS:
            print(time.strftime('%T'), 'host', host, 'gets', release, flush=True)
            cluster.stop([host], signal.SIGTERM)
            cluster.start([host], release)
            if host == HOSTS[1]:
                restart_database()
            cluster.await_progress()
    history, rows = cluster.finish()
    return {**audit.expect_none(history, rows), 'the new field was written': any(e[0] == 'noted' for e in history)}


def planted(cluster):
    database.apply('test/durable/planted.sql')
    cluster.await_progress()
    findings = audit.findings(*cluster.finish())
    return {f'the checker finds {kind}': any(key.startswith(f'{lane}-') for key in findings[kind])
            for lane, kind in enumerate(['bid-lost', 'bid-doubled', 'never-closed', 'closed-twice'], 1)}


PLAYS = {'chaos': chaos, 'deploys': deploys, 'planted': planted, 'operations': operate,
         'pooled': chaos, 'recommended': recommended.play, 'moves': moves, 'last_release': last_release}
WITH_TRANSFERS = ['chaos', 'pooled', 'operations', 'last_release', 'moves']


def run(mode, *arguments):
    directory = database.ROOT / 'build' / 'durable' / mode
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    print(f'The logs are in {directory}.', flush=True)
    if mode in WITH_TRANSFERS:
        os.environ['TRANSFERS'] = 'yes'
    cluster = Cluster(directory, has_lease=mode == 'recommended')
    cluster.start(cluster.hosts, tree=os.environ['OLD_RELEASE'])
    try:
        cluster.await_progress()
        cases = PLAYS[mode](cluster, *arguments)
        if mode in WITH_TRANSFERS:
            cases.update(transfers.audit(cluster))
    except TimeoutError as error:
        cases = {str(error): False}
    for name, passed in cases.items():
        print(f'{name} ok' if passed else f'FAILED  {name}')
    failed = len(cases) - sum(cases.values())
    print(f'{len(cases) - failed} passed, {failed} failed')
    return 1 if failed else 0
