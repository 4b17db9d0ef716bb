"""Discovery against a real etcd, API server and controller manager. run.sh starts this.

There is no kubelet: the test writes the status of its pods, and runs their nodes on the loopback interface.
"""
import json
import re
import subprocess
from pathlib import Path

from api_server import MANIFESTS, SERVER, ApiServer, collection
from harness import REMORA, Node, report, run, start_epmd, wait_for

server = ApiServer(Path.cwd())
request, must, answers = server.request, server.must, server.answers
RULES = {'slices': {'apiGroups': ['discovery.k8s.io'], 'resources': ['endpointslices'], 'verbs': ['list', 'watch']},
         'endpoints': {'apiGroups': [''], 'resources': ['endpoints'], 'verbs': ['get', 'list']},
         'pods': {'apiGroups': [''], 'resources': ['pods'], 'verbs': ['list', 'watch']}}


def start_control_plane():
    subprocess.run('ip address add 10.99.0.1/16 dev lo && ip address add fd00:99::1/64 dev lo', shell=True, check=True)
    server.start('10.99.0.1')
    Path('kubeconfig').write_text(json.dumps({
        'clusters': [{'name': 'c', 'cluster': {'server': SERVER, 'certificate-authority': 'api.crt'}}],
        'users': [{'name': 'u', 'user': {'token': 'admin'}}],
        'contexts': [{'name': 'x', 'context': {'cluster': 'c', 'user': 'u'}}], 'current-context': 'x'}))
    server.start_until(lambda: answers('/api/v1/namespaces/default/serviceaccounts/default'), 'kube-controller-manager',
                       '--kubeconfig=kubeconfig', '--leader-elect=false', '--secure-port=0',
                       '--controllers=endpoint,endpointslice,serviceaccount')
    must('POST', '/api/v1/nodes', {'metadata': {'name': 'worker'}})


class Namespace:
    """A namespace whose default service account has the named rules. Its pod N has the address 10.99.16.N."""

    def __init__(self, number, *rules, labels=None):
        self.number, self.name = number, f'ns{number}'
        must('POST', '/api/v1/namespaces', {'metadata': {'name': self.name, 'labels': labels}})
        wait_for(lambda: answers(self.path('ServiceAccount', 'default')), 'the service account')
        self.write_token('default')
        for rule in rules:
            self.allow(rule)

    def path(self, kind, name=''):
        return f'{collection(self.name, kind)}/{name}'.rstrip('/')

    def write_token(self, account):
        reply = must('POST', self.path('ServiceAccount', account) + '/token', {'spec': {}})
        Path(f'{self.name}.token').write_text(reply['status']['token'])

    def allow(self, rule):
        must('POST', self.path('Role'), {'metadata': {'name': rule}, 'rules': [RULES[rule]]})
        must('POST', self.path('RoleBinding'), {
            'metadata': {'name': rule}, 'subjects': [{'kind': 'ServiceAccount', 'name': 'default'}],
            'roleRef': {'apiGroup': 'rbac.authorization.k8s.io', 'kind': 'Role', 'name': rule}})
        review = {'spec': {'user': f'system:serviceaccount:{self.name}:default', 'resourceAttributes': {
            'namespace': self.name, 'verb': 'list', 'group': RULES[rule]['apiGroups'][0],
            'resource': RULES[rule]['resources'][0]}}}
        wait_for(lambda: must('POST', '/apis/authorization.k8s.io/v1/subjectaccessreviews', review)
                 ['status']['allowed'], 'the role')

    def ip(self, n):
        return f'10.99.{self.number}.{n}'

    def add_pod(self, n, ready='True'):
        must('POST', self.path('Pod'), {
            'metadata': {'name': f'p{n}', 'labels': {'app': 'app', 'tier': 'pods'}},
            'spec': {'nodeName': 'worker', 'hostname': f'p{n}', 'subdomain': 'headless',
                     'terminationGracePeriodSeconds': 3600, 'containers': [{'name': 'c', 'image': 'none'}]}})
        must('PATCH', self.path('Pod', f'p{n}/status'), {'status': {
            'phase': 'Running', 'podIP': self.ip(n), 'conditions': [{'type': 'Ready', 'status': ready}],
            'podIPs': [{'ip': self.ip(n)}, {'ip': f'fd00:99::{self.number}:{n}'}]}}, 'application/merge-patch+json')

    def add_service(self, name):
        headless = {'clusterIP': 'None', 'ipFamilyPolicy': 'RequireDualStack'} if name == 'headless' else {}
        must('POST', self.path('Service'), {'metadata': {'name': name, 'labels': {'app': 'app'}},
                                            'spec': {'selector': {'app': 'app'}, 'ports': [{'port': 4369}]} | headless})

    def seeker(self, rest, *flags, host='10.99.0.1', kind='kubernetes', poll='0.5'):
        return Node(f'seeker{self.number}@{host}', '--discover', f'{kind}:app{self.number}@{self.name}{rest}',
                    '--discover-poll', poll, '--discover-ask-timeout', '120', '--kubernetes-server', SERVER,
                    '--kubernetes-token-file', f'{self.name}.token', '--kubernetes-ca-file', 'api.crt',
                    '--dns-server', '127.0.0.1:1', *flags)

    def node(self, n):
        return f'app{self.number}@{self.ip(n)}'


