"""The auction example on three hosts, under faults and deploys. auction_node.erl is what runs on each."""
import os
import random
import shutil
import signal
import subprocess
import time
from pathlib import Path

import audit
import network
import server

HOSTS = [1, 2, 3]
RELEASES = ['auction', 'auction_next']
PATIENCE = 180


def wait_until(what, condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(what)
        time.sleep(0.3)


class Cluster:
    def __init__(self, directory):
        self.directory = directory
        self._vms = {}
        for host in HOSTS:
            network.create_host(host)

    def start(self, hosts, release=RELEASES[0]):
        nodes = [f'app@{network.address(host)}' for host in HOSTS]
        for host in hosts:
            home = self.directory / str(host)
            home.mkdir(exist_ok=True)
            command = server.erl('+S', '1', '-name', nodes[host - 1], '-setcookie', 'auction',
                                 '-s', 'auction_node', 'main', release, *nodes)
            with (home / 'log').open('a') as log:
                self._vms[host] = subprocess.Popen(network.command_on(host, *command), cwd=home, stdout=log, stderr=log,
                                                   env={**os.environ, 'HOME': home, 'TMPDIR': home})

    def signal(self, host, number):
        self._vms[host].send_signal(number)

    def stop(self, hosts, number):
        for host in hosts:
            self.signal(host, number)
        for host in hosts:
            self._vms[host].wait(PATIENCE)

    def history(self, hosts=HOSTS):
        paths = [self.directory / str(host) / 'history' for host in hosts]
        return [line.split(' ') for path in paths if path.exists() for line in path.read_text().split('\n')[:-1]]

    def await_progress(self, hosts=HOSTS):
        """Each host opens so many new auctions that some belong to every other host."""
        def opened(host):
            return sum(event[0] == 'opened' for event in self.history([host]))
        goals = {host: opened(host) + 8 for host in hosts}
        wait_until(f'hosts {hosts} hold auctions', lambda: all(opened(host) >= goals[host] for host in hosts))

    def inspect(self, key):
        """This is the manual's command for operators."""
        command = [os.environ['REMORA_BIN'], 'call', f'app@{network.address(HOSTS[0])}',
                   'remora@durable', 'inspect', '<<"auctions">>', f'<<"{key}">>']
        return subprocess.check_output(command, env={**os.environ, 'REMORA_COOKIE': 'auction'}, text=True)

    def finish(self):
        """No call follows the last bid, so only timers can close the remaining auctions."""
        (self.directory / 'finish').touch()
        wait_until('the bidders finish', lambda: self.history().count(['finished']) == len(HOSTS))
        pending = 'SELECT count(*) FROM remora_durable_entities WHERE wake_at IS NOT NULL'
        wait_until('all timers fire', lambda: server.query(pending) == ['0'])
        self.stop(HOSTS, signal.SIGTERM)
        rows = subprocess.check_output(server.erl('-s', 'auction_node', 'print_rows'), text=True)
        return self.history(), [row.split() for row in rows.splitlines()]


def others(host):
    return [other for other in HOSTS if other != host]


def kill_vm(cluster, host):
    cluster.stop([host], signal.SIGKILL)
    cluster.await_progress(others(host))
    cluster.start([host])


def restart_database(*_):
    server.crash()
    time.sleep(2)
    server.start()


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
    server.query(Path(__file__).with_name('planted.sql').read_text())
    cluster.await_progress()
    findings = audit.findings(*cluster.finish())
    return {f'the checker finds {kind}': any(key.startswith(f'{lane}-') for key in findings[kind])
            for lane, kind in enumerate(['bid-lost', 'bid-doubled', 'never-closed', 'closed-twice'], 1)}


PLAYS = {'chaos': chaos, 'deploys': deploys, 'planted': planted}


def run(mode, *arguments):
    directory = server.ROOT / 'build' / 'durable' / mode
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    print(f'The logs are in {directory}.', flush=True)
    cluster = Cluster(directory)
    cluster.start(HOSTS)
    try:
        cluster.await_progress()
        cases = PLAYS[mode](cluster, *arguments)
    except TimeoutError as error:
        cases = {str(error): False}
    for name, passed in cases.items():
        print(f'{name} ok' if passed else f'FAILED  {name}')
    failed = len(cases) - sum(cases.values())
    print(f'{len(cases) - failed} passed, {failed} failed')
    return 1 if failed else 0
