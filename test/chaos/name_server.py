"""A DNS server that lists the addresses of some hosts under one name, as a headless Service does."""
import signal
import subprocess
from pathlib import Path

import network
from host import Host

ADDRESS = network.address(network.SWITCH)
NAME = 'app.test'


class NameServer:
    def __init__(self, directory: Path, hosts: list[Host]) -> None:
        self._file = directory / 'dns_hosts'
        self._log_path = directory / 'dnsmasq.log'
        self._write(hosts)
        self.start()

    def start(self) -> None:
        self._process = subprocess.Popen([
            'dnsmasq', '--keep-in-foreground', '--conf-file=/dev/null', '--no-resolv', '--no-hosts', '--pid-file=',
            '--user=root', f'--listen-address={ADDRESS}', '--bind-interfaces', '--local=/test/',
            f'--addn-hosts={self._file}', f'--log-facility={self._log_path}'])

    def stop(self) -> None:
        self._process.kill()
        self._process.wait()

    def publish(self, hosts: list[Host]) -> None:
        self._write(hosts)
        self._process.send_signal(signal.SIGHUP)

    def _write(self, hosts: list[Host]) -> None:
        """The server may still be reading the previous list."""
        draft = self._file.with_suffix('.new')
        draft.write_text(''.join(f'{network.address(host.number)} {NAME}\n' for host in hosts))
        draft.replace(self._file)
