"""Gives the hosts what pods have: an API server, the shipped roles, and a service account at its usual place."""
import re
import shutil
from pathlib import Path

import network
from api_server import MANIFESTS, PORT, ApiServer, collection

NAMESPACE = 'shop'
SERVICE_ACCOUNT = Path('/run/secrets/kubernetes.io/serviceaccount')  # run.sh has mounted a /run of its own.
ADDRESS = network.address(network.SWITCH)
POD_ENVIRONMENT = {'KUBERNETES_SERVICE_HOST': ADDRESS, 'KUBERNETES_SERVICE_PORT': str(PORT)}
SOURCE = f'{{kubernetes,#{{basename=>"app",namespace=>"{NAMESPACE}",service=>"app"}}}}'
SLICES = f'/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices'


def start(log_dir):
    """Returns the server."""
    server = ApiServer(log_dir)
    server.start(ADDRESS)
    server.must('POST', '/api/v1/namespaces', {'metadata': {'name': NAMESPACE}})
    roles = [document for document in _documents('app.yaml') if '\nkind: Role' in document]
    for document in _documents('lease.yaml') + roles:
        kind = re.search(r'^kind: (\w+)', document, re.MULTILINE)[1]
        server.must('POST', collection(NAMESPACE, kind), document, 'application/yaml')
    reply = server.must('POST', f'{collection(NAMESPACE, "ServiceAccount")}/app/token',
                        {'spec': {'expirationSeconds': 86_400}})
    SERVICE_ACCOUNT.mkdir(parents=True)
    (SERVICE_ACCOUNT / 'token').write_text(reply['status']['token'])
    (SERVICE_ACCOUNT / 'namespace').write_text(NAMESPACE)
    shutil.copy(server.certificate, SERVICE_ACCOUNT / 'ca.crt')
    server.must('POST', SLICES, {'metadata': {'name': 'app', 'labels': {'kubernetes.io/service-name': 'app'}},
                                 'addressType': 'IPv4'})
    return server


def publish(server, pods, unready, terminating):
    """Does the work of the EndpointSlice controller."""
    endpoints = [{'addresses': [network.address(pod.number)],
                  'conditions': {'ready': pod not in unready + terminating, 'terminating': pod in terminating}}
                 for pod in pods]
    server.must('PATCH', f'{SLICES}/app', {'endpoints': endpoints}, 'application/merge-patch+json')


def _documents(manifest):
    return (MANIFESTS / manifest).read_text().split('\n---\n')
