"""Replica processes in regions, and Redis clients beside them."""

import http.client
import shutil
import socket
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from servers import Connection, Failure, Server, output_of, processor_seconds, sum_metric, wait_for

from .network import Network, entered

REGIONS = ["eu", "us", "asia"]


@dataclass(frozen=True)
class Setup:
    binaries: Path
    round_trip: float
    scale: float
    cut_seconds: float

    def scaled(self, count: int) -> int:
        return max(1, round(count * self.scale))


class Node:
    def __init__(self, cluster: "Cluster", region: int, number: int) -> None:
        self.cluster, self.region, self.namespace = cluster, REGIONS[region], cluster.network.namespaces[region]
        self.name, self.host = f"{self.region}{number}", f"127.28.{region}.{number}"

    def start(self, *flags: str) -> None:
        cluster = self.cluster
        command = [cluster.setup.binaries / "replica", "--config", cluster.folder / "cluster.toml", "--node", self.name]
        with entered(self.namespace):
            self.process = cluster.start(*command, *flags, log=f"{self.name}.log")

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

    def client(self, level: str | None = None) -> Connection:
        client = Connection(self.connect(7379))
        if level:
            client.require([("KV.CONSISTENCY", "READ", level, "WRITE", level)])
        return client

    def metric(self, name: str) -> float:
        """The sum over all labels."""
        connection = http.client.HTTPConnection(self.host)
        with self.connect(7380) as connection.sock:
            connection.request("GET", "/metrics")
            return sum_metric(connection.getresponse().read().decode(), name)

    def processor_seconds(self) -> float:
        return processor_seconds(self.process)

    def require(self, arguments: str) -> str:
        """Runs kvctl."""
        with entered(self.namespace):
            kvctl = self.cluster.setup.binaries / "kvctl"
            return output_of(kvctl, "--endpoints", f"{self.host}:7381", *arguments.split(), timeout=None)


class Cluster(Server):
    """So many nodes in each region. Every node has a copy of every key."""

    def __init__(self, setup: Setup, sizes: Sequence[int], cleanup: ExitStack) -> None:
        super().__init__(cleanup, "regions")
        self.setup, self.sizes = setup, sizes
        self.network = Network(len(sizes), setup.round_trip)
        cleanup.callback(self.network.close)
        self.nodes = [Node(self, region, 1 + number) for region, size in enumerate(sizes) for number in range(size)]

    def configuration(self, keyspaces: Sequence[str]) -> str:
        text = '[cluster]\nname = "regions"\n[server]\nshards = 1\n[wal]\nsync = "os"\nsegment_bytes = "16MiB"\n'
        has_datacenters = len(self.sizes) > 1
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
        wait_for("identical copies", lambda: self.nodes[0].require("repair --timeout 10s"), every=1)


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
