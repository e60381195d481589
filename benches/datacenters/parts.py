"""The measurements. Each starts its own clusters, and yields the rows of the table."""

import hashlib
import os
import random
import statistics
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field

from servers import Command, Connection, Failure, wait_for

from .network import Network
from .nodes import Node, Setup, running

# Bulk loads must not time out.
PATIENT = '[limits]\nrequest_deadline = "10s"\n'
NO_REPAIR = '[repair]\nrepair_interval = "1d"\n'


@dataclass
class Figure:
    label: str
    value: float
    reference: float | None = None


@dataclass
class Errors:
    """Something that clients must never see."""

    label: str
    count: int
    total: int


Rows = Iterator[Figure | Errors]


def records(count: int, value_bytes: int, prefix: str = "key") -> dict[str, bytes]:
    """Keys with values that don't compress."""
    keys = (f"{prefix}:{number:08}" for number in range(count))
    return {key: hashlib.shake_128(key.encode()).digest(value_bytes) for key in keys}


def megabytes(data: Mapping[str, bytes]) -> float:
    return sum(len(key) + len(value) for key, value in data.items()) / 1e6


def load(client: Connection, data: Mapping[str, bytes]) -> None:
    client.require(("SET", key, value) for key, value in data.items())


def wrong_copies(label: str, nodes: Sequence[Node], expected: Mapping[str, bytes | None]) -> Errors:
    """Reads every key through each node, with the regions cut off from each other so that no remote copy can answer."""
    cluster, wrong = nodes[0].cluster, 0
    cluster.network.cut()
    for node in nodes:
        replies = node.client("LOCAL_ONE").pipeline(("GET", key) for key in expected)
        wrong += sum(reply != value for reply, value in zip(replies, expected.values()))
    return Errors(f"{label}: wrong or missing copies", wrong, len(nodes) * len(expected))


