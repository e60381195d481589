"""A client that writes numbered keys, remembers their values, and checks every reply.

A value is a slice of one random block, so it costs no time to make, and no store can compress it.
"""

import json
import random
from binascii import a2b_base64
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from queue import SimpleQueue
from threading import Event
from typing import Any

from servers import Command, Connection, Failure, Server

CLIENTS = 8
# A client sends a batch and then reads its replies. The batch ends with the key that reaches one of these limits.
BATCH_KEYS = 32
BATCH_BYTES = 2 << 20
EXPIRY_SECONDS = 86_400
BLOCK = random.Random(0).randbytes(32 << 20)

Work = Callable[[Connection, Sequence[int]], None]


def key_of(number: int) -> str:
    return f"key:{number:012}"


def expiry_of(number: int) -> list[str]:
    """Every second key has an expiry, which no run reaches."""
    return ["EX", str(EXPIRY_SECONDS)] if number % 2 else []


def fields_of(reply: list[Any]) -> dict[bytes, Any]:
    return dict(zip(reply[::2], reply[1::2]))


class Documents:
    """The keys of one keyspace. The methods that take a connection are the `Work` for `send`."""

    def __init__(self, server: Server, ports: Sequence[int], sizes: Sequence[int]) -> None:
        self.server = server
        self.ports = ports
        self.sizes = sizes
        self.numbers = range(len(sizes))
        # Where the values of each key begin in the block. A deleted key has none, and one with siblings has several.
        self.offsets: list[list[int]] = [[] for _ in sizes]

    def send(self, work: Work, numbers: Iterable[int], ports: Sequence[int] = ()) -> None:
        """Divides the keys among the clients, and those among the ports. The first failure stops all clients."""
        ports = ports or self.ports
        batches = SimpleQueue[list[int]]()
        # An empty batch ends one client.
        for batch in [*self.batches(numbers), *[[]] * CLIENTS]:
            batches.put(batch)
        has_ended = Event()

        def client(port: int) -> None:
            with self.server.connect(port) as connection:
                while not has_ended.is_set() and (batch := batches.get()):
                    work(connection, batch)

        with ThreadPoolExecutor(CLIENTS) as threads:
            try:
                clients = [threads.submit(client, ports[index % len(ports)]) for index in range(CLIENTS)]
                for ended in wait(clients, return_when=FIRST_EXCEPTION).done:
                    ended.result()
            finally:
                has_ended.set()

    def batches(self, numbers: Iterable[int]) -> Iterator[list[int]]:
        batch: list[int] = []
        size = 0
        for number in numbers:
            batch.append(number)
            size += self.sizes[number]
            if len(batch) == BATCH_KEYS or size >= BATCH_BYTES:
                yield batch
                batch = []
                size = 0
        if batch:
            yield batch

    def new_value(self, number: int, siblings: Sequence[int] = ()) -> bytes:
        """From now on the key must have this value, beside those at the offsets `siblings`."""
        offset = random.randrange(len(BLOCK) - self.sizes[number])
        self.offsets[number] = [offset, *siblings]
        return BLOCK[offset : offset + self.sizes[number]]

    def check(self, number: int, values: Sequence[bytes]) -> None:
        expected = [BLOCK[offset : offset + self.sizes[number]] for offset in self.offsets[number]]
        if sorted(values) != sorted(expected):
            lengths = [[len(value) for value in side] for side in (values, expected)]
            raise Failure(f"{key_of(number)} has wrong values: their lengths are {lengths[0]}, and those written {lengths[1]}")

    def expect(self, connection: Connection, name: str, batch: Sequence[int], is_right: Callable[[int, int], bool]) -> None:
        """Sends a command that returns an integer for each key. `is_right` gets the number of the key and that integer."""
        for number, reply in zip(batch, connection.require([name, key_of(number)] for number in batch)):
            if not is_right(number, int(reply)):
                raise Failure(f"{name} {key_of(number)} has returned {int(reply)}")

    def write(self, connection: Connection, batch: Sequence[int]) -> None:
        connection.require(["SET", key_of(number), self.new_value(number), *expiry_of(number)] for number in batch)

    def write_together(self, connection: Connection, batch: Sequence[int]) -> None:
        """Writes without expiries in one command, for a server that would sync each `SET` of a pipeline by itself."""
        words: list[Command] = [[key_of(number), self.new_value(number)] for number in batch]
        connection.call("MSET", *(word for pair in words for word in pair))

    def overwrite(self, connection: Connection, batch: Sequence[int]) -> None:
        self.write(connection, batch)

    def read(self, connection: Connection, batch: Sequence[int]) -> None:
        for number, value in zip(batch, connection.require(["GET", key_of(number)] for number in batch)):
            self.check(number, [] if value is None else [value])

    def exists(self, connection: Connection, batch: Sequence[int]) -> None:
        self.expect(connection, "EXISTS", batch, lambda _, count: count == 1)

    def ttl(self, connection: Connection, batch: Sequence[int]) -> None:
        self.expect(connection, "TTL", batch, lambda number, left: 0 < left <= EXPIRY_SECONDS if expiry_of(number) else left == -1)

    def delete(self, connection: Connection, batch: Sequence[int]) -> None:
        self.expect(connection, "DEL", batch, lambda _, count: count == 1)
        for number in batch:
            self.offsets[number] = []

    def check_export(self, lines: Iterable[bytes]) -> None:
        missing = {key_of(number): number for number in self.numbers if self.offsets[number]}
        for record in map(json.loads, lines):
            if (number := missing.pop(record["key"], None)) is None:
                raise Failure(f"the export has {record['key']} twice, or although it does not exist")
            values = record.get("siblings", [record])
            self.check(number, [a2b_base64(value["value"]) for value in values])
            if any(("expires_at_ms" in value) != bool(expiry_of(number)) for value in values):
                raise Failure(f"the export has a wrong expiry for {record['key']}")
        if missing:
            raise Failure(f"the export lacks {len(missing):,} keys, such as {min(missing)}")


class DocumentsWithSiblings(Documents):
    """The keys of a keyspace with vector clocks."""

    def read_contexts(self, connection: Connection, batch: Sequence[int]) -> list[bytes]:
        replies = connection.require(["KV.GET", key_of(number), "META"] for number in batch)
        contexts = []
        for number, reply in zip(batch, replies):
            fields = fields_of(reply)
            self.check(number, [fields_of(sibling)[b"value"] for sibling in fields[b"siblings"]])
            contexts.append(fields[b"context"])
        return contexts

    def read(self, connection: Connection, batch: Sequence[int]) -> None:
        self.read_contexts(connection, batch)

    def overwrite(self, connection: Connection, batch: Sequence[int]) -> None:
        """Every fifth key is written without its context, and so gets a sibling."""
        commands: list[Command] = []
        for number, context in zip(batch, self.read_contexts(connection, batch)):
            if number % 5:
                commands.append(["KV.PUT", key_of(number), self.new_value(number), "CONTEXT", context, *expiry_of(number)])
            else:
                commands.append(["SET", key_of(number), self.new_value(number, self.offsets[number]), *expiry_of(number)])
        connection.require(commands)
