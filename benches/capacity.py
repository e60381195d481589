#!/usr/bin/env python3
"""More data than memory: loads a node, reads from it, kills it, starts it, and lets a second node copy everything.

    benches/capacity.py BINARIES [--records 10000000] [--value-bytes 1024] [--memory-mib 1024] [--dir FOLDER]

Values don't compress, and each one that is read is checked. Needs disk space for three times the data.
"""

import argparse
import os
import random
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

HOST = f"127.{1 + os.getpid() % 250}.21"
BATCH = 500
NOISE = random.Random(1).randbytes(16 << 20)


def key_of(number: int) -> bytes:
    return b"key:%012d" % number


def value_of(number: int, size: int) -> bytes:
    at = number * 2_654_435_761 % (len(NOISE) - size)
    return NOISE[at : at + size]


class Node:
    """A replica process."""

    def __init__(self, args: argparse.Namespace, folder: Path, number: int) -> None:
        self.host, self.peak = f"{HOST}.{number}", 0
        self.config, self.log = folder / f"n{number}.toml", folder / f"n{number}.log"
        self.command = [f"{args.binaries}/replica", "--config", str(self.config), "--node", f"n{number}"]
        seeds = "" if number == 1 else f'seeds = "{HOST}.1:7381"\n'
        keyspace = '[[keyspace]]\nname = "default"\nn = 1\nread = "one"\n' if number == 1 else ""
        self.config.write_text(
            f'[cluster]\nname = "capacity"\n{seeds}[limits]\nmemory_bytes_max = "{args.memory_mib}MiB"\n{keyspace}'
            f'[[node]]\nid = "n{number}"\naddr = "{self.host}:7381"\nresp_addr = "{self.host}:7379"\n'
            f'http_addr = "{self.host}:7380"\n'
        )
        self.process = self.start()

    def start(self) -> "subprocess.Popen[bytes]":
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log)
        return self.process

    def kill(self) -> None:
        if self.process.poll() is None:
            self.peak_mib()
            self.process.kill()
            self.process.wait()

    def peak_mib(self) -> int:
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        self.peak = max(self.peak, int(status.split("VmHWM:")[1].split()[0]) >> 10)
        return self.peak

    def connect(self) -> socket.socket:
        while self.process.poll() is None:
            try:
                return socket.create_connection((self.host, 7379))
            except ConnectionRefusedError:
                time.sleep(0.0005)
        raise SystemExit(f"the node has ended:\n{self.log.read_text()[-2000:]}")

    def metric(self, name: str) -> float:
        with socket.create_connection((self.host, 7380)) as connection:
            connection.sendall(f"GET /metrics HTTP/1.0\r\nHost: {self.host}\r\n\r\n".encode())
            lines = connection.makefile().read().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.split("{")[0].split(" ")[0] == f"quorate_{name}")

    def first_read(self, size: int) -> None:
        """Returns when it has answered a read with the right value."""
        while True:
            try:
                with self.connect() as connection:
                    connection.sendall(b"GET %s\r\n" % key_of(0))
                    replies = connection.makefile("rb")
                    if replies.readline() == b"$%d\r\n" % size and replies.read(size) == value_of(0, size):
                        return
            except ConnectionError:
                pass
            time.sleep(0.0005)

    def exchange(self, commands: Iterable[bytes], expected: Iterable[bytes]) -> None:
        """Sends batches of commands, a few ahead of their replies."""
        connection, ahead = self.connect(), threading.Semaphore(8)

        def send() -> None:
            for batch in commands:
                ahead.acquire()
                connection.sendall(batch)

        threading.Thread(target=send, daemon=True).start()
        replies = connection.makefile("rb")
        for batch in expected:
            for at in range(0, len(batch), 4096):
                if (found := replies.read(len(batch[at : at + 4096]))) != batch[at : at + 4096]:
                    raise SystemExit(f"a wrong reply: {found[max(found.find(b'-'), 0) :][:300]!r}")
            ahead.release()
        connection.close()

    def write(self, numbers: Sequence[int], size: int) -> None:
        form = b"*3\r\n$3\r\nSET\r\n$16\r\n%s\r\n$%d\r\n%s\r\n"
        commands = (b"".join([form % (key_of(n), size, value_of(n, size)) for n in some]) for some in batches(numbers))
        self.exchange(commands, (b"+OK\r\n" * len(some) for some in batches(numbers)))

    def read(self, numbers: Sequence[int], size: int) -> None:
        commands = (b"".join([b"GET %s\r\n" % key_of(n) for n in some]) for some in batches(numbers))
        replies = (b"".join([b"$%d\r\n%s\r\n" % (size, value_of(n, size)) for n in some]) for some in batches(numbers))
        self.exchange(commands, replies)


def batches(numbers: Sequence[int]) -> Iterator[Sequence[int]]:
    return (numbers[at : at + BATCH] for at in range(0, len(numbers), BATCH))


def measure(args: argparse.Namespace, folder: Path, nodes: list[Node]) -> None:
    first, size, begun = nodes[0], args.value_bytes, time.monotonic()
    sample = random.Random(2).choices(range(args.records), k=min(args.records, 300_000))

    def row(step: str, figure: str = "") -> None:
        nonlocal begun
        peaks = ", ".join(str(node.peak_mib()) for node in nodes)
        print(f"| {step} | {time.monotonic() - begun:.3f} s | {peaks} | {figure} |", flush=True)
        begun = time.monotonic()

    def kvctl(line: str) -> None:
        command = [f"{args.binaries}/kvctl", "--config", str(first.config), *line.split()]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)

    print("| step | time | peak resident MiB so far | |\n|---|---|---|---|")
    while "ready" not in first.log.read_text() and first.process.poll() is None:
        time.sleep(0.01)
    first.write(range(args.records), size)
    written = first.metric("store_written_bytes_total") / (args.records * (16 + size))
    row("load", f"{written:.1f} bytes written per byte, {first.metric('store_runs'):.0f} runs")
    first.read(sample, size)
    row(f"read {len(sample):,} random keys", f"{first.metric('store_cache_misses_total'):,.0f} from runs")
    for step, writes in [("SIGKILL after reads", 0), ("SIGKILL at the end of a burst of writes", 100_000)]:
        first.write(sample[:writes], size)
        first.kill()
        begun = time.monotonic()
        first.start()
        first.first_read(size)
        row(f"{step}: start to first read")
        while first.metric("store_partitions_loading"):
            time.sleep(0.05)
        row("then, until all partitions are loaded", f"{first.metric('store_keys'):,.0f} keys")
    nodes.append(second := Node(args, folder, 2))
    while "ready" not in second.log.read_text() and second.process.poll() is None:
        time.sleep(0.01)
    kvctl("topology wait")
    row("a second node joins, and takes half")
    kvctl("keyspace alter default -n 2")
    kvctl("topology wait")
    row("both copy the other half", f"{second.metric('store_keys'):,.0f} keys on the second")
    kvctl("repair --now")
    second.read(sample, size)
    row("repair, and the same reads through the second node")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries")
    parser.add_argument("--records", type=int, default=10_000_000)
    parser.add_argument("--value-bytes", type=int, default=1024)
    parser.add_argument("--memory-mib", type=int, default=1024)
    parser.add_argument("--dir")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=args.dir) as folder:
        nodes = [Node(args, Path(folder), 1)]
        try:
            measure(args, Path(folder), nodes)
        finally:
            for node in nodes:
                node.kill()
                print(*(line for line in node.log.read_text().splitlines() if " ERROR " in line), sep="\n", end="")


if __name__ == "__main__":
    main()
