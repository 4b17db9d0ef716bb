"""A Prometheus server that scrapes the nodes and evaluates the shipped alerts."""
import http.client
import json
import secrets
import subprocess
import urllib.parse
from contextlib import closing
from pathlib import Path

import network
from host import Host

RULES = Path(__file__).resolve().parents[2] / 'cnode' / 'package' / 'prometheus' / 'alerts.yml'
ADDRESS = '127.0.0.1:9090'
METRICS_PORT = 9100
INTERVAL = '2s'

Labels = dict[str, str]


class Prometheus:
    def __init__(self, directory: Path) -> None:
        self.token_file = directory / 'token'
        self.token_file.touch(0o600)
        self.token_file.write_text(secrets.token_hex())
        self._targets = directory / 'targets.json'
        self.scrape([])
        job = {'job_name': 'remora', 'authorization': {'credentials_file': str(self.token_file)},
               'file_sd_configs': [{'files': [str(self._targets)]}]}
        config = directory / 'prometheus.yml'
        config.write_text(json.dumps({'global': {'scrape_interval': INTERVAL, 'evaluation_interval': INTERVAL},
                                      'rule_files': [str(RULES)], 'scrape_configs': [job]}))
        with (directory / 'prometheus.log').open('w') as log:
            self._process = subprocess.Popen(
                ['prometheus', f'--config.file={config}', f'--storage.tsdb.path={directory / "data"}',
                 f'--web.listen-address={ADDRESS}'], stdout=log, stderr=log)

    def stop(self) -> None:
        self._process.kill()
        self._process.wait()

    def scrape(self, hosts: list[Host]) -> None:
        """Replaces the targets. The label `instance` is the name of the host."""
        draft = self._targets.with_suffix('.new')
        draft.write_text(json.dumps([{'targets': [f'{network.address(host.number)}:{METRICS_PORT}'],
                                      'labels': {'instance': host.name}} for host in hosts]))
        draft.replace(self._targets)

    def instances(self, expression: str) -> set[str]:
        return {labels['instance'] for labels in self._query(expression)}

    def alerts(self) -> list[Labels]:
        """Returns the alerts that are pending now, and those that have ever fired."""
        return self._query('ALERTS or last_over_time(ALERTS{alertstate="firing"}[1d])')

    def _query(self, expression: str) -> list[Labels]:
        with closing(http.client.HTTPConnection(ADDRESS)) as connection:
            connection.request('GET', f'/api/v1/query?query={urllib.parse.quote(expression)}')
            return [series['metric'] for series in json.load(connection.getresponse())['data']['result']]
