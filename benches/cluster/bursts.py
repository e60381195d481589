"""What all benchmarks share: bursts of load that servers get in turn, Markdown tables, and the command line."""

import argparse
import csv
import os
import random
import resource
import signal
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median
from typing import Any, TypeVar

from servers import HOST, Failure, Server, output_of

CONNECTIONS = 50
VALUE = "v" * 100

Options = argparse.Namespace
Part = Callable[[Options, ExitStack], None]
T = TypeVar("T")


@dataclass
class Bursts:
    """The results of one load at one server."""

    rates: list[float] = field(default_factory=list)
    p50s_ms: list[float] = field(default_factory=list)
    p99s_ms: list[float] = field(default_factory=list)
    requests: float = 0
    failed: float = 0
    processor_seconds: float = 0

    def add(self, rate: float, p50_ms: float, p99_ms: float, requests: float, failed: float = 0) -> None:
        self.rates.append(rate)
        self.p50s_ms.append(p50_ms)
        self.p99s_ms.append(p99_ms)
        self.requests += requests
        self.failed += failed

    def send(self, server: Server, requests: int, flags: str, *command: object) -> None:
        """Adds a burst of redis-benchmark, and the processor time during it. An error reply is a failure."""
        arguments = [*f"--csv -h {HOST} -p {server.port} -n {requests} {flags}".split(), *server.client_flags, *command]
        self.processor_seconds -= server.processor_seconds()
        (row,) = csv.DictReader(output_of("redis-benchmark", *arguments).splitlines())
        self.processor_seconds += server.processor_seconds()
        rate, p50_ms, p99_ms = (float(row[name]) for name in ("rps", "p50_latency_ms", "p99_latency_ms"))
        self.add(min(rate, requests * 1000), p50_ms, p99_ms, requests)

    def rate(self) -> float:
        return median(self.rates)

    def p50_ms(self) -> float:
        return median(self.p50s_ms)

    def p99_ms(self) -> float:
        return median(self.p99s_ms)

    def processor_us(self) -> float:
        return self.processor_seconds / max(self.requests, 1) * 1e6


def in_turn(options: Options, items: Sequence[T]) -> Iterator[T]:
    """The order is random, so that no server always pays for the background work of the same other one."""
    for _ in range(options.rounds):
        yield from random.sample(items, len(items))


def measure(options: Options, servers: Sequence[Server], load: str, keys: int) -> list[Bursts]:
    """Runs a load such as "GET:16", which is a command and the depth of the pipeline.

    The processor time includes the work between the bursts.
    """
    command, pipeline = load.split(":")
    in_flight = CONNECTIONS * int(pipeline)

    def burst(server: Server, results: Bursts, wanted: float) -> None:
        # redis-benchmark always sends whole pipelines.
        requests = max(2, round(wanted / in_flight)) * in_flight
        results.send(server, requests, f"-t {command} -c {CONNECTIONS} -d {len(VALUE)} -r {keys} -P {pipeline}")

    # These bursts warm each server up, and show how many requests take the wanted time.
    trials, results = ({server: Bursts() for server in servers} for _ in range(2))
    for server, trial in trials.items():
        burst(server, trial, 2000)
        # The rate of a short burst is far too low if connecting takes long, as with TLS.
        while len(trial.rates) < 2 or trial.rates[-1] > 1.5 * trial.rates[-2]:
            burst(server, trial, trial.rates[-1] * options.seconds / 2)
    before = [server.processor_seconds() for server in servers]
    for server in in_turn(options, servers):
        burst(server, results[server], median([trials[server].rates[-1], *results[server].rates]) * options.seconds)
    for server, seconds in zip(servers, before):
        results[server].processor_seconds = server.processor_seconds() - seconds
    return list(results.values())


def print_table(title: str, head: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
    print(f"\n{title}\n\n|", " | ".join(head), "|\n" + "|---" * len(head) + "|")
    for row in rows:
        print("|", " | ".join(map(str, row)), "|", flush=True)


def with_ratios(values: Sequence[float], digits: int) -> list[str]:
    """Formats the values, each but the first with its ratio to the first."""
    first, *others = values
    ratios = ["", *(f" ({value / first:.2f})" if first else "" for value in others)]
    return [f"{value:,.{digits}f}{ratio}" for value, ratio in zip(values, ratios)]


def run(description: str | None, parts: Sequence[Part], usual_parts: int | None = None, **defaults: Any) -> None:
    """Runs the parts that the command line names, or else the first `usual_parts` or all. Each default becomes a flag."""
    by_name = {part.__name__: part for part in parts}
    epilog = "parts:\n" + "\n".join(f"  {name:13}{part.__doc__}" for name, part in by_name.items())
    formatter = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(description=description, epilog=epilog, formatter_class=formatter)
    parser.add_argument("binaries", type=Path, help="the folder with replica and kvctl, such as target/release")
    for name, default in {"parts": list(by_name)[:usual_parts], **defaults}.items():
        is_list, choices = isinstance(default, list), list(by_name) if name == "parts" else None
        kind: Any = Path if default is None else str if is_list else type(default)
        flag, nargs = "--" + name.replace("_", "-"), "*" if is_list else None
        parser.add_argument(flag, type=kind, nargs=nargs, default=default, choices=choices, help="default: %(default)s")
    options = parser.parse_args()
    for name, default in defaults.items():
        if isinstance(default, (int, float)) and default > 0 >= getattr(options, name):
            parser.error(f"--{name.replace('_', '-')} must be above 0")
    # The programs would read these variables as settings.
    for name in [name for name in os.environ if name.startswith("KV_")]:
        del os.environ[name]
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit("interrupted"))
    for part in options.parts:
        print(f"\n## {part}", flush=True)
        try:
            with ExitStack() as stack:
                by_name[part](options, stack)
        except (Failure, OSError, subprocess.TimeoutExpired) as error:
            sys.exit(f"{part} was not measured completely: {error}")
