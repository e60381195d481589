#!/usr/bin/env python3
"""Measures three nodes beside a Redis with two replicas, and prints Markdown tables. redis-server 7.2 or newer is looked up in PATH.

Both acknowledge a write when two of three copies have synced it: the clients of Redis send WAITAOF 1 1 0 after each pipeline of
writes. redis-benchmark can't do that, so all servers get their load from this script.

A replica of Redis that gets a write together with the request for an acknowledgement answers before it has synced, and then not again
for up to a second, unless another client asks. So a single client sends WAITAOF only after the reply to its write. With many clients,
that way and WAITAOF within the pipeline are both measured, and the faster one counts.
"""

import random
import selectors
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import chain, product, repeat
from statistics import median
from typing import NamedTuple

from bursts import CONNECTIONS, VALUE, Options, in_turn, print_table, run, with_ratios
from relay import Relayed, start_relay
from servers import HOST, Command, Failure, Peer, Quorate, Server, encode, free_port

WAIT = ["WAITAOF", "1", "1", "0"]
WAIT_REPLY_LINES = 3
KINDS = {"Quorate": "", "Quorate, serial": "serial = true"}
# The command for the number of a key.
COMMANDS: dict[str, Callable[[int], Command]] = {
    "GET": lambda key: ["GET", f"key:{key:012}"],
    "SET": lambda key: ["SET", f"key:{key:012}", VALUE],
    "INCR": lambda key: ["INCR", f"counter:{key:012}"],
    "SET NX of a new key": lambda _: ["SET", f"lock:{random.getrandbits(64)}", "token", "NX", "PX", "600000"],
}


class ReplicatedRedis(Peer):
    """A primary and two replicas, which reach it through a relay if there is a round trip."""

    def __init__(self, stack: ExitStack, round_trip_ms: float = 0) -> None:
        super().__init__(stack, "Redis with WAITAOF", settings="repl-diskless-sync-delay 0")
        port = free_port() if round_trip_ms else self.port
        if round_trip_ms:
            start_relay(self, round_trip_ms, [(port, self.port)])
        for _ in range(2):
            Peer(stack, "a replica of Redis", settings=f"replicaof {HOST} {port}")
        self.wait_until("the replicas", self.have_replicas_synced)

    def have_replicas_synced(self) -> bool:
        with self.connect() as connection:
            connection.call("SET", "ready", "1")
            return list(connection.call("WAITAOF", "1", "2", "500")) == [b"1", b"2"]


class Step(NamedTuple):
    """What a client sends at once. The replies are counted in lines, which is faster than parsing them."""

    commands: bytes
    reply_lines: int
    acknowledges: int


@dataclass
class Client:
    """A connection that sends its next step when the last one has all its replies."""

    link: socket.socket
    steps: Iterator[Step]
    step: Step = Step(b"", 0, 0)
    missing_lines: int = 0
    last_byte: bytes = b"\n"

    def send(self) -> None:
        self.step = next(self.steps)
        self.missing_lines = self.step.reply_lines
        self.link.sendall(self.step.commands)

    def receive(self) -> int:
        """Returns the number of writes that this has acknowledged."""
        if not (replies := self.link.recv(1 << 16)) or b"\n-" in self.last_byte + replies:
            raise Failure(f"a write has failed: {replies[:200]!r}")
        self.missing_lines -= replies.count(b"\n")
        self.last_byte = replies[-1:]
        if self.missing_lines:
            return 0
        acknowledged = self.step.acknowledges
        self.send()
        return acknowledged


def rate(server: Server, pipelines: list[list[Step]], seconds: float) -> float:
    """Acknowledged writes per second. Those that are in progress at the end don't count."""
    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        for _ in range(CONNECTIONS):
            steps = chain.from_iterable(map(random.choice, repeat(pipelines)))
            client = Client(stack.enter_context(server.connect()).socket, steps)
            selector.register(client.link, selectors.EVENT_READ, client)
        acknowledged, began = 0, time.perf_counter()
        for key in selector.get_map().values():
            key.data.send()
        while (passed := time.perf_counter() - began) < seconds:
            acknowledged += sum(key.data.receive() for key, _ in selector.select(seconds - passed))
        return acknowledged / passed


