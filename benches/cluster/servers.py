"""Starts servers on loopback, for all benchmarks. Each one syncs a write before it acknowledges it. Their data is below TMPDIR."""

import itertools
import os
import random
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

HOST = "127.0.0.1"
TIMEOUT_SECONDS = 120
# Below the ports that the system gives to clients.
PORTS = itertools.count(random.randrange(20000, 28000))

Command = Sequence[str | bytes]


class Failure(Exception):
    """A server or a client has failed, so that nothing can be measured."""


def free_port() -> int:
    while True:
        with socket.socket() as probe:
            try:
                probe.bind((HOST, port := next(PORTS)))
            except OSError:
                continue
            return port


def output_of(*command: object, timeout: float | None = TIMEOUT_SECONDS) -> str:
    ended = subprocess.run([str(word) for word in command], capture_output=True, text=True, timeout=timeout)
    if ended.returncode:
        raise Failure(f"{command[0]} failed: {(ended.stdout + ended.stderr)[-500:]}")
    return ended.stdout


def wait_for(what: str, condition: Callable[[], object], seconds: float = 600, every: float = 0.1) -> None:
    """An exception of `condition` counts as false."""
    deadline, last = time.monotonic() + seconds, ""
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except (OSError, Failure) as error:
            last = f": {error}"
        time.sleep(every)
    raise Failure(f"waited {seconds} s in vain for {what}{last}")


def encode(command: Command) -> bytes:
    words = [word.encode() if isinstance(word, str) else word for word in command]
    return b"*%d\r\n" % len(words) + b"".join([b"$%d\r\n%s\r\n" % (len(word), word) for word in words])


def fetch(port: int, path: str, method: str = "GET") -> str:
    with closing(HTTPConnection(HOST, port, TIMEOUT_SECONDS)) as connection:
        connection.request(method, path)
        if (response := connection.getresponse()).status != 200:
            raise Failure(f"{path} has the status {response.status}")
        return response.read().decode()


def sum_metric(metrics: str, name: str) -> float:
    """The sum over all labels."""
    lines = [line for line in metrics.splitlines() if line.startswith((f"quorate_{name} ", f"quorate_{name}{{"))]
    if not lines:
        raise Failure(f"there is no metric quorate_{name}")
    return sum(float(line.split()[-1]) for line in lines)


def processor_seconds(process: subprocess.Popen[bytes]) -> float:
    """The time of all its threads so far, and of its child processes that have ended."""
    children = Path(f"/proc/{process.pid}/stat").read_text().rsplit(")")[-1].split()[13:15]
    # This is how Linux numbers the clock of a process.
    return time.clock_gettime(~process.pid << 3 | 2) + sum(map(int, children)) / os.sysconf("SC_CLK_TCK")


class Connection:
    """A client of the Redis protocol. It never retries, so every failure is seen."""

    def __init__(self, link: socket.socket) -> None:
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket, self.replies = link, link.makefile("rb")

    def close(self) -> None:
        self.replies.close()
        self.socket.close()

    def call(self, *command: str | bytes) -> Any:
        return self.require([command])[0]

    def pipeline(self, commands: Iterable[Command]) -> list[Any]:
        """An error reply is returned as a `Failure`."""
        replies, remaining = [], iter(commands)
        while batch := list(itertools.islice(remaining, 200)):
            self.socket.sendall(b"".join(map(encode, batch)))
            replies += [self.read() for _ in batch]
        return replies

    def require(self, commands: Iterable[Command]) -> list[Any]:
        replies = self.pipeline(commands)
        if failure := next((reply for reply in replies if isinstance(reply, Failure)), None):
            raise failure
        return replies

    def reply(self) -> Any:
        if isinstance(reply := self.read(), Failure):
            raise reply
        return reply

    def read(self) -> Any:
        if not (line := self.replies.readline()):
            raise ConnectionError("the server has closed the connection")
        kind, text = line[:1], line[1:-2]
        if kind == b"*":
            return [self.read() for _ in range(int(text))]
        if kind == b"$":
            return None if text == b"-1" else self.replies.read(int(text) + 2)[:-2]
        return Failure(text.decode()) if kind == b"-" else text


