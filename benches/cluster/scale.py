#!/usr/bin/env python3
"""Measures how costs grow with the keys, with the nodes, and with the time for which a node is down.

Every node has one shard. With the default sizes, `keys` needs 12 GiB of memory and 20 GB of disk.
`nodes` needs `ss` of iproute2.
"""

import random
import re
import signal
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count
from statistics import mean, median

from bursts import Options, print_table, run, with_ratios
from servers import Command, Connection, Failure, Quorate, encode, output_of

VALUE = "v" * 16
# The keys of one MSET while the store is filled, and how many of these commands are sent ahead of their replies.
FILL_KEYS, FILL_AHEAD = 1000, 4
TICKS_PER_SECOND = 10
# After this time the first expired keys have been purged, with the default settings.
PURGE_SECONDS = 45
# Restarts are repeated until they have taken this long together, at most --rounds times.
RESTARTS_SECONDS = 5
# The node that stops, restarts or is down. Clients use the first.
LAST = 2


def start_cluster(options: Options, stack: ExitStack, nodes: int, memory_mib: int, keyspaces: str = "") -> Quorate:
    settings = f'{keyspaces}\n[server]\nshards = 1\n[limits]\nmemory_bytes_max = "{memory_mib}MiB"'
    cluster = Quorate(stack, "Quorate", options.binaries, nodes, settings)
    wait_until_healthy(cluster)
    return cluster


def wait_until_healthy(cluster: Quorate) -> None:
    cluster.wait_until("the health", cluster.is_healthy, every=1)


def kill_last(cluster: Quorate) -> None:
    cluster.nodes[LAST].kill()
    cluster.stop_node(LAST)


