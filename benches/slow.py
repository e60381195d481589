#!/usr/bin/env python3
"""Measures the latency of writes while one node is stopped for nine tenths of the time, beside etcd and Redis with Sentinel.

The slow node is the leader or a follower. The clients use the other nodes, and those of Redis ask a sentinel for the primary.
Requests are due at a fixed rate, and their time counts from then. etcd and redis-server are looked up in PATH.
"""

import itertools
import random
import re
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from http.client import HTTPException

from bursts import Options, print_table, run
from failover import GIVE_UP_SECONDS, KEYS, RETRY_SECONDS, Cluster, Connect, connect_etcd, connect_redis
from sentinel import Sentinel
from servers import Etcd, Failure, Quorate, fetch

RATE = 100
CLIENTS = 64
# Requests count from this long after the fault has begun.
SETTLE_SECONDS = 12
STOPPED_SECONDS, RUNNING_SECONDS = 0.45, 0.05
TIMEOUT_SECONDS = 2
# The distance of the slow node from the leader, in the order of the nodes.
ROLES = {"leader": 0, "follower": 1}


def around(processes: list[subprocess.Popen[bytes]], ports: list[int], leader: int, role: int) -> Cluster:
    node = (leader + role) % len(ports)
    return processes[node], ports[:node] + ports[node + 1 :]


def start_quorate(options: Options, stack: ExitStack, role: int, settings: str = "") -> Cluster:
    server = Quorate(stack, "Quorate", options.binaries, 3, settings)
    server.wait_until("all nodes", server.is_healthy)
    server.call("SET", "ready", "1")
    runner = re.search(r"runs on n(\d)", server.steer("status"))
    return around(list(server.nodes.values()), server.ports, int(runner[1]) if runner else 0, role)


def start_serial(options: Options, stack: ExitStack, role: int) -> Cluster:
    return start_quorate(options, stack, role, "serial = true")


def start_etcd(_: Options, stack: ExitStack, role: int) -> Cluster:
    server = Etcd(stack, 3)
    (leader,) = (at for at, port in enumerate(server.ports) if "\netcd_server_is_leader 1" in fetch(port, "/metrics"))
    return around(server.processes, server.ports, leader, role)


def start_redis(_: Options, stack: ExitStack, role: int) -> Cluster:
    server = Sentinel(stack, "redis-server")
    return server.nodes[role], [server.port]


STORES: dict[str, tuple[Callable[[Options, ExitStack, int], Cluster], Connect, str]] = {
    "Quorate": (start_quorate, connect_redis, "SET"),
    "Quorate, serial": (start_serial, connect_redis, "SET"),
    "etcd": (start_etcd, connect_etcd, "put"),
    "Redis with Sentinel": (start_redis, connect_redis, "SET"),
}


def starve(process: subprocess.Popen[bytes], is_over: threading.Event) -> None:
    while not is_over.wait(RUNNING_SECONDS):
        process.send_signal(signal.SIGSTOP)
        time.sleep(STOPPED_SECONDS)
        process.send_signal(signal.SIGCONT)


def keep_writing(store: str, port: int, schedule: Iterator[float]) -> list[tuple[float, float]]:
    """Takes the next request whenever it is free. Returns when each was due, and how many ms later it succeeded."""
    (_, connect, command), times, send = STORES[store], [], None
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


def trial(options: Options, store: str, role: int) -> list[str]:
    """The p50, p99 and p99.9 in ms."""
    with ExitStack() as stack, ThreadPoolExecutor(CLIENTS + 1) as threads:
        process, ports = STORES[store][0](options, stack, role)
        began, is_over = time.monotonic(), threading.Event()
        schedule = iter([began + at / RATE for at in range(int((SETTLE_SECONDS + options.seconds) * RATE))])
        starver = threads.submit(starve, process, is_over)
        try:
            clients = [threads.submit(keep_writing, store, port, schedule) for port in itertools.islice(itertools.cycle(ports), CLIENTS)]
            times = sorted(ms for client in clients for due, ms in client.result() if due >= began + SETTLE_SECONDS)
        finally:
            is_over.set()
            starver.result()
    return [f"{times[int(share * (len(times) - 1))]:,.1f}" for share in (0.5, 0.99, 0.999)]


def latency(options: Options, _: ExitStack) -> None:
    """one trial for each store and role, which is measured for --seconds"""
    rows = [[store, *(cell for role in ROLES.values() for cell in trial(options, store, role))] for store in STORES]
    head = ["", *(f"slow {role}: {share}" for role in ROLES for share in ("p50", "p99", "p99.9"))]
    print_table(f"The latency in ms of {RATE} writes a second, for {options.seconds:g} s", head, rows)


if __name__ == "__main__":
    run(__doc__, [latency], seconds=30.0)
