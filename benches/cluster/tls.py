#!/usr/bin/env python3
"""Measures the cost of TLS and users, beside Redis. Needs redis-server and redis-benchmark with TLS."""

import selectors
import socket
import ssl
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from bursts import VALUE, Bursts, Options, measure, print_table, run, with_ratios
from servers import HOST, Peer, Quorate, Server, free_port, output_of

KEYS = 20_000
GUESSERS = 1050
WRONG_LOGIN = b"AUTH bench wrong\r\n"


class Secrets:
    """Certificates and a user."""

    def __init__(self, options: Options, stack: ExitStack) -> None:
        self.folder, kvctl = (folder := Server(stack, "secrets").folder / "certs"), options.binaries / "kvctl"
        output_of(kvctl, "cert", "init", "--dir", folder)
        output_of(kvctl, "cert", "node", "n0", "n1", "n2", "n3", "--cluster", "bench", "--host", HOST, "--dir", folder)
        add_user = "user add bench --read default --write default -o raw --file".split()
        self.secret = output_of(kvctl, *add_user, folder / "users.toml").strip()
        self.files = f'ca = "{folder}/ca.crt"\ncert = "{folder}/{{node}}.crt"\nkey = "{folder}/{{node}}.key"'
        self.flags = ["--tls", "--cacert", folder / "ca.crt", "--user", "bench", "-a", self.secret]


class Secured(Quorate):
    def is_ready(self) -> object:
        """It takes no plain connection."""
        return "ready" in (self.folder / "log").read_text()


def start_singles(options: Options, stack: ExitStack) -> list[Server]:
    """Quorate and Redis, each without and with TLS and a user."""
    secrets, tls_port, many = Secrets(options, stack), free_port(), "[resp]\nconnections_max = 20000\n"
    folder, binaries = secrets.folder, options.binaries
    ours = f'{many}[auth]\nusers_file = "{folder}/users.toml"\n[audit]\nfile = "audit"\n[tls]\nmode = "required"\n'
    theirs = f"maxclients 20000\ntls-port {tls_port}\ntls-cert-file {folder}/n0.crt\ntls-key-file {folder}/n0.key\n"
    theirs += f"tls-auth-clients no\nuser bench on >{secrets.secret} ~* +@all"
    quorate = Secured(stack, "Quorate with TLS", binaries, settings=ours + secrets.files)
    redis = Peer(stack, "Redis with TLS", settings=theirs)
    quorate.client_flags, redis.client_flags, redis.port = secrets.flags, secrets.flags, tls_port
    return [Quorate(stack, "Quorate", binaries, settings=many), quorate, Peer(stack, "Redis", settings="maxclients 20000"), redis]


def connect(stack: ExitStack, server: Server, count: int) -> list[socket.socket]:
    """Connections that the server has answered once."""
    authority = [flag for flag in server.client_flags if isinstance(flag, Path)]
    context, clients = ssl.create_default_context(cafile=authority[0]) if authority else None, []
    for _ in range(count):
        client = socket.create_connection((HOST, server.port))
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        clients.append(stack.enter_context(context.wrap_socket(client, server_hostname="localhost") if context else client))
        clients[-1].sendall(b"PING\r\n")
        clients[-1].recv(1024)
    return clients


def cost(plain: Bursts, secured: Bursts) -> str:
    return f"{secured.processor_us() / plain.processor_us():.2f} ({secured.rate() / plain.rate():.2f})"


def print_costs(options: Options, servers: Sequence[Server], loads: Sequence[str]) -> None:
    """Each server without TLS is followed by the same with it."""
    for server in servers:
        Bursts().send(server, 5 * KEYS, f"-t set -P 16 -r {KEYS} -d {len(VALUE)}")
    results = ((load, measure(options, servers, load, KEYS)) for load in loads)
    rows = ([*load.split(":"), *(cost(*pair) for pair in zip(row[::2], row[1::2]))] for load, row in results)
    title = "Processor time per request (and rate), as a multiple of that without TLS"
    print_table(title, ["command", "pipeline", *(it.name for it in servers[1::2])], rows)


def requests(options: Options, stack: ExitStack) -> None:
    """GET and SET on one node"""
    loads = [f"{command}:{pipeline}" for command in ("GET", "SET") for pipeline in (1, 16)]
    print_costs(options, start_singles(options, stack), loads)


def links(options: Options, stack: ExitStack) -> None:
    """GET and SET on four nodes with TLS between them"""
    settings = {"four nodes": "", "four nodes with TLS between them": '[tls]\nmode = "optional"\n' + Secrets(options, stack).files}
    servers = [Quorate(stack, name, options.binaries, 4, lines) for name, lines in settings.items()]
    print_costs(options, servers, ["GET:16", "SET:16"])


def guess(clients: Sequence[socket.socket], stop: threading.Event) -> float:
    """Logs in with a wrong secret again and again. Returns the failed logins per second."""
    with selectors.DefaultSelector() as selector:
        for client in clients:
            selector.register(client, selectors.EVENT_READ, client)
            client.sendall(WRONG_LOGIN)
            # This spreads them over the second for which each reply waits.
            time.sleep(1 / len(clients))
        began, failed = time.monotonic(), 0
        while not stop.is_set():
            for key, _ in selector.select(1):
                failed += key.data.recv(1024).startswith(b"-WRONGPASS")
                key.data.sendall(WRONG_LOGIN)
    return failed / (time.monotonic() - began)


def logins(options: Options, stack: ExitStack) -> None:
    """latency of GET while clients guess secrets"""
    server, quiet, guessed, rates = start_singles(options, stack)[1], Bursts(), Bursts(), []
    for _ in range(options.rounds):
        quiet.send(server, 40_000, f"-t get -c 4 -r {KEYS}")
        with ExitStack() as clients, ThreadPoolExecutor() as pool, ExitStack() as end:
            rates.append(pool.submit(guess, connect(clients, server, GUESSERS), stop := threading.Event()))
            end.callback(stop.set)
            time.sleep(2)
            guessed.send(server, 80_000, f"-t get -c 4 -r {KEYS}")
    row = [*with_ratios([quiet.p99_ms(), guessed.p99_ms()], 3), f"{sum(it.result() for it in rates) / len(rates):,.0f}"]
    print_table("p99 of GET on four connections in ms", ["quiet", "beside failing logins", "failed logins/s"], [row])


def idle(options: Options, stack: ExitStack) -> None:
    """memory and processor time for each idle client"""
    rows = []
    for server in start_singles(options, stack):
        (memory,), seconds = server.resident_bytes(), server.processor_seconds()
        with ExitStack() as clients:
            connect(clients, server, options.clients)
            kib, us = (server.resident_bytes()[0] - memory) / 1024, (server.processor_seconds() - seconds) * 1e6
        rows.append([server.name, f"{kib / options.clients:.1f}", f"{us / options.clients:.0f}"])
    print_table(f"For each of {options.clients:,} clients", ["", "KiB", "µs to accept it"], rows)


if __name__ == "__main__":
    run(__doc__, [requests, links, logins, idle], rounds=4, seconds=3.0, clients=10_000)
