"""What a cluster client of Redis sees: probe.py HOST PORT REPORT.

Sets and gets keys, one request at a time with a pause of 1 ms. Creates REPORT when it begins, and fills it at SIGTERM.
"""

import random
import signal
import sys
import threading
import time
from pathlib import Path

from redis.cluster import RedisCluster
from redis.exceptions import RedisClusterException, RedisError

KEYS = 1000
PAUSE_SECONDS = 0.001


def probe(client: RedisCluster, stop: threading.Event) -> str:
    written: dict[str, bytes] = {}
    latencies: list[float] = []
    failed = wrong = 0
    while not (stop.is_set() and latencies):
        key, began = f"probe:{random.randrange(KEYS)}", time.perf_counter()
        try:
            if key in written:
                wrong += written.pop(key) != client.get(key)
            else:
                value = random.randbytes(100)
                client.set(key, value)
                written[key] = value
        except (RedisError, RedisClusterException) as error:
            failed += 1
            print(repr(error), file=sys.stderr)
        latencies.append(1000 * (time.perf_counter() - began))
        time.sleep(PAUSE_SECONDS)
    latencies.sort()
    p50, p99, longest = (latencies[int(part * (len(latencies) - 1))] for part in (0.5, 0.99, 1))
    return f"{len(latencies)} requests, {failed} failed, {wrong} wrong; {p50:.1f}, {p99:.1f}, {longest:.0f} ms"


def main(host: str, port: str, report: str) -> None:
    client, stop = RedisCluster(host=host, port=int(port), socket_timeout=10), threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    Path(report).touch()
    Path(report).write_text(probe(client, stop) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main(*sys.argv[1:])
