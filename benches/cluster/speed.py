#!/usr/bin/env python3
"""Measures Quorate beside Redis, Valkey and Kvrocks, and prints Markdown tables. Every write is synced.

All servers of a table run at once and get bursts in turn, so a change in the speed of the machine affects all alike.
Rates and latencies are medians of the bursts. Processor time also includes the work between the bursts.
redis-benchmark and the other servers are looked up in PATH. --earlier is the folder of another build to measure.
"""

import base64
import functools
import itertools
import json
import os
import random
import shutil
import signal
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from bursts import VALUE, Bursts, Options, in_turn, measure, print_table, run, with_ratios
from servers import Connection, Failure, Peer, Quorate, Server, encode, output_of

PEERS = {"Redis": "redis-server", "Valkey": "valkey-server", "Kvrocks": "kvrocks"}
LOADS = ["GET:1", "GET:16", "GET:64", "SET:1", "SET:16", "SET:64", "INCR:1", "INCR:16"]
PIPELINED_WRITES = 3000
# After a load, a server writes its checkpoints and returns its buffers within this time.
SETTLE_SECONDS = 5


def median_ms(options: Options, actions: Sequence[Callable[[], None]]) -> list[float]:
    times: list[list[float]] = [[] for _ in actions]
    for action, of_action in in_turn(options, list(zip(actions, times))):
        began = time.perf_counter()
        action()
        of_action.append((time.perf_counter() - began) * 1000)
    return [median(of_action) for of_action in times]


def start_peers(options: Options, stack: ExitStack) -> list[Server]:
    peers: list[Server] = []
    for name in options.peers:
        if program := shutil.which(PEERS.get(name, name)):
            print(f"- {output_of(program, '--version').split(' sha=')[0].strip()}")
            peers.append(Peer(stack, name, program))
        else:
            print(f"- {name} was not run: it is not in PATH")
    return peers


def start_builds(options: Options, stack: ExitStack, nodes: int, is_serial: bool = False) -> list[Quorate]:
    builds = {"Quorate": options.binaries, "earlier build": options.earlier}
    suffix = ", serial" * is_serial + f", {nodes} nodes" * (nodes > 1)
    settings = "serial = true" if is_serial else ""
    return [Quorate(stack, name + suffix, binaries, nodes, settings) for name, binaries in builds.items() if binaries]


def compare(options: Options, servers: Sequence[Server]) -> None:
    """Prints the rate, latency and processor time of each load."""
    for server in servers:
        server.fill("key", [VALUE] * options.keys)
        server.fill("counter", ["0"] * options.keys)
    time.sleep(SETTLE_SECONDS)
    results = {load: measure(options, servers, load, options.keys) for load in options.loads}
    head = ["command", "pipeline", *(server.name for server in servers)]
    for title, figure, digits in [
        ("Requests per second", Bursts.rate, 0),
        ("p99 in ms", Bursts.p99_ms, 2),
        ("Processor time of all nodes per request in µs", Bursts.processor_us, 2),
    ]:
        rows = ([*load.split(":"), *with_ratios(list(map(figure, row)), digits)] for load, row in results.items())
        print_table(f"{title} (ratio to {servers[0].name})", head, rows)


def send_pipelined(server: Server, commands: bytes) -> None:
    with server.connect() as connection:
        connection.socket.sendall(commands)
        for _ in range(PIPELINED_WRITES):
            connection.reply()


def table(options: Options, stack: ExitStack) -> None:
    """GET, SET and INCR in both kinds of keyspace, on one and on three nodes (about five minutes)"""
    peers, shapes = start_peers(options, stack), itertools.product((1, 3), (False, True))
    compare(options, [*peers, *(build for shape in shapes for build in start_builds(options, stack, *shape))])


