#!/usr/bin/env python3
"""Compares the processor time of two builds, that of checkpoints and merges between the bursts included.

Rates on a shared machine vary too much to show a few percent. --earlier is the folder of the other build. --settings are lines
of cluster.toml for this build alone, such as a limit of memory to compare cold keys with resident ones.
"""

import json
import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from bursts import VALUE, Bursts, Options, in_turn, measure, print_table, run, with_ratios
from servers import Failure, Quorate


def start(options: Options, stack: ExitStack) -> list[Quorate]:
    if not options.earlier:
        raise Failure("--earlier is missing")
    builds = [("earlier build", options.earlier, ""), ("this build", options.binaries, "\n".join(options.settings))]
    return [Quorate(stack, name, binaries, options.nodes, settings) for name, binaries, settings in builds]


def print_costs(title: str, results: list[Bursts]) -> None:
    rates, costs = with_ratios([it.rate() for it in results], 0), with_ratios([it.processor_us() for it in results], 2)
    print_table(title, ["", "earlier build", "this build (ratio)"], [["requests/s", *rates], ["µs/request", *costs]])


def uniform(options: Options, stack: ExitStack) -> None:
    """each of --loads, which is a command and the length of its pipeline"""
    servers = start(options, stack)
    for server in servers:
        server.fill("key", [VALUE] * options.keys)
        # These keys have promises, which other writes must not pay for.
        with server.connect() as connection:
            connection.require(("INCR", f"counter:{number}") for number in range(100))
    for load in options.loads:
        print_costs(load, measure(options, servers, load, options.keys))


def zipfian(options: Options, stack: ExitStack) -> None:
    """gets and puts through all nodes, where puts of hot keys meet and some need a second phase"""
    bench = f"-o json bench --preset a --keys {options.keys} --duration {options.seconds * 1000:.0f}ms"
    results, nodes = {server: Bursts() for server in start(options, stack)}, range(options.nodes)
    for server, bursts in results.items():
        server.steer(f"{bench} --keep")
        bursts.processor_seconds = -server.processor_seconds()
    for server in in_turn(options, list(results)):
        # One client for each node: a client that may choose sends all puts of a key to the same node.
        lines = [f"{bench} --no-load --coordinator n{node} --seed {random.getrandbits(16)}" for node in nodes]
        with ThreadPoolExecutor(len(lines)) as pool:
            totals = [op for text in pool.map(server.steer, lines) for op in json.loads(text)["ops"] if op["op"] == "all"]
        results[server].rates.append(sum(op["per_second"] for op in totals))
        results[server].requests += sum(op["count"] for op in totals)
    for server, bursts in results.items():
        bursts.processor_seconds += server.processor_seconds()
    print_costs("Half gets and half puts", list(results.values()))
    counts = [f"{server.metric(f'writes_{name}_total', nodes):,.0f}" for name in ("written", "restamped", "as_changes")]
    print_table("The puts of this build", ["written", "got a new version", "needed a round"], [counts])


if __name__ == "__main__":
    run(__doc__, [uniform, zipfian], loads=["GET:16", "SET:16", "INCR:16"], earlier=None, settings=[], nodes=3, keys=20_000, rounds=24, seconds=1.0)
