#!/usr/bin/env python3
"""Measures the costs of watches, and prints Markdown tables. All parts together take about eight minutes.

Servers are measured in turn, as in speed.py, and sync every write. redis-benchmark and etcd are looked up in PATH.
The part `latency` needs a client: run `go build` in benches/peers/load first. It writes to Quorate with SET and
watches it with server-sent events, and uses gRPC for etcd. Each watcher has its own connection.
"""

import itertools
import shutil
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from bursts import VALUE, Bursts, Options, in_turn, measure, print_table, run, with_ratios
from servers import HOST, TIMEOUT_SECONDS, Etcd, Failure, Quorate, output_of

CLIENT = Path(__file__).parent / "peers/load/load"
WATCHERS = 1000
ABSENCE_SECONDS = 10
# Nodes have written a checkpoint after this time, so a cursor covers all earlier writes.
CHECKPOINT_SECONDS = 2
# Idle watches ask their replicas every five seconds, which a run of the client must include.
LATENCY_SECONDS = 8
# How often a listing or a run of the client is repeated.
REPEATS = 3


class Watch:
    """Server-sent events from the first node, which has sent `synced` when the constructor returns."""

    def __init__(self, stack: ExitStack, server: Quorate, query: str, cursor: str = "") -> None:
        connection = stack.enter_context(server.connect_http())
        connection.request("GET", f"/api/v1/watch?{query}", headers={"Last-Event-ID": cursor} if cursor else {})
        self.response = stack.enter_context(connection.getresponse())
        if self.response.status != 200:
            raise Failure(f"the watch of {query} was refused: {self.response.read().decode()}")
        self.received = bytearray()
        self.read_until(b"event: synced")

    def read_until(self, text: bytes) -> None:
        """Events are not parsed, so that the speed of Python does not count."""
        searched, deadline = 0, time.monotonic() + TIMEOUT_SECONDS
        while (is_missing := self.received.find(text, searched) < 0) or not self.received.endswith(b"\n\n"):
            if is_missing:
                searched = max(0, len(self.received) - len(text))
            if time.monotonic() > deadline or not (chunk := self.response.read1(1 << 20)):
                raise Failure(f"a watch did not send {text!r}: {self.received[-300:]!r}")
            self.received += chunk

    def count(self, event: str) -> int:
        return self.received.count(f"event: {event}\n".encode())

    def cursor(self) -> str:
        self.read_until(b"\nid: ")
        return self.received.rpartition(b"\nid: ")[2].partition(b"\n")[0].decode()


def fill(options: Options, servers: Sequence[Quorate]) -> None:
    for server in servers:
        server.fill("key", [VALUE] * options.keys)
    time.sleep(CHECKPOINT_SECONDS)


def print_rates(names: Sequence[str], results: dict[str, list[Bursts]]) -> None:
    head = ["command", "pipeline", *names]
    rows = ([*load.split(":"), *with_ratios([it.rate() for it in row], 0)] for load, row in results.items())
    print_table(f"Requests per second on one node (ratio to {names[0]})", head, rows)


def watched(options: Options, stack: ExitStack) -> None:
    """SET beside 1,000 watches that don't match, and beside a watcher that has stopped reading"""
    # The other keys and prefixes begin like the keys that are written, which makes them harder to rule out.
    queries = {
        "no watch": [],
        f"{WATCHERS:,} other keys": [f"key=key:{number:011}x" for number in range(WATCHERS)],
        f"{WATCHERS:,} other prefixes": [f"prefix=key:{number:010}x" for number in range(WATCHERS)],
        "a stuck watcher of all keys": ["prefix=key:"],
    }
    servers = [Quorate(stack, f"node {number}", options.binaries) for number in range(len(queries))]
    results = {load: [Bursts() for _ in queries] for load in ["SET:1", "SET:16"]}
    # Two equal processes can differ by more than watches cost, so each node gets each kind of watch once.
    for load, turn in itertools.product(results, range(len(servers))):
        watched_by = dict(zip(servers[turn:] + servers[:turn], queries.values()))
        for total, bursts in zip(results[load], measure_watched(options, watched_by, load)):
            total.rates += bursts.rates
    print_rates(list(queries), results)


def measure_watched(options: Options, watched_by: dict[Quorate, list[str]], load: str) -> list[Bursts]:
    """Each call opens new watches, because a node drops a stuck one after some time."""
    with ExitStack() as watches:
        for server, queries in watched_by.items():
            for query in queries:
                Watch(watches, server, f"{query}&from=now")
        # These writes fill the socket of the stuck watcher, which takes events like any other until then.
        fill(options, list(watched_by))
        results = measure(options, list(watched_by), load, options.keys)
        for server, queries in watched_by.items():
            if server.metric("watched_keys") + server.metric("watched_prefixes") != len(queries):
                raise Failure(f"{server.name} has dropped watches; pass fewer --rounds")
    return results


@dataclass(frozen=True)
class Target:
    """A cluster, and how the client reaches its nodes."""

    name: str
    protocol: str
    write_ports: Sequence[int]
    watch_ports: Sequence[int]

    def latencies_ms(self, flags: str) -> tuple[float, float]:
        """Runs the client, and returns the median and the p99."""
        writes, watches = (",".join(f"{HOST}:{port}" for port in it) for it in (self.write_ports, self.watch_ports))
        flags += f" -store {self.protocol} -endpoints {writes} -watch-endpoints {watches}"
        flags += f" -duration {LATENCY_SECONDS}s"
        _, p50, p99, failed = map(float, output_of(CLIENT, *flags.split()).split())
        if failed:
            raise Failure(f"{failed:.0f} requests to {self.name} have failed")
        return p50, p99

    def rotated(self, by: int) -> "Target":
        """Gives the first watcher to another node."""
        ports = [*self.watch_ports[by:], *self.watch_ports[:by]]
        return Target(self.name, self.protocol, self.write_ports, ports)


