"""redis-py, any version since 5."""

import os
import signal
import time

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from suite import (
    ALL_BYTES, CA_FILE, ENDPOINT, LARGE, LOCKED, PASSWORD, PREFIX, READER_SECRET, SECURED, WRITER_SECRET, WRONG,
    WRONG_HOST, expect, expect_between, raises, run, scan_keys,
)

K = PREFIX + "k"
# Version 5 checks the host only if it is told to.
TLS = {"ssl": True, "ssl_ca_certs": CA_FILE, "ssl_check_hostname": True}


def client(endpoint=ENDPOINT, **more):
    return redis.Redis(host=endpoint[0], port=int(endpoint[1]), socket_timeout=30, **more)


def hello():
    with client() as c:
        expect(c.set(PREFIX + "greeting", "hello"), True)
        expect(c.get(PREFIX + "greeting"), b"hello")


def connect():
    with client() as c:
        expect(c.ping(), True)


def set_():
    with client() as c:
        expect(c.set(K, ALL_BYTES), True)


def get():
    with client() as c:
        expect(c.get(K), ALL_BYTES)
        expect(c.get(PREFIX + "nobody"), None)


def mget():
    with client() as c:
        expect(c.mset({PREFIX + "a": 1, PREFIX + "b": 2}), True)
        expect(c.mget(PREFIX + "a", PREFIX + "nobody", PREFIX + "b"), [b"1", None, b"2"])


def expire():
    with client() as c:
        c.set(K, "v", ex=100)
        expect_between(c.ttl(K), 1, 100)
        expect(c.expire(K, 1000), True)
        expect_between(c.ttl(K), 101, 1000)
        expect(c.persist(K), True)
        expect(c.ttl(K), -1)


def scan():
    with client(decode_responses=True) as c:
        for key in scan_keys():
            c.set(key, "v")
        expect(set(c.scan_iter(match=PREFIX + "scan:*", count=10)), scan_keys())
        expect(c.delete(*scan_keys()), 25)


def pipeline():
    with client() as c, c.pipeline(transaction=False) as batch:
        for k in range(100):
            batch.set(K, k).get(K)
        expect(batch.execute(), [reply for k in range(100) for reply in (True, str(k).encode())])
    with client() as c, c.pipeline() as reads:
        expect(reads.get(K).get(K + ":missing").execute(), [b"99", None])


def password():
    with client(LOCKED, password=PASSWORD) as c:
        expect(c.set(K, "v"), True)
    with client(LOCKED, username="default", password=PASSWORD) as c:
        expect(c.get(K), b"v")


def wrong_password():
    for secret in (WRONG, None):
        try:
            with client(LOCKED, password=secret) as c:
                found = c.ping()
        except redis.AuthenticationError:
            continue
        raise AssertionError(f"no error but {found!r}")


def quit():
    c = client(single_connection_client=True)
    expect(c.execute_command("QUIT"), True)
    c.close()


def lock() -> None:
    with client() as c:
        expect([c.set(K + "lock", "v", nx=True) for _ in range(2)], [True, None])


def counter() -> None:
    with client() as c:
        expect(c.incr(K + "counter"), 1)


def transaction() -> None:
    one, other = PREFIX + "in-transaction", PREFIX + "in-transaction-too"
    with client() as c, c.pipeline(transaction=True) as batch:
        expect(batch.set(one, "before").get(one).execute(), [True, b"before"])
        expect(batch.set(other, 1).get(one).incr(other).execute(), [True, b"before", 2])
        expect(batch.set(one, "v").set(other, "v").execute(), [True, True])
        expect(c.mget(one, other), [b"v", b"v"])


def secured(user: str, secret: str, endpoint: list[str] = SECURED) -> redis.Redis:
    # By default, newer versions retry a wrong secret or certificate for seconds.
    return client(endpoint, username=user, password=secret, retry=Retry(NoBackoff(), 0), **TLS)


def tls_user() -> None:
    with secured("writer", WRITER_SECRET) as c, c.pipeline(transaction=False) as batch:
        for value in (b"v", LARGE):
            expect(c.set(K, value), True)
            expect(c.get(K) == value, True)
        for k in range(100):
            batch.set(K, k).get(K)
        expect(batch.execute(), [reply for k in range(100) for reply in (True, str(k).encode())])


def tls_verification() -> None:
    with raises("IP address mismatch"), secured("writer", WRITER_SECRET, WRONG_HOST) as c:
        c.get(K)


def tls_wrong_secret() -> None:
    with raises("AuthenticationError"), secured("writer", READER_SECRET) as c:
        c.get(K)


def tls_no_permission() -> None:
    with secured("reader", READER_SECRET) as c:
        with raises("NoPermissionError"):
            c.set(K + "denied", "v")
        expect(c.get(K + "denied"), None)


def at_all_keys(function):
    for k in range(400):
        function(f"{PREFIX}{k}", str(k).encode())


def cluster(**more: object) -> redis.RedisCluster:
    return redis.RedisCluster(host=ENDPOINT[0], port=int(ENDPOINT[1]), socket_timeout=30, **more)


def spread(**more: object) -> None:
    with cluster(**more) as c:
        expect(len(c.get_nodes()), 4)
        at_all_keys(lambda key, value: expect(c.set(key, value), True))
        at_all_keys(lambda key, value: expect(c.get(key), value))


def tls_spread() -> None:
    spread(username="writer", password=WRITER_SECRET, **TLS)


def outlive():
    def in_time(function):
        deadline = time.monotonic() + 60
        while True:
            try:
                return function()
            except (redis.ConnectionError, redis.TimeoutError, redis.exceptions.ClusterError):
                if time.monotonic() > deadline:
                    raise

    with cluster() as c:
        expect(c.set(K, "v"), True)
        os.kill(int(os.environ["VICTIM"]), signal.SIGKILL)
        at_all_keys(lambda key, value: expect(in_time(lambda: c.set(key, value)), True))
        at_all_keys(lambda key, value: expect(in_time(lambda: c.get(key)), value))


set_.__name__ = "set"
run(
    redis.__version__,
    hello,
    [
        connect, set_, get, mget, expire, scan, pipeline, password, wrong_password, quit,
        lock, counter, transaction, tls_user, tls_verification, tls_wrong_secret, tls_no_permission,
    ],
    [spread, tls_spread, outlive],
)
