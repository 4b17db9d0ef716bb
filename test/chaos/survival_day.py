"""An ordinary day of the survival run, compressed into minutes: a healthy cluster must also look healthy.

Three VMs stay. The fourth is killed, and then replaced again and again, each time on a new host and so under a new
name. Visitors come and go, and DNS fails at the end, when the most nodes are gone. survival_verdict.py judges the day:

- A node that has been ready passes the two probes of app.yaml every second, until it is drained or stopped.
- `remora doctor` passes on every node at the end.
- Prometheus evaluates the shipped alerts, and none may fire or still be pending at the end.
"""
import contextlib
import itertools
import tempfile
from pathlib import Path

import name_server
import prometheus
import survival_verdict
from cluster import Cluster
from comparison import report_trial
from comparison_counts import Damage
from host import Host, kill_vms
from probes import Probes
from records import Log
from report import Report
from survival import STAYING, SurvivalTrial
from survival_verdict import Day

FAULTS = ['ordinary_day']
BASENAME = 'app'
DEPLOYS = 8
POLL_SECONDS = 1


def play(cluster: Cluster, report: Report, faults: list[str], modes: list[str], repeats: int) -> None:
    log = Log(cluster.log_dir / 'history')
    for _, fault, mode in itertools.product(range(repeats), faults, modes):
        if mode == 'plain':  # Plain OTP has neither probes nor alerts.
            continue
        report.say(f'> {fault}, {mode}')
        counts, day = DayTrial(cluster, mode, log, report).play_day()
        violations = survival_verdict.violations(counts, mode) + survival_verdict.day_violations(day)
        report_trial(report, f'{fault}, {mode}', counts | {'probes': day.passed_probes}, violations)


class DayTrial(SurvivalTrial):
    def __init__(self, cluster: Cluster, mode: str, log: Log, report: Report) -> None:
        self._guests = [cluster.add_host(BASENAME) for _ in range(2 + DEPLOYS)]
        super().__init__(cluster, mode, log, self._guests + [cluster.add_host(BASENAME) for _ in range(STAYING)])
        self._report = report
        directory = Path(tempfile.mkdtemp(prefix=f'{mode}-', dir=cluster.log_dir))
        self._dns = name_server.NameServer(directory, [self.guest, *self.staying])
        self._prometheus = prometheus.Prometheus(directory)
        self._probes = Probes(report)

    def play_day(self) -> tuple[dict[str, int], Day]:
        with contextlib.ExitStack() as stack:
            for stop in self.end, self._dns.stop, self._prometheus.stop, self._probes.stop:
                stack.callback(stop)
            self._prepare(with_guest=True)
            for host in self.hosts:
                self._admit(host)
            self._kill(self._guests[0])
            self._launch(self._guests[1])
            for number, (old, new) in enumerate(itertools.pairwise(self._guests[1:])):
                self._visit(old)
                self._launch(new)
                self._stop(old, drains=number % 2 == 0)
            has_shown_outage = self._fail_dns()
            self.stop_traffic()
            counts = self._settle()
            return counts, self._await_calm(has_shown_outage)

    def _options(self) -> str:
        source = f'{{dns,"{BASENAME}","{name_server.NAME}"}}'
        return (f'#{{membership=>#{{}},election=>#{{cluster_size=>{STAYING + 1}}},'
                f'discovery=>#{{sources=>[{source}],dns_servers=>["{name_server.ADDRESS}"]}},'
                f'metrics=>"0.0.0.0:{prometheus.METRICS_PORT}",metrics_token_file=>"{self._prometheus.token_file}"}}')

    def _absence(self) -> Damage:
        return Damage({host.number for host in self._guests}, {host.number for host in self.cluster.hosts})

    def _leavers(self) -> set[int]:
        return {host.number for host in self._guests if host not in self.hosts}

    def _launch(self, host: Host) -> None:
        self._report.say(f'{host.name} starts')
        self.hosts = [host, *self.hosts]
        self._dns.publish(self.hosts)
        self.start([host])
        self._admit(host)

    def _admit(self, host: Host) -> None:
        """A node has started once it is ready. One that never gets ready fails its probes all the same."""
        self.cluster.wait_until(lambda: host.complaint('probe') is None, POLL_SECONDS)
        self._probes.hosts.add(host)
        self._prometheus.scrape(self.hosts)

    def _kill(self, host: Host) -> None:
        self._report.say(f'{host.name} is killed')
        self._probes.hosts.remove(host)
        kill_vms([host], with_companions=True)
        self._forget(host)

    def _stop(self, host: Host, drains: bool) -> None:
        self._report.say(f'{host.name} stops {"after" if drains else "without"} a drain')
        self._probes.hosts.remove(host)
        if drains:
            host.command('drain', '--within', '10')
        host.stop_vm()
        host.finish_stop()
        self._forget(host)

    def _forget(self, host: Host) -> None:
        self.hosts = [other for other in self.hosts if other is not host]
        self._dns.publish(self.hosts)
        self._prometheus.scrape(self.hosts)
        self.await_whole()

    def _visit(self, host: Host) -> None:
        """A visitor is named after the host that it runs on."""
        self._report.say(f'a visitor comes from {host.name}')
        if host.run_visitor('survival_visitor', 'visit', self.staying[0].vm_node, host.cookie) != 0:
            raise RuntimeError(f'the visitor from {host.name} did not become a member')

    def _fail_dns(self) -> bool:
        """Returns whether the alert became pending for every node, which shows that Prometheus can see a fault."""
        self._report.say('DNS fails')
        self._dns.stop()
        is_shown = self.cluster.wait_until(
            lambda: not self._hosts_without('ALERTS{alertname="RemoraDiscoveryFails"}'), POLL_SECONDS)
        self._visit(self.hosts[0])
        rounds = self._probes.rounds
        self.cluster.wait_until(lambda: self._probes.rounds > rounds + 1)  # One whole round falls into the outage.
        self._report.say('DNS is back')
        self._dns.start()
        return is_shown

    def _hosts_without(self, expression: str) -> list[str]:
        return sorted({host.name for host in self.hosts} - self._prometheus.instances(expression))

    def _await_calm(self, has_shown_outage: bool) -> Day:
        """A killed node is a problem for about a minute, and a failed source until its next poll."""
        looks = []

        def is_calm() -> bool:
            looks.append(self._look(has_shown_outage))
            return not survival_verdict.unrest(looks[-1])

        self.cluster.wait_until(is_calm, POLL_SECONDS)
        return looks[-1]

    def _look(self, has_shown_outage: bool) -> Day:
        complaints = [host.complaint('doctor', host.companion_node) for host in self.hosts]
        return Day(passed_probes=self._probes.passed, failed_probes=self._probes.failures.copy(),
                   diagnoses=[text for text in complaints if text is not None], alerts=self._prometheus.alerts(),
                   unscraped=self._hosts_without('up == 1'), has_shown_outage=has_shown_outage)
