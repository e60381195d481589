"""Replica processes in regions, and Redis clients beside them."""

import http.client
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path

from network import Network, entered

REGIONS = ["eu", "us", "asia"]
Command = Sequence[str | bytes]


class Failure(Exception):
    """An error reply, or something else that a measurement can't go on with."""


Reply = bytes | Failure | None


@dataclass(frozen=True)
class Setup:
    binaries: Path
    round_trip: float
    scale: float
    cut_seconds: float
    # An earlier build knows no data centres. Its regions are zones, and TWO takes the place of LOCAL_QUORUM.
    is_earlier: bool = False

    def scaled(self, count: int) -> int:
        return max(1, round(count * self.scale))


def wait_for(what: str, condition: Callable[[], object], seconds: float = 600, every: float = 0.2) -> None:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with suppress(ConnectionError):
            if condition():
                return
        time.sleep(every)
    raise Failure(f"waited {seconds} s in vain for {what}")


class Client:
    """A Redis connection. It never retries, so every failure is seen."""

    def __init__(self, connection: socket.socket) -> None:
        self.connection, self.replies = connection, connection.makefile("rb")

    def call(self, *command: str | bytes) -> Reply:
        return self.pipeline([command])[0]

    def pipeline(self, commands: Iterable[Command]) -> list[Reply]:
        replies: list[Reply] = []
        remaining = iter(commands)
        while batch := list(islice(remaining, 200)):
            self.connection.sendall(b"".join(map(encode, batch)))
            replies += [self.read() for _ in batch]
        return replies

    def require(self, commands: Iterable[Command]) -> None:
        for reply in self.pipeline(commands):
            if isinstance(reply, Failure):
                raise reply

    def read(self) -> Reply:
        line = self.replies.readline()
        kind, text = line[:1], line[1:-2]
        if not line:
            raise ConnectionError("the node has closed the connection")
        if kind == b"$":
            return None if text == b"-1" else self.replies.read(int(text) + 2)[:-2]
        return Failure(text.decode()) if kind == b"-" else text


def encode(command: Command) -> bytes:
    words = [word.encode() if isinstance(word, str) else word for word in command]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


class Node:
    def __init__(self, cluster: "Cluster", region: int, number: int) -> None:
        self.cluster, self.region, self.namespace = cluster, REGIONS[region], cluster.network.namespaces[region]
        self.name, self.host = f"{self.region}{number}", f"127.28.{region}.{number}"

    def start(self, *flags: str) -> None:
        folder = self.cluster.folder
        command = [f"{self.cluster.setup.binaries}/replica", "--config", "cluster.toml", "--node", self.name, *flags]
        with entered(self.namespace), (folder / f"{self.name}.log").open("ab") as log:
            self.process = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log)
        self.cluster.cleanup.callback(self.kill)

    def join(self, seed: "Node") -> None:
        addresses = [f"--addr={self.host}:7381", f"--resp-addr={self.host}:7379", f"--http-addr={self.host}:7380"]
        self.start("--join", f"{seed.host}:7381", "--datacenter", self.region, *addresses)
        self.cluster.nodes.append(self)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def wipe(self) -> None:
        self.kill()
        shutil.rmtree(self.cluster.folder / "data" / self.name)

    def connect(self, port: int) -> socket.socket:
        if self.process.poll() is not None:
            raise Failure(f"{self.name} has ended: {(self.cluster.folder / f'{self.name}.log').read_text()[-1000:]}")
        with entered(self.namespace):
            return socket.create_connection((self.host, port), timeout=60)

    def client(self, level: str | None = None) -> Client:
        client = Client(self.connect(7379))
        if level:
            client.require([("KV.CONSISTENCY", "READ", level, "WRITE", level)])
        return client

    def metric(self, name: str) -> float:
        """The sum over all labels."""
        connection = http.client.HTTPConnection(self.host)
        with self.connect(7380) as connection.sock:
            connection.request("GET", "/metrics")
            lines = connection.getresponse().read().decode().splitlines()
        values = [float(line.split()[-1]) for line in lines if line.startswith((f"quorate_{name} ", f"quorate_{name}{{"))]
        if not values:
            raise ConnectionError(f"{self.name} does not report quorate_{name}")
        return sum(values)

    def processor_seconds(self) -> float:
        threads = Path(f"/proc/{self.process.pid}/task").glob("*/schedstat")
        return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9

    def kvctl(self, arguments: str) -> "subprocess.CompletedProcess[str]":
        command = [f"{self.cluster.setup.binaries}/kvctl", "--endpoints", f"{self.host}:7381", *arguments.split()]
        with entered(self.namespace):
            return subprocess.run(command, capture_output=True, text=True, check=False)

    def require(self, arguments: str) -> None:
        if (result := self.kvctl(arguments)).returncode != 0:
            raise Failure(f"kvctl {arguments}: {result.stdout}{result.stderr}")


