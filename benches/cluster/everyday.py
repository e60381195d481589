#!/usr/bin/env python3
"""Measures everyday loads beside Redis, in an ordinary and in a serial keyspace with default settings.

An operation is what a library sends in one packet. Each connection has one in progress, on a random key. Each burst is charged with the
work that it leaves behind: a checkpoint and its merges, or the rewrite of Redis' log that it has started. An error reply is a failure.
Reads are also measured on four nodes with three copies, through the node that has no copy of the key. That time is the sum of all four.
--earlier is the folder of another build. --only selects the rows that match one of its patterns, such as 'HSET, 100 fields' or '^Z'.
"""

import itertools
import random
import re
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from hashlib import sha1
from pathlib import Path
from statistics import geometric_mean

from bursts import Bursts, Options, in_turn, print_table, run, with_ratios
from documents import fields_of
from servers import Command, Connection, Failure, Peer, Quorate, Server, encode, fetch, wait_for

KINDS = {"ordinary": "", "serial": "serial = true"}
# The name of the cluster that is read through a node without a copy, and the size of that cluster.
NO_COPY, NO_COPY_NODES = "4 nodes, no copy", 4
NOISE = random.Random(0).randbytes(4 << 20)
COUNT_REQUEST = "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('EXPIRE', KEYS[1], ARGV[1]) end return n"
COUNT_REQUEST_SHA = sha1(COUNT_REQUEST.encode()).hexdigest()
# A server is idle if it takes less than this share of a core for this long.
IDLE_SHARE, IDLE_SECONDS = 0.05, 0.04
# A node begins its last merges within this time after a checkpoint.
MERGE_DELAY_SECONDS = 1.2


@dataclass
class Key:
    name: str
    size: int
    # How many requests have entered the sliding window.
    requests: int = 0

    def member(self) -> str:
        return member(random.randrange(self.size))


Operation = Callable[[Key], Sequence[Command]]


@dataclass
class Family:
    """Loads on the same data. No write changes the size of its key."""

    unit: str
    keys_by_size: dict[int, int]
    fill: Operation
    reads: dict[str, Operation]
    writes: dict[str, Operation]


@dataclass
class Cost(Bursts):
    log_bytes: float = 0


def member(number: int) -> str:
    return f"member:{number:08}"


def value(size: int) -> bytes:
    start = random.randrange(len(NOISE) - size)
    return NOISE[start : start + size]


def filled_by(command: str, element: Callable[[int], Command]) -> Operation:
    def fill(key: Key) -> list[Command]:
        parts = (range(key.size)[start : start + 2000] for start in range(0, key.size, 2000))
        return [(command, key.name, *itertools.chain(*map(element, part))) for part in parts]

    return fill


def slide_window(key: Key) -> list[Command]:
    oldest, newest = key.requests, key.requests + key.size
    key.requests += 1
    moves = [("ZREMRANGEBYSCORE", key.name, "0", str(oldest)), ("ZADD", key.name, str(newest), member(newest))]
    return [("MULTI",), *moves, ("ZCARD", key.name), ("EXPIRE", key.name, "3600"), ("EXEC",)]


def set_value(key: Key) -> list[Command]:
    return [("SET", key.name, value(key.size), "EX", "3600")]


def set_field(key: Key) -> list[Command]:
    return [("HSET", key.name, key.member(), value(24))]


def count_request(key: Key) -> list[Command]:
    return [("EVALSHA", COUNT_REQUEST_SHA, "1", key.name, "3600")]


FILL_SORTED_SET = filled_by("ZADD", lambda number: (str(number), member(number)))
FAMILIES = [
    Family(
        "fields",
        {10: 1000, 100: 1000, 10_000: 20},
        filled_by("HSET", lambda number: (member(number), value(24))),
        {"HGET": lambda key: [("HGET", key.name, key.member())]},
        {"HSET": set_field, "HSET and EXPIRE": lambda key: [*set_field(key), ("EXPIRE", key.name, "3600")]},
    ),
    Family(
        "members",
        {100: 1000, 1000: 100, 100_000: 2},
        FILL_SORTED_SET,
        {
            "top 10": lambda key: [("ZREVRANGE", key.name, "0", "9", "WITHSCORES")],
            "ZREVRANK": lambda key: [("ZREVRANK", key.name, key.member())],
        },
        {"ZINCRBY": lambda key: [("ZINCRBY", key.name, str(random.randint(1, key.size)), key.member())]},
    ),
    Family(
        "entries",
        {10: 1000, 100: 500, 1000: 100},
        filled_by("RPUSH", lambda _: (value(100),)),
        {"LRANGE of 10": lambda key: [("LRANGE", key.name, "0", "9")]},
        {"LPUSH and LTRIM": lambda key: [("LPUSH", key.name, value(100)), ("LTRIM", key.name, "0", str(key.size - 1))]},
    ),
    Family("requests", {10: 1000, 100: 1000, 1000: 100}, FILL_SORTED_SET, {}, {"sliding window in MULTI": slide_window}),
    Family("users", {10: 10, 1000: 1000, 10_000: 10_000}, count_request, {}, {"rate limit by EVALSHA": count_request}),
    Family(
        "bytes",
        {100: 10_000, 10_000: 1000, 1_000_000: 20},
        set_value,
        {"GET": lambda key: [("GET", key.name)]},
        {"SET with EX": set_value, "EXPIRE": lambda key: [("EXPIRE", key.name, "3600")]},
    ),
]


