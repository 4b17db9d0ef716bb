"""A real etcd and kube-apiserver. The caller has its own network and process ids, so they end with it."""
import http.client
import json
import os
import re
import socket
import ssl
import subprocess
import time
from pathlib import Path

PORT = 6443
SERVER = f'https://127.0.0.1:{PORT}'
MANIFESTS = Path(__file__).resolve().parents[2] / 'cnode' / 'package' / 'kubernetes'
PATIENCE = 180  # Seconds. It only ends the wait for what never comes.
GROUPS = {'Role': 'apis/rbac.authorization.k8s.io/v1', 'RoleBinding': 'apis/rbac.authorization.k8s.io/v1',
          'Deployment': 'apis/apps/v1', 'StatefulSet': 'apis/apps/v1', 'NetworkPolicy': 'apis/networking.k8s.io/v1',
          'Lease': 'apis/coordination.k8s.io/v1'}


def collection(namespace, kind):
    plural = re.sub('ys$', 'ies', kind.lower() + 's')
    return f'/{GROUPS.get(kind, "api/v1")}/namespaces/{namespace}/{plural}'


def _etcd_listens():
    with socket.socket() as probe:
        return probe.connect_ex(('127.0.0.1', 2379)) == 0


class ApiServer:
    def __init__(self, directory):
        self._directory = directory
        self.certificate = directory / 'api.crt'

    def start(self, address):
        """The server listens on the loopback interface and on this address."""
        subprocess.run(['openssl', 'req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-days', '2', '-subj', '/CN=api',
                        '-keyout', 'api.key', '-out', 'api.crt',
                        '-addext', f'subjectAltName=IP:127.0.0.1,IP:{address}'],
                       cwd=self._directory, stderr=subprocess.DEVNULL, check=True)
        (self._directory / 'tokens.csv').write_text('admin,admin,1,"system:masters"\n')
        self.start_until(_etcd_listens, 'etcd', '--data-dir=etcd')
        self.start_until(lambda: self.answers('/readyz'), 'kube-apiserver', '--etcd-servers=http://127.0.0.1:2379',
                         '--tls-cert-file=api.crt', '--tls-private-key-file=api.key', '--cert-dir=certs',
                         f'--advertise-address={address}', '--service-cluster-ip-range=10.96.0.0/16,fd00:96::/112',
                         '--service-account-key-file=api.key', '--service-account-signing-key-file=api.key',
                         f'--service-account-issuer={SERVER}', '--token-auth-file=tokens.csv',
                         '--authorization-mode=RBAC')

    def start_until(self, condition, name, *flags):
        """The servers exit if their own start takes too long, as it can on a busy machine."""
        log = self._directory / f'{name}.log'
        deadline = time.monotonic() + PATIENCE
        process = None
        while process is None or not condition():
            assert time.monotonic() < deadline, f'still waiting for {name}: {log.read_text()[-1000:]}'
            if process is None or process.poll() is not None:
                with log.open('a') as out:
                    process = subprocess.Popen([Path(os.environ['KUBE_BIN']) / name, *flags], cwd=self._directory,
                                               stdin=subprocess.DEVNULL, stdout=out, stderr=out)
            time.sleep(0.2)

    def request(self, method, path, body=None, content_type='application/json'):
        """Returns the status, the warnings and the body."""
        context = ssl.create_default_context(cafile=self.certificate)
        connection = http.client.HTTPSConnection('127.0.0.1', PORT, context=context, timeout=PATIENCE)
        text = body if body is None or isinstance(body, str) else json.dumps(body)
        connection.request(method, path, text, {'Authorization': 'Bearer admin', 'Content-Type': content_type})
        response = connection.getresponse()
        return response.status, response.getheader('Warning', ''), response.read().decode()

    def must(self, *arguments):
        status, _, body = self.request(*arguments)
        assert status < 300, body
        return json.loads(body)

    def answers(self, path, text=''):
        try:
            status, _, body = self.request('GET', path)
        except OSError:
            return False
        return status == 200 and text in body