def slices_are_watched_by_default():
    ns = Namespace(1, 'slices')
    ns.add_service('web')
    ns.add_pod(1)
    with ns.seeker('/web', poll='3600') as seeker:
        seeker.shows(ns.node(1))
        ns.add_pod(2, ready='False')
        ns.add_pod(3)
        seeker.shows(ns.node(3))
        assert ns.node(2) not in seeker.ask('status').stdout


def outlives_several_rounds(ns, seeker):
    """Pod 1 terminates. Every later pod shows up in a later answer, so this is well past `grace` answers."""
    wait_for(lambda: re.search(re.escape(ns.node(1)) + ' +up', seeker.ask('status').stdout), 'the connection')
    must('DELETE', ns.path('Pod', 'p1'))
    for n in range(2, 6):
        ns.add_pod(n)
        seeker.shows(ns.node(n))
    assert 'no longer listed' not in seeker.log()
    seeker.shows(ns.node(1))


def terminating_pod_stays(number, rule, rest):
    ns = Namespace(number, rule)
    ns.add_service('web')
    ns.add_pod(1)
    with Node(ns.node(1)), ns.seeker(rest) as seeker:
        outlives_several_rounds(ns, seeker)
        if rule == 'endpoints':  # Only slices tell that it is gone, and a better role is used without a restart.
            ns.allow('slices')
        must('DELETE', ns.path('Pod', 'p1') + '?gracePeriodSeconds=0')
        seeker.logs(f'{ns.node(1)} is no longer listed')


def two_services(number, rule):
    ns = Namespace(number, rule)
    ns.add_pod(1)
    for name in 'headless', 'web':
        ns.add_service(name)
        wait_for(lambda: answers(f'/api/v1/namespaces/{ns.name}/endpoints/{name}', ns.ip(1)), 'the Endpoints')
        wait_for(lambda: answers(f'/apis/discovery.k8s.io/v1/namespaces/{ns.name}/endpointslices'
                                 f'?labelSelector=kubernetes.io/service-name={name}', ns.ip(1)), 'the slices')
    with ns.seeker('?app=app', '--kubernetes-addressing', 'hostname') as seeker:
        seeker.shows(f'@p1.headless.{ns.name}.svc.cluster.local')
        seeker.becomes_ready()
        assert 'StatefulSet' not in seeker.log()


def dual_stack():
    ns = Namespace(7, 'slices')
    ns.add_pod(1)
    ns.add_service('headless')
    with ns.seeker('/headless', host='fd00:99::1') as seeker:
        seeker.shows('app7@fd00:99::7:1')
        wait_for(lambda: ns.node(1) not in seeker.ask('status').stdout, 'IPv6 names only')


def pod_labels_are_watched():
    ns = Namespace(8, 'pods')
    ns.add_pod(1)
    with ns.seeker('?tier=pods', '--kubernetes-addressing', 'hostname', kind='kubernetes-pods', poll='3600') as seeker:
        seeker.shows('@p1.headless.ns8.svc.cluster.local')
        ns.add_pod(2)
        seeker.shows('@p2.headless.ns8.svc.cluster.local')


def selector_without_match():
    ns = Namespace(9, 'slices')
    ns.add_pod(1)
    ns.add_service('web')
    with ns.seeker('?tier=pods') as seeker:
        seeker.logs('`tier=pods` matches no Service; to match the labels of pods, the role needs')
        seeker.shows('matches no Service')
        seeker.becomes_ready()
        ns.allow('pods')
        seeker.shows(ns.node(1))
        seeker.shows('tier=pods  1 nodes')


def role_without_rules():
    ns = Namespace(10)
    with ns.seeker('/web') as seeker:
        seeker.logs('endpointslices in the group discovery.k8s.io')
        assert run(REMORA, 'probe', seeker.name).returncode != 0


def apply(ns, document, query=''):
    kind = re.search(r'^kind: (\w+)', document, re.MULTILINE)[1]
    return request('POST', f'{ns.path(kind)}?fieldValidation=Strict{query}', document, 'application/yaml')


def manifests_are_restricted():
    ns = Namespace(11, labels={'pod-security.kubernetes.io/warn': 'restricted'})
    documents = [d for path in sorted(MANIFESTS.glob('*.yaml')) for d in path.read_text().split('\n---\n')]
    weakened = next(d for d in documents if 'RuntimeDefault' in d).replace('RuntimeDefault', 'Unconfined')
    wait_for(lambda: 'PodSecurity' in apply(ns, weakened, '&dryRun=All')[1], 'a warning about a weakened manifest')
    for document in documents:
        status, warnings, body = apply(ns, document, '&dryRun=All')
        assert (status, warnings) == (201, ''), warnings or body


