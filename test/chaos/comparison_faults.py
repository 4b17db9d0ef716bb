"""The faults of the comparison. Each takes a trial, repairs what it broke, and returns the damage to VMs and links.

What happens between two VMs counts unless that damage explains it. Storms hit every link, so they declare none.
"""
import signal
import time

import network
from comparison_counts import Damage
from host import send_signal

LOAD_SECONDS = 4
STORM_SECONDS = 15
# These outlast a net_ticktime of 8 s.
PAUSE_SECONDS = 14
PARTITION_SECONDS = 16
BROKEN_LINK_SECONDS = 22
# The damage of a restart begins this much earlier and ends this much later, for the messages on their way.
IN_FLIGHT_SECONDS = 0.3
DEAD_HOST = 200  # No host has this number.


# ---- No fault ----

def none(trial):
    trial.cluster.sleep(3)


def bulk_rpc(trial):
    near, far = trial.random.sample(trial.hosts, 2)
    with network.narrow(far.number, megabits=200):
        trial.check(near, f"comparison_stress:cast_bulk('{far.vm_node}', 400)")


def busy_vm(trial):
    near, far = trial.random.sample(trial.hosts, 2)
    trial.check(far, f'comparison_stress:compute_and_listen({LOAD_SECONDS})')
    trial.check(near, f"comparison_stress:broadcast_then_send('{far.vm_node}', {LOAD_SECONDS})")


def name_churn(trial):
    near, far = trial.random.sample(trial.hosts, 2)
    trial.check(near, f"comparison_stress:churn('{far.vm_node}', {LOAD_SECONDS})")


def visitor(trial):
    """The VMs admit it, and their companions cannot."""
    host = trial.random.choice(trial.hosts)
    trial.wrong += host.run_visitor('comparison_stress', 'visit', host.cookie, *(each.vm_node for each in trial.hosts))


def newcomer(trial):
    """It has the smallest name, so its process would win a conflict."""
    host, *_, rival = trial.hosts
    trial.set_rival(host, rival)
    damage = _restart(trial, host, host.stop_vm)
    trial.check(host, 'persistent_term:get(claimed)')
    return [damage]


def start_beside_dead_host(trial):
    trial.hosts[0].application_flags += ['dead_hosts', f'["{network.address(DEAD_HOST)}"]']
    return newcomer(trial)


# ---- Faults of VMs and their links ----

def storm(trial, gaps=(0.1, 1.4)):
    remaining = STORM_SECONDS
    while remaining > 0:
        near, far = trial.random.sample(trial.hosts, 2)
        near.send(f"erlang:disconnect_node('{far.vm_node}')")
        gap = trial.random.uniform(*gaps)
        trial.cluster.sleep(gap)
        remaining -= gap


def fast_storm(trial):
    storm(trial, gaps=(0.01, 0.3))


def one_reset(trial):
    near, far = trial.random.sample(trial.hosts, 2)
    _reset_under_load(trial, near, near.vm_pids, far, far.vm_pids)
    return [Damage({near.number}, {far.number})]


def release_in_rejoin(trial):
    near, far = trial.random.sample(trial.hosts, 2)
    trial.check(near, f"comparison_stress:release_in_rejoin('{far.vm_node}')")
    return [Damage({near.number}, {far.number})]


def broken_link(trial):
    near, far = trial.random.sample(trial.hosts, 2)
    return _cut(trial, [near], [far], BROKEN_LINK_SECONDS)


def partition(trial):
    near = trial.random.sample(trial.hosts, len(trial.hosts) // 2)
    return _cut(trial, near, trial.cluster.others(near), PARTITION_SECONDS)


def vm_kill(trial):
    host = trial.random.choice(trial.hosts)
    return [_restart(trial, host, host.kill_vm) for _ in range(2)]


def rolling(trial):
    return [_restart(trial, host, host.stop_vm) for host in trial.hosts]


def vm_pause(trial):
    host = trial.random.choice(trial.hosts)
    host.pause_vm()
    trial.cluster.sleep(PAUSE_SECONDS)
    host.resume()
    return [Damage({host.number}, _numbers(trial.hosts))]


# ---- Faults of companions ----

def companion_kill(trial):
    for host in trial.hosts:
        send_signal(host.companion_pids(), signal.SIGKILL)
        trial.cluster.sleep(2)


def companion_stop(trial):
    """The VM may replace the companion meanwhile, and then there is nothing to resume."""
    host = trial.random.choice(trial.hosts)
    host.pause_companion()
    trial.cluster.sleep(PAUSE_SECONDS)
    host.resume()


def companion_reset(trial):
    """Resets each kind of connection that a companion has. A hidden one has none to other VMs."""
    near, far = trial.random.sample(trial.hosts, 2)
    _reset_under_load(trial, near, near.companion_pids, far, far.companion_pids)
    _reset_under_load(trial, far, far.companion_pids, near, near.companion_pids)
    _reset_under_load(trial, near, near.companion_pids, near, near.vm_pids)
    if trial.mode == 'visible':
        _reset_under_load(trial, far, far.companion_pids, near, near.vm_pids)


COMPANION_FAULTS = {fault.__name__: fault for fault in (companion_kill, companion_stop, companion_reset)}
NO_FAULTS = {fault.__name__: fault for fault in (none, bulk_rpc, busy_vm, name_churn, visitor, newcomer,
                                                 start_beside_dead_host)}
FAULTS = NO_FAULTS | {fault.__name__: fault for fault in (storm, fast_storm, one_reset, release_in_rejoin, broken_link,
                                                          partition, vm_kill, rolling, vm_pause)} | COMPANION_FAULTS


def _reset_under_load(trial, near, near_pids, far, far_pids):
    """The pids are functions, because the previous reset may have restarted a companion."""
    trial.await_whole()
    near.ask('comparison_names:hold_batch()')
    if not trial.cluster.wait_until(lambda: network.reset_connection(near.number, near_pids(), far.number, far_pids())):
        raise RuntimeError(f'{near.name} has no such connection to {far.name}, or the kernel cannot reset it')
    near.send('comparison_names:release_batch()')
    trial.cluster.sleep(1.5)


def _cut(trial, near, far, seconds):
    with network.cut(_numbers(near), _numbers(far)):
        trial.cluster.sleep(seconds)
    return [Damage(_numbers(near), _numbers(far))]


def _restart(trial, host, stop):
    since = time.time() - IN_FLIGHT_SECONDS
    stop()
    trial.start([host])
    trial.cluster.sleep(IN_FLIGHT_SECONDS)
    damage = Damage({host.number}, _numbers(trial.hosts), since, time.time())
    trial.cluster.sleep(1)
    return damage


def _numbers(hosts):
    return {host.number for host in hosts}