def start(options: Options, stack: ExitStack) -> list[Server]:
    servers: list[Server] = [Peer(stack, "Redis")]
    for suffix, binaries in [("", options.binaries), (", earlier", options.earlier)]:
        servers += [Quorate(stack, kind + suffix, binaries, options.nodes, settings) for kind, settings in KINDS.items() if binaries]
    return servers


def key_names(server: Server) -> Iterator[str]:
    """In the cluster `NO_COPY`, these are only the keys of which the node of the clients has no copy."""
    with server.connect() as connection:
        for name in (f"key:{number:08}" for number in itertools.count()):
            replicas = fields_of(connection.call("KV.EXPLAIN", name))[b"replicas"] if server.name == NO_COPY else []
            if all(fields_of(replica)[b"node"].split()[0] != b"n0" for replica in replicas):
                yield name


def finish_writes(server: Server) -> None:
    """Returns when the server has written its checkpoint or rewritten its log, and is idle."""

    def is_idle() -> bool:
        before = server.processor_seconds()
        time.sleep(IDLE_SECONDS)
        return server.processor_seconds() - before < IDLE_SHARE * IDLE_SECONDS * len(server.processes)

    if isinstance(server, Quorate):
        for port in server.admin_ports:
            fetch(port, "/api/v1/admin/checkpoint", "POST")
    else:
        wait_for("the rewrite of Redis' log", lambda: b"aof_rewrite_in_progress:0" in server.call("INFO", "persistence"))
    server.wait_until("the background work", is_idle, every=0)


def merge_seconds(server: Server) -> float:
    """The processor time of the threads that merge. They also work while other servers have their turn."""
    seconds = []
    for thread in (thread for process in server.processes for thread in Path(f"/proc/{process.pid}/task").iterdir()):
        # Another thread may end meanwhile.
        with suppress(FileNotFoundError, ProcessLookupError):
            if (thread / "comm").read_text().endswith("-merge\n"):
                seconds.append(int((thread / "schedstat").read_text().split()[0]) / 1e9)
    if isinstance(server, Quorate) and not seconds:
        raise Failure(f"the time of the merges of {server.name} is unknown")
    return sum(seconds)


def log_bytes(server: Server) -> float:
    return server.metric("wal_record_bytes_total") if isinstance(server, Quorate) else 0


def check(reply: object, command: Command) -> None:
    """Every key and member exists, so an empty reply is a failure too."""
    if isinstance(reply, Failure) or reply is None or reply == []:
        raise Failure(f"the reply to {command[:2]} was {reply!r}")
    if isinstance(reply, list):
        for part in reply:
            check(part, command)


def send(clients: Sequence[Connection], operations: Sequence[Sequence[Command]]) -> None:
    """Each operation goes through a client of its own."""
    for client, packet in zip(clients, [b"".join(map(encode, commands)) for commands in operations]):
        client.socket.sendall(packet)
    for client, commands in zip(clients, operations):
        for command in commands:
            check(client.read(), command)


