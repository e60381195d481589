#!/usr/bin/env python3
"""Offers multiples of their capacity to three Quorate nodes and to Redis, and prints a Markdown table. Every write is synced.

Fifty connections send at a fixed rate without waiting for replies, as far as their sockets take it. Another connection sends one
command at a time. Each cell has the successful commands as a share of the best rate in its row, and the p99 of that light client
in ms. The last column has its p99 before the highest load, and five seconds after it. redis-server is looked up in PATH.
"""

import select
import socket
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from statistics import median

from bursts import CONNECTIONS, VALUE, Options, print_table, run
from servers import TIMEOUT_SECONDS, Failure, Peer, Quorate, Server, encode

KEYS = 50_000
BATCH = 20
MULTIPLES = (0.5, 1, 2, 5, 10)
RECOVERY_SECONDS = 5
LIGHT_PAUSE_SECONDS = 0.005
SCRIPT = "return redis.call('INCRBY', KEYS[1], ARGV[1])"

# The words of each command for the number of a key, and the lines of its reply.
Command = tuple[Callable[[int], list[str]], int]
COMMANDS: dict[str, Command] = {
    "SET": (lambda key: ["SET", f"key:{key:012}", VALUE], 1),
    "GET": (lambda key: ["GET", f"key:{key:012}"], 2),
    "INCR": (lambda key: ["INCR", f"counter:{key}"], 1),
    "script": (lambda key: ["EVAL", SCRIPT, "1", f"counter:{key}", "1"], 1),
}


@dataclass
class Client:
    """A connection that sends batches of commands on its own keys, and counts the replies."""

    link: socket.socket
    batches: list[bytes]
    reply_lines: int
    unsent: bytes = b""
    batches_sent: int = 0
    lines: int = 0
    errors: int = 0
    last_byte: bytes = b"\n"

    def send(self, batches_due: float) -> None:
        if not self.unsent:
            count = max(0, int(min(batches_due - self.batches_sent, len(self.batches))))
            numbers = range(self.batches_sent, self.batches_sent + count)
            self.unsent = b"".join(self.batches[number % len(self.batches)] for number in numbers)
            self.batches_sent += count
        if self.unsent:
            try:
                self.unsent = self.unsent[self.link.send(self.unsent) :]
            except BlockingIOError:
                pass

    def receive(self) -> None:
        if not (data := self.link.recv(1 << 18)):
            raise Failure("the server closed a connection")
        self.lines += data.count(b"\n")
        self.errors += (self.last_byte + data).count(b"\n-")
        self.last_byte = data[-1:]

    def successes(self) -> int:
        return (self.lines - self.errors) // self.reply_lines

    def replies(self) -> int:
        return self.successes() + self.errors


@dataclass
class Result:
    rate: float = 0
    errors: int = 0
    light_seconds: list[float] = field(default_factory=list)

    def p99_ms(self) -> float:
        return sorted(self.light_seconds)[len(self.light_seconds) * 99 // 100] * 1000


def connect(stack: ExitStack, server: Server, command: Command, keys: range, batch: int) -> Client:
    link = stack.enter_context(server.connect()).socket
    link.setblocking(False)
    words, reply_lines = command
    batches = [b"".join(encode(words(key)) for key in keys[at : at + batch]) for at in range(0, len(keys), batch)]
    return Client(link, batches, reply_lines)


def offer(server: Server, command: Command, rate: float | None, seconds: float) -> Result:
    """Sends `rate` commands a second. Without a rate, each connection keeps three batches in progress."""
    with ExitStack() as stack:
        heavy = [connect(stack, server, command, range(first, KEYS, CONNECTIONS), BATCH) for first in range(CONNECTIONS)]
        light = connect(stack, server, command, range(KEYS, KEYS + 1), 1)
        by_link = {client.link: client for client in (*heavy, light)}
        result, began, light_sent, light_due = Result(), time.monotonic(), None, 0.0
        while (now := time.monotonic() - began) < seconds or light_sent is not None:
            if now > seconds + TIMEOUT_SECONDS:
                raise Failure(f"{server.name} does not answer the light client")
            for number, client in enumerate(heavy):
                # The connections don't all send at the same moment.
                offset = number / CONNECTIONS
                client.send(client.replies() // BATCH + 3 if rate is None else now * rate / CONNECTIONS / BATCH + offset)
            if light_sent is None and now >= light_due:
                light.send(light.batches_sent + 1)
                light_sent = time.monotonic()
            for link in select.select(list(by_link), [], [], 0.002)[0]:
                by_link[link].receive()
            if light_sent is not None and light.replies() == light.batches_sent:
                result.light_seconds.append(time.monotonic() - light_sent)
                light_sent, light_due = None, time.monotonic() - began + LIGHT_PAUSE_SECONDS
        result.rate = sum(client.successes() for client in heavy) / now
        result.errors = sum(client.errors for client in by_link.values())
        return result


@dataclass
class Sweep:
    """One command at one server: a result for each of `MULTIPLES`, and for the light client alone before and after them."""

    best_rate: float
    loads: list[Result]
    before: Result
    after: Result


def sweep(server: Server, command: Command, seconds: float) -> Sweep:
    capacity = offer(server, command, None, seconds).rate
    before = offer(server, command, 0, 1)
    results = []
    for multiple in MULTIPLES:
        results.append(offer(server, command, multiple * capacity, seconds))
        time.sleep(RECOVERY_SECONDS if multiple == MULTIPLES[-1] else 1)
    return Sweep(max(capacity, *(result.rate for result in results)), results, before, offer(server, command, 0, 1))


def row(options: Options, server: Server, name: str) -> list[str]:
    sweeps = [sweep(server, COMMANDS[name], options.seconds) for _ in range(options.rounds)]
    cells = [name, server.name]
    for load in range(len(MULTIPLES)):
        share = median(it.loads[load].rate / it.best_rate for it in sweeps)
        cells.append(f"{share:.2f} ({median(it.loads[load].p99_ms() for it in sweeps):.0f})")
    before, after = median(it.before.p99_ms() for it in sweeps), median(it.after.p99_ms() for it in sweeps)
    return [*cells, str(sum(result.errors for it in sweeps for result in it.loads)), f"{before:.1f}, {after:.1f}"]


def overload(options: Options, stack: ExitStack) -> None:
    """each of --commands, for --seconds at each load; the median of --rounds"""
    if unknown := set(options.commands) - set(COMMANDS):
        raise Failure(f"{', '.join(unknown)} is none of {', '.join(COMMANDS)}")
    servers = [Quorate(stack, "Quorate, 3 nodes", options.binaries, nodes=3), Peer(stack, "Redis")]
    for server in servers:
        server.fill("key", [VALUE] * (KEYS + 1))
    head = ["", "", *(f"{multiple}×" for multiple in MULTIPLES), "errors", "p99 before and after, ms"]
    rows = (row(options, server, name) for name in options.commands for server in servers)
    print_table("Share of the best rate (p99 of a light client in ms)", head, rows)


if __name__ == "__main__":
    run(__doc__, [overload], commands=list(COMMANDS), rounds=1, seconds=4.0)
