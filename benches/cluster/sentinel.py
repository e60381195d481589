"""Redis with a replica and three sentinels, for clients that know only one address."""

import socket
from contextlib import ExitStack, suppress
from threading import Thread

from servers import HOST, Failure, Server, free_port

DOWN_AFTER_MS = 1000


def copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


class Sentinel(Server):
    """Both servers sync each write. `port` is a proxy that asks a sentinel for the primary at each new connection, as clients do."""

    def __init__(self, stack: ExitStack, program: str) -> None:
        super().__init__(stack, "Redis with Sentinel")
        self.program, self.node_ports, self.sentinels = program, [free_port(), free_port()], [free_port() for _ in range(3)]
        primary = f"{HOST} {self.node_ports[0]}"
        for port, role in zip(self.node_ports, ["", f"replicaof {primary}"]):
            self.configure(port, f'save ""\nappendonly yes\nappendfsync always\nrepl-diskless-sync-delay 0\n{role}')
        self.nodes = {node: self.start(program, self.folder / f"{port}/config") for node, port in enumerate(self.node_ports)}
        for port in self.sentinels:
            settings = [f"monitor jobs {primary} 2", f"down-after-milliseconds jobs {DOWN_AFTER_MS}", "failover-timeout jobs 5000"]
            self.configure(port, "\n".join(f"sentinel {setting}" for setting in settings))
            self.start(program, self.folder / f"{port}/config", "--sentinel")
        listener = stack.enter_context(socket.create_server((HOST, self.port)))
        stack.callback(listener.shutdown, socket.SHUT_RDWR)
        Thread(target=self.accept, args=[listener], daemon=True).start()
        self.wait_until("the start", self.is_healthy)

    def configure(self, port: int, settings: str) -> None:
        (folder := self.folder / str(port)).mkdir()
        (folder / "config").write_text(f"bind {HOST}\nport {port}\ndir {folder}\n{settings}\n")

    def start_node(self, node: int) -> None:
        self.nodes[node] = self.start(self.program, self.folder / f"{self.node_ports[node]}/config")

    def stop_node(self, node: int) -> None:
        self.stop(self.nodes.pop(node))

    def primary(self) -> int:
        return int(self.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "jobs", port=self.sentinels[0])[1])

    def is_healthy(self) -> bool:
        """Whether the replica is up to date, and each sentinel could fail over to it."""
        views = (self.call("INFO", "sentinel", port=port) for port in self.sentinels)
        agreed = all(f"status=ok,address={HOST}:{self.primary()},slaves=1,sentinels=3".encode() in view for view in views)
        return agreed and b"state=online" in self.call("INFO", "replication", port=self.primary())

    def accept(self, listener: socket.socket) -> None:
        with suppress(OSError):
            while True:
                Thread(target=self.forward, args=[listener.accept()[0]], daemon=True).start()

    def forward(self, client: socket.socket) -> None:
        with client, suppress(OSError, Failure), socket.create_connection((HOST, self.primary())) as server:
            for link in (client, server):
                link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            (requests := Thread(target=copy, args=[client, server], daemon=True)).start()
            copy(server, client)
            requests.join()
