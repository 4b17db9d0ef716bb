"""One network namespace per host, all on one bridge, and the nftables rules that drop packets between them."""
import contextlib
import fcntl
import struct
import subprocess

LOSS_PERCENT = 20
SWITCH = 254  # The harness itself, and so the API server, has this number.
DATABASE = 253  # PostgreSQL has its own address, so that an outage of the API server spares it.
NEXT_DATABASE = 252
# These are from linux/if_tun.h.
TUNSETIFF, IFF_TAP, IFF_NO_PI = 0x400454CA, 0x0002, 0x1000


def address(number):
    return f'10.77.0.{number}'


def command_on(number, *command):
    """Returns the command line that runs a command on a host. `ip` execs it, so the process id is the command's."""
    return ['ip', 'netns', 'exec', f'host{number}', *command]


def create_switch():
    _ip('link set lo up')
    # Without an address of its own, a bridge changes it when hosts come and go, and their ARP caches go stale.
    _ip('link add name switch address 02:00:00:00:00:01 type bridge')
    for number in SWITCH, DATABASE, NEXT_DATABASE:
        _ip(f'address add {address(number)}/24 dev switch')
    _ip('link set switch up')


def unplug(number):
    _ip(f'link delete port{number}')


def set_forwarding(numbers, is_on):
    """One command switches all ports, so that a cut has its length on a busy machine too."""
    commands = ''.join(f'link set dev port{number} state {3 if is_on else 0}\n' for number in numbers)
    subprocess.run(['bridge', '-batch', '-'], input=commands, text=True, check=True)


def create_host(number):
    namespace = f'host{number}'
    _ip(f'netns add {namespace}')
    _ip(f'link add name port{number} type veth peer name eth0 netns {namespace}')
    _ip(f'link set port{number} master switch up')
    _ip(f'-n {namespace} address add {address(number)}/24 dev eth0')
    _ip(f'-n {namespace} link set eth0 up')
    _ip(f'-n {namespace} link set lo up')
    _nft(number, 'add table inet chaos; add chain inet chaos faults { type filter hook input priority 0; }')


def drop(senders, receivers):
    """The receiver drops the packets, so the sender gets no error, as in a real partition."""
    for receiver in receivers:
        for sender in senders:
            _nft(receiver, f'add rule inet chaos faults ip saddr {address(sender)} drop')


@contextlib.contextmanager
def cut(near, far):
    drop(senders=near, receivers=far)
    drop(senders=far, receivers=near)
    yield
    for number in *near, *far:
        heal(number)


def lose_packets(number):
    _nft(number, f'add rule inet chaos faults iifname eth0 numgen random mod 100 < {LOSS_PERCENT} drop')


@contextlib.contextmanager
def narrow(number, megabits):
    """Limits what a host receives."""
    port = ['dev', f'port{number}', 'root']
    limit = f'tbf rate {megabits}mbit burst 256k latency 50ms'.split()
    subprocess.run(['tc', 'qdisc', 'add', *port, *limit], check=True)
    yield
    subprocess.run(['tc', 'qdisc', 'delete', *port], check=True)


@contextlib.contextmanager
def detour(number):
    """Takes a host off the switch. Yields two TAP devices, between which the caller must carry its frames."""
    _ip('link add name detour up type bridge')
    with _open_tap('inner', bridge='switch') as inner, _open_tap('outer', bridge='detour') as outer:
        _ip(f'link set port{number} master detour')
        yield inner, outer
        _ip(f'link set port{number} master switch')
    _ip('link delete detour')


def use_cubic(number):
    """This is Linux's default for new connections. A machine may have BBR instead, which hardly reacts to loss."""
    _ip(f'-n host{number} route change {address(0)}/24 dev eth0 congctl cubic')


def heal(number):
    _nft(number, 'flush chain inet chaos faults')


def reset_connection(near, near_pids, far, far_pids):
    """Resets one TCP connection between these processes of two hosts. Returns whether there was one."""
    shared = _connections(near, near_pids) & {ends[::-1] for ends in _connections(far, far_pids)}
    if not shared:
        return False
    source, destination = min(shared)
    return bool(_ss(near, '--kill', 'src', source, 'dst', destination))


def _open_tap(name, bridge):
    tap = open('/dev/net/tun', 'r+b', buffering=0)
    fcntl.ioctl(tap, TUNSETIFF, struct.pack('16sH22x', name.encode(), IFF_TAP | IFF_NO_PI))
    _ip(f'link set {name} master {bridge} up')
    return tap


def _connections(number, pids):
    """Returns the local and the remote end of each connection."""
    lines = _ss(number, '--processes', 'state', 'established').splitlines()
    return {tuple(line.split()[2:4]) for line in lines if any(f'pid={pid},' in line for pid in pids)}


def _ss(number, *arguments):
    return subprocess.check_output(command_on(number, 'ss', '--no-header', '--tcp', '--numeric', *arguments), text=True)


def _ip(arguments):
    subprocess.run(['ip', *arguments.split()], check=True)


def _nft(number, commands):
    subprocess.run(command_on(number, 'nft', commands), check=True)