class Cluster:
    """So many nodes in each region. Every node has a copy of every key."""

    def __init__(self, setup: Setup, sizes: Sequence[int], cleanup: ExitStack) -> None:
        self.setup, self.sizes, self.cleanup = setup, sizes, cleanup
        self.folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="quorate-datacenters-")))
        self.network = Network(len(sizes), setup.round_trip)
        cleanup.callback(self.network.close)
        self.nodes = [Node(self, region, 1 + number) for region, size in enumerate(sizes) for number in range(size)]

    def configuration(self, keyspaces: Sequence[str]) -> str:
        text = '[cluster]\nname = "regions"\n[server]\nshards = 1\n[wal]\nsync = "os"\nsegment_bytes = "16MiB"\n'
        has_datacenters = len(self.sizes) > 1 and not self.setup.is_earlier
        for node in self.nodes:
            text += f'[[node]]\nid = "{node.name}"\n{"datacenter" if has_datacenters else "zone"} = "{node.region}"\n'
            text += f'addr = "{node.host}:7381"\nresp_addr = "{node.host}:7379"\nhttp_addr = "{node.host}:7380"\n'
        placement, level = f"n = {len(self.nodes)}", "TWO" if self.sizes[0] > 1 else "ONE"
        if has_datacenters:
            copies = ", ".join(f"{region} = {size}" for region, size in zip(REGIONS, self.sizes) if size)
            placement, level = f"copies = {{ {copies} }}", "LOCAL_QUORUM"
            # Of two data centres, neither has a majority.
            placement += '\nhome = "eu"' if len(self.sizes) == 2 and all(self.sizes) else ""
        for name in keyspaces:
            text += f'[[keyspace]]\nname = "{name}"\n{placement}\nread = "{level}"\nwrite = "{level}"\n'
        return text

    def wait_until_linked(self) -> None:
        def is_linked(node: Node) -> bool:
            return node.metric("peer_alive") == len(self.nodes) - 1 and node.metric("topology_epoch") > 1

        wait_for("the links between all nodes", lambda: all(map(is_linked, self.nodes)), 120, every=0.5)

    def wait_until_identical(self) -> None:
        """Only watches: it starts no comparison."""
        wait_for("identical copies", lambda: self.nodes[0].kvctl("repair --timeout 10s").returncode == 0, every=1)


@contextmanager
def running(setup: Setup, sizes: Sequence[int], settings: str = "", keyspaces: Sequence[str] = ("default",)) -> Iterator[Cluster]:
    with ExitStack() as cleanup:
        cluster = Cluster(setup, sizes, cleanup)
        (cluster.folder / "cluster.toml").write_text(cluster.configuration(keyspaces) + settings)
        for node in cluster.nodes:
            node.start()
        cluster.wait_until_linked()
        cluster.nodes[0].require("topology wait --timeout 2m")
        yield cluster
