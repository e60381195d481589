#!/usr/bin/env python3
"""Counts the instructions that all threads of all nodes execute for one Redis request. Needs valgrind.

The count leaves out background work, the kernel and the cost of cache misses. It varies by about 5 %, because the share of requests that
wait in the start queue depends on timing.
"""

import hashlib
import re
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from bursts import VALUE, Options, print_table, run
from servers import Command, Connection, Failure, Quorate, Server, encode, output_of

KEYS = 4096
# The nodes run about fifty times slower than usual, so their timers are slowed down too. Checkpoints and repair are
# put off, because their share would depend on that speed.
SETTINGS = """[checkpoint]
checkpoint_interval = "1h"
[repair]
repair_interval = "1h"
[limits]
request_deadline = "30s"
script_time_max = "1s"
[log]
slow_request = "30s"
[reads]
hedge_percent_max = 0
[liveness]
ping_every = "5s"
silent_after = "2m"
gossip_every = "5s"
"""
# Valgrind would count each byte that `rep movsb` or `rep stosb` touches as an instruction.
TUNABLES = "GLIBC_TUNABLES=" + ":".join(f"glibc.cpu.x86_rep_{name}_threshold={1 << 30}" for name in ("movsb", "stosb"))
JOB = Path(__file__).with_name("job.lua").read_bytes()
# {"events": 1000, "lease": 30000} in MessagePack.
JOB_SETTINGS = b"\x82\xa6events\xcd\x03\xe8\xa5lease\xcd\x75\x30"
TITLE = "Instructions of all nodes for one request"
GROWTH_MAX = 1.1


def job_step(step: str) -> Command:
    return ["EVALSHA", hashlib.sha1(JOB).hexdigest(), "5", "next_id", "waiting", "active", "events", "due", step, JOB_SETTINGS, VALUE]


# The nth request of each load on a connection. Lists and jobs are added and removed in turn, so that their number stays the same.
LOADS: dict[str, Callable[[int, int], Command]] = {
    "GET": lambda key, _: ["GET", f"key:{key:012}"],
    "SET": lambda key, _: ["SET", f"key:{key:012}", VALUE],
    "INCR": lambda key, _: ["INCR", f"cnt:{key:012}"],
    "GETEX": lambda key, _: ["GETEX", f"key:{key:012}", "EX", "3600"],
    # Each UNLINK deletes a key that was set half a pass earlier.
    "SET/UNLINK": lambda key, _: ["UNLINK", f"key:{(key + KEYS // 2 + 1) % KEYS:012}"] if key % 2 else ["SET", f"key:{key:012}", VALUE],
    "HSET": lambda key, nth: ["HSET", f"hash:{key:012}", f"field{nth % 10}", f"{nth:032}"],
    "LPUSH/RPOP": lambda _, nth: ["RPOP", "list"] if nth % 2 else ["LPUSH", "list", VALUE],
    "job": lambda _, nth: job_step("finish" if nth % 2 else "add"),
}


def send_requests(clients: list[Connection], command: str, requests: int, pipeline: int) -> int:
    """Sends at least this many requests, and returns their number."""
    sent = 0
    while sent < requests:
        nth = sent // len(clients)
        for client in clients:
            client.socket.sendall(b"".join(encode(LOADS[command]((sent + at) % KEYS, nth + at)) for at in range(pipeline)))
            sent += pipeline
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
    valgrind = ["env", TUNABLES, "valgrind", "--tool=callgrind", "--instr-atstart=no", "--compress-strings=no"]
    if options.keyspace not in ("ordinary", "serial"):
        raise Failure("--keyspace must be ordinary or serial")
    if not LOADS.keys() >= set(options.commands):
        raise Failure(f"--commands must be among {', '.join(LOADS)}")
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
    if "LPUSH/RPOP" in options.commands:
        clients[0].require(["LPUSH", "list", *[VALUE] * 50] for _ in range(200))
    if "job" in options.commands:
        clients[0].call("SCRIPT", "LOAD", JOB)
        clients[0].require(job_step("add") for _ in range(1000))
    for dump, command in enumerate(options.commands, start=1):
        send_requests(clients, command, min(KEYS, options.requests), options.pipeline)
        control("instrumentation", "on")
        sent = send_requests(clients, command, options.requests, options.pipeline)
        control("dump")
        control("instrumentation", "off")
        # A job takes two requests.
        yield command, sent // 2 if command == "job" else sent, by_function([folder / f"callgrind.{process.pid}.{dump}" for process in server.processes])


