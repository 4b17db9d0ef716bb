"""The short faults of survival.py. Plain OTP rides out each of them, so none declares damage."""
import contextlib
import time
from collections import namedtuple
from functools import partial

import network
from slow_link import slow_link

# `play` takes a trial and repairs what it broke.
Fault = namedtuple('Fault', 'play begins_with_guest', defaults=[False])

LENGTHS = (1.5, 3, 6, 12)
ROUND_TRIP_SECONDS = 0.3
LOSS = 0.02
BULK_SECONDS = 20
# Membership declares a VM dead within this time, and a scope's grace period then outlasts it.
STALL_SECONDS = 4


# ---- What can happen to a host ----

@contextlib.contextmanager
def stall(_trial, host):
    host.pause_vm()
    yield
    host.resume()


@contextlib.contextmanager
def companion_stall(_trial, host):
    host.pause_companion()
    yield
    host.resume()


@contextlib.contextmanager
def pause(trial, host):
    """The machine's TCP timers go on, unlike those of a real one."""
    host.pause_vm()
    host.pause_companion()
    with outage(trial, host):
        yield
    host.resume()


def outage(trial, host):
    return network.cut([host.number], [other.number for other in trial.cluster.others([host])])


def lossy_link(trial, host):
    return slow_link(host.number, ROUND_TRIP_SECONDS, LOSS, trial.random)


# ---- The faults ----

def while_guest_moves(trouble, seconds, is_stopping, trial):
    host = trial.random.choice(trial.staying)
    trial.troubled = {host.number}
    with trouble(trial, host):
        if is_stopping:
            trial.stop_guest()
        else:
            trial.start_guest()
        trial.cluster.sleep(seconds)


def late_network(trial):
    """The guest cannot tell its own outage from a cluster that is switched off."""
    with outage(trial, trial.guest):
        trial.start_guest()
        trial.await_claim()
        trial.cluster.sleep(LENGTHS[0])


def lossy_start(trial):
    with lossy_link(trial, trial.guest):
        trial.start_guest()
        trial.await_whole()


def lossy_bulk(trial):
    """The buffers of the connection pace the caller, so the backlog ends soon after the traffic."""
    near, far = trial.random.sample(trial.staying, 2)
    with lossy_link(trial, far):
        near.send(f"survival_casts:cast_bulk('{far.vm_node}')")
        trial.cluster.sleep(BULK_SECONDS)
        trial.stop_traffic()
        if not (_is_served(trial, near, far) and _is_served(trial, far, near)):
            trial.wrong += 1


def _is_served(trial, host, peer):
    question = f"survival_load:register_and_call('{peer.vm_node}')"
    return host.ask(question, 3 * trial.cluster.settings.patience) == 'ok'


def burst(way, trial):
    """Its 100 MB exceed the queue of broadcasts and the buffers of a connection."""
    near, far = trial.random.sample(trial.staying, 2)
    _start_counter(trial, near, far)
    with stall(trial, far):
        near.send(f"survival_bursts:send({way}, '{far.vm_node}', 1000, 100000)")
        trial.cluster.sleep(STALL_SECONDS)
    _check_counter(trial, far, 1000)


def stop_after_burst(trial):
    """The guest stops as soon as its last broadcast has returned. With plain OTP that is after the stall."""
    far = trial.random.choice(trial.staying)
    _start_counter(trial, trial.guest, far)
    with stall(trial, far):
        resume_at = time.monotonic() + LENGTHS[-1]  # The stop first spends some seconds on its handovers.
        trial.guest.send(f"survival_bursts:send(broadcast, '{far.vm_node}', 2000, 10000)")
        trial.cluster.wait_until(lambda: trial.has_record('burst_sent') or time.monotonic() > resume_at)
        if trial.has_record('burst_sent'):
            trial.stop_guest()
        trial.cluster.sleep(max(0, resume_at - time.monotonic()))
    if trial.guest in trial.hosts:
        trial.cluster.wait_until(lambda: trial.has_record('burst_sent'))
        trial.stop_guest()
    _check_counter(trial, far, 2000)


def _start_counter(trial, near, far):
    trial.troubled = {far.number}
    far.ask('survival_bursts:start_counter()')
    trial.cluster.wait_until(lambda: near.ask(f"survival_bursts:sees_counter('{far.vm_node}')") is True)


def _check_counter(trial, host, count):
    trial.cluster.wait_until(lambda: host.ask('survival_bursts:counted()') >= count)
    trial.wrong += abs(count - host.ask('survival_bursts:counted()'))
    host.ask('survival_bursts:stop_counter()')


def names_on_demand(trouble, trial):
    owner, shopper = trial.random.sample(trial.staying, 2)
    trial.troubled = {owner.number}
    owner.ask('survival_carts:open()')
    trial.cluster.wait_until(lambda: shopper.ask('survival_carts:are_listed()') is True)
    with trouble(trial, owner):
        shopper.ask(f'survival_carts:shop({1000 * STALL_SECONDS})')
    trial.await_whole()
    trial.check(owner, 'survival_carts:close()')


# Starts and stops alternate, so that each leaves the guest as the next one needs it.
FAULTS = {f'{trouble.__name__}_{seconds}s_{move}': Fault(partial(while_guest_moves, trouble, seconds, stops), stops)
          for trouble in (stall, pause, outage) for seconds in LENGTHS
          for move, stops in (('start', False), ('stop', True))}
FAULTS |= {play.__name__: Fault(play) for play in (late_network, lossy_start, lossy_bulk)}
FAULTS |= {f'{way}_burst': Fault(partial(burst, way)) for way in ('broadcast', 'cast')}
FAULTS |= {f'{trouble.__name__}_beside_names': Fault(partial(names_on_demand, trouble))
           for trouble in (stall, companion_stall)}
FAULTS |= {'stop_after_burst': Fault(stop_after_burst, begins_with_guest=True)}
