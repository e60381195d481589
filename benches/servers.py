"""Starts servers on loopback, for speed.py and watch.py. Each one syncs a write before it acknowledges it."""

import itertools
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterable, Sequence
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

HOST = "127.0.0.1"
TIMEOUT_SECONDS = 120
# Below the ports that the system gives to clients.
PORTS = itertools.count(20000 + os.getpid() % 8000)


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


def output_of(*command: object) -> str:
    ended = subprocess.run([str(word) for word in command], capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    if ended.returncode:
        raise Failure(f"{command[0]} failed: {ended.stderr[-500:]}")
    return ended.stdout


def encode(words: Sequence[str]) -> bytes:
    """Encodes a command whose words are ASCII."""
    return (f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode("ascii")


def fetch(port: int, path: str) -> str:
    with closing(HTTPConnection(HOST, port, TIMEOUT_SECONDS)) as connection:
        connection.request("GET", path)
        if (response := connection.getresponse()).status != 200:
            raise Failure(f"{path} has the status {response.status}")
        return response.read().decode()


class Connection:
    """A client of the Redis protocol."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection((HOST, port), TIMEOUT_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.replies = self.socket.makefile("rb")

    def close(self) -> None:
        self.replies.close()
        self.socket.close()

    def call(self, *words: str) -> Any:
        self.socket.sendall(encode(words))
        return self.reply()

    def reply(self) -> Any:
        line = self.replies.readline()
        kind, text = line[:1], line[1:-2]
        if kind in (b"", b"-"):
            raise Failure(text.decode() or "the server closed the connection")
        if kind == b"*":
            return [self.reply() for _ in range(int(text))]
        if kind == b"$":
            return None if text == b"-1" else self.replies.read(int(text) + 2)[:-2]
        return text


class Server:
    """The processes of one server or cluster. They and their data are removed when `stack` is closed."""

    def __init__(self, stack: ExitStack, name: str) -> None:
        self.stack, self.name, self.port = stack, name, free_port()
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench.")))
        self.processes: list[subprocess.Popen[bytes]] = []

    def start(self, *command: object, log: str = "log") -> subprocess.Popen[bytes]:
        with (self.folder / log).open("ab") as output:
            process = subprocess.Popen([str(word) for word in command], stdout=output, stderr=output)
        self.processes.append(self.stack.enter_context(process))
        self.stack.callback(process.kill)
        return process

    def connect(self) -> closing[Connection]:
        return closing(Connection(self.port))

    def probe(self) -> None:
        """Raises an exception unless the server takes writes."""
        with self.connect() as connection:
            connection.call("SET", "ready", "1")
            connection.call("DEL", "ready")

    def wait_until_ready(self) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while time.monotonic() < deadline and all(process.poll() is None for process in self.processes):
            try:
                self.probe()
                return
            except (OSError, Failure):
                time.sleep(0.1)
        raise Failure(f"{self.name} does not start: {(self.folder / 'log').read_text()[-500:]}")

    def fill(self, prefix: str, values: Iterable[str]) -> None:
        """Stores the values under keys that are numbered as redis-benchmark does it."""
        words = (word for number, value in enumerate(values) for word in (f"{prefix}:{number:012}", value))
        with self.connect() as connection:
            while batch := list(itertools.islice(words, 1000)):
                connection.call("MSET", *batch)

    def processor_seconds(self) -> float:
        """The time of all threads so far, and of child processes that have ended."""
        fields = (Path(f"/proc/{process.pid}/stat").read_text().rsplit(")")[-1].split() for process in self.processes)
        return sum(int(ticks) for of_process in fields for ticks in of_process[11:15]) / os.sysconf("SC_CLK_TCK")

    def resident_bytes(self) -> int:
        pages = (Path(f"/proc/{process.pid}/statm").read_text().split()[1] for process in self.processes)
        return sum(map(int, pages)) * os.sysconf("SC_PAGE_SIZE")


class Quorate(Server):
    """Nodes that each have a copy of every key, and use QUORUM. Clients connect to the first."""

    def __init__(self, stack: ExitStack, name: str, binaries: Path, nodes: int = 1, settings: str = "") -> None:
        """`settings` are lines of cluster.toml, which continue the table of the keyspace."""
        super().__init__(stack, name)
        self.config, self.kvctl, self.replica = self.folder / "cluster.toml", binaries / "kvctl", binaries / "replica"
        self.ports = [self.port, *(free_port() for _ in range(1, nodes))]
        self.http_ports = [free_port() for _ in range(nodes)]
        self.nodes: dict[int, subprocess.Popen[bytes]] = {}
        text = '[cluster]\nname = "bench"\n[wal]\nsync = "always"\n'
        for node, (redis, http) in enumerate(zip(self.ports, self.http_ports)):
            text += f'[[node]]\nid = "n{node}"\ndata_dir = "n{node}"\naddr = "{HOST}:{free_port()}"\n'
            text += f'resp_addr = "{HOST}:{redis}"\nhttp_addr = "{HOST}:{http}"\n'
        text += f'[[keyspace]]\nname = "default"\nn = {nodes}\nread = "QUORUM"\nwrite = "QUORUM"\n{settings}\n'
        self.config.write_text(text)
        for node in range(nodes):
            self.start_node(node)
        self.wait_until_ready()

    def start_node(self, node: int) -> None:
        self.nodes[node] = self.start(self.replica, "--config", self.config, "--node", f"n{node}")

    def stop_node(self, node: int) -> None:
        process = self.nodes.pop(node)
        process.terminate()
        process.wait(TIMEOUT_SECONDS)
        self.processes.remove(process)

    def connect_http(self) -> closing[HTTPConnection]:
        return closing(HTTPConnection(HOST, self.http_ports[0], TIMEOUT_SECONDS))

    def is_healthy(self) -> bool:
        try:
            output_of(self.kvctl, "status", "--exit-code", "--config", self.config)
        except Failure:
            return False
        return True

    def metric(self, name: str) -> float:
        """The sum over all labels at the first node."""
        lines = fetch(self.http_ports[0], "/metrics").splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith((name + " ", name + "{")))


class Peer(Server):
    """Redis, Valkey or Kvrocks."""

    def __init__(self, stack: ExitStack, name: str, program: str) -> None:
        super().__init__(stack, name)
        synced = 'save ""\nappendonly yes\nappendfsync always'
        if name == "Kvrocks":
            synced = "rocksdb.write_options.sync yes"
        config = self.folder / "config"
        config.write_text(f"bind {HOST}\nport {self.port}\ndir {self.folder}\n{synced}\n")
        self.start(program, *(["-c"] if name == "Kvrocks" else []), config)
        self.wait_until_ready()


class Etcd(Server):
    """Members with their default settings. They don't speak the Redis protocol."""

    def __init__(self, stack: ExitStack, program: str, members: int) -> None:
        super().__init__(stack, "etcd")
        self.ports = [free_port() for _ in range(members)]
        peers = {f"m{member}": f"http://{HOST}:{free_port()}" for member in range(members)}
        cluster = ",".join(f"{name}={peer}" for name, peer in peers.items())
        for (name, peer), port in zip(peers.items(), self.ports):
            flags = f"--name {name} --initial-cluster {cluster} --logger zap --log-level error"
            flags += f" --listen-peer-urls {peer} --initial-advertise-peer-urls {peer}"
            flags += f" --listen-client-urls http://{HOST}:{port} --advertise-client-urls http://{HOST}:{port}"
            self.start(program, "--data-dir", self.folder / name, *flags.split())
        self.wait_until_ready()

    def probe(self) -> None:
        for port in self.ports:
            fetch(port, "/health")
