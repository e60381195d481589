#!/usr/bin/env python3
"""Measures how long applications that know only sentinels wait when their node fails, and what they lose, beside Redis with Sentinel.

The node that the sentinels name is killed, drained, frozen or isolated from the other nodes, and returns after --fault-seconds.
Each fault is repeated --rounds times. The applications run all the time, at both stores at once.
It needs root, curl, and redis-server and redis-cli with TLS in PATH. --installed is the same folder as for queues.py.
"""

# The programs are in tests/clients/libraries, and have the roles `produce` and `work` that queues.py describes. `writes` has no worker,
# and adds each number to the set with the name of its library. `Hosts.client_variables` has the variables that they get.

import os
import signal
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from itertools import count, pairwise, takewhile
from math import inf
from pathlib import Path
from statistics import median
from threading import Thread

from bursts import Options, print_table, run
from hosts import CLIENTS, DATA_PORT, Hosts, QuorateHosts, RedisHosts
from queues import ROOT, SOURCES, kill_with_children
from servers import TIMEOUT_SECONDS, Failure, Server, output_of

QUEUES = ["sidekiq", "celery", "bullmq"]
LIBRARIES = [*QUEUES, "go-redis", "lettuce", "redisson"]
PAUSE_SECONDS = 0.1
# The applications have recovered when each has worked for this long, without a pause of a second.
STEADY_SECONDS = 2
# The time in which the queues hand out abandoned jobs again.
ABANDONED_SECONDS = 30

Step = Callable[[Hosts, int], None]
# How each fault begins and ends.
FAULTS: dict[str, tuple[Step, Step]] = {
    "killed": (lambda hosts, node: hosts.send_signal(node, signal.SIGKILL), Hosts.restart),
    "drained": (lambda hosts, node: hosts.drain(node), Hosts.restart),
    "frozen": (lambda hosts, node: hosts.send_signal(node, signal.SIGSTOP), lambda hosts, node: hosts.send_signal(node, signal.SIGCONT)),
    "isolated": (lambda hosts, node: hosts.change_isolation(node, "add"), lambda hosts, node: hosts.change_isolation(node, "delete")),
}


@dataclass(frozen=True)
class Period:
    """From the start of a fault until the store and all applications have recovered."""

    start: float
    end: float

    def longest_pause(self, times: Sequence[float]) -> float:
        within = [self.start, *(it for it in times if self.start < it < self.end), self.end]
        return max(later - earlier for earlier, later in pairwise(within))


