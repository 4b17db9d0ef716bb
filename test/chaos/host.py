"""The processes of one host: its epmd, its VM, and the companion that the VM starts."""
import contextlib
import os
import signal
import subprocess
import time
from pathlib import Path

import network
from control import Control

# Several VMs share few cores, so each gets one scheduler that does not spin.
VM_FLAGS = '+S 1 +SDio 2 +sbwt none +sbwtdcpu none +sbwtdio none -noinput -start_epmd false'.split()
LOGGER = '[{handler, default, logger_std_h, #{formatter => {logger_formatter, #{single_line => true}}}}]'


def send_signal(pids, number):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def kill_vms(hosts, with_companions):
    """All processes get the signal before any is waited for, so that none has time to react to the others."""
    vm_pids = [pid for host in hosts for pid in host.vm_pids()]
    companion_pids = [pid for host in hosts for pid in host.companion_pids()] if with_companions else []
    send_signal(vm_pids + companion_pids, signal.SIGKILL)
    for host in hosts:
        host.kill_vm()


def vm_node(number, basename=None):
    return f'{basename or f"n{number}"}@{network.address(number)}'


def companion_node(number, basename=None):
    return vm_node(number, basename).replace('@', '_remora@')


class Host:
    def __init__(self, number, settings, log_dir, report, basename=None):
        self.number = number
        self.name = f'n{number}'
        if settings.listing == 'kubernetes':  # That source gives all pods one basename.
            basename = 'app'
        self.vm_node = vm_node(number, basename)
        self.companion_node = companion_node(number, basename)
        self.cookie = 'chaos'
        self.program = os.environ['CHAOS_PROGRAM']
        self.application = 'chaos_app'
        self.application_flags = []
        self.environment = {}
        self.net_ticktime = settings.net_ticktime
        self.launches = 0
        self.failed_boots = 0
        self._settings = settings
        self._report = report
        self._log_path = log_dir / f'{self.name}.log'
        self._home = log_dir / self.name
        self._epmd = None
        self._vm = None
        self._control = None
        self._is_stopping = False
        self._paused_pids = []
        self._vm_pauses = []
        (self._home / 'state').mkdir(parents=True)

    def start_epmd(self):
        self._epmd = self._spawn('epmd')

    def finish_stop(self):
        """Waits for a graceful stop that has begun."""
        if self._is_stopping:
            self._wait_for_exit()

    def unplug(self):
        network.unplug(self.number)
        self._epmd.kill()
        self._epmd.wait()

    def command(self, *arguments):
        """Runs the program on this host, and returns its exit status."""
        return self._spawn_program(*arguments).wait()

    def complaint(self, *arguments: str) -> str | None:
        """Runs the program with a timeout that a busy machine does not reach, and returns its output if it fails."""
        process = self._spawn_program(*arguments, '--timeout', str(self._settings.patience), output=subprocess.PIPE)
        text = process.communicate()[0].decode().strip()
        return text if process.returncode else None

    def run_visitor(self, *call):
        """Runs a function on a further VM, whose own cookie is another one, and returns its exit status."""
        name = vm_node(self.number, f'{self.name}_visitor')
        return self._spawn('erl', *VM_FLAGS, '-setcookie', 'visitor', '-name', name,
                           '-kernel', 'net_ticktime', str(self.net_ticktime),
                           '-pa', os.environ['CHAOS_EBIN'], '-s', *call).wait()

    def start_vm(self):
        self.finish_stop()
        if self._vm is None:
            self.failed_boots = 0
            self._launch_vm()

    def stop_vm(self):
        """Begins a graceful stop. A VM that is still booting is left alone, because it may not handle SIGTERM yet."""
        if self.is_up:
            self._is_stopping = True
            self._vm.terminate()

    def kill_vm(self):
        if self._vm:
            self._vm.kill()
            self._vm.wait()
        self._vm = self._control = None
        self._is_stopping = False

    def supervise(self):
        """Restarts a VM that has exited, as systemd would. Returns whether the VM has finished booting just now."""
        if self._vm is None or self._is_stopping:
            return False
        if self._vm.poll() is None:
            return self._control.accept()
        if self._control.is_connected:
            self._report.finding('vm-ended', f'{self.name} exited with status {self._vm.returncode}')
        else:
            self.failed_boots += 1
            self._report.counts['failed boots'] += 1
        self._launch_vm()
        return False

    @property
    def is_up(self):
        return self._vm is not None and self._control.is_connected and not self._is_stopping

    def send(self, expression):
        if self.is_up:
            self._control.send(expression)

    def ask(self, expression, timeout=None):
        return self._control.ask(expression, timeout or self._settings.patience) if self.is_up else None

    def vm_pids(self):
        return [self._vm.pid] if self._vm else []

    def companion_pids(self):
        """Includes orphans of earlier VMs. /proc shows only the processes of this run, which has its own namespace."""
        pids = []
        for path in Path('/proc').glob('[0-9]*'):
            with contextlib.suppress(OSError):
                if (path / 'cmdline').read_text().split('\0')[1:4] == ['run', '--name', self.companion_node]:
                    pids.append(int(path.name))
        return pids

    def pause_vm(self):
        self._vm_pauses.append((time.time(), float('inf')))
        self._pause(self.vm_pids())

    def pause_companion(self):
        self._pause(self.companion_pids())

    def resume(self):
        """A paused companion may be gone by now, because its VM replaces one that stays silent."""
        send_signal(self._paused_pids, signal.SIGCONT)
        self._paused_pids = []
        self._vm_pauses = [(began, min(ended, time.time())) for began, ended in self._vm_pauses]

    def seconds_paused(self, since, until):
        """Returns for how long the VM was paused between two times of the system clock."""
        return sum(max(0, min(until, ended) - max(since, began)) for began, ended in self._vm_pauses)

    def _pause(self, pids):
        self._paused_pids += pids
        send_signal(pids, signal.SIGSTOP)

    def _wait_for_exit(self):
        try:
            self._vm.wait(self._settings.patience)
        except subprocess.TimeoutExpired:
            self._report.finding('no-graceful-stop', f'{self.name} still runs after {self._settings.patience} s')
        self.kill_vm()

    @property
    def is_hidden(self):
        if self._settings.visibility == 'mixed':
            return (self.number + self.launches) % 2 == 0
        return self._settings.visibility == 'hidden'

    def _launch_vm(self):
        self.launches += 1
        self._control = Control(f'/run/{self.name}.{self.launches}')
        self._vm = self._spawn(
            'erl', *VM_FLAGS, '-setcookie', self.cookie, '-name', self.vm_node, '-pa', os.environ['CHAOS_EBIN'],
            '-kernel', 'net_ticktime', str(self.net_ticktime), 'logger_level', 'info', 'logger', LOGGER,
            '-chaos', 'control_socket', f'"{self._control.path}"', *self.application_flags,
            'visibility', 'hidden' if self.is_hidden else 'visible', '-s', self.application, 'main')

    def _spawn_program(self, *arguments, output=None):
        return self._spawn('env', f'REMORA_COOKIE={self.cookie}', self.program, *arguments, output=output)

    def _spawn(self, *command, output=None):
        """The caller's environment is left out, because variables such as ERL_FLAGS would change the defaults."""
        environment = {'PATH': os.environ['PATH'], 'HOME': self._home, 'TMPDIR': self._home, 'LANG': 'C.UTF-8',
                       'REMORA_BIN': self.program, 'ERL_CRASH_DUMP_SECONDS': '0', **self.environment}
        with self._log_path.open('a') as log:
            print(f'==== {command[0]} starts at {self._report.clock(time.time())}', file=log, flush=True)
            return subprocess.Popen(network.command_on(self.number, *command), cwd=self._home, env=environment,
                                    stdin=subprocess.DEVNULL, stdout=output or log, stderr=subprocess.STDOUT)
