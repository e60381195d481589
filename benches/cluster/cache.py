#!/usr/bin/env python3
"""Measures a keyspace that evicts: its rates and size beside an ordinary keyspace, and its misses beside Redis."""

import itertools
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from bursts import CONNECTIONS, VALUE, Bursts, Options, in_turn, print_table, run
from servers import Peer, Quorate, Server

KEY_BYTES = 16
# What a key takes in memory beside itself and its value. Redis counts its own such bytes against `maxmemory`.
OVERHEAD_BYTES = 32
PIPELINE = 16
EXPONENTS = (0.8, 1.0, 1.2)
# Quorate keeps what was written in the last second, and Redis knows the time of a use to a second.
TURNOVER_SECONDS = 8


def observe(cluster: Quorate, is_done: threading.Event) -> tuple[float, float]:
    """The most bytes in the first node's copies and in its runs. Another keyspace must take writes meanwhile."""
    most = (0.0, 0.0)
    with cluster.connect() as connection:
        connection.call("SELECT", "1")
        while not is_done.wait(0.1):
            connection.call("INCR", "other")
            most = (max(most[0], cluster.metric("store_bytes")), max(most[1], cluster.metric("store_runs_bytes")))
    return most


def write_and_read(cluster: Quorate, keys: int, writes: int, results: tuple[Bursts, Bursts]) -> tuple[float, float]:
    """A burst of SET, during which one client reads."""
    is_done = threading.Event()
    with ThreadPoolExecutor() as threads:
        observed = threads.submit(observe, cluster, is_done)
        reads = threads.submit(results[1].send, cluster, writes // 1000, f"-t get -c 1 -r {keys}")
        try:
            results[0].send(cluster, writes, f"-t set -c {CONNECTIONS} -d {len(VALUE)} -r {keys} -P {PIPELINE}")
        finally:
            is_done.set()
        reads.result()
        return observed.result()


def rates(options: Options, _: ExitStack) -> None:
    """new keys for a full cache, beside overwrites of as many keys as it holds in an ordinary keyspace"""
    size, rows = options.mib << 20, []
    held = size // (KEY_BYTES + len(VALUE))
    writes = held // (CONNECTIONS * PIPELINE) * CONNECTIONS * PIPELINE
    for nodes_up in (3, 2):
        with ExitStack() as stack:
            ordinary = Quorate(stack, "ordinary keyspace", options.binaries, 3)
            cache = Quorate(stack, "cache", options.binaries, 3, f'cache_bytes_max = "{size}B"')
            results = {cluster: (Bursts(), Bursts()) for cluster in (ordinary, cache)}
            sizes: dict[Quorate, list[tuple[float, float]]] = {cluster: [] for cluster in results}
            for cluster in results:
                cluster.steer("keyspace create db1 --wait")
                cluster.fill("key", itertools.repeat(VALUE, held))
                if nodes_up == 2:
                    cluster.stop_node(2)
            for cluster in in_turn(options, list(results)):
                keys = 1 << 30 if cluster is cache else held
                sizes[cluster].append(write_and_read(cluster, keys, writes, results[cluster]))
            for cluster, (sets, gets) in results.items():
                most = (f"{max(figures) / size:.2f}" for figures in zip(*sizes[cluster]))
                share = sets.rate() / results[ordinary][0].rate()
                rows.append([nodes_up, cluster.name, f"{share:.2f}", f"{gets.p99_ms():.1f}", *most])
    head = ["nodes up", "", "rate of SET", "p99 of GET, ms", "most keys and values", "most runs on disk"]
    print_table(f"Rates are multiples of that in the ordinary keyspace, and sizes are multiples of {options.mib} MiB", head, rows)


def share_of_misses(server: Server, names: list[str], exponent: float, value: str, held: int) -> float:
    """Reads keys and writes each that is missing, until five times `held` were. The first two times fill the cache."""
    weights = list(itertools.accumulate(rank**-exponent for rank in range(1, len(names) + 1)))
    written, reads, missed, began = 0, 0, 0, time.monotonic()
    with server.connect() as connection:
        while written < 5 * held:
            batch = random.choices(names, cum_weights=weights, k=100)
            missing = {key for key, found in zip(batch, connection.call("MGET", *batch)) if found is None}
            connection.require(("SET", key, value) for key in missing)
            written += len(missing)
            if written > 2 * held:
                reads, missed = reads + len(batch), missed + len(missing)
            time.sleep(max(0, began + TURNOVER_SECONDS * written / held - time.monotonic()))
    return missed / reads


def misses(options: Options, stack: ExitStack) -> None:
    """misses of a zipfian load that writes each key that it misses, beside allkeys-lru with the same memory"""
    memory, value, shares, rows = options.mib << 18, 4 * VALUE, {}, []
    held = memory // (KEY_BYTES + len(value) + OVERHEAD_BYTES)
    names, size = [f"key:{number:012}" for number in range(20 * held)], held * (KEY_BYTES + len(value))
    # The loads mostly sleep, so they run at the same time.
    with ThreadPoolExecutor(3 * len(EXPONENTS)) as threads:
        for exponent in EXPONENTS:
            cache = Quorate(stack, "Quorate", options.binaries, 1, f'cache_bytes_max = "{size}B"')
            serial = Quorate(stack, "serial", options.binaries, 1, f'serial = true\nbytes_max = "{size}B"\nevict = "all"')
            redis = Peer(stack, "Redis", options.redis, "appendonly no\nmaxmemory-policy allkeys-lru")
            idle = int(redis.call("INFO", "memory").split(b"used_memory:")[1].split()[0])
            redis.call("CONFIG", "SET", "maxmemory", str(idle + memory))
            shares[exponent] = [threads.submit(share_of_misses, it, names, exponent, value, held) for it in (cache, serial, redis)]
    for exponent, futures in shares.items():
        *ours, theirs = (share.result() for share in futures)
        rows.append([exponent, f"{theirs:.1%}", *(f"{share / theirs:.2f}" for share in ours)])
    head = ["exponent", "Redis", "cache, over Redis", "serial keyspace that evicts, over Redis"]
    print_table("Misses, with room for a twentieth of the keys", head, rows)


if __name__ == "__main__":
    run(__doc__, [rates, misses], mib=32, rounds=10, redis="redis-server")