def measure(options: Options, family: Family, size: int) -> Iterator[tuple[str, dict[str, Cost]]]:
    """Yields the label and the costs of each load. The servers are new, so that none merges the data of another family."""
    labels = {name: f"{name}, {size:,} {family.unit}" for name in family.reads | family.writes}
    if not (labels := {name: label for name, label in labels.items() if re.search("|".join(options.only), label)}):
        return
    with ExitStack() as stack:
        servers = start(options, stack)
        readers = [*servers]
        if labels.keys() & family.reads.keys():
            readers.append(Quorate(stack, NO_COPY, options.binaries, NO_COPY_NODES))
        count = family.keys_by_size[size]
        keys = {server: [Key(name, size) for name in itertools.islice(key_names(server), count)] for server in readers}
        clients = {server: [stack.enter_context(server.connect()) for _ in range(options.clients)] for server in readers}
        for server in readers:
            fills = [family.fill(key) for key in keys[server]]
            server.call("SCRIPT", "LOAD", COUNT_REQUEST)
            for first in range(0, len(fills), options.clients):
                send(clients[server], fills[first : first + options.clients])
            finish_writes(server)
        for name, label in labels.items():
            print(label, file=sys.stderr)
            measured = readers if name in family.reads else servers
            operation, costs = (family.reads | family.writes)[name], {server.name: Cost() for server in measured}
            merged = {server: merge_seconds(server) for server in servers}
            for server in in_turn(options, measured):
                cost = costs[server.name]
                cost.log_bytes -= log_bytes(server)
                cost.processor_seconds -= server.processor_seconds() - merge_seconds(server)
                end = time.monotonic() + options.seconds
                while time.monotonic() < end:
                    send(clients[server], [operation(key) for key in random.choices(keys[server], k=options.clients)])
                    cost.requests += options.clients
                if name in family.writes:
                    finish_writes(server)
                cost.processor_seconds += server.processor_seconds() - merge_seconds(server)
                cost.log_bytes += log_bytes(server)
            if name in family.writes:
                time.sleep(MERGE_DELAY_SECONDS)
                for server in servers:
                    finish_writes(server)
                    costs[server.name].processor_seconds += merge_seconds(server) - merged[server]
            yield label, costs


def loads(options: Options, _: ExitStack) -> None:
    """hashes, leaderboards, feeds, rate limits and values at three sizes (about three minutes, and five with --earlier)"""
    results: dict[str, dict[str, Cost]] = {}
    for family in FAMILIES:
        measured = [row for size in family.keys_by_size for row in measure(options, family, size)]
        results.update(sorted(measured, key=lambda row: row[0].split(",")[0]))
    if not results:
        raise Failure("--only matches no load")
    names = [name for name in next(iter(results.values())) if name != NO_COPY]
    means = {name: geometric_mean(costs[name].processor_us() for costs in results.values()) for name in names}
    rows = [["**geometric mean**", *with_ratios(list(means.values()), 1), "", ""]]
    for label, costs in results.items():
        logged = [round(costs[name].log_bytes / costs[name].requests) for name in names[1:]]
        times = with_ratios([cost.processor_us() for cost in costs.values()], 1)
        if NO_COPY not in costs:
            times.append("")
        rows.append([label, *times, " / ".join(f"{count:,}" for count in logged) if any(logged) else ""])
    print_table("Processor time per operation in µs (ratio to Redis)", ["", *names, NO_COPY, f"log bytes: {' / '.join(names[1:])}"], rows)
    if options.earlier:
        ratios = [f"{means[kind] / means[f'{kind}, earlier']:.2f}" for kind in KINDS]
        print_table("Geometric mean, as a multiple of that of the earlier build", list(KINDS), [ratios])


def syncs(options: Options, stack: ExitStack) -> None:
    """syncs of each node for one SET a second (a minute; needs strace)"""
    builds = [("", options.binaries), (", earlier", options.earlier)]
    shapes = [("ordinary", 1, ""), ("ordinary, 3 nodes", 3, ""), ("serial", 1, KINDS["serial"])]
    servers = [Quorate(stack, name + suffix, path, nodes, more) for name, nodes, more in shapes for suffix, path in builds if path]
    for server in servers:
        for node, process in server.nodes.items():
            server.start("strace", "-qq", "-f", "-e", "trace=fsync,fdatasync", "-p", process.pid, log=f"trace{node}")

    def counts(server: Quorate) -> list[int]:
        return [(server.folder / f"trace{node}").read_text().count("sync(") for node in server.nodes]

    def rates(seconds: int) -> list[str]:
        before = {server: counts(server) for server in servers}
        for second in range(seconds):
            for server in servers:
                server.call("SET", f"key:{second}", value(100))
            time.sleep(1)
        return [", ".join(f"{(new - old) / seconds:.1f}" for new, old in zip(counts(it), before[it])) for it in servers]

    rates(5)
    if not all(all(counts(server)) for server in servers):
        raise Failure("strace has seen no sync; it may lack the permission to attach to a process")
    rows = zip((server.name for server in servers), rates(60))
    print_table("Syncs for each SET, at one a second", ["", "of each node; the first has the client"], rows)


if __name__ == "__main__":
    run(__doc__, [loads, syncs], 1, earlier=None, only=[], nodes=1, clients=20, rounds=2, seconds=0.4)
