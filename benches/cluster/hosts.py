"""Three hosts with a node of Quorate each, or with Redis and a sentinel each, and a fourth host for their clients.

Each host has its own network namespace and its own /etc/hosts, which needs root. The namespaces have no names, so they end with their
processes. The host of the clients routes between the others.
"""

import signal
import socket
import subprocess
from abc import ABC, abstractmethod
from contextlib import ExitStack
from pathlib import Path

from servers import Failure, Server, output_of

NODES = range(3)
CLIENTS = len(NODES)
DATA_PORT, SENTINEL_PORT, ADMIN_PORT = 7379, 26379, 7382
SERVICE, USER, DATABASE = "mymaster", "shop", 1
# The silence after which Quorate suspects a peer by default.
DOWN_AFTER_MS = 2000


def address_of(node: int) -> str:
    return f"10.75.{node}.2"


def name_of(node: int) -> str:
    return f"n{node}.quorate.test"


class Hosts(Server, ABC):
    """If `security` is "secured", all ports need TLS and a user, and the hosts are known by their names."""

    def __init__(self, stack: ExitStack, name: str, binaries: Path, security: str) -> None:
        super().__init__(stack, name)
        self.binaries, self.is_secured = binaries.resolve(), security == "secured"
        self.hosts = [name_of(node) if self.is_secured else address_of(node) for node in NODES]
        self.nodes: dict[int, list[subprocess.Popen[bytes]]] = {}
        names = "".join(f"{address_of(node)} {name_of(node)}\n" for node in NODES)
        (self.folder / "hosts").write_text(f"127.0.0.1 localhost {socket.gethostname()}\n{names}")
        self.holders = [self.create_host() for _ in [*NODES, CLIENTS]]
        for node in NODES:
            self.connect_host(node)
        self.ca, self.secret = self.folder / "certs/ca.crt", ""
        if self.is_secured:
            self.create_secrets()

    def create_host(self) -> int:
        """Returns the id of a process in its namespaces."""
        script = 'mount --bind "$0" /etc/hosts; ip link set lo up; echo ready; exec cat'
        command = ["unshare", "--net", "--mount", "--propagation=private", "sh", "-ec", script, str(self.folder / "hosts")]
        holder = self.stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        if not (holder.stdout and holder.stdout.readline()):
            raise Failure("can't create namespaces, which needs root")
        return holder.pid

    def at(self, host: int) -> list[str]:
        """The words before a command that is to run on that host."""
        return ["nsenter", f"--target={self.holders[host]}", "--net", "--mount"]

    def connect_host(self, node: int) -> None:
        router = f"""
            echo 1 >/proc/sys/net/ipv4/ip_forward
            ip link add name host{node} type veth peer name eth0 netns {self.holders[node]}
            ip addr add 10.75.{node}.1/24 dev host{node}
            ip link set host{node} up
        """
        host = f"ip addr add {address_of(node)}/24 dev eth0; ip link set eth0 up; ip route add 10.75.0.0/16 via 10.75.{node}.1"
        output_of(*self.at(CLIENTS), "sh", "-ec", router)
        output_of(*self.at(node), "sh", "-ec", host)

    def create_secrets(self) -> None:
        kvctl, folder = self.binaries / "kvctl", self.ca.parent
        output_of(kvctl, "cert", "init", "--dir", folder)
        for node in NODES:
            output_of(kvctl, "cert", "node", f"n{node}", "--cluster", "bench", "--host", name_of(node), "--dir", folder)
        add_user = [kvctl, "user", "add", "--file", self.folder / "users.toml"]
        output_of(*add_user, "admin", "--operate", "--write-secret", self.folder / "admin.secret")
        self.secret = output_of(*add_user, USER, *"--read * --write * -o raw".split()).strip()

    def client_variables(self) -> dict[str, str]:
        """All that an application knows. As in redis-rb, the host of the URL is the name that the sentinels know."""
        start = f"rediss://{USER}:{self.secret}@" if self.is_secured else "redis://"
        sentinels = ",".join(f"{host}:{SENTINEL_PORT}" for host in self.hosts)
        return {"URL": f"{start}{SERVICE}/{DATABASE}", "SENTINELS": sentinels, "CA": str(self.ca) if self.is_secured else ""}

    def ask(self, node: int, port: int, command: str) -> str:
        login = ["--tls", "--cacert", self.ca, "--user", USER, "--pass", self.secret] if self.is_secured else []
        database = ["-n", DATABASE] if port == DATA_PORT else []
        return output_of(*self.at(CLIENTS), "redis-cli", "-e", "-h", self.hosts[node], "-p", port, *login, *database, *command.split())

    def primary(self) -> int:
        """The node that all sentinels name."""
        named = {self.ask(node, SENTINEL_PORT, f"SENTINEL GET-MASTER-ADDR-BY-NAME {SERVICE}").split("\n")[0] for node in NODES}
        if len(named) > 1 or not named <= {*self.hosts}:
            raise Failure(f"the sentinels name {named}")
        return self.hosts.index(named.pop())

    def start_nodes(self) -> None:
        for node in NODES:
            self.start_node(node)
        self.wait_until("the start", self.is_healthy, every=0.5)

    def send_signal(self, node: int, number: signal.Signals) -> None:
        for process in self.nodes[node]:
            process.send_signal(number)

    def restart(self, node: int) -> None:
        for process in self.nodes.pop(node):
            self.stop(process)
        self.start_node(node)

    def change_isolation(self, node: int, verb: str) -> None:
        """Adds or deletes the rules that drop its packets to and from the other nodes. Clients still reach it."""
        links = (link for other in NODES if other != node for link in [(node, other), (other, node)])
        rules = (f"ip rule {verb} iif host{source} to {address_of(target)} blackhole" for source, target in links)
        output_of(*self.at(CLIENTS), "sh", "-ec", ";".join(rules))

    @abstractmethod
    def start_node(self, node: int) -> None: ...

    @abstractmethod
    def drain(self, node: int) -> None:
        """Moves its clients away, as before maintenance."""

    @abstractmethod
    def is_healthy(self) -> bool:
        """Whether the next node may fail."""