class Server:
    """The processes of one server or cluster. They and their data are removed when `stack` is closed."""

    def __init__(self, stack: ExitStack, name: str) -> None:
        self.stack, self.name, self.port = stack, name, free_port()
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench.")))
        self.processes: list[subprocess.Popen[bytes]] = []
        # What redis-benchmark needs to connect.
        self.client_flags: Sequence[object] = []

    def start(self, *command: object, log: str = "log") -> subprocess.Popen[bytes]:
        with (self.folder / log).open("ab") as output:
            process = subprocess.Popen([str(word) for word in command], stdout=output, stderr=output)
        self.processes.append(self.stack.enter_context(process))
        self.stack.callback(process.kill)
        return process

    def stop(self, process: subprocess.Popen[bytes]) -> None:
        process.terminate()
        process.wait(TIMEOUT_SECONDS)
        self.processes.remove(process)

    def connect(self, port: int | None = None) -> closing[Connection]:
        return closing(Connection(socket.create_connection((HOST, port or self.port), TIMEOUT_SECONDS)))

    def call(self, *command: str | bytes, port: int | None = None) -> Any:
        with self.connect(port) as connection:
            return connection.call(*command)

    def is_ready(self) -> object:
        return self.call("SET", "ready", "1") and self.call("DEL", "ready")

    def wait_until(self, what: str, condition: Callable[[], object], every: float = 0.1) -> None:
        def has_ended() -> bool:
            return any(process.poll() is not None for process in self.processes)

        wait_for(f"{what} of {self.name}", lambda: has_ended() or condition(), every=every)
        if has_ended():
            raise Failure(f"{self.name} has ended: {(self.folder / 'log').read_text()[-500:]}")

    def wait_until_ready(self) -> None:
        self.wait_until("the start", self.is_ready)

    def fill(self, prefix: str, values: Iterable[str], database: int = 0) -> None:
        """Stores the values under keys that are numbered as redis-benchmark does it."""
        words = (word for number, value in enumerate(values) for word in (f"{prefix}:{number:012}", value))
        with self.connect() as connection:
            if database:
                connection.call("SELECT", str(database))
            while batch := list(itertools.islice(words, 1000)):
                connection.call("MSET", *batch)

    def processor_seconds(self) -> float:
        return sum(map(processor_seconds, self.processes))

    def resident_bytes(self, field: str = "VmRSS") -> list[int]:
        """Of each process. The field VmHWM has the most so far."""
        statuses = (Path(f"/proc/{process.pid}/status").read_text() for process in self.processes)
        return [int(status.split(f"{field}:")[1].split()[0]) * 1024 for status in statuses]


