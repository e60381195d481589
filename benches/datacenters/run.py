#!/usr/bin/env python3
"""Measures replica processes in network namespaces with long links between them, and prints a table.

Needs root, /dev/net/tun and `ip`. The exit code is 1 if a client saw something wrong or a part could not finish.
A missed aim is only marked in the table.
"""

import argparse
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import replace
from pathlib import Path

import parts
from cluster import Failure, Setup
from parts import Errors, Figure, Rows

# The longest come first.
PARTS: dict[str, Callable[[Setup], Rows]] = {
    name: getattr(parts, name) for name in ["cut", "wipe", "add", "traffic", "repair", "hints", "counter", "lag", "local", "single"]
}
# These measure short times, so they run one after the other at the end.
ALONE = {"wipe", "hints", "lag", "local", "single"}
COMPARED_WITH_EARLIER = {"wipe", "traffic", "hints", "single"}
Case = tuple[str, Setup]


def parse_arguments() -> argparse.Namespace:
    epilog = "parts:\n" + "\n".join(f"  {name:9}{part.__doc__}" for name, part in PARTS.items())
    parser = argparse.ArgumentParser(description=__doc__, epilog=epilog, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", type=Path, help="the folder of replica and kvctl")
    parser.add_argument("--earlier", type=Path, help="the folder of a build without data centres to compare with")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS)[1:], metavar="PART", help="default: all but cut")
    parser.add_argument("--rtt", nargs="+", type=int, default=[250, 80], metavar="MS", help="round trips (default: 250 80)")
    parser.add_argument("--scale", type=float, default=1, help="a factor for data and load (default: 1)")
    parser.add_argument("--cut-seconds", type=float, default=600, help="default: 600")
    parser.add_argument("--jobs", type=int, default=8, help="clusters that run at the same time (default: 8)")
    args = parser.parse_args()
    if min(*args.rtt, args.scale, args.jobs) <= 0:
        parser.error("--rtt, --scale and --jobs must be positive")
    if args.cut_seconds < 30:
        parser.error("--cut-seconds must be at least 30, so that anti-entropy notices the cut")
    return args


def measure(case: Case) -> list[Figure | Errors]:
    (name, setup), began = case, time.monotonic()
    title = f"{name} of {setup.binaries} at {setup.round_trip * 1e3:.0f} ms"
    rows: list[Figure | Errors] = []
    try:
        rows.extend(PARTS[name](setup))
    except (Failure, OSError) as failure:
        print(f"{title}: {failure}", file=sys.stderr)
        rows.append(Errors(f"{name}: runs that could not finish", 1, 1))
    print(f"{title} took {time.monotonic() - began:.0f} s", file=sys.stderr)
    return rows


def measure_all(cases: list[Case], jobs: int) -> dict[Case, list[Figure | Errors]]:
    # In these, the earlier build mostly waits for the link, so they need no quiet machine and hardly disturb the others.
    waiting = [(name, setup) for name, setup in cases if setup.is_earlier and name in ["wipe", "hints"]]
    with ThreadPoolExecutor(jobs) as pool:
        futures = {case: pool.submit(measure, case) for case in cases if case in waiting or case[0] not in ALONE}
        wait(future for case, future in futures.items() if case not in waiting)
        alone = {case: measure(case) for case in cases if case not in futures}
    return alone | {case: future.result() for case, future in futures.items()}


def cells(row: Figure | Errors, earlier: list[Figure | Errors]) -> list[str]:
    if isinstance(row, Errors):
        return [f"{row.count} of {row.total:,}", "", "", "0, **failed**" if row.count else "0"]
    same = (other.value for other in earlier if isinstance(other, Figure) and other.label == row.label)
    reference = row.reference or next(same, None)
    if not reference:
        return [f"{row.value:.4g}", "", "", "not compared"]
    ratio = row.value / reference
    aim = "" if row.aim is None else f"≤ {row.aim:.3g}" + (", **missed**" if ratio > row.aim else "")
    return [f"{row.value:.4g}", f"{reference:.4g}", f"{ratio:.2f}", aim]


def main() -> int:
    args = parse_arguments()
    cases: list[Case] = []
    earlier: dict[Case, Case] = {}
    for name in filter(args.parts.__contains__, PARTS):
        for rtt in [0] if name == "single" else args.rtt:
            setup = Setup(args.binaries.resolve(), rtt / 1e3, args.scale, args.cut_seconds)
            if args.earlier and name in COMPARED_WITH_EARLIER:
                earlier[name, setup] = name, replace(setup, binaries=args.earlier.resolve(), is_earlier=True)
                cases.append(earlier[name, setup])
            cases.append((name, setup))
    results = measure_all(cases, args.jobs)
    print("| | round trip | measured | reference | ratio | aim |\n|---|---|---|---|---|---|")
    has_failed = False
    for case, rows in results.items():
        _, setup = case
        for row in rows:
            is_failure = isinstance(row, Errors) and row.count > 0
            has_failed |= is_failure
            if is_failure or not setup.is_earlier:
                label = row.label + (" (earlier build)" if setup.is_earlier else "")
                figures = cells(row, results[earlier[case]] if case in earlier else [])
                print("|", " | ".join([label, f"{setup.round_trip * 1e3:.0f} ms", *figures]), "|")
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
