"""The steps of scripts and schedules. A line is `STEP [HOSTS [ARGUMENT]]`, and each public method of Steps is a step.

HOSTS is `all`, which is the default, or a list such as `1,3`. The list may name the roles that hosts had at the last
quiet point: `singleton` ran the singleton, `leader` led the election, and `other` did neither.
"""
import inspect
import signal

import late_write
import network
from host import kill_vms, send_signal

HOST_FAULTS = ('stop_', 'kill_', 'pause_', 'crash')
NETWORK_FAULTS = ('partition', 'drop_', 'lose_packets')


def parse_step(line):
    """Returns the method of a step and its arguments."""
    name, *arguments = line.split(maxsplit=2)
    if name.startswith('_') or name == 'play' or name not in vars(Steps):
        raise ValueError(f'unknown step {name}')
    method = getattr(Steps, name)
    try:
        inspect.signature(method).bind('self', *arguments)
    except TypeError as error:
        raise ValueError(f'{name}: {error}') from None
    return method, arguments


class Steps:
    def __init__(self, cluster, checker, report):
        self.cluster = cluster
        self.checker = checker
        self._report = report

    def play(self, *lines):
        for line in lines:
            method, arguments = parse_step(line)
            self._report.say(f'> {line}')
            self._note_fault(line, *arguments)
            method(self, *arguments)

    # ---- Time and load ----

    def sleep(self, seconds):
        self.cluster.sleep(float(seconds))

    def work(self):
        """Lets the workers make calls until the next quiet point."""
        self.cluster.resume_workers()

    # ---- Processes ----

    def start(self, hosts='all'):
        """Starts the VMs that do not run, without waiting for their boot."""
        for host in self._hosts(hosts):
            host.start_vm()

    def stop_vm(self, hosts='all'):
        for host in self._hosts(hosts):
            host.stop_vm()

    def stop_companion(self, hosts='all'):
        send_signal(self._companion_pids(hosts), signal.SIGTERM)

    def kill_vm(self, hosts='all'):
        kill_vms(self._hosts(hosts), with_companions=False)

    def kill_companion(self, hosts='all'):
        send_signal(self._companion_pids(hosts), signal.SIGKILL)

    def kill_both(self, hosts='all'):
        kill_vms(self._hosts(hosts), with_companions=True)

    def pause_vm(self, hosts='all'):
        for host in self._hosts(hosts):
            host.pause_vm()

    def pause_companion(self, hosts='all'):
        for host in self._hosts(hosts):
            host.pause_companion()

    def pause_both(self, hosts='all'):
        self.pause_vm(hosts)
        self.pause_companion(hosts)

    def resume(self, hosts='all'):
        for host in self._hosts(hosts):
            host.resume()

    def crash(self, hosts, registered_name):
        """Kills an Erlang process."""
        for host in self._hosts(hosts):
            host.send(f'exit(whereis({registered_name}), kill)')

    def drain(self, hosts, milliseconds='3000'):
        for host in self._hosts(hosts):
            host.send(f'remora_cluster:drain({milliseconds})')

    def undrain(self, hosts):
        """Retries while the companion is away. A VM that is not up has lost its drain anyway."""
        for host in self._hosts(hosts):
            self.cluster.wait_until(lambda: not host.is_up or host.ask('remora_cluster:undrain()') == 'ok', 0.5)

    # ---- Network ----

    def partition(self, hosts, peers=None):
        """Drops all packets between the hosts and the peers, which are all other hosts by default."""
        self.drop_incoming(hosts, peers)
        self.drop_outgoing(hosts, peers)

    def drop_incoming(self, hosts, peers=None):
        near, far = self._sides(hosts, peers)
        network.drop(senders=far, receivers=near)

    def drop_outgoing(self, hosts, peers=None):
        near, far = self._sides(hosts, peers)
        network.drop(senders=near, receivers=far)

    def lose_packets(self, hosts='all'):
        for host in self._hosts(hosts):
            network.lose_packets(host.number)

    def heal(self):
        for host in self.cluster.hosts:
            network.heal(host.number)

    # ---- Disturbances that must stop no account ----

    def blip(self, seconds):
        ports = [host.number for host in self.cluster.hosts]
        network.set_forwarding(ports, False)
        self.sleep(seconds)
        network.set_forwarding(ports, True)

    def stall(self, seconds):
        self.pause_both()
        self.sleep(seconds)
        self.resume()

    def break_link_beside(self, hosts):
        first, second, *_ = self.cluster.others(self._hosts(hosts))
        self.partition(str(first.number), str(second.number))

    # ---- Checks ----

    def quiet(self):
        """Suspends the workers, waits for the cluster to converge, and runs all checks."""
        self.checker.quiet_point(self.cluster.settings.patience)

    def watch_all_but(self, hosts):
        """Until the end of the next quiet point, all other hosts must keep their companions and the singleton."""
        self.checker.watch(self.cluster.others(self._hosts(hosts)))

    def expect_boot(self, hosts='all'):
        """Waits for VMs that were just started. They must boot at the first try."""
        for host in self._hosts(hosts):
            self.cluster.wait_until(lambda: host.is_up or host.failed_boots)
            if host.failed_boots or not host.is_up:
                self._report.finding('boot-failed', host.name)

    def expect(self, hosts, expression):
        """The Erlang expression must return `true` on each host."""
        for host in self._hosts(hosts):
            value = host.ask(expression)
            if value is not True:
                self._report.finding('expectation', f'{host.name}: {"no answer" if value is None else value}')

    def expect_no_loss(self, fault):
        """A write of an account that the fault has replaced must change nothing; see late_write.py."""
        late_write.play(self.cluster, fault, 'recipe')
        self.checker.bank.check()

    def expect_loss(self, fault, condition):
        """With the condition `token_only` or `none` in place of the recipe's, the checker must find a lost deposit."""
        late_write.play(self.cluster, fault, condition)
        before = self._report.findings['deposit-lost']
        self._report.tolerated.add('deposit-lost')
        self.checker.bank.check()
        self._report.tolerated.remove('deposit-lost')
        if self._report.findings['deposit-lost'] == before:
            self._report.finding('expectation', 'the checker found no lost deposit')

    def eval(self, hosts, expression):
        """Prints the value of an Erlang expression."""
        for host in self._hosts(hosts):
            self._report.say(f'  {host.name}: {host.ask(expression)}')

    def _note_fault(self, line, hosts='all', peers=None):
        stops = self.checker.bank.stops
        if line.startswith(HOST_FAULTS):
            stops.touch(self._hosts(hosts), line)
        elif line.startswith(NETWORK_FAULTS):
            stops.cut(self._hosts(hosts) + (self._hosts(peers) if peers else []), line)
        elif line.startswith(('expect_loss', 'expect_no_loss')):
            stops.touch(self.cluster.hosts, line)

    def _hosts(self, words):
        if words == 'all':
            return self.cluster.hosts
        known = {str(host.number): host for host in self.cluster.hosts} | self.checker.roles
        return [known[word] for word in words.split(',')]

    def _sides(self, hosts, peers):
        near = self._hosts(hosts)
        far = self._hosts(peers) if peers else self.cluster.others(near)
        return [host.number for host in near], [host.number for host in far]

    def _companion_pids(self, hosts):
        return [pid for host in self._hosts(hosts) for pid in host.companion_pids()]
