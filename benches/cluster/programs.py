#!/usr/bin/env python3
"""Measures collections and scripts beside Redis, on one node and on three nodes with three copies."""

from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from statistics import median
from time import perf_counter

from bursts import Bursts, Options, in_turn, print_table, run, with_ratios
from servers import Peer, Quorate, Server

RANDOM = "__rand_int__"
EXTEND_LOCK = """if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("PEXPIRE", KEYS[1], ARGV[2]) end
return redis.error_reply("ERR the lock is not held")"""
LOOP_CALLS = 5000
# The arguments after the key in each loop, and the loop that fills the key before it.
LOOPS = {
    "INCR": ("", None),
    "APPEND": (", 'twelve-bytes'", None),
    "SETRANGE": (", i * 12, 'twelve-bytes'", None),
    "HSET": (", 'field:' .. i, i", None),
    "HGET": (", 'field:' .. i", "HSET"),
    "SADD": (", 'member:' .. i", None),
    "ZADD": (", i * 7919 % 5003, 'member:' .. i", None),
    "ZSCORE": (", 'member:' .. i", "ZADD"),
    "ZREM": (", 'member:' .. i", "ZADD"),
    "RPUSH": (", 'element:' .. i", None),
    "LPUSH": (", 'element:' .. i", None),
    "LPOP": ("", "RPUSH"),
}


def start(options: Options, stack: ExitStack) -> list[Server]:
    return [Peer(stack, "Redis"), Quorate(stack, "Quorate", options.binaries), Quorate(stack, "Quorate, 3 nodes", options.binaries, 3)]


def fill(servers: Sequence[Server], command: str, prefix: str, keys: int, *arguments: str) -> None:
    for server in servers:
        with server.connect() as connection:
            connection.require((command, f"{prefix}:{number:012}", *arguments) for number in range(keys))


def fields(count: int) -> Iterable[str]:
    """Fields that take 32 bytes each."""
    return (word for number in range(1, count + 1) for word in (f"field:{number:012}", "twelve-bytes"))


def commands(options: Options, stack: ExitStack) -> None:
    """rates of small collections and of a script"""
    servers, written, read = start(options, stack), 2 * options.writes, options.writes // 5 + 1
    members = [f"member:{number}" for number in range(10001, 10011)]
    fill(servers, "SET", "lock", written, "token", "NX")
    fill(servers, "SADD", "set", written, *members)
    fill(servers, "ZADD", "sorted", written, *(word for member in members for word in ("1", member)))
    fill(servers, "HSET", "hash", written, *fields(10))
    fill(servers, "HSET", "wide", read, *fields(100))
    (sha,) = {server.call("SCRIPT", "LOAD", EXTEND_LOCK).decode() for server in servers}
    # Each write changes its key. A set therefore gains one member in two rounds.
    lines = {
        "HSET, 10 fields": f"HSET hash:{RANDOM} field:{5:012} {RANDOM}",
        "SADD, 10 members": f"SADD set:{RANDOM} {RANDOM}",
        "ZADD, 10 members": f"ZADD sorted:{RANDOM} {RANDOM} member:10005",
        "a script that extends a lock": f"EVALSHA {sha} 1 lock:{RANDOM} token 3600000",
        "HGET, 100 fields": f"HGET wide:{RANDOM} field:{50:012}",
    }
    results = {(label, server): Bursts() for label in lines for server in servers}
    for (label, server), bursts in in_turn(options, list(results.items())):
        requests, keys = (4 * options.writes, read) if "GET" in label else (options.writes, written)
        bursts.send(server, requests, f"-c {options.clients} -r {keys}", *lines[label].split())
    for title, figure, digits in [
        ("Requests per second", Bursts.rate, 0),
        ("Processor time of all nodes per request in µs", Bursts.processor_us, 1),
    ]:
        rows = ([label, *with_ratios([figure(results[label, server]) for server in servers], digits)] for label in lines)
        print_table(f"{title} (ratio to Redis)", ["", *(server.name for server in servers)], rows)


def sizes(options: Options, stack: ExitStack) -> None:
    """latency of one client with hashes of up to a MiB"""
    servers, rows = start(options, stack), []
    for size in (10, 1000, 32_000):
        fill(servers, "HSET", f"size{size}", 1, *fields(size))
        for command, *value in (["HSET", RANDOM], ["HGET"]):
            results = {server: Bursts() for server in servers}
            for server in in_turn(options, servers):
                results[server].send(server, 20, "-c 1 -r 1000000", command, f"size{size}:{0:012}", f"field:{size:012}", *value)
            rows.append([command, f"{size:,}", *(f"{bursts.p50_ms():.2f}" for bursts in results.values())])
    print_table("Median latency of one client in ms", ["", "fields", *(server.name for server in servers)], rows)


def loop_of(command: str) -> str:
    return f"for i = 1, {LOOP_CALLS} do redis.call('{command}', KEYS[1]{LOOPS[command][0]}) end return 1"


def loops(options: Options, stack: ExitStack) -> None:
    """latency of a script that calls one command 5,000 times"""
    servers, rows = start(options, stack), []
    for command, (_, filler) in LOOPS.items():
        times_ms: dict[Server, list[float]] = {server: [] for server in servers}
        for server in in_turn(options, servers):
            with server.connect() as connection:
                connection.require([("DEL", "loop"), ("EVAL", loop_of(filler) if filler else "return 1", "1", "loop")])
                began = perf_counter()
                connection.require([("EVAL", loop_of(command), "1", "loop")])
                times_ms[server].append((perf_counter() - began) * 1000)
        rows.append([command, *(f"{median(times):.1f}" for times in times_ms.values())])
    print_table(f"Median latency of {LOOP_CALLS:,} calls in ms", ["", *(server.name for server in servers)], rows)


if __name__ == "__main__":
    run(__doc__, [commands, sizes, loops], rounds=7, writes=5000, clients=64)
