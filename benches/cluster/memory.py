#!/usr/bin/env python3
"""Measures nodes that have --multiple times as much data as their budget of --mib, with a cold page cache.

It fails if a request fails or a value is wrong; no figure decides that. --kinds chooses the keyspaces of the part `steps`.
The part `kvrocks` looks for that program in PATH. TMPDIR must be on a disk, with room for 100 budgets at the default multiple.
"""

import itertools
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from threading import Event
from typing import TypeVar

from bursts import Options, in_turn, print_table, run
from documents import BLOCK, Documents, DocumentsWithSiblings, Work, key_of
from servers import Connection, Failure, Peer, Quorate, Server, encode, output_of

KINDS = {"ordinary": "", "siblings": 'conflict = "siblings"', "serial": "serial = true"}
VALUE_BYTES_MIN = 200
VALUE_BYTES_MAX = 1_000_000
# A budget of 128 MiB allows values of 1 MiB, and three quarters of that in a serial keyspace.
SERIAL_VALUE_BYTES_MAX = 780_000
# A process is idle while it takes less than this share of a core.
IDLE_SHARE = 0.08
# The time that an idle node gets to return what it has above its budget.
RELEASE_SECONDS = 5
REPORT_SECONDS = 0.05
# The size of the hot set, as a share of the budget.
HOT_SHARE = 0.1
# How often each node is asked for the hot set before its reads from disk are counted.
WARMING_READS = 2
COLD_KEYS_MAX = 200
REPLACED = 2
# So many clients of one node each ask for a large value at the same moment.
READERS = 1000
FIT_VALUE_BYTES = 1000
FIT_BATCH_KEYS = 1000
PEER_VALUE_BYTES = 4000
PEER_BURST_KEYS = 4000

Client = TypeVar("Client")


class Overdue(Exception):
    """This is no `Failure`, because `wait_for` would ignore that and go on waiting."""


@contextmanager
def time_limit(options: Options) -> Iterator[None]:
    def interrupt(*_: object) -> None:
        raise Overdue

    signal.signal(signal.SIGALRM, interrupt)
    signal.alarm(options.step_seconds_max)
    try:
        yield
    except Overdue:
        raise Failure(f"it has not ended within {options.step_seconds_max} s (--step-seconds-max)") from None
    finally:
        signal.alarm(0)


def start_cluster(options: Options, stack: ExitStack, nodes: int, kind: str) -> Quorate:
    """The longer deadline keeps a busy machine from failing the run, and the faster moves shorten it."""
    if (system := output_of("stat", "--file-system", "--format=%T", tempfile.gettempdir()).strip()) in ("tmpfs", "ramfs"):
        raise Failure(f"{tempfile.gettempdir()} is a {system}; set TMPDIR to a folder on a disk")
    settings = f'{KINDS[kind]}\n[server]\nshards = 1\n[limits]\nmemory_bytes_max = "{options.mib}MiB"\nrequest_deadline = "10s"\n'
    cluster = Quorate(stack, "Quorate", options.binaries, nodes, settings + '[repair]\nbackground_bytes_per_second = "128MiB"')
    wait_until_complete(cluster)
    return cluster


def wait_until_complete(cluster: Quorate) -> None:
    def is_complete() -> bool:
        lacking = (cluster.metric(name, cluster.nodes) for name in ("store_partitions_loading", "partitions_behind"))
        return not any(lacking) and cluster.is_healthy()

    cluster.wait_until("the health", is_complete, every=0.3)


def wait_until_idle(server: Server) -> None:
    def is_idle() -> bool:
        before = server.processor_seconds()
        time.sleep(1)
        return server.processor_seconds() - before < IDLE_SHARE * len(server.processes)

    server.wait_until("the end of the background work", is_idle, every=0)


