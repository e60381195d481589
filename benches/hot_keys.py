#!/usr/bin/env python3
"""Measures how soon `kvctl hot-keys` names a key that suddenly gets a share of a zipfian load."""

import json
import random
import threading
import time
from contextlib import ExitStack
from itertools import accumulate

from bursts import Options, run
from servers import Connection, Failure, Quorate, encode

HOT_KEY = "suddenly-hot"
# As in YCSB.
ZIPF_EXPONENT = 0.99
WINDOW_SECONDS = 10


def send_load(options: Options, clients: list[Connection], is_hot: threading.Event, stop: threading.Event) -> None:
    """Sends pipelines with one write in ten to all nodes in turn."""
    ranks = range(1, options.keys + 1)
    weights = list(accumulate(rank**-ZIPF_EXPONENT for rank in ranks))

    def command(rank: int) -> bytes:
        key = HOT_KEY if is_hot.is_set() and random.random() < options.share else f"key:{rank}"
        return encode(["SET", key, "v"] if random.random() < 0.1 else ["GET", key])

    while not stop.is_set():
        for client in clients:
            drawn = random.choices(ranks, cum_weights=weights, k=options.pipeline)
            client.socket.sendall(b"".join(map(command, drawn)))
        for client in clients:
            for _ in range(options.pipeline):
                client.reply()


def detection(options: Options, stack: ExitStack) -> None:
    """one key gets --share of the requests, after the window has filled with others"""
    server = Quorate(stack, "Quorate", options.binaries, options.nodes)
    clients = [stack.enter_context(server.connect(port)) for port in server.ports]
    is_hot, stop = threading.Event(), threading.Event()
    load = threading.Thread(target=send_load, args=(options, clients, is_hot, stop))
    load.start()
    stack.callback(load.join)
    stack.callback(stop.set)
    time.sleep(WINDOW_SECONDS)
    is_hot.set()
    began, is_named = time.monotonic(), False
    while not is_named and time.monotonic() - began < WINDOW_SECONDS:
        time.sleep(0.25)
        report = json.loads(server.steer("hot-keys -o json"))
        is_named = any(row["key"]["utf8"] == HOT_KEY for row in report["busiest"])
    seconds = time.monotonic() - began
    if not is_named or seconds > WINDOW_SECONDS:
        raise Failure(f"the key was not among the ten busiest within {WINDOW_SECONDS} s")
    print(f"among the ten busiest after {seconds:.1f} s", flush=True)
    time.sleep(WINDOW_SECONDS - seconds)
    print(server.steer("hot-keys --limit 5"))


if __name__ == "__main__":
    run(__doc__, [detection], None, nodes=3, keys=1_000_000, share=0.05, pipeline=16)
