#!/usr/bin/env python3
"""Measures a node with more data than memory.

Values don't compress, and each one that is read is checked. Needs disk space for three times the data.
"""

import random
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack

from bursts import Options, print_table, run
from servers import Failure, Quorate

BATCH = 500
NOISE = random.Random(1).randbytes(16 << 20)


def value_of(number: int, size: int) -> bytes:
    at = number * 2_654_435_761 % (len(NOISE) - size)
    return NOISE[at : at + size]


def exchange(server: Quorate, node: int, numbers: Sequence[int], command: Callable[[int], bytes], reply: Callable[[int], bytes]) -> None:
    """Sends batches of commands, a few ahead of their replies."""
    starts, ahead = range(0, len(numbers), BATCH), threading.Semaphore(8)
    with server.connect(server.ports[node]) as connection:

        def send() -> None:
            for at in starts:
                ahead.acquire()
                connection.socket.sendall(b"".join(map(command, numbers[at : at + BATCH])))

        threading.Thread(target=send, daemon=True).start()
        for at in starts:
            for expected in map(reply, numbers[at : at + BATCH]):
                if (found := connection.replies.read(len(expected))) != expected:
                    raise Failure(f"a wrong reply: {found[:300]!r}")
            ahead.release()


def steps(server: Quorate, records: int, size: int) -> Iterator[tuple[str, str]]:
    """Yields the name and a figure of each step when it has ended."""
    sample = random.Random(2).choices(range(records), k=min(records, 300_000))

    def write(numbers: Sequence[int]) -> None:
        form = b"*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n$%d\r\n%s\r\n"
        exchange(server, 0, numbers, lambda at: form % (at, size, value_of(at, size)), lambda _: b"+OK\r\n")

    def read(node: int) -> None:
        exchange(server, node, sample, b"GET key:%012d\r\n".__mod__, lambda at: b"$%d\r\n%s\r\n" % (size, value_of(at, size)))

    write(range(records))
    written = server.metric("store_written_bytes_total") / (records * (16 + size))
    yield "load", f"{written:.1f} bytes written per byte, {server.metric('store_runs'):.0f} runs"
    read(0)
    yield f"read {len(sample):,} random keys", f"{server.metric('store_cache_misses_total'):,.0f} from runs"
    for writes in (0, min(records, 100_000)):
        write(sample[:writes])
        yield f"write {writes:,} of them", ""
        began = server.crash()
        server.wait_until("a value", lambda: server.call("GET", f"key:{0:012}") == value_of(0, size), every=0.0005)
        yield "SIGKILL, start and first read", f"{(time.monotonic() - began) * 1000:.0f} ms from the start"
        server.wait_until("the load", lambda: not server.metric("store_partitions_loading"), every=0.05)
        yield "then, until all partitions are loaded", f"{server.metric('store_keys'):,.0f} keys"
    server.add_node()
    yield "a second node joins, and takes half", ""
    server.steer("keyspace alter default -n 2 --wait")
    yield "both copy the other half", f"{server.metric('store_keys', [1]):,.0f} keys on the second"
    server.steer("repair --now")
    read(1)
    yield "repair, and the same reads through the second node", ""


def capacity(options: Options, stack: ExitStack) -> None:
    """loads a node, reads from it, kills it, starts it, and lets a second node copy everything"""
    server = Quorate(stack, "Quorate", options.binaries, settings=f'[limits]\nmemory_bytes_max = "{options.memory_mib}MiB"')
    server.steer("keyspace alter default --read one")

    def rows() -> Iterator[list[str]]:
        began = time.monotonic()
        for step, figure in steps(server, options.records, options.value_bytes):
            peaks = ", ".join(str(peak >> 20) for peak in server.resident_bytes("VmHWM"))
            yield [step, f"{time.monotonic() - began:.3f}", peaks, figure]
            began = time.monotonic()

    print_table(f"{options.records:,} values", ["step", "seconds", "most resident MiB since the start", ""], rows())


if __name__ == "__main__":
    run(__doc__, [capacity], records=10_000_000, value_bytes=1024, memory_mib=1024)
