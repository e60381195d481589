#!/usr/bin/env python3
"""Measures the processor time that viewers of the dashboard cost an idle cluster."""

import time
from contextlib import ExitStack

from bursts import Options, print_table, run
from servers import Quorate, Server, fetch, free_port, processor_seconds


def viewers(options: Options, stack: ExitStack) -> None:
    """none, ten at a node, and ten at `kvctl dashboard`; each asks once a second"""
    cluster, kvctl, port = Quorate(stack, "Quorate", options.binaries, options.nodes), Server(stack, "kvctl"), free_port()
    kvctl.start(*cluster.kvctl, "dashboard", "--port", port)
    kvctl.wait_until("equal copies", lambda: '"equal":true' in fetch(port, "/api/v1/view"))

    def used() -> list[float]:
        return [processor_seconds(cluster.nodes[0]), cluster.processor_seconds() / options.nodes, kvctl.processor_seconds()]

    def row(label: str, port: int | None) -> list[str]:
        began, before = time.monotonic(), used()
        for request in range(10 * options.seconds):
            if port:
                fetch(port, f"/api/v1/view?after={1 + request // 10}")
            time.sleep(max(0, began + (request + 1) / 10 - time.monotonic()))
        return [label, *(f"{(now - then) * 100 / options.seconds:.2f}" for now, then in zip(used(), before))]

    cases = [("none", None), ("10 at the first node", cluster.http_ports[0]), ("10 at kvctl", port)]
    print_table("Percent of one core", ["viewers", "first node", "average node", "kvctl"], (row(*case) for case in cases))


if __name__ == "__main__":
    run(__doc__, [viewers], nodes=4, seconds=30)
