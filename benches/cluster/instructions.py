#!/usr/bin/env python3
"""Counts the instructions that all threads of all nodes execute for one Redis request. Needs valgrind.

The count leaves out background work, the kernel and the cost of cache misses. It varies by about 5 %, because the share of requests that
wait in the start queue depends on timing.
"""

import re
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from bursts import VALUE, Options, print_table, run
from servers import Connection, Failure, Quorate, Server, encode, output_of

KEYS = 4096
# The nodes run about fifty times slower than usual, so their timers are slowed down too. Checkpoints and repair are
# put off, because their share would depend on that speed.
SETTINGS = """[checkpoint]
checkpoint_interval = "1h"
[repair]
repair_interval = "1h"
[limits]
request_deadline = "30s"
[log]
slow_request = "30s"
[reads]
hedge_percent_max = 0
[liveness]
ping_every = "5s"
silent_after = "2m"
gossip_every = "5s"
"""


def send_requests(clients: list[Connection], command: str, requests: int, pipeline: int) -> int:
    """Sends at least this many requests, and returns their number."""
    sent, prefix, values = 0, "cnt" if command == "INCR" else "key", [VALUE] if command == "SET" else []
    while sent < requests:
        for client in clients:
            numbers = range(sent, sent := sent + pipeline)
            client.socket.sendall(b"".join(encode([command, f"{prefix}:{at % KEYS:012}", *values]) for at in numbers))
        for client in clients:
            for _ in range(pipeline):
                client.reply()
    return sent


def by_function(profiles: list[Path]) -> Counter[str]:
    """The instructions of each function, without those of the functions that it calls."""
    counts: Counter[str] = Counter()
    for profile in profiles:
        function, is_call = "", False
        for line in profile.read_text().splitlines():
            if line.startswith("fn="):
                function = re.sub(r"quorate_|'\d+$|<impl .*?>::", "", line[3:])
            elif not is_call and (cost := re.fullmatch(r"[-+*\d]+ (\d+)", line)):
                counts[function] += int(cost[1])
            is_call = line.startswith("calls=")
    return counts


def profile(options: Options, stack: ExitStack) -> Iterator[tuple[str, int, Counter[str]]]:
    """Each command, the number of its requests, and the instructions of each function."""
    folder = options.keep or Server(stack, "profiles").folder
    folder.mkdir(exist_ok=True)
    valgrind = ["valgrind", "--tool=callgrind", "--instr-atstart=no", "--compress-strings=no"]
    if options.keyspace not in ("ordinary", "serial"):
        raise Failure("--keyspace must be ordinary or serial")
    keyspace = "serial = true" if options.keyspace == "serial" else ""
    settings = f"{keyspace}\n{SETTINGS}[server]\nshards = {options.shards}"
    output = f"--callgrind-out-file={folder}/callgrind.%p"
    server = Quorate(stack, "Quorate", options.binaries, options.nodes, settings, [*valgrind, output])

    def control(*words: str) -> None:
        for process in server.processes:
            output_of("vgdb", f"--pid={process.pid}", *words)

    # The DEL of the readiness check is the node's first change. Within half of `ping_every`, the node therefore raises its
    # format with a checkpoint, which must not be counted.
    time.sleep(5)
    clients = [stack.enter_context(server.connect()) for _ in range(options.connections)]
    send_requests(clients[:1], "SET", KEYS, 256)
    for dump, command in enumerate(options.commands, start=1):
        send_requests(clients, command, KEYS, options.pipeline)
        control("instrumentation", "on")
        sent = send_requests(clients, command, options.requests, options.pipeline)
        control("dump")
        control("instrumentation", "off")
        yield command, sent, by_function([folder / f"callgrind.{process.pid}.{dump}" for process in server.processes])


def count(options: Options, stack: ExitStack) -> None:
    """each of --commands; --functions lists so many of the most expensive, and --keep names a folder for the profiles"""
    for command, sent, counts in profile(options, stack):
        print(f"{command}: {counts.total() // sent:,} instructions per request", flush=True)
        for function, instructions in counts.most_common(options.functions):
            print(f"{instructions // sent:6} {function[:110]}")


def table(options: Options, _: ExitStack) -> None:
    """each of --commands on one node in both kinds of keyspace, a GET that comes alone, and SET on three nodes"""
    alone = {"commands": ["GET"], "connections": 1, "pipeline": 1, "requests": options.requests // 8}
    rows = []
    for changes in ({"nodes": 1}, {"nodes": 1, "keyspace": "serial"}, {"nodes": 1, **alone}, {"nodes": 3, "commands": ["SET"]}):
        case = Options(**vars(options) | changes)
        with ExitStack() as stack:
            for command, sent, counts in profile(case, stack):
                rows.append([command, case.keyspace, case.nodes, case.connections, case.pipeline, f"{counts.total() // sent:,}"])
    head = ["command", "keyspace", "nodes", "connections", "pipeline", "instructions"]
    print_table("Instructions of all nodes for one request", head, rows)


if __name__ == "__main__":
    load = {"commands": ["GET", "SET", "INCR"], "connections": 50, "pipeline": 16, "requests": 24_000}
    run(__doc__, [count, table], 1, **load, keyspace="ordinary", nodes=1, shards=1, functions=0, keep=None)
