#!/usr/bin/env python3
"""Measures how long nodes take to recover, and what anti-entropy and purges cost."""

import shutil
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from bursts import VALUE, Bursts, Options, in_turn, print_table, run
from servers import Peer, Quorate, Server

ALL = range(4)


def restart(options: Options, stack: ExitStack) -> None:
    """the time from the start of a killed node to its first value, beside Redis"""
    servers = [Quorate(stack, "Quorate", options.binaries), Peer(stack, "Redis")]
    times: dict[Server, list[float]] = {server: [] for server in servers}
    for server in servers:
        server.fill("key", [VALUE] * options.keys)
    for server in in_turn(options, servers):
        began = server.crash()
        server.wait_until("a value", lambda: server.call("GET", f"key:{options.keys // 2:012}"), every=0.001)
        times[server].append((time.monotonic() - began) * 1000)
        time.sleep(1)
        Bursts().send(server, 50_000, f"-t set -P 16 -d {len(VALUE)} -r {options.keys}")
    rows = ([server.name, f"{median(ms):.0f}", f"{max(ms):.0f}"] for server, ms in times.items())
    print_table("Time in ms to the first GET after SIGKILL", ["", "median", "most"], rows)


def are_copies_equal(server: Quorate) -> bool:
    return server.metric("repair_partitions_identical", ALL) >= server.metric("repair_partitions", ALL) >= 4096


def loopback_bytes() -> int:
    return int(Path("/proc/net/dev").read_text().split("lo:")[1].split()[0])


def catch_up(server: Quorate, label: str, needs_equal_copies: bool = False) -> list[str]:
    """Starts the last node, and waits until it has read from others and answers for all partitions."""
    began, seen = time.monotonic(), dict[float, float]()

    def has_caught_up() -> bool:
        seen.setdefault(records := server.metric("repair_pulled_records_total", [3]), time.monotonic() - began)
        is_complete = records > 0 and not server.metric("partitions_behind", [3])
        return is_complete and (not needs_equal_copies or are_copies_equal(server))

    server.start_node(3)
    # By then its peers have said whether its disk is the one that they know.
    time.sleep(1)
    server.wait_until("the repair", has_caught_up)
    records, seconds = max(seen.items())
    return [label, f"{records:,.0f}", f"{seconds:.1f}", f"{server.metric('repair_pulled_bytes_total', [3]) / records:.0f}"]


def repair(options: Options, stack: ExitStack) -> None:
    """idle traffic and catching up, on four nodes without hints"""
    server = Quorate(stack, "Quorate", options.binaries, 4, "hinted_handoff = false")
    disk, older = server.folder / "n3", server.folder / "older"
    server.fill("key", [VALUE] * options.keys)
    server.wait_until("equal copies", lambda: are_copies_equal(server))
    # The checkpoint of what was loaded is written by then.
    time.sleep(65)
    used, sent = server.processor_seconds(), loopback_bytes()
    time.sleep(options.seconds)
    shares = [(server.processor_seconds() - used) * 100, (loopback_bytes() - sent) / 1000]
    print_table("An idle node", ["% of a core", "kB/s"], [[f"{share / 4 / options.seconds:.2f}" for share in shares]])

    def rows() -> Iterator[list[str]]:
        server.stop_node(3)
        shutil.copytree(disk, older)
        server.fill("missed", [VALUE] * 1000)
        # Until their next round the others still report equal copies.
        time.sleep(11)
        yield catch_up(server, "after missing 1,000 writes", needs_equal_copies=True)
        server.stop_node(3)
        shutil.rmtree(disk)
        yield catch_up(server, "with an empty disk")
        server.fill("key", [VALUE] * options.keys)
        server.stop_node(3)
        shutil.rmtree(disk)
        older.rename(disk)
        yield catch_up(server, "with an older copy of its disk")

    print_table("A node returns", ["", "records copied", "seconds", "bytes for each"], rows())


def expiry(options: Options, stack: ExitStack) -> None:
    """memory while new keys expire after half a second, for three times --seconds"""
    server = Quorate(stack, "Quorate", options.binaries, 4)
    flags = f"-p {server.port} -n {10**9} -c 20 -P 16 -r {10**9} SET key:__rand_int__ {VALUE} PX 500"
    load = server.start("redis-benchmark", *flags.split(), log="client")
    time.sleep(3 * options.seconds)
    server.stop(load)
    time.sleep(2)
    written, most = server.metric("writes_written_total"), server.resident_bytes("VmHWM")[0]
    row = [f"{written:,.0f}", f"{most / 1e6:.0f}", server.call("DBSIZE").decode()]
    print_table("Keys that expire", ["written", "MB of the first node at most", "DBSIZE two seconds later"], [row])


if __name__ == "__main__":
    run(__doc__, [restart, repair, expiry], keys=1_000_000, rounds=8, seconds=40.0)
