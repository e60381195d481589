#!/usr/bin/env python3
"""Measures a serial keyspace whose workers are behind or idle, or which runs a long script.

Three nodes have the memory budget of the Helm chart, and a relay puts --round-trip-ms between them.
With --seconds, the workers stop after that time, and the other jobs must still be queued.
--installed is explained in queues.py. The fault `full` needs `unshare`, and user namespaces or root.
"""

import os
import selectors
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from itertools import cycle, islice, pairwise
from statistics import median

from bursts import Options, print_table, run
from queues import NODES, SERIAL, Clients, stop
from relay import Relayed
from servers import Connection, Failure, encode

SHORT_JOBS = 5000
PROGRESS_SECONDS = 10


@dataclass(frozen=True)
class Workers:
    """The workers of a library, and the commands that count the jobs which they have not finished."""

    processes: int
    concurrency: int
    lengths: list[str]


WORKERS = {
    "sidekiq": Workers(4, 25, ["LLEN queue:default", "ZCARD schedule", "ZCARD retry"]),
    "bullmq": Workers(2, 50, ["LLEN bull:jobs:wait", "ZCARD bull:jobs:delayed", "LLEN bull:jobs:active"]),
    "celery": Workers(8, 2, ["LLEN celery", "HLEN unacked"]),
    "laravel": Workers(96, 1, ["LLEN queues:default", "ZCARD queues:default:delayed", "ZCARD queues:default:reserved"]),
}


class Cluster(Relayed):
    """Database 0 is serial."""

    def __init__(self, options: Options, stack: ExitStack, keyspaces: str = "") -> None:
        settings = f'{SERIAL}\n{keyspaces}\n[limits]\nmemory_bytes_max = "{options.memory}"'
        super().__init__(stack, options.binaries, options.round_trip_ms, settings)

    def runner(self) -> int:
        before = {node: self.metric("serial_commits_total", [node]) for node in self.nodes}
        for _ in range(20):
            self.call("INCR", "probe")
        return max(self.nodes, key=lambda node: self.metric("serial_commits_total", [node]) - before[node])

    def kill_node(self, node: int) -> None:
        self.nodes[node].kill()
        self.stop_node(node)

    def fill_disk(self, node: int) -> None:
        """Moves the data of the node to a small file system that only it sees, and fills that."""
        self.stop_node(node)
        folder = self.folder / f"n{node}"
        folder.rename(f"{folder}.old")
        folder.mkdir()
        script = 'mount -t tmpfs -o size=1g tmpfs "$0" && cp -a "$0.old/." "$0" && exec "$@"'
        self.replica = ["unshare", "--map-root-user", "--mount", "sh", "-c", script, folder, *self.replica]
        self.start_node(node)
        self.wait_until("the restart", self.is_healthy, every=0.5)
        with suppress(OSError), open(f"/proc/{self.nodes[node].pid}/root{folder}/filler", "wb", buffering=0) as filler:
            while True:
                filler.write(bytes(1 << 20))

        def is_full() -> bool:
            # The node notices when the space that its log has allocated is used up.
            with suppress(Failure):
                self.call("SET", "probe", os.urandom(1 << 20))
            return self.metric("wal_failed", [node]) > 0

        self.wait_until("a full disk", is_full)