def fill(options: Options, servers: list[Server]) -> None:
    for server in servers:
        server.fill("key", [VALUE] * options.keys)
        server.fill("counter", ["0"] * options.keys)


def rates(options: Options, stack: ExitStack) -> None:
    """SET and INCR on 50 connections"""
    if options.keys < 16:
        raise Failure("--keys must fill a pipeline of 16")
    redis, clusters = ReplicatedRedis(stack), [Quorate(stack, name, options.binaries, 3, kind) for name, kind in KINDS.items()]
    fill(options, [redis, *clusters])
    rows, wait = [], encode(WAIT)
    for name, depth in product(("SET", "INCR"), (1, 16)):
        commands = [encode(COMMANDS[name](key)) for key in random.sample(range(options.keys), options.keys)]
        batches = [b"".join(commands[at : at + depth]) for at in range(0, options.keys - depth + 1, depth)]
        together = [[Step(batch + wait, depth + WAIT_REPLY_LINES, depth)] for batch in batches]
        apart = [[Step(batch, depth, 0), Step(wait, WAIT_REPLY_LINES, depth)] for batch in batches]
        plain = [[Step(batch, depth, depth)] for batch in batches]
        loads: list[tuple[Server, list[list[Step]]]] = [(redis, together), (redis, apart), *((it, plain) for it in clusters)]
        results = [list[float]() for _ in loads]
        for (server, pipelines), of_load in in_turn(options, list(zip(loads, results))):
            of_load.append(rate(server, pipelines, options.seconds))
        of_together, of_apart, *of_clusters = map(median, results)
        rows.append([name, depth, *with_ratios([max(of_together, of_apart), *of_clusters], 0)])
    print_table("Requests per second (ratio to Redis)", ["command", "pipeline", redis.name, *KINDS], rows)


def waits_ms(options: Options, server: Server, port: int, name: str) -> list[float]:
    waits, end = list[float](), time.perf_counter() + options.seconds
    with server.connect(port) as connection:
        while not waits or time.perf_counter() < end:
            command = COMMANDS[name](random.randrange(options.keys))
            began = time.perf_counter()
            connection.call(*command)
            if isinstance(server, ReplicatedRedis) and name != "GET":
                connection.call(*WAIT)
            waits.append((time.perf_counter() - began) * 1000)
    return waits


def latency(options: Options, stack: ExitStack) -> None:
    """one client, with --round-trip-ms between the nodes; the median of all its requests"""
    redis = ReplicatedRedis(stack, options.round_trip_ms)
    ordinary, serial = (Relayed(stack, options.binaries, options.round_trip_ms, kind) for kind in KINDS.values())
    fill(options, [redis, ordinary, serial])
    clients = [(redis, redis.port), (ordinary, ordinary.port), *((serial, port) for port in serial.ports)]
    rows = []
    for name in COMMANDS:
        results = {client: list[float]() for client in clients}
        for server, port in in_turn(options, clients):
            results[server, port] += waits_ms(options, server, port, name)
        of_redis, of_ordinary, *of_serial = map(median, results.values())
        rows.append([name, *with_ratios([of_redis, of_ordinary, min(of_serial), max(of_serial)], 2)])
    head = ["command", redis.name, "Quorate", "serial, fastest node", "serial, slowest node"]
    print_table(f"Median latency in ms, with a round trip of {options.round_trip_ms:g} ms between the nodes (ratio to Redis)", head, rows)


if __name__ == "__main__":
    run(__doc__, [rates, latency], keys=100_000, rounds=7, seconds=0.5, round_trip_ms=1.0)
