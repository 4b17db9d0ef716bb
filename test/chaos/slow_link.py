"""A link with delay and loss between one host and the switch. Not every kernel has netem, so a thread is the link."""
import contextlib
import select
import threading
import time
from collections import deque

import network

FRAME_BYTES = 2048
IDLE_SECONDS = 0.1


@contextlib.contextmanager
def slow_link(number, round_trip_seconds, loss, random):
    """`loss` is the share of the frames that each direction drops."""
    with network.detour(number) as taps:
        is_over = threading.Event()
        thread = threading.Thread(target=_carry, args=(taps, round_trip_seconds / 2, loss, random, is_over))
        thread.start()
        try:
            yield
        finally:
            is_over.set()
            thread.join()


def _carry(taps, delay, loss, random, is_over):
    other_end = dict(zip(taps, reversed(taps)))
    in_flight = deque()  # All frames have the same delay, so the first is due first.
    while not is_over.is_set():
        timeout = max(0, in_flight[0][0] - time.monotonic()) if in_flight else IDLE_SECONDS
        for tap in select.select(taps, [], [], timeout)[0]:
            frame = tap.read(FRAME_BYTES)
            if random.random() >= loss:
                in_flight.append((time.monotonic() + delay, other_end[tap], frame))
        while in_flight and in_flight[0][0] <= time.monotonic():
            _, tap, frame = in_flight.popleft()
            tap.write(frame)
