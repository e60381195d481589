#!/usr/bin/env python3
"""Measures `replica --redis` beside Redis, while both sync once a second, as most installations of Redis do.

--installed is the folder with the libraries: see queues.py. redis-server and redis-benchmark are looked up in PATH.
"""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from statistics import median

from bursts import VALUE, Bursts, Options, in_turn, print_table, run, with_ratios
from queues import Clients, stop
from servers import HOST, Peer, Quorate, Server, free_port, wait_for

KEYS = 1_000_000
DATABASES = 4
LOOP = "local sum = 0 for i = 1, 1000000 do sum = sum + i % 7 end return sum"


class Single(Server):
    """One node with serial keyspaces."""

    def __init__(self, stack: ExitStack, options: Options, shards: int | None = None) -> None:
        super().__init__(stack, "Quorate")
        variables = ["KV__WAL__SYNC=interval", "KV__WAL__SYNC_INTERVAL=1s", "KV__WAL__SYNC_ATOMIC=false"]
        variables += [f"KV__SERVER__SHARDS={shards}"] if shards else []
        ports = {"addr": free_port(), "resp-addr": self.port, "http-addr": free_port()}
        flags = [f"--{flag}={HOST}:{port}" for flag, port in ports.items()]
        self.command = ["env", *variables, options.binaries / "replica", "--redis", "--data-dir", self.folder / "data", *flags]
        self.restart()

    def restart(self) -> None:
        for process in list(self.processes):
            self.stop(process)
        self.start(*self.command)
        self.wait_until_ready()


def start_both(options: Options, stack: ExitStack) -> tuple[Server, Single]:
    return Peer(stack, "Redis", settings="appendfsync everysec"), Single(stack, options)


def cost_of_job(clients: Clients, jobs: int, concurrency: int, before_work: Callable[[], None]) -> tuple[float, float]:
    """The time in which a running worker does one job, and the server's processor time to enqueue and run it, both in µs."""
    server, ran = clients.server, clients.count_runs()
    used = -server.processor_seconds()
    if clients.start(f"fill {ran} {jobs} 0", server.port).wait():
        raise clients.failure("the queue was not filled")
    used += server.processor_seconds()
    before_work()
    used -= server.processor_seconds()
    worker = clients.start("work", server.port, concurrency)
    wait_for("the first job", lambda: clients.count_runs() > ran, every=0.005)
    first, began = clients.count_runs(), time.monotonic()
    wait_for("the last job", lambda: clients.count_runs() >= ran + jobs, every=0.02)
    seconds, used = time.monotonic() - began, used + server.processor_seconds()
    stop(worker)
    return seconds / (ran + jobs - first) * 1e6, used / jobs * 1e6


def loop_ms(server: Server) -> float:
    before = server.processor_seconds()
    server.call("EVAL", LOOP, "0")
    return (server.processor_seconds() - before) * 1000


def costs(options: Options, stack: ExitStack) -> None:
    """a job of RQ and of BullMQ, a loop in Lua, and the memory for a million keys"""
    redis, node = servers = start_both(options, stack)
    rq, bullmq = ({server: Clients(options, server, library) for server in servers} for library in ("rq", "bullmq"))

    def restart(server: Server) -> Callable[[], None]:
        return node.restart if server is node else lambda: None

    loads: dict[str, Callable[[Server], float]] = {
        "time of an RQ job, µs": lambda server: cost_of_job(rq[server], 500, 1, lambda: None)[0],
        "processor time of a BullMQ job, µs": lambda server: cost_of_job(bullmq[server], 10_000, 50, lambda: None)[1],
        "the same with a restart before the jobs run": lambda server: cost_of_job(bullmq[server], 10_000, 50, restart(server))[1],
        "processor time of a loop in Lua, ms": loop_ms,
    }
    rows = []
    for label, load in loads.items():
        results: dict[Server, list[float]] = {redis: [], node: []}
        for server in in_turn(options, servers):
            results[server].append(load(server))
        rows.append([label, *with_ratios([median(values) for values in results.values()], 0)])
    fresh = [*start_both(options, stack), Quorate(stack, "Quorate", options.binaries)]
    for server in fresh:
        server.fill("key", [VALUE] * KEYS)
    time.sleep(5)
    of_redis, of_serial, of_ordinary = with_ratios([server.resident_bytes()[0] / 2**20 for server in fresh], 0)
    rows += [[f"memory for {KEYS:,} keys, MiB", of_redis, of_serial], ["the same in an ordinary keyspace", of_redis, of_ordinary]]
    print_table("One server that syncs once a second (ratio to Redis)", ["", "Redis", "Quorate"], rows)


def databases(options: Options, stack: ExitStack) -> None:
    """several busy databases on the default of one shard, and on one shard for each"""
    servers, rows = [Single(stack, options, shards) for shards in (None, DATABASES)], []
    for server in servers:
        for database in range(DATABASES):
            server.fill("key", [VALUE], database)
    for command, pipeline in [("GET", 1), ("GET", 16), ("SET", 1), ("SET", 16)]:
        rates: dict[Server, list[float]] = {server: [] for server in servers}
        requests, flags = 8_000 * min(pipeline, 6), f"-t {command} -c 12 -d {len(VALUE)} -r 10000 -P {pipeline} --dbnum"
        for server in in_turn(options, servers):
            began = time.monotonic()
            with ThreadPoolExecutor(DATABASES) as threads:
                for burst in [threads.submit(Bursts().send, server, requests, f"{flags} {number}") for number in range(DATABASES)]:
                    burst.result()
            rates[server].append(DATABASES * requests / (time.monotonic() - began))
        rows.append([command, pipeline, *with_ratios([median(values) for values in rates.values()], 0)])
    print_table(f"Requests per second in {DATABASES} databases together", ["command", "pipeline", "1 shard", f"{DATABASES} shards"], rows)


if __name__ == "__main__":
    run(__doc__, [costs, databases], installed=None, rounds=3)
