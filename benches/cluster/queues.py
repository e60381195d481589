#!/usr/bin/env python3
"""Measures job queues in a serial keyspace beside Redis: how fast they are, and what they lose when nodes fail.

--installed is the folder into which this command installs the libraries:
QUORATE_TESTS=all CLIENTS=libraries cargo test --test clients libraries::
"""

# The programs `jobs` in tests/clients/libraries get a library and a role as arguments, and URL and CONCURRENCY as variables:
#
#   produce     enqueues a job for each number on its input, and answers each with `ok` or `failed`
#   work        prints the number of each job that it runs, until SIGTERM
#   cycle       does the same, and each job enqueues another, so that the backlog stays as it is
#   fill FIRST COUNT BYTES
#               enqueues jobs in bulk. They are numbered from FIRST on, and their argument has BYTES more random characters
#   schedule FIRST COUNT BYTES
#               does the same with delayed jobs that are already due

import os
import signal
import subprocess
import time
from collections import Counter, deque
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from threading import Thread

from bursts import Options, in_turn, print_table, run, with_ratios
from sentinel import Sentinel
from servers import HOST, TIMEOUT_SECONDS, Failure, Peer, Quorate, Server, output_of, wait_for

ROOT = Path(__file__).resolve().parents[2]
SOURCES = ROOT / "tests/clients/libraries"
SERIAL = "serial = true"
# The jobs that a worker runs at a time, in the part `rates`.
CONCURRENCIES = {"bullmq": (50, 1), "sidekiq": (25, 1)}
SHORT_BACKLOG = 1000
STOP_SECONDS = 15
# A queue counts as empty when its workers, which may just be starting, have run no job for this long.
IDLE_SECONDS = 20
# Each node has its own producer and workers. Redis gets as many.
NODES = 3


@dataclass(frozen=True)
class Library:
    """How a library runs in the part `faults`, and what docs/queues.md allows when the connections to one node break."""

    language: str
    concurrency: int
    # The pops that are under way, of a library that keeps no record of them.
    lost_max: int
    # The jobs that have run or wait in the worker, and are not yet marked as done.
    repeated_max: int
    # The time in which the library hands out an abandoned job again.
    recovery_seconds: int
    # The workers of each node, for a library whose worker runs one job at a time.
    processes: int = 1


LIBRARIES = {
    "sidekiq": Library("ruby", concurrency=5, lost_max=5, repeated_max=0, recovery_seconds=5),
    # It can also lose a job in a pause, in which the transaction that records the job times out.
    "celery": Library("python", concurrency=2, lost_max=2, repeated_max=4, recovery_seconds=30),
    "huey": Library("python", concurrency=5, lost_max=5, repeated_max=0, recovery_seconds=5),
    "bullmq": Library("node", concurrency=5, lost_max=0, repeated_max=5, recovery_seconds=30),
    "rq": Library("python", concurrency=1, lost_max=0, repeated_max=8, recovery_seconds=100, processes=8),
    "dramatiq": Library("python", concurrency=5, lost_max=0, repeated_max=10, recovery_seconds=30),
    "asynq": Library("go", concurrency=5, lost_max=0, repeated_max=5, recovery_seconds=130),
    "laravel": Library("php", concurrency=1, lost_max=0, repeated_max=5, recovery_seconds=20, processes=5),
    "group": Library("python", concurrency=5, lost_max=0, repeated_max=5, recovery_seconds=20),
}


