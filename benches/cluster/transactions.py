#!/usr/bin/env python3
"""Measures transactions on several keys of an ordinary keyspace.

The part `transfers` needs etcd in PATH, and the client in benches/peers/load: see benches/peers/README.md.
--earlier is the folder with the binaries of 0.8.0, in which MSET and MGET run key by key. Without it, they have no ratios.
A short run, of about three minutes: --rounds 3 --seconds 2
"""

import json
import time
from base64 import b64decode, b64encode
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from typing import Any

from bursts import CONNECTIONS, VALUE, Bursts, Options, in_turn, print_table, run
from servers import HOST, TIMEOUT_SECONDS, Etcd, Failure, Quorate, Server
from stores import ask

BALANCE = 1_000_000
FEW_ACCOUNTS = 10
# So many keys that concurrent MSETs seldom share one.
WRITTEN_KEYS = 1_000_000
READ_KEYS = 10_000
# A key is old after half of the default purge_delay.
OLD_SECONDS = 16


def call_etcd(etcd: Server, path: str, request: object) -> Any:
    with closing(HTTPConnection(HOST, etcd.port, TIMEOUT_SECONDS)) as connection:
        connection.request("POST", f"/v3/kv/{path}", json.dumps(request, default=lambda raw: b64encode(raw).decode()))
        if (response := connection.getresponse()).status != 200:
            raise Failure(f"etcd has answered {response.read()!r}")
        return json.load(response)


def keys_of(prefix: str, count: int) -> list[str]:
    return [f"{prefix}:{number:012}" for number in range(count)]


def set_each(server: Server, keys: list[str], value: str) -> None:
    if isinstance(server, Etcd):
        puts = [{"request_put": {"key": key.encode(), "value": value.encode()}} for key in keys]
        for first in range(0, len(puts), 100):
            call_etcd(server, "txn", {"success": puts[first : first + 100]})
    else:
        with server.connect() as connection:
            connection.require(("SET", key, value) for key in keys)


def balances(server: Server, accounts: list[str]) -> list[int]:
    if isinstance(server, Etcd):
        return [int(b64decode(it["value"])) for it in call_etcd(server, "range", {"key": b"key:", "range_end": b"key;"})["kvs"]]
    return [int(balance) for balance in server.call("MGET", *accounts)]


def ratio(value: float, other: float) -> str:
    return f"{value / other:.2f}" if value and other else ""


def transfers(options: Options, stack: ExitStack) -> None:
    """transfers between two of --accounts, and between two of ten, beside etcd, on six nodes and in a serial keyspace"""
    three, six = (Quorate(stack, f"{nodes} nodes", options.binaries, nodes) for nodes in (3, 6))
    etcd, many, accounts = Etcd(stack, 3), options.accounts, keys_of("key", options.accounts)
    serial = Quorate(stack, "3 nodes, serial", options.binaries, 3, "serial = true")
    ports: dict[Server, list[int]] = {server: server.ports for server in (three, six, serial, etcd)}
    loads = {"transfer": "read, then write", "transfer-incr": "increments"}
    results: dict[tuple[Server, str, int], Bursts] = {(etcd, "transfer", keys): Bursts() for keys in (many, FEW_ACCOUNTS)}
    cases = [(three, many), (six, many), (three, FEW_ACCOUNTS), (serial, FEW_ACCOUNTS)]
    results |= {(server, load, keys): Bursts() for server, keys in cases for load in loads}

    def burst(server: Server, load: str, keys: int, bursts: Bursts) -> None:
        before = server.processor_seconds()
        bursts.add(*ask(options, server, [f"{HOST}:{port}" for port in ports[server]], f"-load {load} -keys {keys}"))
        bursts.processor_seconds += server.processor_seconds() - before
        found = balances(server, accounts)
        if sum(found) != many * BALANCE or set(found) == {BALANCE}:
            raise Failure(f"after {load} on {server.name}, the accounts are unchanged, or their sum {sum(found)} is not {many * BALANCE}")

    for server in ports:
        set_each(server, accounts, str(BALANCE))
        burst(server, "transfer", many, Bursts())
    for case, bursts in in_turn(options, list(results.items())):
        burst(*case, bursts)
    rows = []
    for (server, load, keys), it in sorted(results.items(), key=lambda case: -case[0][2]):
        over_etcd = ratio(it.rate(), results[etcd, "transfer", keys].rate()) if server in (three, serial) else ""
        over_three = ratio(it.processor_us(), results[three, load, keys].processor_us()) if server is six else ""
        name = "etcd, 3 nodes" if server is etcd else f"Quorate, {server.name}"
        rates = [f"{it.rate():,.0f}", over_etcd, f"{it.p50_ms():.1f}", f"{it.p99_ms():.1f}"]
        rows.append([f"{keys:,}", name, loads[load], *rates, f"{it.processor_us():,.0f}", over_three, int(it.failed)])
    head = ["accounts", "", "", "transfers/s", "over etcd", "p50, ms", "p99, ms", "processor time, µs", "over 3 nodes", "failed"]
    print_table(f"{options.clients} clients; the processor time is that of all nodes for one transfer", head, rows)


def many_keys(options: Options, stack: ExitStack) -> None:
    """the processor time of MSET and MGET, beside --earlier"""
    builds = [options.binaries, *([options.earlier] if options.earlier else [])]
    clusters = [Quorate(stack, str(build), build, 3) for build in builds]
    singles = [Quorate(stack, str(build), build, 1, "[server]\nshards = 1") for build in builds]
    mset = ["MSET", *["key:__rand_int__", VALUE] * 10]
    old, new = (["MGET", *[f"{prefix}:__rand_int__"] * 100] for prefix in ("old", "new"))
    loads = {
        "`MSET` of 10 keys": (clusters, mset, WRITTEN_KEYS),
        "the same on one node with one shard": (singles, mset, WRITTEN_KEYS),
        "`MGET` of 100 old keys": (clusters, old, READ_KEYS),
        "`MGET` of 100 keys that were just written": (clusters, new, READ_KEYS),
    }

    def burst(label: str, server: Server, bursts: Bursts, requests: float) -> None:
        _, command, keys = loads[label]
        if command is new:
            set_each(server, keys_of("new", keys), VALUE)
        bursts.send(server, max(CONNECTIONS, round(requests)), f"-c {CONNECTIONS} -r {keys}", *command)

    for server in clusters:
        set_each(server, keys_of("old", READ_KEYS), VALUE)
    time.sleep(OLD_SECONDS)
    trials, results = ({(label, server): Bursts() for label, (servers, *_) in loads.items() for server in servers} for _ in range(2))
    # These bursts warm each server up, and show how many requests take the wanted time.
    for case, trial in trials.items():
        burst(*case, trial, 500)
        burst(*case, trial, trial.rates[-1] * options.seconds / 2)
    for case, bursts in in_turn(options, list(results.items())):
        burst(*case, bursts, trials[case].rates[-1] * options.seconds)
    rows = []
    for label, (servers, *_) in loads.items():
        this, earlier, *_ = [*(results[label, server].processor_us() for server in servers), 0]
        rows.append([label, f"{this:,.1f}", f"{earlier:,.1f}" if earlier else "", ratio(this, earlier)])
    title = "The processor time of all nodes for one command, in µs; three nodes, unless stated"
    print_table(title, ["", "as a transaction", "0.8.0, key by key", "ratio"], rows)


if __name__ == "__main__":
    run(__doc__, [transfers, many_keys], earlier=None, clients=64, accounts=10_000, rounds=7, seconds=3)
