"""Django's cache back end, a lock and a rate limiter, through four nodes at once. The last node is killed meanwhile."""

import os
import signal
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

import django
import redis
from django.core.cache.backends.redis import RedisCache

from suite import ENDPOINT, expect, expect_between, run

T = TypeVar("T")
URLS = [f"redis://{ENDPOINT[0]}:{int(ENDPOINT[1]) + node}?socket_timeout=60" for node in range(4)]
VICTIM = 3
ROUNDS = 30


def through_all_nodes(step: Callable[[int, int], T]) -> list[T]:
    """The results of step(node, round), from a thread for each node. Only the victim's may fail, and then ends."""
    results: list[T] = []

    def work(node: int) -> None:
        try:
            for at in range(ROUNDS):
                if (node, at) == (0, ROUNDS // 3):
                    os.kill(int(os.environ["VICTIM"]), signal.SIGKILL)
                results.append(step(node, at))
        except redis.ConnectionError:
            if node != VICTIM:
                raise

    with ThreadPoolExecutor(len(URLS)) as threads:
        list(threads.map(work, range(len(URLS))))
    return results


def cache() -> None:
    caches = [RedisCache(url, {}) for url in URLS]
    caches[0].set("hits", 0)

    def step(node: int, at: int) -> tuple[int, int, int]:
        c = caches[node]
        expect(c.add(f"added:{at}", node), c.get(f"added:{at}") == node)
        return at, c.get_or_set(f"computed:{at}", node), c.incr("hits")

    results = through_all_nodes(step)
    expect(len({(at, computed) for at, computed, _ in results}), ROUNDS)
    expect(len({hits for _, _, hits in results}), len(results))
    expect_between(caches[0].get("hits"), len(results), len(results) + 1)
    expect(caches[1].clear(), True)
    expect(caches[2].get_many(["hits", "added:0"]), {})
    expect(caches[0].add("added:0", "again"), True)


def lock() -> None:
    clients = [redis.Redis.from_url(url) for url in URLS]
    holder = threading.Lock()

    def call(node: int, command: Callable[[redis.Redis], T]) -> T:
        """Repeats the command at another node if the connection is lost; the token makes that safe."""
        try:
            return command(clients[node])
        except redis.ConnectionError:
            expect(node, VICTIM)
            clients[node] = clients[1]
            return command(clients[node])

    def step(node: int, at: int) -> None:
        token = f"{node}:{at}".encode()
        while call(node, lambda c: c.set("lock", token, nx=True, px=600_000, get=True)) not in (None, token):
            expect(call(node, lambda c: c.delex("lock", ifeq="another token")), 0)
        expect(holder.acquire(blocking=False), True)
        clients[1].set("guarded", int(clients[2].get("guarded") or 0) + 1)
        holder.release()
        expect_between(call(node, lambda c: c.delex("lock", ifeq=token)), int(node != VICTIM), 1)

    through_all_nodes(step)
    expect(clients[0].mget("guarded", "lock"), [b"%d" % (len(URLS) * ROUNDS), None])


def rate_limiter() -> None:
    clients = [redis.Redis.from_url(url) for url in URLS]
    limit = 2 * ROUNDS

    def is_admitted(node: int, at: int) -> bool:
        with clients[node].pipeline(transaction=at % 2 == 0) as batch:
            return batch.incr("requests").expire("requests", 600).execute()[0] <= limit

    expect_between(sum(through_all_nodes(is_admitted)), limit - 1, limit)
    expect_between(clients[0].ttl("requests"), 1, 600)


run(django.__version__, None, [], [cache, lock, rate_limiter])
