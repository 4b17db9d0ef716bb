"""The hosts with the auction example. auction_node.erl is what runs on each."""
import os
import signal
import subprocess
import time

import database
import network

HOSTS = [1, 2, 3]
RELEASES = ['auction', 'auction_next']
PATIENCE = 180


def wait_until(what, condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(what)
        time.sleep(0.3)


def apply_schema(number):
    database.apply(f'erl/durable/priv/schema/{number}.sql')


def erl(*arguments, first_beams=()):
    """Returns the command line of a VM."""
    return ['erl', '+Bd', '-noinput', '+sbwt', 'none', '+sbwtdcpu', 'none', '+sbwtdio', 'none',
            '-pa', *first_beams, '-pz', *os.environ['BEAMS'].split(), *database.flags(), *arguments]


class Cluster:
    def __init__(self, directory, has_lease):
        """Voters need three hosts, and a lease in the database two."""
        self.directory = directory
        self.hosts = HOSTS[:2] if has_lease else HOSTS
        self._arbiter = 'lease' if has_lease else 'voters'
        self._vms = {}
        for host in self.hosts:
            network.create_host(host)

    def start(self, hosts, release=RELEASES[0], tree=None):
        """A tree has another release of remora than this one."""
        first_beams = [f'{tree}/beams'] if tree else []
        program = f'{tree}/priv/remora' if tree else os.environ['REMORA_BIN']
        nodes = [f'app@{network.address(host)}' for host in self.hosts]
        for host in hosts:
            home = self.directory / str(host)
            home.mkdir(exist_ok=True)
            command = erl('+S', '1', '-name', nodes[host - 1], '-setcookie', 'auction',
                          '-s', 'auction_node', 'main', release, self._arbiter, *nodes, first_beams=first_beams)
            env = {**os.environ, **database.environment(), 'HOME': home, 'TMPDIR': home, 'REMORA_BIN': program,
                   'CURRENT_PROGRAM': os.environ['REMORA_BIN']}
            with (home / 'log').open('a') as log:
                self._vms[host] = subprocess.Popen(network.command_on(host, *command), cwd=home, stdout=log, stderr=log,
                                                   env=env)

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

    def await_progress(self, hosts=None):
        """Each host opens so many new auctions that some belong to every other host."""
        def opened(host):
            return sum(event[0] == 'opened' for event in self.history([host]))
        hosts = hosts or self.hosts
        goals = {host: opened(host) + 8 for host in hosts}
        wait_until(f'hosts {hosts} hold auctions', lambda: all(opened(host) >= goals[host] for host in hosts))

    def inspect(self, key):
        """This is the manual's command for operators."""
        return self.remora('call', f'app@{network.address(HOSTS[0])}',
                           'remora@durable', 'inspect', '<<"auctions">>', f'<<"{key}">>')

    def has_shards(self, host):
        return self.remora('call', f'app@{network.address(host)}', 'auction_node', 'has_shards').strip() == 'true'

    def remora(self, *arguments, host=HOSTS[0]):
        command = network.command_on(host, os.environ['REMORA_BIN'], *arguments)
        return subprocess.check_output(command, env={**os.environ, 'REMORA_COOKIE': 'auction'}, text=True)

    def finish(self):
        """No call follows the last bid, so only timers can close the remaining auctions."""
        (self.directory / 'finish').touch()
        wait_until('the bidders finish', lambda: self.history().count(['finished']) == len(self.hosts))
        pending = 'SELECT count(*) FROM remora_durable_entities WHERE wake_at IS NOT NULL'
        wait_until('all timers fire', lambda: database.query(pending) == '0')
        self.stop(self.hosts, signal.SIGTERM)
        return self.history(), self.rows('auctions', 'auction_node')

    def rows(self, kind: str, module: str) -> list[list[str]]:
        """The module turns each stored state into words."""
        states = self.directory / 'states'
        states.write_text(database.query("SELECT encode(key, 'escape') || ' ' || encode(state, 'hex') "
                                         f"FROM remora_durable_entities WHERE state IS NOT NULL AND kind = '{kind}'"))
        rows = subprocess.check_output(erl('-run', 'auction_node', 'print_rows', module, states), text=True)
        return [row.split() for row in rows.splitlines()]


def others(host):
    return [other for other in HOSTS if other != host]