def one_key(options: Options, stack: ExitStack) -> None:
    """pipelined writes of one key, and of many keys"""
    servers = [*start_peers(options, stack), *start_builds(options, stack, 1), *start_builds(options, stack, 3)]
    rows = []
    for command, *value in [["INCR"], ["SET", VALUE]]:
        many = [encode([command, f"{command}:{number}", *value]) for number in range(PIPELINED_WRITES)]
        both = [b"".join(many), many[0] * PIPELINED_WRITES]
        times = median_ms(options, [functools.partial(send_pipelined, to, sent) for to in servers for sent in both])
        of_many, of_one = zip(*(with_ratios(pair, 1) for pair in zip(times[::2], times[1::2])))
        rows += [[command, f"{PIPELINED_WRITES:,}", *of_many], [command, "1", *of_one]]
    title = f"Time in ms for {PIPELINED_WRITES:,} pipelined commands on one connection (ratio to many keys)"
    print_table(title, ["command", "keys", *(server.name for server in servers)], rows)


def send_while_paused(server: Server, clients: Sequence[Connection], batches: Sequence[bytes], pipeline: int) -> None:
    """Each client sends one batch, so that every shard finds work waiting."""
    (process,) = server.processes
    process.send_signal(signal.SIGSTOP)
    os.waitpid(process.pid, os.WUNTRACED)
    for client, batch in zip(clients, batches):
        client.socket.sendall(batch)
    process.send_signal(signal.SIGCONT)
    for client in clients:
        for _ in range(pipeline):
            client.reply()


def shards(options: Options, stack: ExitStack) -> None:
    """processor time of eight shards against one, while 400 connections have work waiting"""
    servers = [Quorate(stack, f"shards = {count}", options.binaries, settings=f"[server]\nshards = {count}") for count in (1, 8)]
    clients = {server: [stack.enter_context(server.connect()) for _ in range(400)] for server in servers}
    for server in servers:
        server.fill("key", [VALUE] * options.keys)
    time.sleep(SETTLE_SECONDS)

    def batch(command: str, pipeline: int) -> bytes:
        keys = (f"key:{random.randrange(options.keys):012}" for _ in range(pipeline))
        return b"".join(encode([command, key, *([VALUE] if command == "SET" else [])]) for key in keys)

    rows = []
    for command, pipeline in itertools.product(("GET", "SET"), (1, 16)):
        pauses = [[batch(command, pipeline) for _ in clients[servers[0]]] for _ in range(100 if pipeline == 1 else 25)]
        before = [server.processor_seconds() for server in servers]
        for server in in_turn(options, servers):
            for batches in pauses:
                send_while_paused(server, clients[server], batches, pipeline)
        # The last checkpoint belongs to this load.
        time.sleep(1)
        one, eight = (server.processor_seconds() - seconds for server, seconds in zip(servers, before))
        rows.append([command, pipeline, f"{eight / one:.2f}", f"{8 * one / eight:.1f}"])
    print_table("Eight shards, as a multiple of one", ["command", "pipeline", "processor time", "predicted rate on 16 cores"], rows)


def list_by_scan(server: Quorate, prefix: str) -> int:
    cursor, found = b"0", 0
    with server.connect() as connection:
        while True:
            cursor, keys = connection.call("SCAN", cursor.decode(), "MATCH", f"{prefix}*")
            found += len(keys)
            if cursor == b"0":
                return found


def list_by_keys(server: Quorate, prefix: str) -> int:
    with server.connect() as connection:
        return len(connection.call("KEYS", f"{prefix}*"))


def list_by_http(server: Quorate, prefix: str) -> int:
    cursor, found = None, 0
    with server.connect_http() as connection:
        while True:
            connection.request("GET", f"/api/v1/scan?prefix={prefix}" + (f"&cursor={cursor}" if cursor else ""))
            *records, last = connection.getresponse().read().splitlines()
            found += len(records)
            if not (cursor := json.loads(last).get("next")):
                return found


def list_by_kvctl(server: Quorate, prefix: str) -> int:
    selection = ["--prefix", prefix] if prefix else []
    return len(output_of(*server.kvctl, "scan", "--all", *selection).splitlines())


