#!/usr/bin/env python3
"""Measures by how much a tenant that writes without end exceeds its quota. Fails above two seconds of its writes."""

import itertools
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from bursts import Options, print_table, run
from servers import Failure, Quorate, wait_for

RECORD_BYTES = 200
# The tenant goes on for so long after its last accepted write.
REFUSED_SECONDS = 3


def write(server: Quorate, database: int, port: int, keys_max: int) -> tuple[int, float]:
    """The number of accepted writes, and the seconds until the last of them."""
    keys = (f"{port:05}:{number:014}" for number in itertools.count())
    with server.connect(port) as connection:
        connection.call("SELECT", str(database))
        written, start = 0, time.monotonic()
        last = start
        while time.monotonic() < last + REFUSED_SECONDS and written < 10 * keys_max:
            for reply in connection.pipeline(("SET", key, "v" * (RECORD_BYTES - len(key))) for key in itertools.islice(keys, 50)):
                if not isinstance(reply, Failure):
                    written, last = written + 1, time.monotonic()
                elif not str(reply).startswith("OOM the quota"):
                    raise reply
    return written, last - start


def measure(server: Quorate, database: int, flags: str, keys_max: int) -> list[object]:
    server.steer(f"keyspace create db{database} {flags} --timeout 1m")
    ports, of_neighbour = server.ports[:3], 0
    wait_for("the keyspace", lambda: all(server.call("SELECT", str(database), port=port) for port in ports))
    with ThreadPoolExecutor() as pool, server.connect() as neighbour:
        tenants = [pool.submit(write, server, database, port, keys_max) for port in ports]
        while not all(tenant.done() for tenant in tenants):
            neighbour.call("SET", f"{database}:{of_neighbour}", "v")
            of_neighbour += 1
    counts, seconds = zip(*(tenant.result() for tenant in tenants))
    rate = sum(counts) / max(seconds)
    excess_seconds = (sum(counts) - keys_max) / rate
    if excess_seconds > 2 or sum(counts) < 0.95 * keys_max:
        raise Failure(f"with {flags}, the tenant has written {sum(counts):,} keys at {rate:,.0f} per second")
    return [flags, len(server.nodes), f"{rate:,.0f}", f"{sum(counts):,}", f"{excess_seconds:.2f}", f"{of_neighbour:,}"]


def excess(options: Options, stack: ExitStack) -> None:
    """a quota of --keys through three of four nodes, while another keyspace must get no error"""
    server = Quorate(stack, "Quorate", options.binaries, 4, "[server]\nshards = 2")
    server.wait_until("the health", server.is_healthy)
    keys, size = f"--keys-max {options.keys}", f"--bytes-max {options.keys * RECORD_BYTES}B"
    cases = [size, f"{keys} --serial", f"{keys} --conflict siblings"]
    rows = [measure(server, database, flags, options.keys) for database, flags in enumerate(cases, start=1)]
    server.stop_node(3)
    rows.append(measure(server, len(cases) + 1, f"{size} --ordered", options.keys))
    head = ["keyspace", "nodes up", "writes/s", "keys", "excess in seconds", "writes of the neighbour"]
    print_table("A tenant that writes without end", head, rows)


if __name__ == "__main__":
    run(__doc__, [excess], keys=100_000)