class QuorateHosts(Hosts):
    """The database of the applications is a serial keyspace. All timers have their defaults."""

    def __init__(self, stack: ExitStack, binaries: Path, security: str) -> None:
        super().__init__(stack, "Quorate", binaries, security)
        self.config = self.folder / "cluster.toml"
        text = '[cluster]\nname = "bench"\n[wal]\nsync = "always"\n'
        text += '[tls]\nmode = "required"\n[auth]\nusers_file = "users.toml"\n' if self.is_secured else "[security]\ninsecure = true\n"
        text += f'[[keyspace]]\nname = "default"\n[[keyspace]]\nname = "db{DATABASE}"\nserial = true\n'
        for node, host in enumerate(self.hosts):
            text += f'[[node]]\nid = "n{node}"\naddr = "{host}:7381"\nresp_addr = "{host}:{DATA_PORT}"\n'
            text += f'sentinel_addr = "{host}:{SENTINEL_PORT}"\nadmin_addr = "127.0.0.1:{ADMIN_PORT}"\n'
        self.config.write_text(text)
        self.start_nodes()

    def start_node(self, node: int) -> None:
        self.nodes[node] = [self.start(*self.at(node), self.binaries / "replica", "--config", self.config, "--node", f"n{node}")]

    def drain(self, node: int) -> None:
        url = f"127.0.0.1:{ADMIN_PORT}/api/v1/admin/drain?confirm=n{node}"
        request: list[object] = [f"http://{url}"]
        if self.is_secured:
            request = [f"https://{url}", "--cacert", self.ca, "--user", f"admin:{(self.folder / 'admin.secret').read_text().strip()}"]
        output_of(*self.at(node), *"curl --silent --show-error --fail-with-body --noproxy * --request POST".split(), *request)

    def is_healthy(self) -> bool:
        login = ["--user", "admin", "--secret-file", self.folder / "admin.secret"] if self.is_secured else []
        output_of(*self.at(CLIENTS), self.binaries / "kvctl", "--config", self.config, *login, "status", "--exit-code")
        return self.ask(self.primary(), DATA_PORT, "SET ready 1") == "OK\n"


