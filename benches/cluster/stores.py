#!/usr/bin/env python3
"""Measures Quorate beside etcd, which is looked up in PATH, and beside Cassandra if --cassandra names its packages.

The part `http` needs wrk. The others need the client in benches/peers/load: see benches/peers/README.md.
"""

import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from bursts import Bursts, Options, in_turn, print_table, run
from servers import HOST, Cassandra, Etcd, Quorate, Server, output_of

HERE = Path(__file__).resolve().parent
MANY_KEYS = 100_000_000
FILL_SECONDS_MAX = 240

# A label, a server, and what sends it a burst. That returns the arguments of `Bursts.add`.
Case = tuple[str, Server, Callable[[], Iterable[float]]]


def print_cases(options: Options, cases: list[Case]) -> None:
    results = {case: Bursts() for case in cases}
    for (_, server, burst), bursts in in_turn(options, list(results.items())):
        before = server.processor_seconds()
        bursts.add(*burst())
        bursts.processor_seconds += server.processor_seconds() - before
        # It continues the transactions that were cut off.
        time.sleep(isinstance(server, Cassandra))
    rows = (
        [label, server.name, f"{it.rate():,.0f}", *(f"{x:.2f}" for x in (it.p50_ms(), it.p99_ms(), it.processor_us())), int(it.failed)]
        for (label, server, _), it in results.items()
    )
    title = f"{options.clients} clients; the processor time is that of all nodes for one request"
    print_table(title, ["", "", "requests/s", "p50, ms", "p99, ms", "processor time, µs", "failed"], rows)


def http(options: Options, stack: ExitStack) -> None:
    """puts and gets of JSON on one node"""
    quorate, etcd = Quorate(stack, "Quorate", options.binaries), Etcd(stack, 1)
    ports, written = {quorate: quorate.http_ports[0], etcd: etcd.ports[0]}, dict[Server, int]()

    def burst(server: Server, load: str) -> list[float]:
        flags = f"-t 2 -c {options.clients} -d {options.seconds}s --timeout 10s http://{HOST}:{ports[server]}"
        arguments = ["-s", HERE / "http.lua", *flags.split(), "--", server.name.lower(), load, 2, written.get(server, 1)]
        *figures, keys = map(float, output_of("wrk", *arguments).rpartition("result ")[2].split())
        # The last puts may not have been answered.
        written.setdefault(server, max(int(keys) - options.clients, 1))
        return figures

    for server in ports:
        burst(server, "put")
    print_cases(options, [(load, server, partial(burst, server, load)) for load in ("put", "get") for server in ports])


def ask(options: Options, server: Server, endpoints: list[str], flags: str, seconds: int = 0) -> list[float]:
    store, seconds = "redis" if isinstance(server, Quorate) else server.name.lower(), seconds or options.seconds
    flags += f" -store {store} -endpoints {','.join(endpoints)} -clients {options.clients} -duration {seconds}s"
    # go-ycsb prints its settings before the result.
    rate, p50_ms, p99_ms, failed = map(float, output_of(HERE.parent / "peers/load/load", *flags.split(), timeout=None).split()[-4:])
    return [rate, p50_ms, p99_ms, rate * seconds, failed]


def start_clusters(options: Options, stack: ExitStack, warm_up: str, fill: str = "", settings: str = "") -> dict[Server, list[str]]:
    """Three nodes with three copies of each store. Returns their endpoints. `warm_up` and `fill` are flags of the client."""
    quorate, etcd = Quorate(stack, "Quorate", options.binaries, 3, settings), Etcd(stack, 3)
    clusters: dict[Server, list[str]] = {it: [f"{HOST}:{port}" for port in it.ports] for it in (quorate, etcd)}
    if options.cassandra:
        cassandra = Cassandra(stack, options.cassandra)
        clusters[cassandra] = [f"{host}:9042" for host in cassandra.hosts]
    for server, endpoints in clusters.items():
        if fill:
            ask(options, server, endpoints, fill, FILL_SECONDS_MAX)
        # The code of Cassandra gets fast by being used.
        ask(options, server, endpoints, warm_up, options.warm_up_seconds if isinstance(server, Cassandra) else 5)
    return clusters


def plain(options: Options, stack: ExitStack) -> None:
    """puts and gets with three copies"""
    clusters = start_clusters(options, stack, "-load put").items()
    cases = ((load, it, partial(ask, options, it, at, f"-load {load}")) for load in ("put", "get") for it, at in clusters)
    print_cases(options, list(cases))


def ycsb(options: Options, stack: ExitStack) -> None:
    """YCSB's workloads A and C on --records with three copies"""
    flags = f"-keys {options.records} -ycsb"
    clusters = start_clusters(options, stack, f"{flags} A", f"{flags} insert").items()
    print_cases(options, [(load, it, partial(ask, options, it, at, f"{flags} {load}")) for load in "AC" for it, at in clusters])


def ycsb_scans(options: Options, stack: ExitStack) -> None:
    """YCSB's workload E on --records with three copies, in an ordered keyspace; not with Cassandra"""
    flags = f"-keys {options.records} -ycsb"
    clusters = start_clusters(options, stack, f"{flags} E", f"{flags} insert", "ordered = true").items()
    print_cases(options, [("E", it, partial(ask, options, it, at, f"{flags} E")) for it, at in clusters])


def counters(options: Options, stack: ExitStack) -> None:
    """INCR beside transactions of etcd and lightweight transactions of Cassandra (Paxos v2)"""
    clusters, cases = start_clusters(options, stack, f"-size 8 -load incr -keys {MANY_KEYS}"), list[Case]()
    # Puts of one key are the limit for any counter, because they need no retries.
    for load, keys in [(load, keys) for keys in (MANY_KEYS, 1) for load in ("incr", "put")]:
        label, flags = f"{load}, {'one key' if keys == 1 else 'many keys'}", f"-size 8 -load {load} -keys {keys}"
        cases += [(label, it, partial(ask, options, it, at, flags)) for it, at in clusters.items() if load == "incr" or it.name == "etcd"]
    quorate, endpoints = next(iter(clusters.items()))
    cases.append(("incr, one key and coordinator", quorate, partial(ask, options, quorate, endpoints[:1], "-load incr -keys 1")))
    print_cases(options, cases)


if __name__ == "__main__":
    run(__doc__, [http, plain, ycsb, counters, ycsb_scans], 4, cassandra=None, clients=64, records=20_000, rounds=5, seconds=2, warm_up_seconds=60)