class Clients:
    """The processes of one library at one server. They are killed with it."""

    def __init__(self, options: Options, server: Server, library: str) -> None:
        self.server, self.library, self.log = server, library, server.folder / "clients.log"
        self.installed = Path(options.installed or ROOT / "target/tmp/clients").resolve()
        language = LIBRARIES[library].language
        programs: dict[str, list[object]] = {
            "go": [server.folder / "jobs"],
            "node": ["node", SOURCES / "node/jobs.mjs"],
            "php": ["php", SOURCES / "php/jobs.php"],
            "python": [self.installed / "libraries-python/bin/python", SOURCES / "python/jobs.py"],
            "ruby": ["ruby", SOURCES / "ruby/jobs.rb"],
        }
        self.command = [*map(str, programs[language]), library]
        if language == "go":
            output_of("go", "build", "-C", SOURCES / "go", "-o", self.command[0], "./jobs", timeout=None)
        self.output = server.stack.enter_context((server.folder / "ran").open("ab"))
        self.unread = server.stack.enter_context((server.folder / "ran").open("rb"))
        self.runs, self.rest = Counter[int](), b""

    def start(self, role: str, port: int, concurrency: int = 1) -> subprocess.Popen[bytes]:
        variables = {"URL": f"redis://{HOST}:{port}/0", "CONCURRENCY": str(concurrency)}
        variables["PYTHONPYCACHEPREFIX"] = str(self.installed / "libraries-python/bytecode")
        variables["NODE_PATH"] = str(self.installed / "libraries-node/node_modules")
        with self.log.open("ab") as log:
            process = subprocess.Popen(
                [*self.command, *role.split()],
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE if role == "produce" else self.output,
                stderr=log,
                env=os.environ | variables,
                start_new_session=True,
            )
        self.server.stack.enter_context(process)
        self.server.stack.callback(kill_with_children, process)
        return process

    def count_runs(self) -> int:
        *lines, self.rest = (self.rest + self.unread.read()).split(b"\n")
        self.runs.update(int(line) for line in lines if line.isdigit())
        return self.runs.total()

    def failure(self, what: str) -> Failure:
        return Failure(f"{self.library} at {self.server.name}: {what}\n{self.log.read_text()[-2000:]}")


def kill_with_children(process: subprocess.Popen[bytes]) -> None:
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)


def stop(*workers: subprocess.Popen[bytes]) -> None:
    for worker in workers:
        worker.terminate()
    deadline = time.monotonic() + STOP_SECONDS
    for worker in workers:
        # A library can wait for ever for a connection that has broken.
        with suppress(subprocess.TimeoutExpired):
            worker.wait(deadline - time.monotonic())
        kill_with_children(worker)
        worker.wait()


def jobs_per_second(options: Options, clients: Clients, concurrency: int) -> float:
    before, worker = clients.count_runs(), clients.start("cycle", clients.server.port, concurrency)
    wait_for("the first job", lambda: worker.poll() is not None or clients.count_runs() > before, TIMEOUT_SECONDS)
    time.sleep(options.seconds / 2)
    before, began = clients.count_runs(), time.monotonic()
    time.sleep(options.seconds)
    rate = (clients.count_runs() - before) / (time.monotonic() - began)
    if worker.poll() is not None or not rate:
        raise clients.failure("the worker has stopped")
    stop(worker)
    return rate


def rates_of(options: Options, library: str) -> list[list[object]]:
    backlogs = (SHORT_BACKLOG, options.backlog)
    with ExitStack() as stack:
        queues: list[list[Clients]] = []
        for backlog in backlogs:
            servers: list[Server] = [Peer(stack, "Redis", options.redis)]
            servers += [Quorate(stack, "Quorate", options.binaries, nodes, SERIAL) for nodes in (NODES, 1)]
            queues.append([Clients(options, server, library) for server in servers])
            for clients in queues[-1]:
                if clients.start(f"fill 0 {backlog} 0", clients.server.port).wait():
                    raise clients.failure("the queue was not filled")
        results = {(clients, at_once): list[float]() for row in queues for clients in row for at_once in CONCURRENCIES[library]}
        for case, values in in_turn(options, list(results.items())):
            values.append(jobs_per_second(options, *case))
    rows: list[list[object]] = []
    for at_once in CONCURRENCIES[library]:
        for backlog, row in zip(backlogs, queues):
            rows.append([library, at_once, f"{backlog:,}", *with_ratios([median(results[clients, at_once]) for clients in row], 0)])
    return rows


