#!/usr/bin/env python3
"""A fourth node joins three: the time until --keys have moved to it, and what a client sees meanwhile.

The client is probe.py, which needs redis-py. The latencies are its median, its p99 and its longest.
The part `conversion` runs only if it is named.
"""

import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import repeat
from pathlib import Path
from threading import Event

from bursts import VALUE, Options, print_table, run
from servers import HOST, Failure, Peer, Quorate, Server, free_port, output_of, wait_for

WRITERS = 12


@contextmanager
def probed(server: Server, cells: list[str]) -> Iterator[None]:
    """Appends the time that the block takes, and the report of the probe."""
    (report := server.folder / "report").unlink(missing_ok=True)
    probe = server.start(sys.executable, Path(__file__).parent / "probe.py", HOST, server.port, report)
    server.wait_until("the probe", report.exists)
    began = time.monotonic()
    yield
    cells.append(f"{time.monotonic() - began:.1f} s")
    server.stop(probe)
    cells.append(report.read_text().strip())


def print_move(server: Server, move: Callable[[], object], count: Callable[[int], float], copies: int) -> None:
    cells: list[str] = []
    with probed(server, cells):
        time.sleep(5)
    with probed(server, cells):
        move()
    if (found := sum(map(count, range(4)))) < copies:
        raise Failure(f"{server.name} has {found} of {copies} copies")
    print_table(server.name, ["keys moved", "client before", "time", "client meanwhile"], [[f"{count(3):,.0f}", *cells[1:]]])


def load(server: Server, keys: int) -> None:
    """A node of Redis Cluster refuses the keys of the others."""
    with server.connect() as connection:
        connection.pipeline(("SET", f"key:{number:012}", VALUE) for number in range(keys))


def quorate(options: Options, _: ExitStack) -> None:
    """with one copy and with three; the time includes the start of the process"""
    for copies in (1, 3):
        with ExitStack() as stack:
            server = Quorate(stack, f"Quorate, n = {copies}", options.binaries, 3, "[resp]\ncluster = true")
            server.steer("topology wait")
            server.steer(f"keyspace alter default -n {copies} --wait")
            load(server, keys := 4 * options.keys // copies)
            print_move(server, server.add_node, lambda node: server.metric("store_keys", [node]), keys * copies)


def redis(options: Options, stack: ExitStack) -> None:
    """the migration of slots in Redis Cluster, without replicas"""
    buses = [free_port() for _ in range(4)]
    nodes = [Peer(stack, "Redis Cluster", settings=f"cluster-enabled yes\ncluster-port {bus}") for bus in buses]
    for number, node in enumerate(nodes):
        node.call("CLUSTER", "SET-CONFIG-EPOCH", str(number + 1))
        if number < 3:
            node.call("CLUSTER", "ADDSLOTSRANGE", str(16384 * number // 3), str(16384 * (number + 1) // 3 - 1))
        node.call("CLUSTER", "MEET", HOST, str(nodes[0].port), str(buses[0]))
    joined = {b"cluster_state:ok", b"cluster_known_nodes:4"}
    wait_for("Redis Cluster", lambda: all(joined <= set(node.call("CLUSTER", "INFO").split()) for node in nodes))
    for node in nodes[:3]:
        load(node, 4 * options.keys)
    move = f"redis-cli --cluster rebalance {HOST}:{nodes[0].port} --cluster-use-empty-masters --cluster-pipeline 1000"
    print_move(nodes[0], lambda: output_of(*move.split(), timeout=None), lambda at: int(nodes[at].call("DBSIZE")), 4 * options.keys)


def convert(options: Options, stack: ExitStack) -> tuple[list[object], int]:
    """Returns a row of the table, and the number of lost writes."""
    cluster = Quorate(stack, "Quorate", options.binaries, 3)
    cluster.fill("key", repeat(VALUE, options.keys))
    cluster.wait_until("the health", cluster.is_healthy, every=0.5)
    has_ended = Event()

    def write(client: int) -> tuple[float, int, int, int]:
        """Returns its longest wait, and how many of its writes were acknowledged, have failed, and are lost."""
        longest, stored, counted, sent = 0.0, list[str](), 0, 0
        with cluster.connect(cluster.ports[client % 3]) as connection:
            while not has_ended.is_set():
                keys, began = [f"new:{client}:{sent}:{index}" for index in range(9)], time.monotonic()
                *replies, count = connection.pipeline([*(["SET", key, key] for key in keys), ["INCR", f"count:{client}"]])
                longest, sent = max(longest, time.monotonic() - began), sent + 10
                stored += [key for key, reply in zip(keys, replies) if reply == b"OK"]
                counted += not isinstance(count, Failure)
            values = connection.require(["GET", key] for key in stored)
            lost = sum(value != key.encode() for key, value in zip(stored, values))
            lost += max(0, counted - int(connection.call("GET", f"count:{client}") or 0))
        return longest, len(stored) + counted, sent - len(stored) - counted, lost

    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(write, client) for client in range(WRITERS)]
        try:
            time.sleep(2)
            began = time.monotonic()
            cluster.steer("keyspace alter default --serial")
            took = time.monotonic() - began
            time.sleep(2)
        finally:
            has_ended.set()
        waits, *counts = zip(*(writer.result() for writer in writers))
    acknowledged, failed, lost = map(sum, counts)
    with cluster.connect() as connection:
        for first in range(0, options.keys, 1000):
            keys = [f"key:{number:012}" for number in range(first, min(first + 1000, options.keys))]
            lost += len(keys) - int(connection.call("EXISTS", *keys))
    return [f"{options.keys:,}", f"{took:.2f}", f"{max(waits):.2f}", f"{acknowledged:,}", failed, lost], lost


def conversion(options: Options, _: ExitStack) -> None:
    """--keys become serial while clients write through each of three nodes, in --conversions clusters one after the other"""
    results = []
    for _number in range(options.conversions):
        with ExitStack() as stack:
            results.append(convert(options, stack))
    head = ["keys", "the command, s", "longest pause, s", "writes acknowledged", "failed", "acknowledged and lost"]
    print_table(f"An ordinary keyspace becomes serial under {WRITERS} clients", head, (row for row, _ in results))
    if lost := sum(lost for _, lost in results):
        raise Failure(f"{lost:,} acknowledged writes are lost")


if __name__ == "__main__":
    run(__doc__, [quorate, redis, conversion], 2, keys=250_000, conversions=1)
