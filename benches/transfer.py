#!/usr/bin/env python3
"""Measures `kvctl import` and `kvctl export`, beside `redis-cli --pipe`. Needs GNU time."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from bursts import Options, print_table, run
from servers import Failure, Quorate, Server, encode


def timed(keys: int, label: str, source: Path, *command: object) -> list[str]:
    with source.open("rb") as stdin:
        words = ["time", "-f", "%e %M %U %S", *map(str, command)]
        ended = subprocess.run(words, stdin=stdin, capture_output=True, text=True)
    if ended.returncode:
        raise Failure(f"{label} failed: {ended.stderr[-500:]}")
    seconds, kib, user, system = map(float, ended.stderr.splitlines()[-1].split())
    return [f"`{label}`", f"{keys / seconds:,.0f}", f"{kib * 1024 / 1e6:.0f}", f"{(user + system) * 1e6 / keys:.2f}"]


def files(options: Options, stack: ExitStack) -> None:
    """loads the same keys into empty clusters, and exports them"""
    folder, keys = Server(stack, "files").folder, options.keys
    lines, commands, exported = folder / "keys.jsonl", folder / "keys.resp", folder / "exported.jsonl"
    with lines.open("w") as text, commands.open("wb") as binary:
        for number in range(keys):
            text.write(f'{{"key":"key:{number:012}","value":"{number:0100}"}}\n')
            binary.write(encode(["SET", f"key:{number:012}", f"{number:0100}"]))

    def rows() -> Iterator[list[str]]:
        for _ in range(options.rounds):
            with ExitStack() as nodes:
                server = Quorate(nodes, "Quorate", options.binaries, options.nodes)
                yield timed(keys, "redis-cli --pipe", commands, "redis-cli", "--pipe", "-p", server.port)
            with ExitStack() as nodes:
                server = Quorate(nodes, "Quorate", options.binaries, options.nodes)
                yield timed(keys, "kvctl import", lines, *server.kvctl, "import", lines)
                yield timed(keys, "kvctl export", lines, *server.kvctl, "export", exported)
            if exported.stat().st_size != lines.stat().st_size:
                raise Failure("the export differs from what was imported")
            exported.unlink()

    print_table(f"{keys:,} keys", ["", "keys/s", "the client's MB", "its µs per key"], rows())


if __name__ == "__main__":
    run(__doc__, [files], keys=1_000_000, nodes=1, rounds=3)