def drop_page_cache(server: Server) -> None:
    """Linux drops only what is synced, which all data files are."""
    for folder, _, names in os.walk(server.folder):
        for name in names:
            with suppress(FileNotFoundError), open(Path(folder, name), "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def draw_sizes(total: float, largest: int) -> list[int]:
    """Most values are small, and most bytes are in large ones. Each run has the same sizes."""
    chance = random.Random(0)
    sizes = [VALUE_BYTES_MIN, largest]
    while total > 0:
        sizes.append(round(VALUE_BYTES_MIN * (largest / VALUE_BYTES_MIN) ** (chance.random() ** 2)))
        total -= sizes[-1]
    return sizes


def send_http_get(client: HTTPConnection, key: str) -> None:
    client.request("GET", f"/api/v1/store/{key}", headers={"Accept": "application/octet-stream"})


def receive_http_value(client: HTTPConnection, key: str) -> bytes:
    """Repeats a request that is refused as overloaded. A closed connection is a failure."""
    while True:
        response = client.getresponse()
        body = response.read()
        if response.will_close or response.status not in (HTTPStatus.OK, HTTPStatus.TOO_MANY_REQUESTS):
            raise Failure(f"GET {key} has the status {response.status}, or closes its connection: {body[:200]!r}")
        if response.status == HTTPStatus.OK:
            return body
        time.sleep(float(response.getheader("Retry-After", "1")))
        send_http_get(client, key)


class Steps:
    """Three nodes with one keyspace, and what happens to them."""

    def __init__(self, options: Options, stack: ExitStack, kind: str) -> None:
        self.kind = kind
        self.budget = options.mib << 20
        self.cluster = start_cluster(options, stack, 3, kind)
        sizes = draw_sizes(options.multiple * self.budget, SERIAL_VALUE_BYTES_MAX if kind == "serial" else VALUE_BYTES_MAX)
        self.documents = (DocumentsWithSiblings if kind == "siblings" else Documents)(self.cluster, self.cluster.ports, sizes)
        self.hot = set[int]()
        room = HOT_SHARE * self.budget
        for number, size in enumerate(sizes):
            if size <= room:
                self.hot.add(number)
                room -= size

    def in_order(self) -> dict[str, Callable[[], object]]:
        return {
            "load": lambda: self.send_share(self.documents.write, 1),
            "reads": lambda: self.send_share(self.documents.read, 1),
            "overwrites": lambda: self.send_share(self.documents.overwrite, 0.5),
            "restart": self.restart,
            "export": self.export,
            "backup": self.back_up,
            "replaced disk": self.replace_disk,
            "join": self.cluster.add_node,
            "reads again": lambda: self.send_share(self.documents.read, 1),
            f"{READERS:,} Redis readers": self.read_together_by_redis,
            f"{READERS:,} HTTP readers": self.read_together_by_http,
        }

    def send_share(self, work: Work, share: float) -> None:
        numbers = self.documents.numbers
        self.documents.send(work, random.sample(numbers, round(share * len(numbers))))

    def restart(self) -> None:
        for node in range(3):
            self.cluster.stop_node(node)
        drop_page_cache(self.cluster)
        for node in range(3):
            self.cluster.start_node(node)
        wait_until_complete(self.cluster)

    def export(self) -> None:
        words = [str(word) for word in (*self.cluster.kvctl, "export", "-", "--timeout", "1m")]
        with subprocess.Popen(words, bufsize=1 << 20, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:

            def lines() -> Iterator[bytes]:
                yield from (line for line in process.stdout or () if line.endswith(b"\n"))
                errors = process.communicate()[1]
                if process.returncode:
                    raise Failure(f"kvctl export has exited with {process.returncode}: {errors.decode()[-500:]}")

            try:
                self.documents.check_export(lines())
            finally:
                process.kill()

    def back_up(self) -> None:
        folder = self.cluster.folder / "backup"
        output_of(*self.cluster.kvctl, "backup", "--to", folder, timeout=None)
        output_of(*self.cluster.kvctl, "restore", "--from", folder, "--dry-run", timeout=None)
        shutil.rmtree(folder)

    def replace_disk(self) -> None:
        self.cluster.nodes[REPLACED].kill()
        self.cluster.stop_node(REPLACED)
        shutil.rmtree(self.cluster.folder / f"n{REPLACED}")
        self.cluster.start_node(REPLACED)
        wait_until_complete(self.cluster)
        self.cluster.steer("repair --now")

    def read_together_by_redis(self) -> None:
        def send(client: Connection, key: str) -> None:
            client.socket.sendall(encode(["GET", key]))

        with ExitStack() as stack:
            clients = [stack.enter_context(self.cluster.connect()) for _ in range(READERS)]
            self.read_together(clients, send, lambda client, _: client.reply() or b"")

    def read_together_by_http(self) -> None:
        with ExitStack() as stack:
            clients = [stack.enter_context(self.cluster.connect_http()) for _ in range(READERS)]
            for client in clients:
                client.connect()
            self.read_together(clients, send_http_get, receive_http_value)

    def read_together(self, clients: Sequence[Client], send: Callable[[Client, str], None], receive: Callable[[Client, str], bytes]) -> None:
        """Each client asks for one of the largest values. It reads the reply in a thread of its own, so it waits for no other client."""
        documents = self.documents
        single = [number for number in documents.numbers if len(documents.offsets[number]) == 1]
        largest = max(documents.sizes[number] for number in single)
        reads = list(zip(clients, itertools.cycle(number for number in single if documents.sizes[number] >= largest / 2)))
        are_sent = Event()

        def check(client: Client, number: int) -> None:
            are_sent.wait()
            documents.check(number, [receive(client, key_of(number))])

        threads = ThreadPoolExecutor(len(reads))
        try:
            checks = [threads.submit(check, client, number) for client, number in reads]
            for client, number in reads:
                send(client, key_of(number))
            are_sent.set()
            for ended in checks:
                ended.result()
        finally:
            are_sent.set()
            # After a failure, the other threads end with their connections.
            threads.shutdown(wait=False)

    def idle_bytes(self) -> int:
        wait_until_idle(self.cluster)
        deadline = time.monotonic() + RELEASE_SECONDS
        while (most := max(self.cluster.resident_bytes())) > self.budget and time.monotonic() < deadline:
            time.sleep(0.2)
        return most

    def misses(self) -> float:
        """A shard reports its figures when it next runs, at most once in `REPORT_SECONDS`."""
        time.sleep(2 * REPORT_SECONDS)
        for port in self.cluster.ports:
            with self.cluster.connect(port) as connection:
                connection.require([["PING"]])
        return self.cluster.metric("store_cache_misses_total", self.cluster.nodes)

    def disk_reads(self, work: Work, numbers: Sequence[int], ports: Sequence[int] = ()) -> float:
        """The values that all nodes together read from disk, for each request."""
        before = self.misses()
        self.documents.send(work, numbers, ports)
        return (self.misses() - before) / len(numbers)

    def hot_disk_reads(self) -> float:
        hot = list(self.hot)
        ports = self.cluster.ports
        for port in ports * WARMING_READS:
            self.documents.send(self.documents.read, hot, [port])
        return sum(self.disk_reads(self.documents.read, hot, [port]) for port in ports) / len(ports)

    def cold_commands(self) -> dict[str, Work]:
        """`GET` shows how many of such keys are really on disk."""
        documents = self.documents
        questions = {"EXISTS": documents.exists, "TTL": documents.ttl, "DEL": documents.delete}
        return {"GET": documents.read, **(questions if self.kind == "ordinary" else {})}

    def cold_disk_reads(self, work: Work) -> float:
        cold = [number for number, offsets in enumerate(self.documents.offsets) if offsets and number not in self.hot]
        return self.disk_reads(work, random.sample(cold, min(COLD_KEYS_MAX, len(cold) // 50 + 1)))

    def measure(self, step: Callable[[], object]) -> list[str]:
        drop_page_cache(self.cluster)
        for process in self.cluster.processes:
            # This resets VmHWM.
            Path(f"/proc/{process.pid}/clear_refs").write_text("5")
        began = time.monotonic()
        step()
        seconds = time.monotonic() - began
        idle = self.idle_bytes()
        drop_page_cache(self.cluster)
        hot = self.hot_disk_reads()
        cold = [f"{self.cold_disk_reads(work):.2f}" for work in self.cold_commands().values()]
        peak = max(idle, *self.cluster.resident_bytes("VmHWM"))
        return [f"{seconds:.0f}", f"{idle / self.budget:.2f}", f"{peak / self.budget:.2f}", f"{hot:.1%}", *cold]

    def rows(self, options: Options) -> Iterator[list[str]]:
        for name, step in self.in_order().items():
            try:
                with time_limit(options):
                    cells = self.measure(step)
            except (Failure, OSError, HTTPException, subprocess.TimeoutExpired) as error:
                yield [name, "FAILED"]
                log = (self.cluster.folder / "log").read_text(errors="replace").splitlines()
                codes = [process.poll() for process in self.cluster.processes]
                warnings = [line for line in log if " INFO " not in line][-5:]
                print(f"\nThe exit codes of the nodes are {codes}. Their last warnings:", *warnings, sep="\n", file=sys.stderr)
                raise Failure(f'the step "{name}" has failed: {error}') from error
            yield [name, *cells]


def print_steps(options: Options, stack: ExitStack, kind: str) -> None:
    with time_limit(options):
        nodes = Steps(options, stack, kind)
    sizes = nodes.documents.sizes
    title = f"Keyspace: {kind}; {len(sizes):,} values of {min(sizes)} to {max(sizes):,} bytes"
    title += f", {sum(sizes) / 2**20:,.0f} MiB in all, on nodes with a budget of {options.mib} MiB"
    head = ["step", "seconds", "idle memory, budgets", "peak memory, budgets", "hot reads from disk"]
    print_table(title, [*head, *(f"disk reads per cold {name}" for name in nodes.cold_commands())], nodes.rows(options))


def steps(options: Options, _: ExitStack) -> None:
    """the memory and the reads from disk of three nodes after each step, such as a load or a join, for each of --kinds"""
    if not options.kinds or set(options.kinds) - set(KINDS):
        raise Failure(f"--kinds takes some of: {' '.join(KINDS)}")
    if options.multiple < 2 * HOT_SHARE:
        raise Failure(f"--multiple must be at least {2 * HOT_SHARE}, so that there are keys beside the hot set")
    failed = []
    for kind in options.kinds:
        try:
            with ExitStack() as stack:
                print_steps(options, stack, kind)
        except Failure as error:
            print(f"\nFAILED: {kind}: {error}", file=sys.stderr, flush=True)
            failed.append(kind)
    if failed:
        raise Failure(f"these kinds have failed: {' '.join(failed)}")


def keys_that_fit(node: Quorate) -> int:
    """Writes until the node refuses a whole batch of new keys even after its background work. Then it reads a key of each batch."""

    def value_of(number: int) -> bytes:
        offset = number * FIT_VALUE_BYTES % (len(BLOCK) - FIT_VALUE_BYTES)
        return BLOCK[offset : offset + FIT_VALUE_BYTES]

    stored: list[int] = []
    first = 0
    was_refused = False
    with node.connect() as connection:
        while True:
            batch = range(first, first + FIT_BATCH_KEYS)
            first = batch.stop
            before = len(stored)
            for number, reply in zip(batch, connection.pipeline(["SET", key_of(number), value_of(number)] for number in batch)):
                if not isinstance(reply, Failure):
                    stored.append(number)
                elif not str(reply).startswith("OOM "):
                    raise reply
            if len(stored) == before and was_refused:
                break
            if was_refused := len(stored) == before:
                wait_until_idle(node)
        sample = stored[::FIT_BATCH_KEYS]
        if not stored or connection.require(["GET", key_of(number)] for number in sample) != list(map(value_of, sample)):
            raise Failure("the full node has no keys, or returns wrong values")
    return len(stored)


def fit(options: Options, _: ExitStack) -> None:
    """how many keys with values of 1 KB one node takes, without siblings and with them"""

    def rows() -> Iterator[list[str]]:
        counts = []
        for kind in ("ordinary", "siblings"):
            with ExitStack() as stack, time_limit(options):
                counts.append(keys_that_fit(start_cluster(options, stack, 1, kind)))
            yield [kind, f"{counts[-1]:,}", f"{counts[-1] / counts[0]:.2f}"]

    title = f"Keys of {len(key_of(0))} bytes with values of 1 KB that fit into one node with {options.mib} MiB"
    print_table(title, ["keyspace", "keys", "ratio"], rows())


def cold_microseconds(options: Options, stores: Sequence[Documents], work: Callable[[Documents], Work]) -> list[float]:
    """The processor time of each server for one request. Each burst begins with an empty page cache."""
    seconds = dict.fromkeys(stores, 0.0)
    keys = min(PEER_BURST_KEYS, len(stores[0].numbers) // 10)
    for documents in in_turn(options, stores):
        drop_page_cache(documents.server)
        before = documents.server.processor_seconds()
        documents.send(work(documents), random.sample(documents.numbers, keys))
        seconds[documents] += documents.server.processor_seconds() - before
    return [total / (options.rounds * keys) * 1e6 for total in seconds.values()]


def kvrocks(options: Options, stack: ExitStack) -> None:
    """the processor time of GET and EXISTS of cold keys on one node, beside Kvrocks with the same memory"""
    if not shutil.which("kvrocks"):
        raise Failure("kvrocks is not in PATH; conda-forge has a package of that name")
    # Kvrocks has no limit for its process. Its cache and its two write buffers together get the budget.
    settings = f"rocksdb.block_cache_size {options.mib * 3 // 4}\nrocksdb.write_buffer_size {options.mib // 8}\nrocksdb.max_write_buffer_number 2"
    servers = [start_cluster(options, stack, 1, "ordinary"), Peer(stack, "Kvrocks", "kvrocks", settings)]
    sizes = [PEER_VALUE_BYTES] * round(options.multiple * (options.mib << 20) / PEER_VALUE_BYTES)
    stores = [Documents(server, [server.port], sizes) for server in servers]
    for documents in stores:
        with time_limit(options):
            documents.send(documents.write_together, documents.numbers)
            wait_until_idle(documents.server)

    def row(name: str, figures: Sequence[float]) -> list[str]:
        return [name, *(f"{figure:.1f}" for figure in figures), f"{figures[0] / figures[1]:.2f}"]

    def rows() -> Iterator[list[str]]:
        with time_limit(options):
            yield row("cold GET, µs", cold_microseconds(options, stores, lambda it: it.read))
            yield row("cold EXISTS, µs", cold_microseconds(options, stores, lambda it: it.exists))
        yield row("memory afterwards, MiB", [server.resident_bytes()[0] / 2**20 for server in servers])

    title = f"Processor time of one node with {options.mib} MiB, and {len(sizes):,} values of {PEER_VALUE_BYTES:,} bytes"
    print_table(title, ["", "Quorate", "Kvrocks", "ratio"], rows())


if __name__ == "__main__":
    run(__doc__, [steps, fit, kvrocks], kinds=list(KINDS), mib=128, multiple=10.0, rounds=10, step_seconds_max=600)