def p99(samples: Sequence[float]) -> float:
    return sorted(samples)[len(samples) * 99 // 100]


def timed(client: Connection, command: Command) -> float:
    """The latency in milliseconds."""
    began = time.perf_counter()
    client.require([command])
    return (time.perf_counter() - began) * 1e3


@dataclass
class Session:
    """A client that writes, overwrites, deletes and reads at LOCAL_QUORUM, and remembers what was acknowledged."""

    node: Node
    preloaded: Mapping[str, bytes]
    written: dict[str, bytes | None] = field(default_factory=dict)
    requests: int = 0
    errors: int = 0

    def run(self, stop: threading.Event, per_second: float) -> None:
        client, draw = self.node.client(), random.Random(self.node.name)
        preloaded, own = list(self.preloaded), [f"{self.node.name}:0"]
        while not stop.wait(1 / per_second):
            own.append(f"{self.node.name}:{len(own)}")
            key = own[-1] if draw.random() < 0.8 else draw.choice(own)
            self.written.pop(key, None)
            value = None if draw.random() < 0.1 else b"%0100d" % len(own)
            if self.expect(client, ("SET", key, value) if value else ("DEL", key), b"OK", b"0", b"1"):
                self.written[key] = value
            if (key := draw.choice(own)) in self.written:
                self.expect(client, ("GET", key), self.written[key])
            key = draw.choice(preloaded)
            self.expect(client, ("GET", key), self.preloaded[key])

    def expect(self, client: Connection, command: Command, *allowed: bytes | None) -> bool:
        (reply,) = client.pipeline([command])
        self.requests += 1
        if reply not in allowed:
            self.errors += 1
            print(f"{self.node.name}: {command[:2]} got {reply!r:.300}", file=sys.stderr)
        return reply in allowed


@contextmanager
def under_load(nodes: Sequence[Node], preloaded: Mapping[str, bytes], per_second: float) -> Iterator[list[Session]]:
    sessions, stop = [Session(node, preloaded) for node in nodes], threading.Event()
    with ThreadPoolExecutor(len(nodes)) as pool:
        ends = [pool.submit(session.run, stop, per_second) for session in sessions]
        try:
            yield sessions
        finally:
            stop.set()
        for end in ends:
            end.result()


def request_errors(label: str, sessions: Sequence[Session]) -> Errors:
    errors, requests = sum(one.errors for one in sessions), sum(one.requests for one in sessions)
    return Errors(f"{label}: failed requests, and empty or stale reads", errors, requests)


def acknowledged(sessions: Sequence[Session]) -> dict[str, bytes | None]:
    return {key: value for session in sessions for key, value in session.written.items()}


def local(setup: Setup) -> Rows:
    """Local requests in one of two data centres, in turn with the same requests in a cluster with one."""
    with running(setup, [3]) as one, running(setup, [3, 3]) as two:
        # The remote side would have processors of its own.
        for process in [two.network.relay, *(node.process for node in two.nodes[3:])]:
            for thread in os.listdir(f"/proc/{process.pid}/task"):
                os.sched_setscheduler(int(thread), os.SCHED_IDLE, os.sched_param(0))
        clients = [one.nodes[0].client(), two.nodes[0].client()]
        for phase in ["", " during a cut"]:
            samples: dict[tuple[str, int], list[float]] = defaultdict(list)
            # Long enough for forwarded writes to time out and become hints.
            end = time.monotonic() + 10
            while time.monotonic() < end:
                key = random.randrange(10_000)
                for command in [("SET", f"key:{key}", "v" * 100), ("GET", f"key:{key}"), ("INCR", f"counter:{key}")]:
                    for side in random.sample([0, 1], 2):
                        samples[command[0], side].append(timed(clients[side], command))
                        time.sleep(0.0003 / setup.scale)
            for verb in ["GET", "SET", "INCR"]:
                label = f"local {verb}{phase}, p99 in ms, against one data centre"
                yield Figure(label, p99(samples[verb, 1]), p99(samples[verb, 0]))
            two.network.cut()


def counter(setup: Setup) -> Rows:
    """INCR in three data centres without a home."""
    with running(setup, [1, 1, 1]) as cluster:
        clients = [node.client() for node in cluster.nodes]
        # The regions take turns, which is slower than one coordinator for all.
        took = [timed(client, ("INCR", "in turn")) for client in clients * 3]
        yield Figure("INCR without a home, median in ms, against the round trip", statistics.median(took), setup.round_trip * 1e3)
        with ThreadPoolExecutor(3) as pool:
            by_client = pool.map(lambda client: [client.pipeline([("INCR", "contended")])[0] for _ in range(6)], clients)
            counts = [reply for replies in by_client for reply in replies if not isinstance(reply, Failure)]
        yield Figure("INCR of one key from three regions at once, timeouts, against all", 18 - len(counts), 18)
        yield Errors("INCR of one key: repeated results", len(counts) - len(set(counts)), len(counts))


def idle_bytes_per_second(network: Network, seconds: float) -> float:
    time.sleep(4)
    before = network.bytes()
    time.sleep(seconds)
    return (network.bytes() - before) / seconds


def traffic(setup: Setup) -> Rows:
    """The bytes between two data centres, when idle and for a local write."""
    keyspaces = ["default", "db1", "db2", "db3"]
    with running(setup, [3, 3], PATIENT, keyspaces) as cluster:
        client, network = cluster.nodes[0].client(), cluster.network
        for number in range(4):
            client.require([("SELECT", str(number))])
            load(client, records(setup.scaled(8_000), 10))
        cluster.nodes[0].require("repair --now")
        idle = idle_bytes_per_second(network, 20)
        yield Figure("remote traffic when idle with four keyspaces, KB/s", idle / 1e3)
    # Comparisons would fall into some measurements and not into others.
    with running(setup, [3, 3], PATIENT + NO_REPAIR) as cluster:
        client, network = cluster.nodes[0].client(), cluster.network
        idle = idle_bytes_per_second(network, 10)
        for value_bytes, count, how in [(100, 1_000, "alone"), (100, 10_000, "pipelined"), (1_000, 3_000, "pipelined")]:
            data, before, began = records(setup.scaled(count), value_bytes), network.bytes(), time.monotonic()
            for batch in [data] if how == "pipelined" else [{key: value} for key, value in data.items()]:
                load(client, batch)
                time.sleep(0.001)
            time.sleep(12 * setup.round_trip)
            crossed = network.bytes() - before - idle * (time.monotonic() - began)
            yield Figure(f"remote bytes of a local write of {value_bytes} bytes, {how}", crossed / len(data))


def lag(setup: Setup) -> Rows:
    """The lag under writes, as the metric shows it and as a client in the other data centre sees it."""
    with running(setup, [3, 3]) as cluster:
        node, data = cluster.nodes[0], records(1, 100)
        writer, reader = node.client(), cluster.nodes[3].client()
        load(writer, data)
        shown, seen = [], []
        with under_load([node], data, 100) as sessions:
            # A new TCP connection is slow at first.
            time.sleep(10 * setup.round_trip)
            for key in records(120, 0, "probe"):
                load(writer, {key: b"1"})
                began = time.monotonic()
                wait_for("a write to arrive", lambda: reader.call("GET", key) == b"1", 60, every=0.005)
                seen.append((time.monotonic() - began) * 1e3)
                shown.append(node.metric("replication_lag_seconds") * 1e3)
        yield Figure("lag by the metric, p99 in ms, against the round trip", p99(shown), setup.round_trip * 1e3)
        yield Figure("lag for a remote reader, p99 in ms, against the round trip", p99(seen), setup.round_trip * 1e3)
        yield request_errors("lag", sessions)


def add(setup: Setup) -> Rows:
    """A second data centre gets three copies while clients on both sides read and write."""
    with running(setup, [3, 0]) as cluster:
        first, data = cluster.nodes[0], records(setup.scaled(25_000), 4_000)
        load(first.client("ALL"), data)
        for number in [1, 2, 3]:
            Node(cluster, 1, number).join(first)
        cluster.wait_until_linked()
        first.require("topology wait --timeout 2m")
        before, began = cluster.network.bytes(), time.monotonic()
        with under_load([first, cluster.nodes[3]], data, 20) as sessions:
            first.require("keyspace alter default --copies us=3 --home eu --timeout 30s")
            # `--wait` would ask the remote nodes, which adds to the bytes.
            wait_for("the moves", lambda: first.metric("topology_partitions_to_move") == 0, 1800, every=1)
        crossed, seconds = (cluster.network.bytes() - before) / 1e6, time.monotonic() - began
        yield Figure(f"adding a data centre in {seconds:.0f} s, remote MB, against its data", crossed, megabytes(data))
        yield request_errors("adding a data centre", sessions)
        first.require("repair --now")
        yield wrong_copies("adding a data centre", cluster.nodes[3:], {**data, **acknowledged(sessions)})


def wipe(setup: Setup) -> Rows:
    """The only node of one of three regions starts with an empty disk."""
    with running(setup, [1, 1, 1], PATIENT) as cluster:
        node, data = cluster.nodes[2], records(20_000, 100)
        load(cluster.nodes[0].client(), data)
        cluster.nodes[0].require("repair --now")
        node.wipe()
        began = time.monotonic()
        node.start()
        wait_for("the first records", lambda: node.metric("repair_pulled_records_total") > 0)
        wait_for("complete copies", lambda: node.metric("partitions_behind") == 0)
        yield Figure("a wiped node with 20,000 keys, s", time.monotonic() - began)
        yield wrong_copies("a wiped node", [node], data)


def hints(setup: Setup) -> Rows:
    """The only node of one of three regions returns after it has missed writes."""
    with running(setup, [1, 1, 1], PATIENT + NO_REPAIR) as cluster:
        first, node, data = cluster.nodes[0], cluster.nodes[2], records(setup.scaled(40_000), 1_000)
        node.kill()
        wait_for("the node to count as down", lambda: first.metric("peer_alive") == 1)
        load(first.client(), data)
        wait_for("the hints", lambda: first.metric("hints_durable") == len(data) and first.metric("peer_in_flight") == 0)
        node.start()
        wait_for("the link", lambda: first.metric("peer_alive") == 2, every=0.05)
        began = time.monotonic()
        wait_for("their delivery", lambda: first.metric("hints_durable") == 0, every=0.1)
        label, seconds = f"{megabytes(data):.0f} MB of hints, s", time.monotonic() - began
        yield Figure(f"{label}, against bare TCP", seconds, cluster.network.transfer_seconds(int(megabytes(data) * 1e6)))
        yield wrong_copies("hints", [node], data)


def repair(setup: Setup) -> Rows:
    """Writes during a cut overflow the limits of hints, so anti-entropy has to bring them across."""
    with running(setup, [3, 3], PATIENT + '[hints]\nhints_pending_max = 256\nhints_bytes_per_target_max = "1MiB"\n') as cluster:
        first, data = cluster.nodes[0], records(setup.scaled(2_000), 20_000)
        cluster.network.cut()
        wait_for("the cut to be noticed", lambda: first.metric("peer_alive") == 2)
        load(first.client(), data)
        written = time.monotonic()
        wait_for("dropped hints", lambda: first.metric("hints_refused_total") > 0, 10)
        before, too_low = cluster.network.bytes(), []
        cluster.network.heal()
        while True:
            age, shown = time.monotonic() - written, first.metric("replication_lag_seconds")
            if all(node.metric("store_keys") == len(data) for node in cluster.nodes[3:]) or age > 300:
                break
            too_low.append(shown < age - 0.01)
            time.sleep(1)
        crossed = (cluster.network.bytes() - before) / 1e6
        yield Figure(f"repair of dropped hints in {age:.0f} s, remote MB, against their data", crossed, megabytes(data))
        yield Errors("repair: samples of the lag that were too low", sum(too_low), len(too_low))
        wait_for("the lag to end", lambda: first.metric("replication_lag_seconds") < 1, 120, every=1)
        yield wrong_copies("repair", cluster.nodes[3:], data)


def cut(setup: Setup) -> Rows:
    """A long cut while clients of all six nodes read and write."""
    with running(setup, [3, 3]) as cluster:
        sides, data = [cluster.nodes[0], cluster.nodes[3]], records(200, 100)
        load(sides[0].client("ALL"), data)
        label, shared = f"a cut of {setup.cut_seconds:.0f} s", {}
        with under_load(cluster.nodes, data, 30 * setup.scale) as sessions:
            time.sleep(2)
            cluster.network.cut()
            clients, end = [node.client() for node in sides], time.monotonic() + setup.cut_seconds
            # Both sides also write the same keys. They share a clock here, so the later write must win.
            while time.monotonic() < end:
                record = {f"shared:{random.randrange(100)}": b"%f" % time.monotonic()}
                load(random.choice(clients), record)
                shared.update(record)
                time.sleep(0.2)
            shown = min(node.metric("replication_lag_seconds") for node in cluster.nodes)
            cluster.network.heal()
            healed = time.monotonic()
            cluster.wait_until_identical()
            seconds = time.monotonic() - healed
        yield Figure(f"{label}: lag at its end in s, against its length", shown, setup.cut_seconds)
        yield Figure(f"{label}: s until the copies are identical", seconds)
        yield request_errors(label, sessions)
        wait_for("the last writes", lambda: all(node.metric("replication_lag_seconds") == 0 for node in cluster.nodes), 60)
        yield wrong_copies(label, cluster.nodes, {**data, **shared, **acknowledged(sessions)})