class Quorate(Server):
    """Nodes with up to three copies of every key, at QUORUM. Clients connect to the first."""

    def __init__(
        self, stack: ExitStack, name: str, binaries: Path, nodes: int = 1, settings: str = "", launcher: Sequence[str] = ()
    ) -> None:
        """`settings` are lines of cluster.toml, which continue the table of the keyspace. `launcher` runs each node."""
        super().__init__(stack, name)
        self.config = self.folder / "cluster.toml"
        self.kvctl, self.replica = [binaries / "kvctl", "--config", self.config], [*launcher, binaries / "replica"]
        self.ports = [self.port, *(free_port() for _ in range(1, nodes))]
        self.node_ports, self.http_ports, self.admin_ports = ([free_port() for _ in range(nodes)] for _ in range(3))
        self.nodes: dict[int, subprocess.Popen[bytes]] = {}
        text = '[cluster]\nname = "bench"\n[wal]\nsync = "always"\n'
        for node, (own, redis, http) in enumerate(zip(self.node_ports, self.ports, self.http_ports)):
            text += f'[[node]]\nid = "n{node}"\ndata_dir = "n{node}"\naddr = "{HOST}:{own}"\n'
            text += f'resp_addr = "{HOST}:{redis}"\nhttp_addr = "{HOST}:{http}"\nadmin_addr = "{HOST}:{self.admin_ports[node]}"\n'
        text += f'[[keyspace]]\nname = "default"\nn = {min(nodes, 3)}\nread = "QUORUM"\nwrite = "QUORUM"\n{settings}\n'
        self.config.write_text(text)
        for node in range(nodes):
            self.start_node(node)
        self.wait_until_ready()

    def start_node(self, node: int, *flags: str) -> None:
        self.nodes[node] = self.start(*self.replica, "--config", self.config, "--node", f"n{node}", *flags)

    def stop_node(self, node: int) -> None:
        self.stop(self.nodes.pop(node))

    def add_node(self) -> None:
        """Returns when a new node has its share of the keys."""
        node, flags = len(self.ports), []
        for flag, ports in [("addr", self.node_ports), ("resp-addr", self.ports), ("http-addr", self.http_ports)]:
            ports.append(free_port())
            flags.append(f"--{flag}={HOST}:{ports[node]}")
        self.start_node(node, f"--join={HOST}:{self.node_ports[0]}", *flags)
        self.wait_until("a new node", lambda: self.steer(f"gossip --coordinator n{node}"))
        self.steer("topology wait")

    def steer(self, arguments: str) -> str:
        """Runs kvctl."""
        return output_of(*self.kvctl, *arguments.split(), timeout=None)

    def connect_http(self) -> closing[HTTPConnection]:
        return closing(HTTPConnection(HOST, self.http_ports[0], TIMEOUT_SECONDS))

    def is_healthy(self) -> bool:
        try:
            return bool(self.steer("status --exit-code"))
        except Failure:
            return False

    def metric(self, name: str, nodes: Iterable[int] = (0,)) -> float:
        return sum(sum_metric(fetch(self.http_ports[node], "/metrics"), name) for node in nodes)


class Peer(Server):
    """Redis, Valkey or Kvrocks."""

    def __init__(self, stack: ExitStack, name: str, program: str = "redis-server", settings: str = "") -> None:
        super().__init__(stack, name)
        synced = 'save ""\nappendonly yes\nappendfsync always'
        if name == "Kvrocks":
            synced = "rocksdb.write_options.sync yes"
        config = self.folder / "config"
        config.write_text(f"bind {HOST}\nport {self.port}\ndir {self.folder}\n{synced}\n{settings}\n")
        self.start(program, *(["-c"] if name == "Kvrocks" else []), config)
        self.wait_until("the start", lambda: self.call("PING"))


class Etcd(Server):
    """Members with their default settings, but for a larger quota. They don't speak the Redis protocol."""

    def __init__(self, stack: ExitStack, members: int) -> None:
        super().__init__(stack, "etcd")
        self.ports = [self.port, *(free_port() for _ in range(1, members))]
        peers = {f"m{member}": f"http://{HOST}:{free_port()}" for member in range(members)}
        cluster = ",".join(f"{name}={peer}" for name, peer in peers.items())
        for (name, peer), port in zip(peers.items(), self.ports):
            flags = f"--name {name} --initial-cluster {cluster} --logger zap --log-level error"
            flags += f" --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} --quota-backend-bytes {8 << 30}"
            flags += f" --listen-client-urls http://{HOST}:{port} --advertise-client-urls http://{HOST}:{port}"
            self.start("etcd", "--data-dir", self.folder / name, *flags.split())
        self.wait_until("the start", lambda: all(fetch(port, "/health") for port in self.ports))


class Cassandra(Server):
    """Three nodes from the packages in `jars`: see benches/peers/README.md."""

    def __init__(self, stack: ExitStack, jars: Path) -> None:
        super().__init__(stack, "Cassandra")
        self.hosts = [f"127.0.42.{node}" for node in (1, 2, 3)]
        # Each may join only after the one before.
        for host in self.hosts:
            self.start(Path(__file__).resolve().parents[1] / "peers/cassandra/node.sh", jars, self.folder / host, host, self.hosts[0])
            log = self.folder / "log"
            self.wait_until("the start", lambda: log.read_bytes().count(b"Startup complete") == len(self.processes))
