#!/usr/bin/env python3
"""Measures how long clients of the other nodes wait when one node is killed or frozen, beside etcd and Redis with Sentinel.

The node that fails is the leader of etcd, the primary of Redis, the runner of a serial keyspace, and for an ordinary keyspace each node
in turn. Each trial has a new cluster.
Two clients for each command send one request at a time. After an error or --timeout seconds, they connect and send it again.
etcd and redis-server are looked up in PATH.
"""

import base64
import json
import random
import re
import signal
import socket
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPException
from statistics import median

from bursts import VALUE, Options, print_table, run
from sentinel import Sentinel
from servers import HOST, Connection, Etcd, Failure, Quorate, fetch

KEYS = 1000
PAUSE_SECONDS = 0.002
RETRY_SECONDS = 0.05
GIVE_UP_SECONDS = 30
FAULTS = {"killed": signal.SIGKILL, "frozen": signal.SIGSTOP}

# Sends a command for a key.
Send = Callable[[str, str], object]
# Connects to a port, with a timeout.
Connect = Callable[[ExitStack, int, float], Send]
# The process that fails, and the ports of the two clients.
Cluster = tuple[subprocess.Popen[bytes], list[int]]


def connect_redis(stack: ExitStack, port: int, timeout: float) -> Send:
    connection = stack.enter_context(closing(Connection(socket.create_connection((HOST, port), timeout))))
    return lambda command, key: connection.call(command, key, *([VALUE] if command == "SET" else []))


def connect_etcd(stack: ExitStack, port: int, timeout: float) -> Send:
    connection = stack.enter_context(closing(HTTPConnection(HOST, port, timeout)))

    def send(command: str, key: str) -> None:
        fields = {"key": key, "value": VALUE} if command == "put" else {"key": key}
        body = json.dumps({name: base64.b64encode(text.encode()).decode() for name, text in fields.items()})
        connection.request("POST", f"/v3/kv/{command}", body.encode())
        response = connection.getresponse()
        answer = response.read()
        if response.status != 200:
            raise Failure(answer.decode())

    return send


def around(processes: list[subprocess.Popen[bytes]], ports: list[int], node: int) -> Cluster:
    node %= len(ports)
    return processes[node], ports[:node] + ports[node + 1 :]


# Each of these starts a store. The node that will fail comes `distance` after the leader, in the order of the nodes.
def start_quorate(options: Options, stack: ExitStack, distance: int, settings: str = "") -> Cluster:
    server = Quorate(stack, "Quorate", options.binaries, 3, settings)
    server.wait_until("all nodes", server.is_healthy)
    server.call("SET", "ready", "1")
    runner = re.search(r"runs on n(\d)", server.steer("status"))
    if settings and not runner:
        raise Failure("the status names no node that runs the serial keyspace")
    return around(list(server.nodes.values()), server.ports, (int(runner[1]) if runner else 0) + distance)


def start_serial(options: Options, stack: ExitStack, distance: int) -> Cluster:
    return start_quorate(options, stack, distance, "serial = true")


def start_etcd(_: Options, stack: ExitStack, distance: int) -> Cluster:
    server = Etcd(stack, 3)
    (leader,) = (at for at, port in enumerate(server.ports) if "\netcd_server_is_leader 1" in fetch(port, "/metrics"))
    return around(server.processes, server.ports, leader + distance)


def start_redis(_: Options, stack: ExitStack, distance: int) -> Cluster:
    server = Sentinel(stack, "redis-server")
    return server.nodes[distance], [server.port] * 2


# The first command of each store is a write.
STORES: dict[str, tuple[Callable[[Options, ExitStack, int], Cluster], Connect, list[str]]] = {
    "Quorate": (start_quorate, connect_redis, ["SET", "GET", "INCR"]),
    "Quorate, serial": (start_serial, connect_redis, ["SET", "GET"]),
    "etcd": (start_etcd, connect_etcd, ["put", "range"]),
    "Redis with Sentinel": (start_redis, connect_redis, ["SET", "GET"]),
}


def keep_asking(options: Options, connect: Connect, port: int, command: str, fault_at: float) -> tuple[float, int]:
    """Returns the longest time in ms from a request's first attempt to its success, and the number of failed attempts."""
    longest, errors, send = 0.0, 0, None
    with ExitStack() as connection:
        while (began := time.monotonic()) < fault_at + options.seconds:
            key = f"{'counter' if command == 'INCR' else 'key'}:{random.randrange(KEYS)}"
            while True:
                try:
                    send = send or connect(connection, port, options.timeout)
                    send(command, key)
                    break
                except (OSError, HTTPException, Failure) as error:
                    if time.monotonic() < fault_at or time.monotonic() > began + GIVE_UP_SECONDS:
                        raise Failure(f"{command} failed before the fault, or for {GIVE_UP_SECONDS} s: {error}") from error
                    errors, send = errors + 1, None
                    connection.close()
                    time.sleep(RETRY_SECONDS)
            if (ended := time.monotonic()) > fault_at:
                longest = max(longest, ended - began)
            time.sleep(PAUSE_SECONDS)
    return longest * 1000, errors


def trial(options: Options, store: str, fault: signal.Signals, turn: int) -> dict[str, tuple[float, int]]:
    """The longest wait and the errors of each command."""
    start, connect, commands = STORES[store]
    with ExitStack() as stack, ThreadPoolExecutor(2 * len(commands)) as threads:
        process, ports = start(options, stack, turn if start is start_quorate else 0)
        fault_at = time.monotonic() + 1
        clients = {it: [threads.submit(keep_asking, options, connect, port, it, fault_at) for port in ports] for it in commands}
        time.sleep(max(0, fault_at - time.monotonic()))
        process.send_signal(fault)
        return {it: (max(one.result()[0] for one in two), sum(one.result()[1] for one in two)) for it, two in clients.items()}


def waits(options: Options, _: ExitStack) -> None:
    """--rounds trials of each fault, in which the clients go on for --seconds"""
    cells = defaultdict[tuple[str, str], list[object]](list)
    for store in STORES:
        for fault in FAULTS.values():
            trials = [trial(options, store, fault, turn) for turn in range(options.rounds)]
            for command in trials[0]:
                longest, errors = zip(*(it[command] for it in trials))
                cells[store, command] += [f"{median(longest):,.0f} ({max(longest):,.0f})", sum(errors)]
    title = f"The longest wait in ms, as the median (and the worst) of {options.rounds} trials, and the failed attempts in all of them"
    head = ["", "", *(f"{fault}: {figure}" for fault in FAULTS for figure in ("wait", "failed"))]
    print_table(title, head, ([*case, *row] for case, row in cells.items()))


if __name__ == "__main__":
    run(__doc__, [waits], rounds=3, seconds=3.0, timeout=0.5)
