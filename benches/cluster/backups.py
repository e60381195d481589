#!/usr/bin/env python3
"""Measures how long the clients of a queue wait for backups, and fails if one waits more than --beyond-ms beyond the snapshots.

Three nodes have a serial keyspace, and a client of each live node pushes and pops one job at a time. Each node in turn is killed
for a tenth of the backups, and frozen for one. Clients begin after the failover, which failover.py measures.
"""

import json
import signal
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from statistics import median
from threading import Event
from typing import NamedTuple

from bursts import VALUE, Options, print_table, run
from servers import TIMEOUT_SECONDS, Failure, Quorate

NODES = range(3)
BETWEEN_SECONDS = 0.002
FAILOVER_SECONDS = 4
UNAVAILABLE = 4


class Trial(NamedTuple):
    """The longest wait of any client during one backup, and the time of the snapshots that it has copied, in milliseconds."""

    wait: float
    snapshots: float


def work(cluster: Quorate, node: int, done: Event) -> float:
    """Returns the longest wait. Any error ends the benchmark."""
    longest = 0.0
    with cluster.connect(cluster.ports[node]) as connection:
        while not done.wait(BETWEEN_SECONDS):
            for command in [("RPUSH", "jobs", VALUE), ("BLPOP", "jobs", "0")]:
                began = time.monotonic()
                connection.call(*command)
                longest = max(longest, time.monotonic() - began)
    return longest * 1000


def trial(cluster: Quorate, live: Sequence[int], flags: str, code: int = 0) -> Trial:
    words = [*cluster.kvctl, "backup", "--to", cluster.folder / "backup", "-o", "json", *flags.split()]
    done = Event()
    with ThreadPoolExecutor() as threads:
        clients = [threads.submit(work, cluster, node, done) for node in live]
        try:
            ended = subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
        finally:
            done.set()
    if ended.returncode != code:
        raise Failure(f"`backup {flags}` has exited with {ended.returncode}: {ended.stdout}{ended.stderr}")
    return Trial(max(client.result() for client in clients), 0 if code else json.loads(ended.stdout)["snapshots_us"] / 1000)


def measure(cluster: Quorate, backups: int) -> dict[str, list[Trial]]:
    trials, tenth = defaultdict[str, list[Trial]](list), max(1, backups // 10)
    trials["all nodes up"] = [trial(cluster, NODES, "") for _ in range(max(1, backups - len(NODES) * (tenth + 2)))]
    for node in NODES:
        others = [other for other in NODES if other != node]
        trials["a live node skipped"].append(trial(cluster, NODES, f"--skip n{node}"))
        cluster.nodes[node].send_signal(signal.SIGSTOP)
        time.sleep(FAILOVER_SECONDS)
        trials["a node frozen"].append(trial(cluster, others, "--skip-down"))
        cluster.nodes[node].kill()
        cluster.stop_node(node)
        trials["a node killed"] += [trial(cluster, others, "--skip-down") for _ in range(tenth)]
        trials["refused without --skip-down"].append(trial(cluster, others, "", UNAVAILABLE))
        cluster.start_node(node)
        cluster.wait_until("the restart", cluster.is_healthy)
    return trials


def waits(options: Options, stack: ExitStack) -> None:
    """--backups backups of a queue with --jobs jobs, and three that are refused"""
    cluster = Quorate(stack, "Quorate", options.binaries, len(NODES), "serial = true")
    cluster.wait_until("the start", cluster.is_healthy)
    with cluster.connect() as connection:
        connection.require([("RPUSH", "jobs", VALUE)] * options.jobs)
    cases, rows = measure(cluster, options.backups), []
    for case, trials in cases.items():
        columns = zip(*((it.wait, it.snapshots, it.wait - it.snapshots) for it in trials))
        rows.append([case, len(trials), *(f"{median(column):,.0f} ({max(column):,.0f})" for column in columns)])
    head = ["", "backups", "longest wait", "snapshots", "beyond them"]
    print_table("Milliseconds, as the median (and the worst) of the backups", head, rows)
    if int(cluster.call("LLEN", "jobs")) != options.jobs:
        raise Failure("jobs were lost or repeated")
    if (beyond := max(it.wait - it.snapshots for trials in cases.values() for it in trials)) > options.beyond_ms:
        sys.exit(f"a client has waited {beyond:.0f} ms beyond the snapshots")


if __name__ == "__main__":
    run(__doc__, [waits], backups=100, jobs=10_000, beyond_ms=100.0)
