#!/usr/bin/env python3
"""Counts the instructions that all threads of all nodes execute for one Redis request. Needs valgrind.

The count does not depend on other load on the machine, but leaves out the kernel and the cost of cache misses.
"""

import argparse
import os
import re
import socket
import subprocess
import tempfile
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

NETWORK = f"127.{1 + os.getpid() % 250}.23"
KEYS = 4096
START_SECONDS = 180


class Client:
    """One connection to the first node."""

    def __init__(self) -> None:
        self.socket = socket.create_connection((f"{NETWORK}.1", 7379))
        self.replies = self.socket.makefile("rb")

    def send(self, command: str, numbers: range) -> None:
        prefix = "cnt" if command == "INCR" else "key"
        values = ["v" * 100] if command == "SET" else []
        requests = ([command, f"{prefix}:{number % KEYS:012}", *values] for number in numbers)
        text = "".join(f"*{len(words)}\r\n" + "".join(f"${len(w)}\r\n{w}\r\n" for w in words) for words in requests)
        self.socket.sendall(text.encode())

    def receive(self, count: int) -> None:
        for _ in range(count):
            reply = self.replies.readline()
            if not reply or reply.startswith(b"-"):
                raise ConnectionError(f"the node replied {reply!r}")
            if reply.startswith(b"$100"):
                self.replies.readline()


def send_requests(clients: list[Client], command: str, requests: int, pipeline: int) -> int:
    """Sends at least this many requests, and returns their number."""
    sent = 0
    while sent < requests:
        for client in clients:
            client.send(command, range(sent, sent + pipeline))
            sent += pipeline
        for client in clients:
            client.receive(pipeline)
    return sent


def configuration(nodes: int, shards: int) -> str:
    """The nodes run about fifty times slower than usual, so their timers are slowed down too."""
    text = (
        f'[cluster]\nname = "instructions"\n[[keyspace]]\nn = {min(nodes, 3)}\n[server]\nshards = {shards}\n'
        '[limits]\nrequest_deadline = "30s"\n[log]\nslow_request = "30s"\n[reads]\nhedge_percent_max = 0\n'
        '[liveness]\nping_every = "5s"\nsilent_after = "2m"\ngossip_every = "5s"\n'
    )
    for node in range(1, nodes + 1):
        host = f"{NETWORK}.{node}"
        text += f'[[node]]\nid = "n{node}"\naddr = "{host}:7381"\nresp_addr = "{host}:7379"\n'
    return text


def load_keys() -> None:
    """Writes all keys, as soon as the cluster accepts them."""
    deadline = time.monotonic() + START_SECONDS
    while True:
        try:
            send_requests([Client()], "SET", KEYS, 256)
            return
        except ConnectionError:
            if time.monotonic() > deadline:
                raise
            time.sleep(1)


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


def measure(args: argparse.Namespace, folder: Path, pids: list[int]) -> None:
    def control(*words: str) -> None:
        for pid in pids:
            subprocess.run(["vgdb", f"--pid={pid}", *words], check=True, capture_output=True)

    load_keys()
    clients = [Client() for _ in range(args.connections)]
    for dump, command in enumerate(args.commands, start=1):
        send_requests(clients, command, KEYS, args.pipeline)
        control("instrumentation", "on")
        sent = send_requests(clients, command, args.requests, args.pipeline)
        control("dump")
        control("instrumentation", "off")
        counts = by_function(list(folder.glob(f"callgrind.*.{dump}")))
        print(f"{command}: {counts.total() // sent:,} instructions per request", flush=True)
        for function, count in counts.most_common(args.functions):
            print(f"{count // sent:6} {function[:110]}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=Path, help="the folder with `replica`")
    parser.add_argument("--commands", nargs="+", choices=["SET", "GET", "INCR"], default=["GET", "SET", "INCR"])
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--shards", type=int, default=1)
    parser.add_argument("--connections", type=int, default=50)
    parser.add_argument("--pipeline", type=int, default=16)
    parser.add_argument("--requests", type=int, default=24_000)
    parser.add_argument("--functions", type=int, default=0, help="also list this many of the most expensive functions")
    parser.add_argument("--keep", type=Path, help="a new folder in which the profiles and logs are kept")
    args = parser.parse_args()
    with ExitStack() as cleanup:
        folder = args.keep or Path(cleanup.enter_context(tempfile.TemporaryDirectory())) / "run"
        folder.mkdir()
        (folder / "cluster.toml").write_text(configuration(args.nodes, args.shards))
        replica, pids = args.binaries.resolve() / "replica", []
        for node in range(1, args.nodes + 1):
            valgrind = ["valgrind", "--tool=callgrind", "--instr-atstart=no", "--compress-strings=no"]
            command = [*valgrind, f"--callgrind-out-file=callgrind.n{node}", replica, "--node", f"n{node}"]
            log = cleanup.enter_context((folder / f"n{node}.log").open("w"))
            process = cleanup.enter_context(subprocess.Popen(command, cwd=folder, stdout=log, stderr=log))
            cleanup.callback(process.kill)
            pids.append(process.pid)
        measure(args, folder, pids)


if __name__ == "__main__":
    main()
