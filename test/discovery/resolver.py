"""For each resolver configuration, remora and glibc (getent) must find the expected addresses. run.sh starts this."""
import collections
import functools
import ipaddress
import re
import socket
import socketserver
import struct
import subprocess
import threading
import time
from pathlib import Path

from harness import REMORA, Node, report, run, start_epmd

A, CNAME, AAAA = 1, 5, 28
SERVFAIL, NXDOMAIN, NOTIMP, REFUSED = 2, 3, 4, 5
GOOD, SILENT, REFUSING, FAILING, TCP_ONLY, SLOW, DENYING, CLOSED = (f'127.0.53.{n}' for n in range(1, 9))
ZONE = {
    'db': ['127.0.1.1'], 'db.one.test': ['127.0.1.2'], 'db.two.test': ['127.0.1.3'], 'web.two.test': ['127.0.1.4'],
    'db.one.test.two.test': ['127.0.1.5'], 'both.test': ['127.0.1.6', '::1'], 'six.test': ['::1'],
    'aaaa-servfail.test': ['127.0.1.7'], 'aaaa-silent.test': ['127.0.1.8'], 'aaaa-nxdomain.test': ['127.0.1.9'],
    'lossy.test': ['127.0.1.10'], 'flaky.test': ['127.0.1.11'], 'truncated.test': ['127.0.1.12'],
}
BY_DOMAIN = {'servfail': SERVFAIL, 'refused': REFUSED, 'notimp': NOTIMP, 'nodata': 0, 'cname': 0, 'silent': None}
HOSTS = '127.0.0.1 localhost\n127.0.2.1 listed web.two.test\n'
seen = collections.Counter()


def response_code(server, name, kind, is_tcp):
    """None means that there is no response."""
    seen[name, kind] += 1
    domain = name.split('.')[-2:][0]
    if server == SILENT or (server == TCP_ONLY and not is_tcp):
        return None
    if server in (REFUSING, FAILING, DENYING):
        return {REFUSING: REFUSED, FAILING: SERVFAIL, DENYING: NXDOMAIN}[server]
    if server == SLOW:
        time.sleep(3)
    if domain in ('lossy', 'flaky') and seen[name, kind] <= 3:
        return None if domain == 'lossy' else SERVFAIL
    if domain.startswith('aaaa-') and kind == AAAA:
        return BY_DOMAIN.get(domain[5:], NXDOMAIN)
    return BY_DOMAIN.get(domain, 0 if name in ZONE else NXDOMAIN)


def respond(server, query, is_tcp):
    end, labels = 12, []
    while query[end]:
        labels.append(query[end + 1:end + 1 + query[end]].decode())
        end += 1 + query[end]
    name, kind = '.'.join(labels).lower(), struct.unpack('>H', query[end + 1:end + 3])[0]
    code = response_code(server, name, kind, is_tcp)
    if code is None:
        return None
    packed = [ipaddress.ip_address(a).packed for a in ZONE.get(name, []) if code == 0]
    records = [(kind, data) for data in packed if len(data) == {A: 4, AAAA: 16}.get(kind)]
    if name.endswith('.cname.test'):
        records = [(CNAME, b'\x03six\x06nodata\x04test\0')]
    is_truncated = name == 'truncated.test' and not is_tcp
    if is_truncated:
        records = []
    header = struct.pack('>5H', 0x8580 | is_truncated << 9 | code, 1, len(records), 0, 0)
    answers = b''.join(struct.pack('>3HIH', 0xc00c, k, 1, 5, len(data)) + data for k, data in records)
    return query[:2] + header + query[12:end + 5] + answers


class Datagram(socketserver.BaseRequestHandler):
    def handle(self):
        if reply := respond(self.server.server_address[0], self.request[0], False):
            self.request[1].sendto(reply, self.client_address)


class Stream(socketserver.StreamRequestHandler):
    def handle(self):
        while size := self.rfile.read(2):
            if reply := respond(self.server.server_address[0], self.rfile.read(int.from_bytes(size, 'big')), True):
                self.wfile.write(len(reply).to_bytes(2, 'big') + reply)