class Application:
    """A producer that makes one write at a time and repeats none, and for a queue also a worker."""

    def __init__(self, hosts: Hosts, library: str, command: Sequence[str], variables: dict[str, str]) -> None:
        self.hosts, self.library, self.log = hosts, library, hosts.folder / f"{library}.log"
        self.command, self.variables = [*hosts.at(CLIENTS), *command, library], os.environ | variables | hosts.client_variables()
        # When each number was acknowledged, and when its job first ran.
        self.acknowledged: dict[int, float] = {}
        self.ran: dict[int, float] = {}
        self.numbers, self.is_producing = count(), True
        self.failed, self.worker_exits, self.stuck = 0, 0, 0
        self.start_all()

    def start_all(self) -> None:
        self.producer = self.start("produce", self.feed)
        self.worker = self.start("work", self.note_runs) if self.library in QUEUES else None

    def restart(self) -> None:
        """A library that has stopped reconnecting is started again, as after a failed liveness probe."""
        print(self.failure("it is stuck, and is started again"), file=sys.stderr)
        self.stuck += 1
        for process in filter(None, (self.producer, self.worker)):
            kill_with_children(process)
        self.start_all()

    def start(self, role: str, talk: Callable[[subprocess.Popen[bytes]], None]) -> subprocess.Popen[bytes]:
        pipe = subprocess.PIPE
        with self.log.open("ab") as log:
            process = subprocess.Popen([*self.command, role], 0, None, pipe, pipe, log, env=self.variables, start_new_session=True)
        self.hosts.stack.enter_context(process)
        self.hosts.stack.callback(kill_with_children, process)
        Thread(target=talk, args=[process], daemon=True).start()
        return process

    def feed(self, producer: subprocess.Popen[bytes]) -> None:
        assert producer.stdin and producer.stdout
        # The pipes are closed at the end.
        with suppress(OSError, ValueError):
            for number in takewhile(lambda _: self.is_producing, self.numbers):
                producer.stdin.write(b"%d\n" % number)
                if (answer := producer.stdout.readline()) == b"ok\n":
                    self.acknowledged[number] = time.monotonic()
                elif not answer:
                    return
                self.failed += answer == b"failed\n"
                time.sleep(PAUSE_SECONDS)

    def note_runs(self, worker: subprocess.Popen[bytes]) -> None:
        assert worker.stdout
        with suppress(OSError, ValueError):
            for line in worker.stdout:
                if line.strip().isdigit():
                    self.ran.setdefault(int(line), time.monotonic())

    def supervise(self) -> None:
        """A worker that ends is started again, as by a service manager."""
        if self.producer.poll() is not None:
            raise self.failure("the producer has ended")
        if self.worker and self.worker.poll() is not None:
            self.worker_exits += 1
            self.worker = self.start("work", self.note_runs)

    def wait_in(self, period: Period) -> float:
        """The longest time in which no write was acknowledged, or no job ran."""
        progress = [self.acknowledged, self.ran] if self.worker else [self.acknowledged]
        return max(period.longest_pause(list(times.values())) for times in progress)

    def is_steady(self) -> bool:
        now = time.monotonic()
        return self.wait_in(Period(now - STEADY_SECONDS, now)) < 1

    def lost(self) -> list[float]:
        """When those writes were acknowledged that are not in the set, or whose job has not run."""
        wanted = self.acknowledged.copy()
        members = "" if self.worker else self.hosts.ask(self.hosts.primary(), DATA_PORT, f"SMEMBERS {self.library}")
        kept = {*self.ran, *map(int, members.split())}
        return [at for number, at in wanted.items() if number not in kept]

    def failure(self, what: str) -> Failure:
        return Failure(f"{self.library} at {self.hosts.name}: {what}\n{self.log.read_text()[-2000:]}")


def build(options: Options, folder: Path) -> tuple[dict[str, list[str]], dict[str, str]]:
    """Returns the command of each library, and the variables that all get."""
    installed = Path(options.installed or ROOT / "target/tmp/clients").resolve()
    classes = f"{folder}:{installed}/libraries-java/jars/*"
    if "go-redis" in options.libraries:
        output_of("go", "build", "-C", SOURCES / "go", "-o", folder / "writes", "./writes", timeout=None)
    if {"lettuce", "redisson"} & {*options.libraries}:
        output_of("javac", "-cp", classes, "-d", folder, SOURCES / "java/writes/Writes.java")
    java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classes, "Writes"]
    commands = {
        "sidekiq": ["ruby", f"{SOURCES}/ruby/jobs.rb"],
        "celery": [f"{installed}/libraries-python/bin/python", f"{SOURCES}/python/jobs.py"],
        "bullmq": ["node", f"{SOURCES}/node/jobs.mjs"],
        "go-redis": [f"{folder}/writes"],
        "lettuce": java,
        "redisson": java,
    }
    variables = {"CONCURRENCY": "2", "NODE_PATH": f"{installed}/libraries-node/node_modules"}
    return commands, variables | {"PYTHONPYCACHEPREFIX": f"{installed}/libraries-python/bytecode"}