class RedisHosts(Hosts):
    """A primary and two replicas that sync each write. A primary that loses its replicas soon refuses writes, which limits the loss."""

    def __init__(self, stack: ExitStack, binaries: Path, security: str) -> None:
        super().__init__(stack, "Redis", binaries, security)
        primary = f"{self.hosts[0]} {DATA_PORT}"
        for node, host in enumerate(self.hosts):
            server = ['save ""', "appendonly yes", "appendfsync always", "repl-diskless-sync-delay 0", f"replica-announce-ip {host}"]
            server += ["min-replicas-to-write 1", f"min-replicas-max-lag {DOWN_AFTER_MS // 1000}"]
            server += [f"replicaof {primary}"] if node else []
            sentinel = ["resolve-hostnames yes", "announce-hostnames yes", f"announce-ip {host}", f"monitor {SERVICE} {primary} 2"]
            sentinel += [f"down-after-milliseconds {SERVICE} {DOWN_AFTER_MS}", f"failover-timeout {SERVICE} 3000"]
            if self.is_secured:
                server += [f"masteruser {USER}", f"masterauth {self.secret}"]
                sentinel += [f"auth-user {SERVICE} {USER}", f"auth-pass {SERVICE} {self.secret}"]
                sentinel += [f"sentinel-user {USER}", f"sentinel-pass {self.secret}"]
            self.configure(node, DATA_PORT, server)
            self.configure(node, SENTINEL_PORT, [f"sentinel {setting}" for setting in sentinel])
        self.start_nodes()

    def configure(self, node: int, port: int, settings: list[str]) -> None:
        (folder := self.folder / f"{node}.{port}").mkdir()
        access = [f"port {port}", "protected-mode no"]
        if self.is_secured:
            own = self.ca.parent / f"n{node}"
            access = ["port 0", f"tls-port {port}", "tls-replication yes", "tls-auth-clients no", f"tls-ca-cert-file {self.ca}"]
            access += [f"tls-cert-file {own}.crt", f"tls-key-file {own}.key"]
            access += ["user default off", f"user {USER} on >{self.secret} ~* &* +@all"]
        (folder / "config").write_text("\n".join([f"dir {folder}", *access, *settings, ""]))

    def start_node(self, node: int) -> None:
        server, sentinel = ([*self.at(node), "redis-server", self.folder / f"{node}.{port}/config"] for port in (DATA_PORT, SENTINEL_PORT))
        self.nodes[node] = [self.start(*server), self.start(*sentinel, "--sentinel")]

    def drain(self, node: int) -> None:
        self.ask(node, SENTINEL_PORT, f"SENTINEL FAILOVER {SERVICE}")

    def is_healthy(self) -> bool:
        for node in NODES:
            # After it was frozen, a sentinel would take no part in failovers for 30 s.
            self.ask(node, SENTINEL_PORT, "SENTINEL DEBUG tilt-period 1000")
            view = self.ask(node, SENTINEL_PORT, "INFO sentinel")
            if not all(words in view for words in ("sentinel_tilt:0", "status=ok", "slaves=2,sentinels=3")):
                return False
            if self.ask(node, SENTINEL_PORT, f"SENTINEL REPLICAS {SERVICE}").count("flags\nslave\n") < 2:
                return False
        return self.ask(self.primary(), DATA_PORT, "INFO replication").count("state=online") == 2
