#!/usr/bin/env python3
"""Runs the benchmarks that are written in Rust, and prints one Markdown table. Cargo builds them first.

log         durable appends to quorate-wal, beside other crates and bare pwrite and fdatasync: `speed` in benches/peers
write-path  the steps of a write: `cargo bench --bench write_path`
"""

import argparse
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from statistics import median

from bursts import print_table

ROOT = Path(__file__).resolve().parents[2]
WRITERS = (1, 8, 64)
WRITE_PATH = "^(wire/(en|de)code/batch|store/apply/newer|coordinator|wal/append/sync=always|quorum_write|change/increment)/"


def rows_after(heading: str, text: str) -> dict[str, list[str]]:
    """The rows of the first table after `heading`, by their first cell."""
    if not (table := re.search(rf"{re.escape(heading)}.*?^\|---[^\n]*\n((?:\|[^\n]*\n)+)", text, re.M | re.S)):
        sys.exit(f"the output has no table after {heading!r}:\n{text}")
    rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table[1].splitlines())
    return {name: cells for name, *cells in rows}


def log(rounds: int) -> None:
    command = f"cargo run --release --locked --bin speed -- --only durable --rounds {rounds} --writers {','.join(map(str, WRITERS))}"
    output = subprocess.check_output(command.split(), cwd=ROOT / "benches/peers", text=True)
    tables = [rows_after(f"durable/writers={writers}/", output) for writers in WRITERS]

    def cell(name: str, table: dict[str, list[str]]) -> str:
        if name not in table or table[name][0] == "none":
            return ""
        rate, _, p99_us, *_ = table[name]
        return f"{rate} ({float(p99_us) / 1000:.2f})"

    rows = ([name, version, *(cell(name, table) for table in tables)] for name, (version, *_) in rows_after("| version |", output).items())
    head = ["", "version", *(f"{writers} thread{'s' * (writers > 1)}" for writers in WRITERS)]
    print_table(f"Durable records per second (p99 in ms), from {rounds} rounds", head, rows)


def nanoseconds_per_element() -> dict[str, float]:
    """Runs each benchmark once. The results are in the order in which they ran."""
    with tempfile.TemporaryDirectory(prefix="quorate-bench.") as folder:
        command = ["cargo", "bench", "--locked", "--bench", "write_path", "--", WRITE_PATH]
        subprocess.run(command, cwd=ROOT, env={**os.environ, "CRITERION_HOME": folder}, stdout=sys.stderr, check=True)
        results = {}
        for path in sorted(Path(folder).glob("**/new/benchmark.json"), key=os.path.getmtime):
            benchmark, estimates = (json.loads(it.read_text()) for it in (path, path.with_name("estimates.json")))
            elements = benchmark["throughput"]["Elements"] if benchmark["throughput"] else 1
            results[benchmark["full_id"]] = estimates["median"]["point_estimate"] / elements
    if not results:
        sys.exit("cargo bench has left no results")
    return results


def write_path(rounds: int) -> None:
    runs = [nanoseconds_per_element() for _ in range(rounds)]
    times = {name: [run[name] for run in runs] for name in runs[0]}
    rows = ([f"`{name}`", f"{median(of_name):,.0f}"] for name, of_name in times.items())
    print_table("The median time for one write", ["benchmark", "ns"], rows)


def main() -> None:
    parts = {"log": log, "write-path": write_path}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("part", choices=list(parts))
    parser.add_argument("--rounds", type=int, default=3, help="default: %(default)s")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be above 0")
    # The exception makes `subprocess` end its child.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit("interrupted"))
    try:
        parts[options.part](options.rounds)
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"{options.part} was not measured: {error}")


if __name__ == "__main__":
    main()