def latency(options: Options, stack: ExitStack) -> None:
    """the time from the start of a write to its event on three nodes, beside etcd"""
    # Writes and watchers use all nodes alike, so it does not matter which member of etcd is the leader.
    if not CLIENT.exists():
        raise Failure(f"{CLIENT} is missing: run `go build` in its folder")
    quorate = Quorate(stack, "Quorate", options.binaries, 3)
    targets = [Target("Quorate", "redis", quorate.ports, quorate.http_ports)]
    if program := shutil.which("etcd"):
        print(f"- {output_of(program, '--version').splitlines()[0]}")
        etcd = Etcd(stack, 3)
        targets.append(Target("etcd", "etcd", etcd.ports, etcd.ports))
    else:
        print("- etcd was not run: there is no etcd in PATH")
    cases = [("none: SET, then GET", targets[0], "-load put-get -clients 1 -keys 1")]
    for label, keys, each in [("1", 1, 1), ("{:,} of a key each", WATCHERS, 1), ("{:,} of one key", 1, WATCHERS)]:
        cases += [(label.format(WATCHERS), target, f"-clients 3 -keys {keys} -watchers {each}") for target in targets]
    runs: list[list[tuple[float, float]]] = [[] for _ in cases]
    for (_, target, flags), of_case in in_turn(Options(rounds=REPEATS), list(zip(cases, runs))):
        of_case.append(target.rotated(len(of_case)).latencies_ms(flags))
    columns = (with_ratios([median(pair[at] for pair in of_case) for of_case in runs], 2) for at in (0, 1))
    rows = ([label, target.name, *figures] for (label, target, _), *figures in zip(cases, *columns))
    title = "Time in ms from the start of a write to its event at a watcher (ratio to the first row)"
    print_table(title, ["watchers", "store", "median", "p99"], rows)


def catch_up(server: Quorate, cursor: str, changed: int) -> tuple[float, int]:
    """Returns the milliseconds and the number of events until `synced`."""
    with ExitStack() as stack:
        began = time.perf_counter()
        watch = Watch(stack, server, "prefix=key:", cursor)
        took = time.perf_counter() - began
    if watch.count("reset") or watch.count("put") < changed:
        raise Failure(f"{changed} keys caused {watch.count('put')} events and {watch.count('reset')} resets")
    return took * 1000, watch.count("put")


def events(options: Options, stack: ExitStack) -> None:
    """events for each write, and the time to resume beside the time to list"""
    server, changed = Quorate(stack, "Quorate", options.binaries, 3), options.keys // 100
    fill(options, [server])
    with ExitStack() as watches, server.connect() as connection:
        watch = Watch(watches, server, "prefix=key:&from=now")
        cursor, resume_at = watch.cursor(), time.monotonic() + ABSENCE_SECONDS
        for number in range(changed):
            connection.call("SET", key := f"key:{number * 100:012}", VALUE.upper())
            watch.read_until(key.encode())
        # Repeats may still come until the last key is written.
        time.sleep(max(CHECKPOINT_SECONDS, resume_at - time.monotonic()))
        connection.call("SET", "key:last", VALUE)
        watch.read_until(b"key:last")
    row = with_ratios([changed + 1, watch.count("put")], 0)
    print_table("A watcher that keeps up, on three nodes", ["writes", "events (ratio)"], [row])
    runs = [(catch_up(server, "", options.keys), catch_up(server, cursor, changed)) for _ in range(REPEATS)]
    times, counts = zip(*(sorted(of_start)[REPEATS // 2] for of_start in zip(*runs)))
    head = ["", f"listing {options.keys:,} keys", f"resuming after {ABSENCE_SECONDS} s with 1 % changed (ratio)"]
    print_table("Until `synced`", head, [["ms", *with_ratios(times, 1)], ["events", *with_ratios(counts, 0)]])


def restarts(options: Options, stack: ExitStack) -> None:
    """resets during a rolling restart and the replacement of a disk"""
    # Only a purge can make a cursor too old, so this cluster purges early.
    settings = '[repair]\nrepair_interval = "1s"\npurge_delay = "5s"\n[clock]\nclock_skew_max = "500ms"'
    server, numbers = Quorate(stack, "Quorate", options.binaries, 3, settings), itertools.count()
    output = server.folder / "events"
    server.start(*server.kvctl, "watch", "--prefix", "key:", "-o", "ndjson", log=output.name)

    def write_until(condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            with server.connect() as connection:
                for number in itertools.islice(numbers, 100):
                    connection.call("SET", f"key:{number}", VALUE, "PX", "100")
            if condition():
                return
        raise Failure(f"the cluster or the watch does not go on: {output.read_text()[-300:]}")

    write_until(lambda: server.metric("purged_total") >= 100)
    for node, loses_disk in [(0, False), (1, False), (2, False), (2, True)]:
        server.stop_node(node)
        if loses_disk:
            shutil.rmtree(server.folder / f"n{node}")
        server.start_node(node)
        server.wait_until_ready()
        write_until(server.is_healthy)
    with server.connect() as connection:
        connection.call("SET", "key:last", VALUE)
    write_until(lambda: "key:last" in output.read_text())
    row = [f"{next(numbers):,}", str(output.read_text().count('"event":"reset"'))]
    print_table("Three restarts and a replaced disk, while expired keys are purged", ["writes", "resets"], [row])


if __name__ == "__main__":
    run(__doc__, [watched, latency, events, restarts], keys=100_000, rounds=11, seconds=0.22)
