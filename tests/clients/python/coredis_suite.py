"""coredis."""

import importlib.metadata
import ssl

import coredis
from coredis.exceptions import RedisError
from suite import (
    ALL_BYTES, CA_FILE, ENDPOINT, LARGE, LOCKED, PASSWORD, PREFIX, READER_SECRET, SECURED, WRITER_SECRET, WRONG,
    WRONG_HOST, describe, expect, expect_between, raises, run, scan_keys,
)

K = PREFIX + "k"


def client(endpoint=ENDPOINT, **more):
    return coredis.Redis(host=endpoint[0], port=int(endpoint[1]), **more)


async def hello():
    async with client() as c:
        expect(await c.set(PREFIX + "greeting", "hello"), True)
        expect(await c.get(PREFIX + "greeting"), b"hello")


async def connect():
    async with client() as c:
        expect(await c.ping(), b"PONG")


async def set_():
    async with client() as c:
        expect(await c.set(K, ALL_BYTES), True)


async def get():
    async with client() as c:
        expect(await c.get(K), ALL_BYTES)
        expect(await c.get(PREFIX + "nobody"), None)


async def mget():
    async with client() as c:
        expect(await c.mset({PREFIX + "a": "1", PREFIX + "b": "2"}), True)
        expect(tuple(await c.mget([PREFIX + "a", PREFIX + "nobody", PREFIX + "b"])), (b"1", None, b"2"))


async def expire():
    async with client() as c:
        await c.set(K, "v", ex=100)
        expect_between(await c.ttl(K), 1, 100)
        expect(await c.expire(K, 1000), True)
        expect_between(await c.ttl(K), 101, 1000)
        expect(await c.persist(K), True)
        expect(await c.ttl(K), -1)


async def scan():
    async with client(decode_responses=True) as c:
        for key in scan_keys():
            await c.set(key, "v")
        expect({key async for key in c.scan_iter(match=PREFIX + "scan:*", count=10)}, scan_keys())
        expect(await c.delete(list(scan_keys())), 25)


async def pipeline():
    async with client() as c:
        async with c.pipeline(transaction=False) as batch:
            found = [reply for k in range(100) for reply in (batch.set(K, str(k)), batch.get(K))]
        expect([await reply for reply in found], [reply for k in range(100) for reply in (True, str(k).encode())])


async def password():
    async with client(LOCKED, password=PASSWORD) as c:
        expect(await c.set(K, "v"), True)
        expect(await c.get(K), b"v")


async def wrong_password():
    for secret in (WRONG, None):
        try:
            async with client(LOCKED, password=secret) as c:
                found = await c.ping()
        except (RedisError, ExceptionGroup) as error:
            words = describe(error)
            if not ("WRONGPASS" in words or "NOAUTH" in words or "uthentication" in words or "invalid username" in words):
                raise AssertionError(f"not a word of the password: {words}") from error
        else:
            raise AssertionError(f"no error but {found!r}")


async def quit():
    async with client() as c:
        expect(await c.quit(), True)


async def lock() -> None:
    async with client() as c:
        expect([await c.set(K + "lock", "v", condition=coredis.PureToken.NX) for _ in range(2)], [True, False])


async def counter() -> None:
    async with client() as c:
        expect(await c.incr(K + "counter"), 1)


async def transaction() -> None:
    async with client() as c:
        async with c.pipeline(transaction=True) as batch:
            batch.set(K, "41")
            total = batch.incr(K)
        expect(await total, 42)


def secured(user: str, secret: str, endpoint: list[str] = SECURED) -> coredis.Redis:
    return client(endpoint, username=user, password=secret, ssl_context=ssl.create_default_context(cafile=CA_FILE))


async def tls_user() -> None:
    async with secured("writer", WRITER_SECRET) as c:
        for value in (b"v", LARGE):
            expect(await c.set(K, value), True)
            expect(await c.get(K) == value, True)
        async with c.pipeline(transaction=False) as batch:
            found = [reply for k in range(100) for reply in (batch.set(K, str(k)), batch.get(K))]
        expect([await reply for reply in found], [reply for k in range(100) for reply in (True, str(k).encode())])


async def tls_verification() -> None:
    with raises("IP address mismatch"):
        async with secured("writer", WRITER_SECRET, WRONG_HOST) as c:
            await c.get(K)


async def tls_wrong_secret() -> None:
    with raises("AuthenticationFailureError"):
        async with secured("writer", READER_SECRET) as c:
            await c.get(K)


async def tls_no_permission() -> None:
    async with secured("reader", READER_SECRET) as c:
        with raises("AuthorizationError"):
            await c.set(K + "denied", "v")
        expect(await c.get(K + "denied"), None)


set_.__name__ = "set"
run(
    importlib.metadata.version("coredis"),
    hello,
    [
        connect, set_, get, mget, expire, scan, pipeline, password, wrong_password, quit,
        lock, counter, transaction, tls_user, tls_verification, tls_wrong_secret, tls_no_permission,
    ],
)