def count(options: Options, stack: ExitStack) -> None:
    """each of --commands, which are GET, SET, INCR, GETEX, SET/UNLINK, HSET, LPUSH/RPOP or job; --functions lists so many of the most expensive, and --keep names a folder for the profiles"""
    for command, sent, counts in profile(options, stack):
        print(f"{command}: {counts.total() // sent:,} instructions per request", flush=True)
        for function, instructions in counts.most_common(options.functions):
            print(f"{instructions // sent:6} {function[:110]}")


def count_all(options: Options) -> dict[tuple[str, ...], int]:
    """The instructions of each load of the table, by the other cells of its row."""
    serial, plain = {"keyspace": "serial"}, ["GET", "SET", "INCR"]
    cases: list[dict[str, object]] = [
        {"commands": plain},
        {"commands": [*plain, "HSET", "LPUSH/RPOP"], **serial},
        {"commands": ["job"], "pipeline": 1, "requests": options.requests // 24, **serial},
        {"commands": ["GET"], "connections": 1, "pipeline": 1, "requests": options.requests // 8},
        {"commands": ["SET"], "nodes": 3},
        {"commands": ["SET"], "nodes": 3, **serial},
    ]
    totals: dict[tuple[str, ...], int] = {}
    for changes in cases:
        case = Options(**vars(options) | changes)
        with ExitStack() as stack:
            for command, sent, counts in profile(case, stack):
                totals[command, case.keyspace, str(case.nodes), str(case.connections), str(case.pipeline)] = counts.total() // sent
    return totals


def table(options: Options, _: ExitStack) -> None:
    """the usual loads on one node in both kinds of keyspace, a GET that comes alone, and SET on three nodes"""
    rows = [[*load, f"{total:,}"] for load, total in count_all(options).items()]
    print_table(TITLE, ["command", "keyspace", "nodes", "connections", "pipeline", "instructions"], rows)


def regressions(options: Options, _: ExitStack) -> None:
    """fails if the median of --rounds runs of a row of that table is more than 10 % above its figure in RESULTS.md"""
    lines = (Path(__file__).resolve().parents[1] / "RESULTS.md").read_text().split(f"{TITLE}\n\n")[1].split("\n\n")[0].splitlines()
    recorded = {tuple(load): int(total.replace(",", "")) for *load, total in (line.strip("| ").split(" | ") for line in lines[2:])}
    runs = [count_all(options) for _ in range(options.rounds)]
    if recorded.keys() != runs[0].keys():
        raise Failure("RESULTS.md has other loads; measure its table again with --parts table")
    growth = {load: median(run[load] for run in runs) / total for load, total in recorded.items()}
    rows = [[" ".join(load), f"{ratio:.3f}"] for load, ratio in growth.items()]
    print_table("Instructions over those in RESULTS.md", ["load", "ratio"], rows)
    if grown := [" ".join(load) for load, ratio in growth.items() if ratio > GROWTH_MAX]:
        raise SystemExit(f"These loads have grown by more than 10 %: {'; '.join(grown)}. --parts count --functions 30 shows where.")


if __name__ == "__main__":
    load = {"commands": ["GET", "SET", "INCR"], "connections": 50, "pipeline": 16, "requests": 24_000}
    run(__doc__, [count, table, regressions], 1, **load, rounds=5, keyspace="ordinary", nodes=1, shards=1, functions=0, keep=None)