class Trial:
    """All applications at both stores. These get each fault at the same time, so that other load on the machine slows both alike."""

    def __init__(self, options: Options, stack: ExitStack, security: str) -> None:
        if unknown := {*options.libraries} - {*LIBRARIES} | {*options.faults} - {*FAULTS} | {*options.stores} - {"quorate", "redis"}:
            raise Failure(f"unknown library, fault or store: {', '.join(unknown)}")
        commands, variables = build(options, Server(stack, "programs").folder)
        kinds: dict[str, Callable[[ExitStack, Path, str], Hosts]] = {"quorate": QuorateHosts, "redis": RedisHosts}
        self.options, self.periods = options, defaultdict[str, list[Period]](list)
        self.stores = [kinds[store](stack, options.binaries, security) for store in options.stores]
        self.applications = [Application(hosts, it, commands[it], variables) for it in options.libraries for hosts in self.stores]

    def wait(self, seconds: float, is_over: Callable[[], bool] = lambda: False) -> bool:
        """Returns whether it was over before the time had passed."""
        end = time.monotonic() + seconds
        while time.monotonic() < end and not is_over():
            for application in self.applications:
                application.supervise()
            time.sleep(0.25)
        return time.monotonic() < end

    def await_recovery(self) -> None:
        for hosts in self.stores:
            hosts.wait_until("the recovery", hosts.is_healthy, every=0.5)
        # An application can also pause because a node has returned.
        self.wait(STEADY_SECONDS)
        for application in self.applications:
            if self.wait(TIMEOUT_SECONDS, application.is_steady):
                continue
            application.restart()
            if not self.wait(TIMEOUT_SECONDS, application.is_steady):
                raise application.failure("it does not recover")

    def fail_primaries(self, fault: str) -> None:
        begin, end = FAULTS[fault]
        primaries, start = [(hosts, hosts.primary()) for hosts in self.stores], time.monotonic()
        for hosts, node in primaries:
            begin(hosts, node)
        self.wait(self.options.fault_seconds)
        for hosts, node in primaries:
            end(hosts, node)
        self.await_recovery()
        self.periods[fault].append(Period(start, time.monotonic()))

    def finish_jobs(self) -> None:
        """A worker may be far behind its producer, and the jobs that wait for it are not lost."""
        for application in self.applications:
            application.is_producing = False

        def is_idle() -> bool:
            last_run = max(max(list(it.ran.values()), default=0) for it in self.applications)
            return time.monotonic() > last_run + ABANDONED_SECONDS

        self.wait(inf, is_idle)

    def row(self, application: Application) -> list[object]:
        lost, cells = application.lost(), list[object]()
        for periods in self.periods.values():
            waits = [application.wait_in(period) for period in periods]
            cells += [f"{median(waits):.1f} ({max(waits):.1f})", sum(it.start <= at < it.end for it in periods for at in lost)]
        exits = application.worker_exits if application.worker else ""
        counts = [f"{len(application.acknowledged):,}", application.failed, exits, application.stuck]
        return [application.library, application.hosts.name, *cells, *counts]

    def run(self, title: str) -> None:
        self.await_recovery()
        for fault in self.options.faults:
            for _ in range(self.options.rounds):
                self.fail_primaries(fault)
        self.finish_jobs()
        title += f": the longest wait in seconds, as the median (and the worst) of {self.options.rounds} faults, and the writes lost in all"
        figures = (f"{fault}: {figure}" for fault in self.periods for figure in ("wait", "lost"))
        head = ["", "", *figures, "acknowledged", "errors", "worker exits", "stuck"]
        print_table(title, head, [self.row(it) for it in self.applications])


def plain(options: Options, stack: ExitStack) -> None:
    """with IP addresses, and without TLS and users"""
    Trial(options, stack, "plain").run("With IP addresses")


def secured(options: Options, stack: ExitStack) -> None:
    """with host names, and with TLS and a user at all ports"""
    Trial(options, stack, "secured").run("With TLS, a user and host names")


if __name__ == "__main__":
    choices = {"libraries": LIBRARIES, "faults": list(FAULTS), "stores": ["quorate", "redis"], "installed": None}
    run(__doc__, [plain, secured], None, **choices, rounds=3, fault_seconds=20)