def bytes_per_push(options: Options, length: int) -> float:
    pushes, element = 200, "j" * 250
    with ExitStack() as stack:
        server = Quorate(stack, "Quorate", options.binaries, 1, SERIAL)
        connection = stack.enter_context(server.connect())

        def logged_bytes() -> float:
            # A scan waits until the writes in the journal have reached their records.
            connection.call("SCAN", "0")
            return server.metric("wal_record_bytes_total")

        for done in range(0, length, 1000):
            connection.call("LPUSH", "jobs", *[element] * min(1000, length - done))
        before = logged_bytes()
        for _ in range(pushes):
            connection.call("LPUSH", "jobs", element)
        return (logged_bytes() - before) / pushes


def rates(options: Options, _: ExitStack) -> None:
    """jobs per second of BullMQ and Sidekiq with a short and a long backlog, and the bytes that a push writes"""
    check(options)
    pushes = [[f"{length:,}", f"{bytes_per_push(options, length):,.0f}"] for length in (SHORT_BACKLOG, options.backlog)]
    print_table("Bytes in the log of one node for each push of 250 bytes, one at a time", ["elements", "bytes"], pushes)
    title = "Jobs enqueued and run per second (ratio to Redis)"
    rows = (row for library in options.libraries if library in CONCURRENCIES for row in rates_of(options, library))
    print_table(title, ["", "at a time", "waiting jobs", "Redis", "Quorate, 3 nodes", "Quorate"], rows)