class Backlog:
    """The jobs of one library. Each has a number of its own."""

    def __init__(self, options: Options, cluster: Cluster, library: str) -> None:
        self.options, self.cluster, self.workers = options, cluster, WORKERS[library]
        self.clients = Clients(options, cluster, library)
        self.ports = [cluster.ports[node] for node in cluster.nodes]
        self.numbers = range(0)

    def report(self, text: str) -> None:
        print(f"{self.clients.library}: {text}", file=sys.stderr, flush=True)

    def fill(self, waiting: int, due: int) -> None:
        first, began = self.numbers.stop, time.monotonic()
        self.numbers = range(first, first + waiting + due)
        for role in (f"fill {first} {waiting}", f"schedule {first + waiting} {due}")[: 2 if due else 1]:
            if self.clients.start(f"{role} {self.options.argument_bytes}", self.ports[0]).wait():
                raise self.clients.failure("the queue was not filled")
        self.report(f"{len(self.numbers):,} jobs were enqueued in {time.monotonic() - began:.0f} s")

    def queued(self) -> int:
        return sum(int(self.cluster.call(*command.split(), port=self.ports[0])) for command in self.workers.lengths)

    def drain(self, seconds_max: float = 0) -> list[tuple[float, int]]:
        """Runs the jobs of the last fill, to the end if `seconds_max` is 0.

        Returns each time at which more of them had run, and their number.
        """
        ports = islice(cycle(self.ports), self.workers.processes)
        before = len(self.clients.runs)
        workers = [self.clients.start("work", port, self.workers.concurrency) for port in ports]
        samples, reported = [(time.monotonic(), 0)], time.monotonic()
        while samples[-1][1] < len(self.numbers) and not 0 < seconds_max < samples[-1][0] - samples[0][0]:
            time.sleep(0.05)
            self.clients.count_runs()
            now, ran = time.monotonic(), len(self.clients.runs) - before
            if ran > samples[-1][1]:
                samples.append((now, ran))
            if now - reported > PROGRESS_SECONDS:
                self.report(f"{ran:,} of {len(self.numbers):,} jobs have run after {now - samples[0][0]:.0f} s")
                reported = now
            if any(worker.poll() is not None for worker in workers):
                raise self.clients.failure("a worker has ended")
            if now - samples[-1][0] > self.options.stuck_seconds:
                missing = f"{len(self.numbers) - ran:,} jobs have not run, and {self.queued():,} are queued"
                raise self.clients.failure(f"the queue is stuck or has lost jobs: {missing}")
        stop(*workers)
        self.clients.count_runs()
        return samples

    def short_rate(self) -> float:
        count = min(SHORT_JOBS, self.options.jobs)
        self.fill(count, 0)
        # The workers start during the first third.
        rate = rate_between(self.drain(), count // 3, count * 19 // 20)
        self.report(f"{rate:,.0f} jobs a second with a short queue")
        return rate

    def measure(self) -> list[object]:
        short = median(self.short_rate() for _ in range(self.options.rounds))
        self.fill(self.options.jobs, self.options.due)
        samples = self.drain(self.options.seconds)
        # The last jobs are left out, because Sidekiq moves due jobs one at a time, however many workers wait.
        rate = rate_between(samples, min(SHORT_JOBS, self.options.jobs, samples[-1][1]) // 3, self.options.jobs)
        runs = [self.clients.runs[number] for number in self.numbers]
        ran, queued = sum(map(bool, runs)), self.queued()
        if ran + queued < len(runs):
            raise self.clients.failure(f"{len(runs) - ran - queued:,} jobs are lost")
        start, *pauses = (later - earlier for (earlier, _), (later, _) in pairwise(samples))
        times = [f"{seconds:.1f}" for seconds in (start, max(pauses, default=0), start + sum(pauses))]
        memory = max(self.cluster.resident_bytes("VmHWM")) >> 20
        return [f"{short:,.0f}", f"{rate:,.0f} ({rate / short:.2f})", f"{ran:,}", sum(count > 1 for count in runs), *times, memory]


def rate_between(samples: list[tuple[float, int]], first: int, last: int) -> float:
    """Jobs per second from the time before `first` of them had run until `last` had, or until the end."""
    began, before = max(sample for sample in samples if sample[1] <= first)
    ended, after = next((sample for sample in samples if sample[1] >= last), samples[-1])
    return (after - before) / (ended - began)


def recovery(options: Options, _: ExitStack) -> None:
    """jobs per second with a short queue and with a backlog, after the runner has died or its disk has filled"""
    if unknown := {*options.libraries} - {*WORKERS} | {*options.faults} - {"none", "dead", "full"}:
        raise Failure(f"unknown library or fault: {', '.join(unknown)}")

    def row(library: str, fault: str) -> list[object]:
        with ExitStack() as stack:
            cluster = Cluster(options, stack)
            if fault != "none":
                (cluster.kill_node if fault == "dead" else cluster.fill_disk)(cluster.runner())
            return [library, fault, *Backlog(options, cluster, library).measure()]

    head = ["", "node", "jobs/s, short queue", "jobs/s, backlog", "ran", "ran twice"]
    head += ["first job, s", "longest pause, s", "last job, s", "memory, MiB"]
    rows = (row(library, fault) for library in options.libraries for fault in options.faults)
    print_table(f"{options.jobs:,} jobs wait, and {options.due:,} more are due", head, rows)


def idle_row(cluster: Cluster, workers: int) -> list[object]:
    seconds, jobs = 5, 300
    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        # Sidekiq waits in this way.
        pop = encode(["BRPOP", f"jobs:{workers}", "2"])
        for node in islice(cycle(cluster.nodes), workers):
            connection = stack.enter_context(cluster.connect(cluster.ports[node]))
            selector.register(connection.socket, selectors.EVENT_READ, (node, connection))
            connection.socket.sendall(pop)
            time.sleep(2 / workers)
        pickups, shares = list[float](), Counter[int]()

        def work(duration: float) -> None:
            end = time.monotonic() + duration
            while (left := end - time.monotonic()) > 0:
                for key, _ in selector.select(left):
                    node, connection = key.data
                    if job := connection.reply():
                        pickups.append(time.monotonic() - float(job[1]))
                        shares[node] += 1
                    connection.socket.sendall(pop)

        work(3)
        before = cluster.metric("wal_syncs_total", cluster.nodes)
        work(seconds)
        syncs = (cluster.metric("wal_syncs_total", cluster.nodes) - before) / seconds
        producer = stack.enter_context(cluster.connect())
        for _ in range(jobs):
            producer.socket.sendall(encode(["LPUSH", f"jobs:{workers}", str(time.monotonic())]))
            work(0.03)
        work(2)
        if len(pickups) != jobs:
            raise Failure(f"{workers} workers took {len(pickups)} of {jobs} jobs")
        share = ", ".join(f"{shares[node] / jobs:.0%}" for node in cluster.nodes)
        return [f"{workers:,}", f"{syncs:.1f}", f"{median(pickups) * 1000:.1f}", f"{max(pickups) * 1000:.1f}", share]


def idle(options: Options, stack: ExitStack) -> None:
    """syncs while workers wait for jobs, and how soon and at which nodes they get 30 jobs a second"""
    cluster = Cluster(options, stack)
    head = ["workers", "syncs/s of all nodes without jobs", "median pickup, ms", "longest, ms", "share of each node"]
    print_table("Workers that wait with BRPOP", head, (idle_row(cluster, int(workers)) for workers in options.workers))


def script(options: Options, stack: ExitStack) -> None:
    """the longest wait of other keyspaces while a script runs for five seconds, --scripts times"""
    names = {"1": "ordinary", "2": "serial"}
    keyspaces = f'[[keyspace]]\nname = "db1"\nn = {NODES}\n[[keyspace]]\nname = "db2"\nn = {NODES}\n{SERIAL}'
    cluster = Cluster(options, stack, keyspaces)

    def seconds_of(connection: Connection, *command: str) -> float:
        began = time.monotonic()
        connection.call(*command)
        return time.monotonic() - began

    def spin(steps: float) -> float:
        with cluster.connect() as connection:
            text = "local sum = 0 for i = 1, tonumber(ARGV[1]) do sum = sum + i % 7 end return redis.call('INCR', 'runs')"
            return seconds_of(connection, "EVAL", text, "0", str(round(steps)))

    def longest_wait(database: str, port: int) -> float:
        with cluster.connect(port) as connection:
            connection.call("SELECT", database)
            longest = 0.0
            while not task.done():
                longest = max(longest, seconds_of(connection, "INCR", f"count:{port}"))
                time.sleep(0.01)
            return longest

    def spin_for_five_seconds() -> float:
        """Shorter scripts come first, and show how many steps that takes."""
        steps = 100_000
        while (seconds := spin(steps)) < 1:
            steps *= 2
        return spin(5 * steps / seconds)

    def rest() -> float:
        time.sleep(5)
        return 5

    rows = []
    with ThreadPoolExecutor(1 + len(names) * NODES) as pool:
        for name, load in [("none", rest), *[("running", spin_for_five_seconds)] * options.scripts]:
            task = pool.submit(load)
            waits = [[pool.submit(longest_wait, database, port) for port in cluster.ports] for database in names]
            rows.append([name, f"{task.result():.1f}", *(f"{max(it.result() for it in row) * 1000:.0f}" for row in waits)])
    print_table("The longest INCR in other keyspaces through any node, in ms", ["script", "seconds", *names.values()], rows)


if __name__ == "__main__":
    jobs = {"jobs": 200_000, "due": 30_000, "argument_bytes": 300, "rounds": 3, "seconds": 0, "stuck_seconds": 40}
    choices = {"libraries": list(WORKERS), "faults": ["dead", "full"], "workers": ["500", "1000"], "installed": None}
    run(__doc__, [recovery, idle, script], None, memory="768MiB", round_trip_ms=1.0, scripts=1, **choices, **jobs)