def report(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def ticks(seconds: float) -> Iterator[None]:
    """Yields at fixed times, or at once while the caller is behind."""
    began = time.monotonic()
    for tick in range(1, round(seconds * TICKS_PER_SECOND) + 1):
        yield
        time.sleep(max(0, began + tick / TICKS_PER_SECOND - time.monotonic()))


def failures(connection: Connection, commands: list[Command]) -> int:
    return sum(isinstance(reply, Failure) for reply in connection.pipeline(commands))


@contextmanager
def meanwhile(cluster: Quorate, step: Callable[[Connection], None]) -> Iterator[None]:
    """Repeats `step` in another thread, on a connection of its own."""
    is_over = threading.Event()

    def repeat() -> None:
        with cluster.connect() as connection:
            while not is_over.is_set():
                step(connection)

    with ThreadPoolExecutor(1) as pool:
        task = pool.submit(repeat)
        try:
            yield
        finally:
            is_over.set()
        task.result()


class GrowingStore:
    """Three nodes with numbered keys. Writes choose even numbers and reads odd ones, so that no read repairs a missed write."""

    def __init__(self, options: Options, stack: ExitStack) -> None:
        self.options, self.cluster = options, start_cluster(options, stack, 3, options.memory_mib)
        self.keys, self.writes = 0, count()

    def fill(self, keys: int) -> None:
        """Each command is made from one template, so that the client leaves the processors to the nodes."""
        placeholder = b"#" * 9
        words = (word for number in range(FILL_KEYS) for word in (b"key:%s%03d" % (placeholder, number), VALUE.encode()))
        template = encode([b"MSET", *words])
        unsent, sent = deque(range(self.keys // FILL_KEYS, keys // FILL_KEYS)), deque[int]()
        began = progressed = time.monotonic()
        with self.cluster.connect() as connection:
            # At this level, an MSET is not a transaction, and takes a small part of the time.
            connection.call("KV.CONSISTENCY", "WRITE", "ONE")
            while unsent or sent:
                while unsent and len(sent) < FILL_AHEAD:
                    sent.append(unsent.popleft())
                    connection.socket.sendall(template.replace(placeholder, b"%09d" % sent[-1]))
                number, reply = sent.popleft(), connection.read()
                if not isinstance(reply, Failure):
                    progressed = time.monotonic()
                elif time.monotonic() - progressed > 60:
                    raise reply
                else:
                    unsent.appendleft(number)
                    time.sleep(0.05)
        self.keys = keys
        report(f"the store has {keys:,} keys after {time.monotonic() - began:.0f} s more")

    def settle(self) -> None:
        """Waits until the copies are identical and the merges have ended."""
        wait_until_healthy(self.cluster)
        self.cluster.steer("repair --now --timeout 30m")

        def is_quiet() -> bool:
            before = self.cluster.processor_seconds()
            time.sleep(4)
            return self.cluster.processor_seconds() - before < 0.6

        self.cluster.wait_until("the end of the merges", is_quiet)

    def next_write(self) -> Command:
        """Every tenth write is that of a new key which expires."""
        if (number := next(self.writes)) % 10 == 0:
            return ["SET", f"session:{number}", VALUE, "PX", "1000"]
        return ["SET", f"key:{random.randrange(0, self.keys, 2):012}", VALUE]

    def steady_percent(self) -> float:
        """The share of a core that each node takes at --rate."""
        with self.cluster.connect() as connection:

            def write_for(seconds: float) -> float:
                before, began = self.cluster.processor_seconds(), time.monotonic()
                for _ in ticks(seconds):
                    connection.require(self.next_write() for _ in range(self.options.rate // TICKS_PER_SECOND))
                return (self.cluster.processor_seconds() - before) / (time.monotonic() - began) / 3 * 100

            write_for(min(PURGE_SECONDS, self.options.seconds))
            return write_for(self.options.seconds)

    def miss_writes(self, missed: int) -> None:
        """The last node is suspended instead of restarted, so that its repair is not mixed up with its loading."""
        cluster = self.cluster
        alive = cluster.metric("peer_alive")
        cluster.nodes[LAST].send_signal(signal.SIGSTOP)
        cluster.wait_until("a node to be down", lambda: cluster.metric("peer_alive") < alive, every=0.5)
        with cluster.connect() as connection:
            numbers = random.sample(range(0, self.keys, 2), missed)
            connection.require(["SET", f"key:{number:012}", VALUE] for number in numbers)
        # By then the first node has given up on these writes, and its link to the suspended node has timed out.
        time.sleep(10)
        cluster.nodes[LAST].send_signal(signal.SIGCONT)

    def repair(self, missed: int) -> dict[str, float]:
        cluster, latencies = self.cluster, list[float]()

        def read(connection: Connection) -> None:
            began = time.monotonic()
            connection.call("GET", f"key:{random.randrange(1, self.keys, 2):012}")
            latencies.append(time.monotonic() - began)
            time.sleep(0.002)

        def pulled() -> list[float]:
            return [cluster.metric(f"repair_pulled_{unit}_total", cluster.nodes) for unit in ("records", "bytes")]

        def repair_once() -> list[float]:
            before = pulled()
            self.miss_writes(missed)
            seconds = cluster.processor_seconds()
            with meanwhile(cluster, read):
                cluster.wait_until("the repair", lambda: cluster.steer("repair --now"), every=0.5)
            return [cluster.processor_seconds() - seconds, *(new - old for new, old in zip(pulled(), before))]

        cluster.steer("keyspace alter default --hinted-handoff false")
        seconds, records, size = map(median, zip(*(repair_once() for _ in range(self.options.rounds))))
        cluster.steer("keyspace alter default --hinted-handoff true")
        return {
            "missed writes": missed,
            "their repair, processor seconds of all nodes": seconds,
            "records that it pulled": records,
            "MB that it pulled": size / 1e6,
            "p99 of GET during it, ms": sorted(latencies)[len(latencies) * 99 // 100] * 1000,
        }

    def restart_once(self) -> tuple[float, float, int, float]:
        """The seconds until all keys are loaded, the writes a second meanwhile, the failed writes, and the most memory in MiB."""
        cluster, failed = self.cluster, list[int]()

        def write(connection: Connection) -> None:
            failed.append(failures(connection, [self.next_write() for _ in range(200)]))

        with meanwhile(cluster, write):
            time.sleep(1)
            kill_last(cluster)
            began, batches = time.monotonic(), len(failed)
            cluster.start_node(LAST)
            cluster.wait_until("the start", lambda: cluster.call("GET", f"key:{1:012}", port=cluster.ports[LAST]))
            cluster.wait_until("the load", lambda: not cluster.metric("store_partitions_loading", [LAST]))
            seconds, batches = time.monotonic() - began, len(failed) - batches
            # The hints arrive now.
            time.sleep(5)
        return seconds, batches * 200 / seconds, sum(failed), cluster.resident_bytes("VmHWM")[-1] / 2**20

    def restart(self) -> dict[str, float]:
        runs = [self.restart_once()]
        while len(runs) < self.options.rounds and sum(seconds for seconds, *_ in runs) < RESTARTS_SECONDS:
            wait_until_healthy(self.cluster)
            runs.append(self.restart_once())
        times, rates, failed, peaks_mib = zip(*runs)
        return {
            "restart under load, seconds until all keys are loaded": median(times),
            "thousand writes a second meanwhile": median(rates) / 1000,
            "most writes that failed in a restart": max(failed),
            "most memory of the restarted node, MiB": max(peaks_mib),
            "the same as a share of its budget": max(peaks_mib) / self.options.memory_mib,
        }

    def measure(self, keys: int) -> dict[str, float]:
        self.fill(keys)
        self.settle()
        figures = {"memory of a node, MiB": mean(self.cluster.resident_bytes()) / 2**20}
        figures[f"{self.options.rate:,} writes a second, % of a core for each node"] = self.steady_percent()
        figures |= self.repair(self.options.missed) | self.restart()
        return figures

    def measure_repair(self, keys: int) -> dict[str, float]:
        self.fill(keys)
        self.settle()
        return self.repair(keys // 100)


def print_growth(options: Options, stack: ExitStack, measure: Callable[[GrowingStore, int], dict[str, float]]) -> None:
    sizes, store = sorted(map(int, options.keys)), GrowingStore(options, stack)
    if any(size % FILL_KEYS or size < 2 * options.missed for size in sizes):
        raise Failure(f"each number of --keys must be a multiple of {FILL_KEYS}, and at least twice --missed")
    columns = []
    for size in sizes:
        columns.append(measure(store, size))
        report("; ".join(f"{name}: {value:,.2f}" for name, value in columns[-1].items()))
    rows = ([name, *with_ratios([column[name] for column in columns], 2)] for name in columns[0])
    print_table(f"Three nodes with a budget of {options.memory_mib:,} MiB each", ["keys", *(f"{size:,}" for size in sizes)], rows)


def keys(options: Options, stack: ExitStack) -> None:
    """writes, repair and a restart while three nodes grow to each number of --keys; a tenth of the writes expire"""
    print_growth(options, stack, GrowingStore.measure)


def repair(options: Options, stack: ExitStack) -> None:
    """the repair of a node that has missed writes to 1 % of the keys, for each number of --keys"""
    print_growth(options, stack, GrowingStore.measure_repair)


def sent_bytes(cluster: Quorate) -> int:
    """What was sent in both directions of the open connections between the nodes."""
    ports = " or ".join(f"sport = :{port}" for port in cluster.node_ports)
    sockets = output_of("ss", "--tcp", "--info", "--numeric", "state", "established", ports)
    return sum(map(int, re.findall(r"bytes_(?:acked|received):(\d+)", sockets)))


def nodes_row(options: Options, cluster: Quorate) -> list[object]:
    size = len(cluster.nodes)

    def pages(work: Callable[[], object]) -> str:
        before = cluster.metric("pages_answered_total", cluster.nodes)
        work()
        return f"{cluster.metric('pages_answered_total', cluster.nodes) - before:,.0f}"

    def list_keys(expected: int) -> None:
        if len(cluster.call("KEYS", "*")) != expected:
            raise Failure(f"KEYS did not return {expected} keys")

    def scan(expected: int) -> None:
        with cluster.connect() as connection:
            cursor, found = connection.call("SCAN", "0")
            while cursor != b"0":
                cursor, more = connection.call("SCAN", cursor)
                found += more
        if len(set(found)) != expected:
            raise Failure(f"SCAN did not return {expected} keys")

    cluster.steer("repair --now")
    seconds, sent = cluster.processor_seconds(), sent_bytes(cluster)
    time.sleep(options.seconds)
    percent = (cluster.processor_seconds() - seconds) / options.seconds / size * 100
    traffic = (sent_bytes(cluster) - sent) / options.seconds / size / 1000
    row: list[object] = [size, f"{percent:.1f}", f"{traffic:.1f}", f"{mean(cluster.resident_bytes()) / 2**20:.0f}"]
    for stored, work in [(100, lambda: list_keys(100)), (2000, lambda: scan(2000))]:
        cluster.fill("key", [VALUE] * stored)
        row.append(pages(work))
    return row


def nodes(options: Options, _: ExitStack) -> None:
    """what an idle node takes, and the page requests of KEYS and SCAN, for each number of --nodes"""

    def row(size: int) -> list[object]:
        with ExitStack() as stack:
            return nodes_row(options, start_cluster(options, stack, size, 256))

    head = ["nodes", "idle node, % of a core", "what it sends, KB/s", "its memory, MiB"]
    head += ["page requests, KEYS of 100 keys", "page requests, SCAN of 2,000 keys"]
    print_table("Clusters with three copies of each key", head, (row(int(size)) for size in options.nodes))


class JobsAndSessions:
    """Database 0 is a serial keyspace with jobs that are finished at once. Database 1 has sessions that last ten seconds."""

    def __init__(self, options: Options, stack: ExitStack) -> None:
        keyspaces = 'serial = true\n[[keyspace]]\nname = "db1"\nn = 3'
        self.options, self.cluster = options, start_cluster(options, stack, 3, options.outage_memory_mib, keyspaces)
        self.cluster.steer("keyspace alter db1 --purge-by-majority")
        self.jobs, self.sessions = (stack.enter_context(self.cluster.connect()) for _ in range(2))
        self.sessions.call("SELECT", "1")
        self.job_count = self.session_count = self.failed = 0

    def in_both(self, command: str, prefix: str, *arguments: str) -> list[object]:
        """Runs a command for each of 1,000 keys in each keyspace."""
        commands = [[command, f"{prefix}:{number}", *arguments] for number in range(1000)]
        return [*self.jobs.require(commands), *self.sessions.require(commands)]

    def work(self, seconds: float) -> None:
        for _ in ticks(seconds):
            jobs: list[Command] = []
            for _ in range(self.options.jobs // TICKS_PER_SECOND):
                self.job_count += 1
                job = f"job:{self.job_count:060}"
                jobs += [["SET", job, VALUE], ["LPUSH", "queue", job], ["RPOP", "queue"], ["DEL", job]]
            numbers = range(self.session_count, self.session_count + self.options.rate // TICKS_PER_SECOND)
            self.session_count = numbers.stop
            sessions: list[Command] = [["SET", f"session:{number:056}", VALUE, "EX", "10"] for number in numbers]
            self.failed += failures(self.jobs, jobs) + failures(self.sessions, sessions)

    def rows(self) -> Iterator[list[object]]:
        cluster, began = self.cluster, time.monotonic()
        for _ in range(5):
            self.work(self.options.minutes * 12)
            records = cluster.metric("store_keys") + cluster.metric("store_tombstones")
            counts = (f"{number:,.0f}" for number in (self.job_count, self.session_count, self.failed, records))
            sizes = (f"{size / 2**20:.1f}" for size in (cluster.metric("store_index_bytes"), max(cluster.resident_bytes())))
            yield [f"{(time.monotonic() - began) / 60:.1f}", *counts, *sizes]

    def catch_up(self) -> list[object]:
        cluster, began = self.cluster, time.monotonic()
        cluster.start_node(LAST)
        cluster.wait_until("the repair", lambda: cluster.is_healthy() and cluster.steer("repair --now"), every=0.5)
        seconds = time.monotonic() - began
        returned = sum(value is not None for value in self.in_both("GET", "deleted"))
        lost = sum(value is None for prefix in ("kept", "new") for value in self.in_both("GET", prefix))
        if returned or lost:
            raise Failure(f"{returned} deleted keys have returned, and {lost} keys are lost")
        pulled = cluster.metric("repair_pulled_records_total", [LAST])
        return [f"{seconds:.0f}", f"{pulled:,.0f}", f"{cluster.resident_bytes('VmHWM')[-1] / 2**20:.0f}", returned, lost]


def outage(options: Options, stack: ExitStack) -> None:
    """the memory of two nodes that get jobs and sessions for --minutes while the third is down, and its return"""
    load = JobsAndSessions(options, stack)
    for prefix in ("kept", "deleted"):
        load.in_both("SET", prefix, VALUE)
    load.cluster.steer("repair --now")
    kill_last(load.cluster)
    load.cluster.wait_until("a write without the third node", load.cluster.is_ready)
    load.in_both("DEL", "deleted")
    load.in_both("SET", "new", VALUE)
    head = ["minutes", "jobs", "sessions", "failed commands", "records of a node", "its keys, MiB", "its memory, MiB"]
    print_table(f"One of three nodes is down; each has a budget of {options.outage_memory_mib} MiB", head, load.rows())
    head = ["seconds until healthy and identical", "records pulled", "most memory, MiB", "deleted keys that returned", "keys lost"]
    print_table("The third node returns", head, [load.catch_up()])


if __name__ == "__main__":
    sizes = {"keys": ["4000000", "40000000"], "nodes": ["3", "12", "36"], "memory_mib": 4096, "outage_memory_mib": 64}
    run(__doc__, [keys, nodes, outage, repair], 3, seconds=60.0, minutes=30.0, rate=500, jobs=200, missed=1000, rounds=3, **sizes)
