#!/usr/bin/env python3
"""Measures the latency of writes while one node is stopped for nine tenths of the time, beside etcd and Redis with Sentinel.

The slow node is the leader or a follower. The clients use the other nodes, and those of Redis ask a sentinel for the primary.
Requests are due at a fixed rate, and their time counts from then. etcd and redis-server are looked up in PATH.
--plot names an SVG file for the latency over time beside a slow leader.
"""

import itertools
import random
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from http.client import HTTPException

from bursts import Options, print_table, run
from failover import GIVE_UP_SECONDS, KEYS, RETRY_SECONDS, STORES
from plot import draw
from servers import Failure

RATE = 100
CLIENTS = 64
HEALTHY_SECONDS = 3
# Requests count for the table from this long after the fault has begun.
SETTLE_SECONDS = 12
STOPPED_SECONDS, RUNNING_SECONDS = 0.45, 0.05
TIMEOUT_SECONDS = 2
# The distance of the slow node from the leader, in the order of the nodes.
ROLES = {"leader": 0, "follower": 1}


def starve(process: subprocess.Popen[bytes], is_over: threading.Event) -> None:
    is_over.wait(HEALTHY_SECONDS)
    while not is_over.wait(RUNNING_SECONDS):
        process.send_signal(signal.SIGSTOP)
        time.sleep(STOPPED_SECONDS)
        process.send_signal(signal.SIGCONT)


def keep_writing(store: str, port: int, schedule: Iterator[float]) -> list[tuple[float, float]]:
    """Takes the next request whenever it is free. Returns when each was due, and how many ms later it succeeded."""
    (_, connect, (command, *_)), times, send = STORES[store], [], None
    with ExitStack() as connection:
        for due in schedule:
            time.sleep(max(0, due - time.monotonic()))
            while True:
                try:
                    send = send or connect(connection, port, TIMEOUT_SECONDS)
                    send(command, f"key:{random.randrange(KEYS)}")
                    break
                except (OSError, HTTPException, Failure) as error:
                    if time.monotonic() > due + GIVE_UP_SECONDS:
                        raise Failure(f"{command} failed for {GIVE_UP_SECONDS} s: {error}") from error
                    send = None
                    connection.close()
                    time.sleep(RETRY_SECONDS)
            times.append((due, (time.monotonic() - due) * 1000))
    return times


def trial(options: Options, store: str, role: int) -> list[tuple[float, float]]:
    """For each request, how many seconds after the beginning of the fault it was due, and its latency in ms."""
    with ExitStack() as stack, ThreadPoolExecutor(CLIENTS + 1) as threads:
        process, ports = STORES[store][0](options, stack, role)
        began, is_over = time.monotonic(), threading.Event()
        schedule = iter([began + at / RATE for at in range(int((HEALTHY_SECONDS + SETTLE_SECONDS + options.seconds) * RATE))])
        starver = threads.submit(starve, process, is_over)
        try:
            clients = [threads.submit(keep_writing, store, port, schedule) for port in itertools.islice(itertools.cycle(ports), CLIENTS)]
            return [(due - began - HEALTHY_SECONDS, ms) for client in clients for due, ms in client.result()]
        finally:
            is_over.set()
            starver.result()


def percentiles(requests: list[tuple[float, float]]) -> list[str]:
    times = sorted(ms for due, ms in requests if due >= SETTLE_SECONDS)
    return [f"{times[int(share * (len(times) - 1))]:,.1f}" for share in (0.5, 0.99, 0.999)]


def slowest(requests: list[tuple[float, float]]) -> list[tuple[float, float]]:
    """The middle of each half second, and the latency of the slowest request that was due in it."""
    halves = itertools.groupby(sorted(requests), key=lambda request: request[0] // 0.5)
    return [(half / 2 + 0.25, max(ms for _, ms in of_half)) for half, of_half in halves]


def latency(options: Options, _: ExitStack) -> None:
    """one trial for each store and role, which is measured for --seconds"""
    trials = {(store, role): trial(options, store, distance) for store in STORES for role, distance in ROLES.items()}
    rows = [[store, *(cell for role in ROLES for cell in percentiles(trials[store, role]))] for store in STORES]
    head = ["", *(f"slow {role}: {share}" for role in ROLES for share in ("p50", "p99", "p99.9"))]
    print_table(f"The latency in ms of {RATE} writes a second, for {options.seconds:g} s", head, rows)
    if options.plot:
        title = "The slowest write of each half second, while the leader is stopped for nine tenths of the time"
        options.plot.write_text(draw(title, {store: slowest(trials[store, "leader"]) for store in STORES}))


if __name__ == "__main__":
    run(__doc__, [latency], seconds=30.0, plot=None)
