#!/usr/bin/env python3
"""Flushes keyspaces and brings them back under load, and measures what the snapshots before flushes cost a test suite.

The parts `serial` and `ordinary` have four nodes, of which one is down. They need BullMQ, installed as for queues.py.
The part `suite` needs the binaries of another release in --baseline.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from statistics import median
from threading import Event

from bursts import Options, print_table, run, with_ratios
from queues import SERIAL, Clients, stop
from servers import TIMEOUT_SECONDS, Failure, Quorate, wait_for

JOBS = 200
SNAPSHOTS_MAX = 3


def count(cluster: Quorate, database: int, values: list[int], done: Event) -> None:
    with cluster.connect(cluster.ports[1]) as connection:
        connection.call("SELECT", str(database))
        while not done.is_set():
            # An increment that meets the truncation of an ordinary keyspace may fail.
            (reply,) = connection.pipeline([("INCR", "counter")])
            if not isinstance(reply, Failure):
                values.append(int(reply))
            elif database == 0:
                raise reply


def flush_and_undelete(options: Options, stack: ExitStack, database: int) -> None:
    """Database 0 is serial and has the queue, and database 1 is ordinary."""
    cluster = Quorate(stack, "Quorate", options.binaries, 4, f'{SERIAL}\n[resp]\nsplit = "all"')
    cluster.wait_until("the start", cluster.is_healthy)
    cluster.steer("keyspace create db1 --yes")
    cluster.fill("key", map(str, range(options.keys)), database)
    cluster.nodes[3].kill()
    cluster.stop_node(3)
    cluster.wait_until_ready()
    connection, queue = stack.enter_context(cluster.connect()), Clients(options, cluster, "bullmq")
    connection.call("SELECT", str(database))
    if queue.start(f"fill 0 {JOBS} 0", cluster.port).wait():
        raise queue.failure("the queue was not filled")
    # Each job adds itself again before it ends, so every state of the queue has all of them.
    worker, values, done = queue.start("cycle", cluster.ports[2], 5), list[int](), Event()
    with ThreadPoolExecutor() as threads, ExitStack() as counting:
        counting.callback(done.set)
        counter = threads.submit(count, cluster, database, values, done)
        wait_for("the load", lambda: queue.count_runs() > JOBS and values, TIMEOUT_SECONDS)
        acknowledged, began = values[-1], time.monotonic()
        connection.call("FLUSHDB")
        flush_seconds, replies = time.monotonic() - began, len(values)
        wait_for("the counter", lambda: counter.done() or len(values) > replies + 1, TIMEOUT_SECONDS)
    counter.result()
    last = next(value for value, following in zip(values, values[1:]) if following <= value)
    flags = "db1 --replace"
    if database == 0:
        stop(worker)
        flags = "default --replace"
    began = time.monotonic()
    cluster.steer(f"undelete {flags}")
    undelete_seconds, restored = time.monotonic() - began, int(connection.call("GET", "counter"))
    if restored < acknowledged or (database == 0 and restored != last):
        raise Failure(f"the counter is {restored}; it was {acknowledged} when the flush was sent, and {last} when it ran")
    for first in range(0, options.keys, 500):
        numbers = range(first, min(first + 500, options.keys))
        if connection.call("MGET", *(f"key:{number:012}" for number in numbers)) != [b"%d" % number for number in numbers]:
            raise Failure(f"one of the 500 keys from {first} on is missing or wrong")
    queue.count_runs()
    queue.runs.clear()
    queue.start("work", cluster.port, 5)
    wait_for("all jobs", lambda: queue.count_runs() and len(queue.runs) == JOBS, TIMEOUT_SECONDS)
    head = ["keys", "FLUSHDB, s", "undelete, s", "counter when it was sent", "when it ran", "brought back"]
    row = [f"{options.keys:,}", f"{flush_seconds:.2f}", f"{undelete_seconds:.1f}", acknowledged, last, restored]
    print_table("All keys and jobs are back", head, [row])


def serial(options: Options, stack: ExitStack) -> None:
    """a serial keyspace with --keys keys, BullMQ and a counter comes back exactly as it was"""
    flush_and_undelete(options, stack, 0)


def ordinary(options: Options, stack: ExitStack) -> None:
    """an ordinary one comes back with each acknowledged write, while BullMQ runs beside it"""
    flush_and_undelete(options, stack, 1)


def suite_seconds(options: Options, nodes: int, settings: str) -> list[float]:
    """Of the baseline and of these binaries. They take turns, so that other load on the machine slows both."""
    test = [("FLUSHDB",), ("SET", "user", "a"), ("HSET", "cart", "item", "1"), ("INCR", "orders"), ("GET", "user")]
    with ExitStack() as stack:
        clusters = [Quorate(stack, "Quorate", folder, nodes, settings) for folder in (options.baseline, options.binaries)]
        connections, seconds = [stack.enter_context(cluster.connect()) for cluster in clusters], [0.0, 0.0]
        for first in range(0, options.tests, 50):
            for side, connection in enumerate(connections):
                began = time.monotonic()
                for _ in range(min(50, options.tests - first)):
                    if [connection.call(*command) for command in test] != [b"OK", b"OK", b"1", b"1", b"a"]:
                        raise Failure("a test has seen the keys of another")
                seconds[side] += time.monotonic() - began
        if not 0 < (kept := len(list(clusters[1].folder.glob("n0/snapshots/.undelete-*")))) <= SNAPSHOTS_MAX:
            raise Failure(f"the tests have left {kept} snapshots")
    return seconds


def suite(options: Options, _: ExitStack) -> None:
    """--tests tests of four commands, with a flush before each, take at most --ratio-max times as long as on --baseline"""
    if not options.baseline:
        raise Failure("--baseline is missing")
    rows, worst = [], 0.0
    for nodes in (1, 3):
        for kind, settings in [("ordinary", ""), ("serial", SERIAL)]:
            before, after = map(median, zip(*(suite_seconds(options, nodes, settings) for _ in range(options.rounds))))
            rows.append([nodes, kind, *with_ratios([before, after], 2)])
            worst = max(worst, after / before)
    print_table("Seconds", ["nodes", "keyspace", "baseline", "these binaries"], rows)
    if worst > options.ratio_max:
        raise Failure(f"a suite takes {worst:.2f} times as long")


if __name__ == "__main__":
    run(__doc__, [serial, ordinary, suite], 2, keys=1_000_000, installed=None, baseline=None, tests=1000, rounds=3, ratio_max=1.1)