def lease_manifest_admits_nobody():
    ns = Namespace(16)
    allow_leases(ns)
    policy = must('GET', ns.path('NetworkPolicy', 'app-distribution'))['spec']
    labels = must('GET', ns.path('Deployment', 'app'))['spec']['template']['metadata']['labels']
    assert policy == {'podSelector': {'matchLabels': labels}, 'policyTypes': ['Ingress']}, policy


def shipped_role_suffices():
    ns = Namespace(12)
    for document in (MANIFESTS / 'app.yaml').read_text().split('\n---\n'):
        assert apply(ns, document)[0] == 201
    ns.write_token('app')
    ns.add_pod(1)
    with ns.seeker('/app') as seeker:
        seeker.shows(ns.node(1))


def lease_candidate(ns, name):
    return Node(f'{name}{ns.number}@10.99.0.1', '--kubernetes-lease', f'{ns.name}/app',
                '--election-kubernetes-server', SERVER, '--election-kubernetes-token-file', f'{ns.name}.token',
                '--election-kubernetes-ca-file', 'api.crt', hidden=False)


def allow_leases(ns):
    for document in (MANIFESTS / 'lease.yaml').read_text().split('\n---\n'):
        assert apply(ns, document)[0] == 201
    ns.write_token('app')


def token_of_leader(node):
    answer = ''

    def leads():
        nonlocal answer
        answer = node.ask('leader').stdout
        return f'{node.name} leads' in answer
    wait_for(leads, f'{node.name} to lead')
    return int(answer.split()[-1])


def lease_without_role():
    ns = Namespace(13)
    with lease_candidate(ns, 'a') as node:
        node.logs('get, create and update of leases')
        wait_for(lambda: 'answered 403' in node.ask('doctor').stdout, 'the doctor to name the cause')
        allow_leases(ns)
        token_of_leader(node)


def lease_is_passed_on():
    """The two nodes are not connected, so only the Lease keeps them apart."""
    ns = Namespace(14)
    allow_leases(ns)
    lease = ns.path('Lease', 'app')
    must('POST', ns.path('Lease'), {'metadata': {'name': 'app'},
                                    'spec': {'holderIdentity': 'operator-0', 'leaseDurationSeconds': 3600}})
    with lease_candidate(ns, 'a') as first:
        first.logs('held by operator-0, which is not a remora node')
        assert run(REMORA, 'probe', '--healthy', first.name).returncode != 0
        must('PATCH', lease, {'spec': {'leaseDurationSeconds': 1}}, 'application/merge-patch+json')
        token = token_of_leader(first)
        must('PATCH', lease, {'metadata': {'labels': {'team': 'billing'}}}, 'application/merge-patch+json')
        with lease_candidate(ns, 'b') as second:
            wait_for(lambda: f'held by {first.name}' in second.ask('leader').stdout, 'the holder to be named')
            second.shows('this node is a standby')
            assert run(REMORA, 'probe', '--healthy', second.name).returncode == 0, second.ask('doctor').stdout
            must('PATCH', lease, {'spec': {'holderIdentity': ''}}, 'application/merge-patch+json')
            wait_for(lambda: must('GET', lease)['spec']['holderIdentity'], 'a holder')
            assert must('GET', lease)['spec']['holderIdentity'].startswith(first.name), 'a cleared Lease was taken'
            backup = must('GET', lease)
            first.process.terminate()
            later = token_of_leader(second)
            stored = must('GET', lease)
            assert later > token and stored['metadata']['labels'] == {'team': 'billing'}, stored
            assert stored['spec']['leaseTransitions'] >= 1 and stored['spec']['leaseDurationSeconds'] == 15, stored
            must('DELETE', lease)
            wait_for(lambda: token_of_leader(second) > later, 'a greater token from a new Lease')
            highest = token_of_leader(second)
    must('DELETE', lease)
    del backup['metadata']['resourceVersion']
    must('POST', ns.path('Lease'), backup)
    with lease_candidate(ns, 'c') as third:
        assert token_of_leader(third) > highest


start_control_plane()
start_epmd()
report({
    'EndpointSlices are the default, and are watched': slices_are_watched_by_default,
    'a terminating pod stays connected: slices': lambda: terminating_pod_stays(2, 'slices', '/web'),
    'a terminating pod stays connected: Endpoints': lambda: terminating_pod_stays(3, 'endpoints', '/web'),
    'a terminating pod stays connected: pods': lambda: terminating_pod_stays(4, 'pods', '?tier=pods'),
    'a selector matches two Services: slices': lambda: two_services(5, 'slices'),
    'a selector matches two Services: Endpoints': lambda: two_services(6, 'endpoints'),
    'a node with an IPv6 name finds IPv6 names': dual_stack,
    'pods are selected by their labels, and are watched': pod_labels_are_watched,
    'a selector that matches nothing is a warning': selector_without_match,
    'a role without rules is an error that names the rule': role_without_rules,
    'the manifests pass PodSecurity restricted': manifests_are_restricted,
    'the role of the manifests suffices': shipped_role_suffices,
    'the manifest of the Lease admits nobody': lease_manifest_admits_nobody,
    'a Lease without a role is an error that names the rule': lease_without_role,
    'a Lease is passed on, and tokens grow after it is deleted or restored': lease_is_passed_on,
})