def serve(address):
    family, *_, where = socket.getaddrinfo(address, 53)[0]
    for base, handler in (socketserver.ThreadingUDPServer, Datagram), (socketserver.ThreadingTCPServer, Stream):
        server = type('Server', (base,), {'address_family': family, 'daemon_threads': True})(where, handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()


def configured(path, text, hostname='box', **environment):
    """Returns the prefix of a command that has this resolv.conf, host name and environment."""
    Path(path).write_text(text)
    script = 'mount --bind "$0" /etc/resolv.conf && echo "$1" >/proc/sys/kernel/hostname && shift && exec env "$@"'
    return ['unshare', '-m', '-u', 'sh', '-c', script, path, hostname, *(f'{k}={v}' for k, v in environment.items())]


def compare(number, text, host, expected, settings=None):
    prefix = configured(f'resolv-{number}.conf', text, **(settings or {}))
    glibc = run(*prefix, 'getent', '--no-addrconfig', 'ahosts', host).stdout
    assert {line.split()[0] for line in glibc.splitlines()} == set(expected.split()), glibc
    for kind in A, AAAA:
        seen[host, kind] = 0
    # Nothing listens on that port, so the error names every address.
    remora = run(*prefix, REMORA, 'names', host, '--epmd-port', '1', '--timeout', '120').stdout
    assert set(re.findall(r'([0-9a-f.:]+) port 1:', remora)) == set(expected.split()), remora
    assert expected or 'cannot be resolved' in remora, remora


def conf(*lines, servers=(GOOD,)):
    return ''.join(f'{line}\n' for line in [*(f'nameserver {server}' for server in servers), *lines])


# A case that waits for silence has short timeouts and five attempts, so that a busy machine still gets its replies in.
BRIEF = 'options timeout:1 attempts:5'
CASES = {
    'the root as search list': (conf('options edns0 trust-ad', 'search .'), 'db', '127.0.1.1'),
    'the root before a domain': (conf('search . one.test'), 'db', '127.0.1.1'),
    'the root after a domain': (conf('search none.test .'), 'db', '127.0.1.1'),
    'an unknown name under the root': (conf('search .'), 'nobody', ''),
    'the first search domain wins': (conf('search two.test. one.test'), 'db', '127.0.1.3'),
    'the last search line wins': (conf('search two.test', 'search one.test'), 'db', '127.0.1.2'),
    'domain after search': (conf('search two.test', 'domain one.test'), 'db', '127.0.1.2'),
    'a long search list': (conf('search' + ' none.test' * 9 + ' one.test'), 'db', '127.0.1.2'),
    'a domain with SERVFAIL': (conf('search servfail.test one.test'), 'db', '127.0.1.2'),
    'a domain without data': (conf('search nodata.test one.test'), 'db', '127.0.1.2'),
    'a domain with REFUSED': (conf('search refused.test one.test'), 'db', '127.0.1.1'),
    'a domain with NOTIMP': (conf('search notimp.test one.test'), 'db', '127.0.1.1'),
    'a silent domain': (conf('search silent.test one.test', BRIEF), 'db', '127.0.1.1'),
    'a CNAME without address': (conf(), 'db.cname.test', ''),
    'enough dots': (conf('search two.test'), 'db.one.test', '127.0.1.2'),
    'ndots': (conf('search two.test', 'options ndots:5'), 'db.one.test', '127.0.1.5'),
    'ndots:0': (conf('search two.test', 'options ndots:0'), 'db', '127.0.1.1'),
    'a trailing dot': (conf('search two.test', 'options ndots:5'), 'db.one.test.', '127.0.1.2'),
    'no-tld-query': (conf('search none.test', 'options no-tld-query'), 'db', ''),
    'RES_OPTIONS': (conf('search two.test'), 'db.one.test', '127.0.1.5', {'RES_OPTIONS': 'ndots:3'}),
    'LOCALDOMAIN': (conf('search one.test'), 'db', '127.0.1.3', {'LOCALDOMAIN': 'none.test two.test'}),
    'HOSTALIASES': (conf(), 'short', '127.0.1.3', {'HOSTALIASES': 'aliases'}),
    'the domain of the host name': (conf(), 'db', '127.0.1.2', {'hostname': 'box.one.test'}),
    'no nameserver line': (conf(servers=[]), 'db', '127.0.1.1'),
    'a slow server': (conf(servers=[SLOW]), 'db', '127.0.1.1'),
    'a slow server before one that denies': (conf('options timeout:30', servers=[SLOW, DENYING]), 'db', '127.0.1.1'),
    'the first server denies': (conf('options timeout:30', servers=[DENYING, CLOSED]), 'db', ''),
    'lost queries': (conf(BRIEF), 'lossy.test', '127.0.1.10'),
    'SERVFAIL at first': (conf('options attempts:4'), 'flaky.test', '127.0.1.11'),
    'silence': (conf('options timeout:1 attempts:1', servers=[SILENT]), 'db', ''),
    'a silent server first': (conf('search none.test one.test', BRIEF, servers=[SILENT, GOOD]), 'db', '127.0.1.2'),
    'failing servers first': (conf(servers=[REFUSING, FAILING, GOOD]), 'db', '127.0.1.1'),
    'rotate': (conf('options rotate', servers=[CLOSED, GOOD, REFUSING]), 'db', '127.0.1.1'),
    'a server of IPv6': (conf(servers=['::1']), 'db', '127.0.1.1'),
    'a link-local server': (conf(servers=['fe80::53%link']), 'db', '127.0.1.1'),
    'truncation': (conf(), 'truncated.test', '127.0.1.12'),
    'use-vc': (conf('options use-vc', servers=[TCP_ONLY]), 'db', '127.0.1.1'),
    'only IPv6': (conf(), 'six.test', '::1'),
    'no-aaaa': (conf('options no-aaaa'), 'both.test', '127.0.1.6'),
    'SERVFAIL for AAAA': (conf(), 'aaaa-servfail.test', '127.0.1.7'),
    'NXDOMAIN for AAAA': (conf(), 'aaaa-nxdomain.test', '127.0.1.9'),
    'silence for AAAA': (conf(BRIEF), 'aaaa-silent.test', '127.0.1.8'),
    'the hosts file first': (conf(), 'web.two.test', '127.0.2.1'),
    'an IPv6 literal': (conf(servers=[CLOSED]), '0:0:0:0:0:0:0:1', '::1'),
    'a short IPv4 literal': (conf(servers=[CLOSED]), '127.9', '127.0.0.9'),
}


def discovers(name, text, source, node):
    with Node(name, '--discover', source, prefix=configured(f'{name}.conf', text)) as seeker:
        seeker.shows(node)
        seeker.becomes_ready()


def follows_a_changed_file():
    prefix = configured('changing.conf', conf('search one.test'))
    with Node('changing@127.0.0.1', '--discover', 'dns:x@db', '--discover-poll', '0.5', prefix=prefix) as seeker:
        seeker.shows('x@127.0.1.2')
        Path('changing.conf').write_text(conf('search two.test'))
        seeker.shows('x@127.0.1.3')


def own_name_outlasts_silence():
    prefix = configured('own.conf', conf('options timeout:30 attempts:5', servers=[SILENT]))
    said = run(*prefix, REMORA, 'names', 'box', '--timeout', '120')
    assert said.returncode == 0, said.stdout


SOURCES = {
    'under the root as search list': ('a@localhost', conf('search .'), 'dns:x@db.one.test', 'x@127.0.1.2'),
    'with SERVFAIL for AAAA': ('b@localhost', conf(), 'dns:x@aaaa-servfail.test', 'x@127.0.1.7'),
    'past a domain with REFUSED': ('h@127.0.0.1', conf('search refused.test two.test'), 'dns:x@web', 'x@127.0.1.4'),
    'with a slow server': ('c@127.0.0.1', conf(servers=[SLOW]), 'dns:x@db', 'x@127.0.1.1'),
    'with an IPv6 literal': ('d@::1', conf(), 'dns:x@0::1', 'x@::1'),
    'with an IPv6 literal in brackets': ('e@::1', conf(), 'dns:x@[::1]', 'x@::1'),
    'of epmd with an IPv6 literal in brackets': ('f@127.0.0.1', conf(), 'epmd:[::1]', 'f@::1'),
    'with a name of the hosts file': ('g@127.0.0.1', conf(), 'dns:x@listed', 'x@127.0.2.1'),
}


def main():
    Path('hosts').write_text(HOSTS)
    Path('aliases').write_text('short db.two.test\n')
    Path('nsswitch.conf').write_text('hosts: files dns\n')
    subprocess.run('mount --bind hosts /etc/hosts && mount --bind nsswitch.conf /etc/nsswitch.conf && '
                   'ip link add name link type veth peer name far && ip link set dev link up && '
                   'ip link set dev far up && ip address add fe80::53/64 dev link nodad', shell=True, check=True)
    for address in GOOD, SILENT, REFUSING, FAILING, TCP_ONLY, SLOW, DENYING, '127.0.0.1', '::1', 'fe80::53%link':
        serve(address)
    start_epmd()
    checks = {claim: functools.partial(compare, n, *case) for n, (claim, case) in enumerate(CASES.items())}
    checks |= {f'a source {claim}': functools.partial(discovers, *case) for claim, case in SOURCES.items()}
    report(checks | {'a source follows a changed resolv.conf': follows_a_changed_file,
                     'the own host name resolves while the servers are silent': own_name_outlasts_silence})


main()