def scan(options: Options, stack: ExitStack) -> None:
    """listing a small keyspace, and a prefix among 100,000 keys, on three nodes"""
    ways = {"SCAN": list_by_scan, "KEYS": list_by_keys, "HTTP": list_by_http, "kvctl, with its start": list_by_kvctl}
    servers, rows = start_builds(options, stack, 3), []

    def check(way: str, server: Quorate, prefix: str, expected: int) -> None:
        if (found := ways[way](server, prefix)) != expected:
            raise Failure(f"{way} lists {found} keys of {server.name}, not {expected}")

    for stored, prefix, listed in [(100, "", 100), (100_000, "key:0000000123", 100), (100_000, "key:000000012", 1000)]:
        for server in servers:
            server.fill("key", [VALUE] * stored)
            time.sleep(SETTLE_SECONDS)
            times = median_ms(options, [functools.partial(check, way, server, prefix, listed) for way in ways])
            rows.append([server.name, f"{listed:,} of {stored:,}", *(f"{ms:.1f}" for ms in times)])
    print_table("Time in ms to list keys", ["", "keys", *ways], rows)


def orders() -> Iterator[str]:
    """Generates orders of a shop: compact JSON of about 2 KB, with random identifiers, numbers and English words."""
    draw = random.Random(1)
    manual = (Path(__file__).resolve().parents[2] / "docs/consistency.md").read_text()
    vocabulary = sorted({word for word in manual.split() if word.isalpha() and word.isascii()})

    def words(count: int) -> str:
        return " ".join(draw.choices(vocabulary, k=count))

    def identifier() -> str:
        return str(uuid.UUID(int=draw.getrandbits(128)))

    def address() -> dict[str, object]:
        return {"name": words(2), "street": words(2), "city": words(1), "postal_code": draw.randrange(10**5)}

    def item() -> dict[str, object]:
        return {
            "product_id": identifier(),
            "title": words(4),
            "quantity": draw.randint(1, 5),
            "unit_price": draw.randrange(10**4) / 100,
            "currency": "USD",
            "image_url": f"https://cdn.example.com/products/{draw.randrange(10**8)}.jpg",
            "in_stock": draw.random() < 0.9,
        }

    while True:
        order = {
            "id": identifier(),
            "created_at": draw.randrange(10**12),
            "customer": {"id": identifier(), "email": f"{words(1)}@example.com"},
            "billing": address(),
            "shipping": address(),
            "note": words(16),
            "items": [item() for _ in range(draw.randint(6, 8))],
        }
        yield json.dumps(order, separators=(",", ":"))


def compression(options: Options, _: ExitStack) -> None:
    """memory and rate of GET for values of 2 KB, with and without compression"""
    keys, rows = 100_000, []
    random_text = iter(lambda: base64.b64encode(random.randbytes(1500)).decode(), None)
    for kind, source in {"JSON": orders(), "random": random_text}.items():
        values = [next(source) for _ in range(keys)]
        label = f"{kind}, {sum(map(len, values)) // keys:,} bytes"
        with ExitStack() as stack:
            settings = {"off": "", "lz4": 'memory_compression = "lz4"'}
            servers = [Quorate(stack, name, options.binaries, settings=line) for name, line in settings.items()]
            for server in servers:
                server.fill("key", values)
            time.sleep(SETTLE_SECONDS)
            rows.append([label, "resident MB", *with_ratios([server.resident_bytes()[0] / 1e6 for server in servers], 0)])
            for pipeline in (1, 16):
                results = measure(options, servers, f"GET:{pipeline}", keys)
                rates, costs = [it.rate() for it in results], [it.processor_us() for it in results]
                rows.append([label, f"GET/s, pipeline {pipeline}", *with_ratios(rates, 0)])
                rows.append([label, f"processor µs, pipeline {pipeline}", *with_ratios(costs, 2)])
    print_table(f"One node with {keys:,} values", ["values", "", "uncompressed", "compressed (ratio)"], rows)


if __name__ == "__main__":
    parts = [table, one_key, scan, compression, shards]
    run(__doc__, parts, 1, earlier=None, peers=list(PEERS), loads=LOADS, keys=300_000, rounds=7, seconds=0.55)