class Trial:
    """Producers and workers that keep their addresses while the nodes fail. A job that fails to be enqueued is not sent again."""

    def __init__(self, options: Options, server: Quorate | Sentinel, library: str) -> None:
        self.options, self.server, self.library = options, server, LIBRARIES[library]
        self.clients = Clients(options, server, library)
        self.ports = server.ports if isinstance(server, Quorate) else [server.port] * NODES
        self.unsent, self.acknowledged, self.failed = deque[int](), set[int](), set[int]()
        self.worker_ports = self.ports * self.library.processes
        self.workers = [self.start_worker(port) for port in self.worker_ports]
        self.producers = [self.clients.start("produce", port) for port in self.ports]
        for producer in self.producers:
            Thread(target=self.feed, args=[producer], daemon=True).start()

    def start_worker(self, port: int) -> subprocess.Popen[bytes]:
        return self.clients.start("work", port, self.library.concurrency)

    def feed(self, producer: subprocess.Popen[bytes]) -> None:
        assert producer.stdin and producer.stdout
        # The pipes are closed at the end of the trial.
        with suppress(OSError, ValueError):
            while producer.poll() is None:
                try:
                    number = self.unsent.popleft()
                except IndexError:
                    time.sleep(0.02)
                    continue
                producer.stdin.write(b"%d\n" % number)
                (self.acknowledged if producer.stdout.readline() == b"ok\n" else self.failed).add(number)

    def ticks(self, seconds: float) -> Iterator[None]:
        """Passes the time. Workers that end are started again, as by a service manager."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            if any(producer.poll() is not None for producer in self.producers):
                raise self.clients.failure("a producer has ended")
            self.workers = [it if it.poll() is None else self.start_worker(port) for it, port in zip(self.workers, self.worker_ports)]
            self.clients.count_runs()
            yield
            time.sleep(0.05)

    def wait(self, seconds: float) -> None:
        deque(self.ticks(seconds), maxlen=0)

    def await_runs(self, count: int, patience_seconds: float) -> bool:
        """Returns false once no job has been enqueued or run for that long."""

        def progress() -> int:
            return len(self.clients.runs) + len(self.acknowledged)

        while len(self.clients.runs) < count:
            before = progress()
            if not any(progress() > before for _ in self.ticks(patience_seconds)):
                return False
        return True

    def fail_node(self, node: int, fault: signal.Signals) -> None:
        self.server.nodes[node].send_signal(fault)
        self.wait(self.options.fault_seconds)
        if fault == signal.SIGKILL:
            self.server.stop_node(node)
            self.server.start_node(node)
        else:
            self.server.nodes[node].send_signal(signal.SIGCONT)
        self.server.wait_until("the recovery", self.server.is_healthy, every=0.5)

    def run(self) -> None:
        """Each fault gets an equal share of the jobs, and begins when a quarter of these has run."""
        plan = [(node, fault) for fault in (signal.SIGKILL, signal.SIGSTOP) for node in sorted(self.server.nodes)]
        for at, (node, fault) in enumerate(plan):
            share = range(at, self.options.jobs, len(plan))
            self.unsent.extend(share)
            if not self.await_runs(len(self.clients.runs) + len(share) // 4, TIMEOUT_SECONDS):
                raise self.clients.failure("no jobs run")
            self.fail_node(node, fault)
            self.await_runs(self.options.jobs, 3)
        if not any(len(self.acknowledged) + len(self.failed) == self.options.jobs for _ in self.ticks(TIMEOUT_SECONDS)):
            raise self.clients.failure("a producer hangs")
        # An RQ worker that died with this lock would keep the others from freeing abandoned jobs for 15 minutes.
        self.server.call("DEL", "rq:clean_registries:default")
        # Dramatiq frees the jobs of a worker only when that has ended, and an idle Celery looks for them only every 100 s.
        for seconds in (self.library.recovery_seconds, 0):
            stop(*self.workers)
            self.wait(seconds)
            self.await_runs(self.options.jobs, IDLE_SECONDS)

    def lost(self) -> int:
        return len(self.acknowledged - self.clients.runs.keys())

    def repeated(self) -> int:
        return sum(runs > 1 for runs in self.clients.runs.values())

    def allowed(self) -> tuple[int, int]:
        """Only a kill breaks connections for certain, but a pause can outlast a timeout. A producer may then send one job again."""
        return NODES * self.library.lost_max, 2 * NODES * (self.library.repeated_max + 1)


def faults(options: Options, _: ExitStack) -> None:
    """jobs that are lost or run twice while each node in turn is killed and paused, beside Redis with a replica and Sentinel"""
    check(options)
    exceeded = []

    def row(library: str, store: str) -> list[object]:
        with ExitStack() as stack:
            server = Quorate(stack, "Quorate", options.binaries, NODES, SERIAL) if store == "quorate" else Sentinel(stack, options.redis)
            trial = Trial(options, server, library)
            trial.run()
            cells: list[object] = [trial.lost(), trial.repeated()]
            if store == "quorate":
                lost_max, repeated_max = trial.allowed()
                if trial.lost() > lost_max or trial.repeated() > repeated_max:
                    exceeded.append(library)
                cells = [f"{trial.lost()} ({lost_max})", f"{trial.repeated()} ({repeated_max})"]
            return [library, server.name, f"{len(trial.acknowledged):,}", len(trial.failed), *cells]

    rows = (row(library, store) for library in options.libraries for store in options.stores)
    print_table(f"{options.jobs:,} jobs (and the most that is allowed)", ["", "", "acknowledged", "failed", "lost", "ran twice"], rows)
    if exceeded:
        raise Failure(f"more jobs were lost or ran twice than docs/queues.md allows: {', '.join(exceeded)}")


def check(options: Options) -> None:
    if unknown := {*options.libraries} - {*LIBRARIES} | {*options.stores} - {"quorate", "sentinel"}:
        raise Failure(f"unknown library or store: {', '.join(unknown)}")


if __name__ == "__main__":
    counts = {"jobs": 100_000, "fault_seconds": 4, "backlog": 1_000_000, "rounds": 5, "seconds": 4.0}
    choices = {"libraries": list(LIBRARIES), "stores": ["quorate", "sentinel"], "redis": "redis-server", "installed": None}
    run(__doc__, [rates, faults], None, **choices, **counts)
