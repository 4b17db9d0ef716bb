"""The short faults of survival.py. Plain OTP rides out each of them, so none declares damage."""
import contextlib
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


# ---- What can happen to a host ----

@contextlib.contextmanager
def stall(_trial, host):
    host.pause_vm()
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
    """A caller that the link has paced leaves a backlog of seconds. One that it has not leaves most of an hour."""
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


# Starts and stops alternate, so that each leaves the guest as the next one needs it.
FAULTS = {f'{trouble.__name__}_{seconds}s_{move}': Fault(partial(while_guest_moves, trouble, seconds, stops), stops)
          for trouble in (stall, pause, outage) for seconds in LENGTHS
          for move, stops in (('start', False), ('stop', True))}
FAULTS |= {play.__name__: Fault(play) for play in (late_network, lossy_start, lossy_bulk)}
