"""Gives the hosts what pods have: an API server, the shipped role, and a service account at its usual place."""
import re
import shutil
from pathlib import Path

import network
from api_server import MANIFESTS, PORT, ApiServer, collection

NAMESPACE = 'shop'
SERVICE_ACCOUNT = Path('/run/secrets/kubernetes.io/serviceaccount')  # run.sh has mounted a /run of its own.


def start(log_dir):
    """Returns the environment of a pod."""
    address = network.address(network.SWITCH)
    server = ApiServer(log_dir)
    server.start(address)
    server.must('POST', '/api/v1/namespaces', {'metadata': {'name': NAMESPACE}})
    for document in (MANIFESTS / 'lease.yaml').read_text().split('\n---\n'):
        kind = re.search(r'^kind: (\w+)', document, re.MULTILINE)[1]
        server.must('POST', collection(NAMESPACE, kind), document, 'application/yaml')
    reply = server.must('POST', f'{collection(NAMESPACE, "ServiceAccount")}/app/token',
                        {'spec': {'expirationSeconds': 86_400}})
    SERVICE_ACCOUNT.mkdir(parents=True)
    (SERVICE_ACCOUNT / 'token').write_text(reply['status']['token'])
    (SERVICE_ACCOUNT / 'namespace').write_text(NAMESPACE)
    shutil.copy(server.certificate, SERVICE_ACCOUNT / 'ca.crt')
    return {'KUBERNETES_SERVICE_HOST': address, 'KUBERNETES_SERVICE_PORT': str(PORT)}
