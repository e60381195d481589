#!/usr/bin/env python3
"""Measures ordered keyspaces: the time of a range as the store grows, and what the index costs.

With the default sizes, `ranges` needs 4 GiB of memory. `cost` needs redis-benchmark.
"""

import random
import time
from collections.abc import Callable
from contextlib import ExitStack
from itertools import repeat
from statistics import mean, median

from bursts import CONNECTIONS, VALUE, Bursts, Options, in_turn, print_table, run, with_ratios
from scale import FILL_KEYS, GrowingStore
from servers import Connection, Failure, Quorate

RANGE_KEYS = 100
# The requests of one kind that a cluster gets in each round.
ROUND_REQUESTS = 50
# With a colon and the twelve digits of redis-benchmark, a key has 24 bytes.
PREFIX = "customer:42"
PIPELINE = 16
# So many that a random one is nearly always new.
NEW_KEYS = 2_000_000_000

# Each takes a prefix, and returns the keys that it has found.
LISTINGS: dict[str, Callable[[Connection, str], list[bytes]]] = {
    "KV.SCAN with values": lambda link, prefix: link.call("KV.SCAN", "", "FROM", prefix, "LIMIT", f"{RANGE_KEYS}", "WITHVALUES")[1][::2],
    "KV.SCAN with values, in reverse": lambda link, prefix: link.call("KV.SCAN", prefix, "REV", "WITHVALUES")[1][-2::-2],
    "KEYS prefix*": lambda link, prefix: sorted(link.call("KEYS", f"{prefix}*")),
}


def listing_ms(store: GrowingStore, name: str, requests: int) -> list[float]:
    """The time of each request for a random prefix that has 100 keys."""
    times = []
    with store.cluster.connect() as connection:
        for _ in range(requests):
            prefix = f"key:{random.randrange(store.keys // RANGE_KEYS):010}"
            began = time.monotonic()
            keys = LISTINGS[name](connection, prefix)
            times.append((time.monotonic() - began) * 1000)
            if keys != [f"{prefix}{number:02}".encode() for number in range(RANGE_KEYS)]:
                raise Failure(f"{name} did not return the {RANGE_KEYS} keys with the prefix {prefix}")
    return times


def switch_on(cluster: Quorate) -> float:
    """Returns the seconds until all nodes have their index."""
    began = time.monotonic()
    cluster.steer("keyspace alter default --ordered")
    cluster.wait_until("the index", lambda: cluster.steer("scan --from key: --to key:0 --consistency ALL") is not None)
    return time.monotonic() - began


def ranges(options: Options, stack: ExitStack) -> None:
    """one client reads 100 neighbouring keys from three nodes, for each number of --keys"""
    sizes = sorted(map(int, options.keys))
    if any(size % FILL_KEYS for size in sizes):
        raise Failure(f"each number of --keys must be a multiple of {FILL_KEYS}")
    stores = [GrowingStore(options, stack) for _ in sizes]
    for store, size in zip(stores, sizes):
        store.fill(size)
        store.settle()
    resident = [mean(store.cluster.resident_bytes()) for store in stores]
    once = {
        "KEYS prefix* without order, ms": [median(listing_ms(store, "KEYS prefix*", 3)) for store in stores],
        "switching the order on, seconds": [switch_on(store.cluster) for store in stores],
        "MiB that this adds to a node": [(mean(it.cluster.resident_bytes()) - old) / 2**20 for it, old in zip(stores, resident)],
    }
    times = {(name, store): list[float]() for name in LISTINGS for store in stores}
    for name, store in in_turn(options, list(times)):
        times[name, store] += listing_ms(store, name, ROUND_REQUESTS)
    figures = {
        f"{name}: p{percent}, ms": [sorted(its := times[name, store])[len(its) * percent // 100] for store in stores]
        for name in LISTINGS
        for percent in (50, 99)
    }
    rows = ([name, *with_ratios(values, 2)] for name, values in (figures | once).items())
    print_table(f"{RANGE_KEYS} neighbouring keys on three nodes", ["keys", *(f"{size:,}" for size in sizes)], rows)


def index_row(label: str, node: Quorate) -> list[object]:
    keys = int(node.call("DBSIZE"))
    return [label, f"{keys:,}", f"{node.metric('store_ordered_index_bytes') / keys:.1f}"]


def cost(options: Options, stack: ExitStack) -> None:
    """rates and memory of a node whose database 0 is ordered, beside one without order; database 1 is not ordered in either"""
    other = '[[keyspace]]\nname = "db1"\nn = 1'
    nodes = [Quorate(stack, "Quorate", options.binaries, 1, f"ordered = {it}\n{other}") for it in ("false", "true")]
    for node in nodes:
        for database in (0, 1):
            node.fill(PREFIX, repeat(VALUE, options.records), database)
    memory, rates, key = [index_row("written in order", nodes[1])], [], f"{PREFIX}:__rand_int__"
    loads = [("GET", options.records, 3, ["GET", key]), ("SET, overwrites", options.records, 1, ["SET", key, VALUE])]
    for load, keys, factor, command in [*loads, ("SET, new keys", NEW_KEYS, 1, ["SET", key, VALUE])]:
        results = {(database, node): Bursts() for database in (0, 1) for node in nodes}
        for database, node in in_turn(options, list(results)):
            flags = f"-c {CONNECTIONS} -P {PIPELINE} -r {keys} --dbnum {database}"
            results[database, node].send(node, factor * options.requests, flags, *command)
        for database, label in enumerate(["the ordered one", "another one"]):
            both = [results[database, node] for node in nodes]
            rates.append([load, label, *with_ratios([it.rate() for it in both], 0), *with_ratios([it.processor_us() for it in both], 2)])
    memory.append(index_row("after new keys in random order", nodes[1]))
    head = ["", "keyspace", "requests/s without order", "with order", "processor time without order, µs", "with order"]
    print_table("A node with an ordered keyspace (ratio to a node without one)", head, rates)
    print_table("The index for keys of 24 bytes", ["", "keys", "bytes for each key"], memory)


if __name__ == "__main__":
    run(__doc__, [ranges, cost], keys=["100000", "10000000"], memory_mib=4096, records=1_000_000, requests=96_000, rounds=15)
