#!/usr/bin/env python3
"""Measures nodes in network namespaces with long links between them. Needs root, /dev/net/tun and `ip`.

--rtt has the round trips in ms, and --scale is a factor for data and load. A part fails if a client saw something wrong.
The part `cut` runs only if it is named. It needs --cut-seconds of at least 30, so that anti-entropy notices the cut.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack

from bursts import Options, Part, print_table, run
from datacenters import parts
from datacenters.nodes import Setup
from servers import Failure


def part_of(measure: Callable[[Setup], parts.Rows]) -> Part:
    def rows(options: Options) -> Iterator[list[str]]:
        for rtt in options.rtt:
            for row in measure(Setup(options.binaries, float(rtt) / 1e3, options.scale, options.cut_seconds)):
                if isinstance(row, parts.Figure):
                    compared = [f"{row.reference:.4g}", f"{row.value / row.reference:.2f}"] if row.reference else ["", ""]
                    yield [row.label, rtt, f"{row.value:.4g}", *compared]
                elif row.count:
                    raise Failure(f"{row.label}: {row.count} of {row.total:,}")
                else:
                    yield [row.label, rtt, f"0 of {row.total:,}", "", ""]

    def part(options: Options, _: ExitStack) -> None:
        print_table(str(measure.__doc__), ["", "round trip in ms", "measured", "reference", "ratio"], rows(options))

    part.__name__, part.__doc__ = measure.__name__, measure.__doc__
    return part


if __name__ == "__main__":
    measurements = [parts.local, parts.traffic, parts.add, parts.hints, parts.lag, parts.counter, parts.wipe, parts.repair]
    run(__doc__, [*map(part_of, measurements), part_of(parts.cut)], -1, rtt=["250"], scale=1.0, cut_seconds=600.0)
