"""valkey-glide: a core in Rust behind a client in Python."""

import contextlib
import importlib.metadata
from pathlib import Path

from glide import (
    AdvancedGlideClientConfiguration, BackoffStrategy, Batch, ClosingError, ConditionalChange, ExpirySet, ExpiryType,
    GlideClient, GlideClientConfiguration, NodeAddress, RequestError, ServerCredentials, TlsAdvancedConfiguration,
)
from suite import (
    ALL_BYTES, CA_FILE, ENDPOINT, LARGE, LOCKED, PASSWORD, PREFIX, READER_SECRET, SECURED, WRITER_SECRET, WRONG,
    WRONG_HOST, expect, expect_between, raises, run, scan_keys,
)

K = PREFIX + "k"


@contextlib.asynccontextmanager
async def client(endpoint=ENDPOINT, secret=None, user: str | None = None, **more: object):
    credentials = ServerCredentials(secret, user) if secret else None
    addresses = [NodeAddress(endpoint[0], int(endpoint[1]))]
    config = GlideClientConfiguration(addresses, credentials=credentials, request_timeout=30_000, **more)
    c = await GlideClient.create(config)
    try:
        yield c
    finally:
        await c.close()


async def hello():
    async with client() as c:
        expect(await c.set(PREFIX + "greeting", "hello"), "OK")
        expect(await c.get(PREFIX + "greeting"), b"hello")


async def connect():
    async with client() as c:
        expect(await c.ping(), b"PONG")


async def set_():
    async with client() as c:
        expect(await c.set(K, ALL_BYTES), "OK")


async def get():
    async with client() as c:
        expect(await c.get(K), ALL_BYTES)
        expect(await c.get(PREFIX + "nobody"), None)


async def mget():
    async with client() as c:
        expect(await c.mset({PREFIX + "a": "1", PREFIX + "b": "2"}), "OK")
        expect(await c.mget([PREFIX + "a", PREFIX + "nobody", PREFIX + "b"]), [b"1", None, b"2"])


async def expire():
    async with client() as c:
        await c.set(K, "v", expiry=ExpirySet(ExpiryType.SEC, 100))
        expect_between(await c.ttl(K), 1, 100)
        expect(await c.expire(K, 1000), True)
        expect_between(await c.ttl(K), 101, 1000)
        expect(await c.persist(K), True)
        expect(await c.ttl(K), -1)


async def scan():
    async with client() as c:
        for key in scan_keys():
            await c.set(key, "v")
        cursor, found = b"0", set()
        while True:
            cursor, keys = await c.scan(cursor, match=PREFIX + "scan:*", count=10)
            found |= {key.decode() for key in keys}
            if cursor == b"0":
                break
        expect(found, scan_keys())
        expect(await c.delete(list(scan_keys())), 25)


async def pipeline():
    async with client() as c:
        batch = Batch(is_atomic=False)
        for k in range(100):
            batch.set(K, str(k)).get(K)
        found = await c.exec(batch, raise_on_error=True)
        expect(found, [reply for k in range(100) for reply in ("OK", str(k).encode())])


async def password():
    async with client(LOCKED, PASSWORD) as c:
        expect(await c.set(K, "v"), "OK")
        expect(await c.get(K), b"v")


async def wrong_password():
    for secret, words in ((WRONG, "WRONGPASS"), (None, "NOAUTH")):
        try:
            async with client(LOCKED, secret) as c:
                found = await c.ping()
        except (ClosingError, RequestError) as error:
            if not any(text in str(error) for text in (words, "uthentication", "invalid username")):
                raise AssertionError(f"not a word of the password: {error}") from error
        else:
            raise AssertionError(f"no error but {found!r}")


async def quit():
    async with client() as c:
        expect(await c.custom_command(["QUIT"]), "OK")


async def lock() -> None:
    async with client() as c:
        change = ConditionalChange.ONLY_IF_DOES_NOT_EXIST
        expect([await c.set(K + "lock", "v", conditional_set=change) for _ in range(2)], ["OK", None])


async def counter() -> None:
    async with client() as c:
        expect(await c.incr(K + "counter"), 1)


async def transaction() -> None:
    async with client() as c:
        expect(await c.exec(Batch(is_atomic=True).set(K, "41").incr(K), raise_on_error=True), ["OK", 42])
        two_keys = Batch(is_atomic=True).incr(K).set(K + "other", "v")
        expect(await c.exec(two_keys, raise_on_error=True), [43, "OK"])


def secured(
    user: str, secret: str, endpoint: list[str] = SECURED
) -> contextlib.AbstractAsyncContextManager[GlideClient]:
    tls = TlsAdvancedConfiguration(root_pem_cacerts=Path(CA_FILE).read_bytes())
    advanced = AdvancedGlideClientConfiguration(connection_timeout=30_000, tls_config=tls)
    # By default it retries an invalid certificate until the timeout, and reports only "timed out".
    one_retry = BackoffStrategy(num_of_retries=1, factor=1, exponent_base=1)
    return client(endpoint, secret, user, use_tls=True, advanced_config=advanced, reconnect_strategy=one_retry)


async def tls_user() -> None:
    async with secured("writer", WRITER_SECRET) as c:
        for value in (b"v", LARGE):
            expect(await c.set(K, value), "OK")
            expect(await c.get(K) == value, True)
        batch = Batch(is_atomic=False)
        for k in range(100):
            batch.set(K, str(k)).get(K)
        found = await c.exec(batch, raise_on_error=True)
        expect(found, [reply for k in range(100) for reply in ("OK", str(k).encode())])


async def tls_verification() -> None:
    with raises("not valid for name"):
        async with secured("writer", WRITER_SECRET, WRONG_HOST) as c:
            await c.get(K)


async def tls_wrong_secret() -> None:
    with raises("WRONGPASS"):
        async with secured("writer", READER_SECRET) as c:
            await c.get(K)


async def tls_no_permission() -> None:
    async with secured("reader", READER_SECRET) as c:
        with raises("PermissionDenied"):
            await c.set(K + "denied", "v")
        expect(await c.get(K + "denied"), None)


set_.__name__ = "set"
run(
    importlib.metadata.version("valkey-glide"),
    hello,
    [
        connect, set_, get, mget, expire, scan, pipeline, password, wrong_password, quit,
        lock, counter, transaction, tls_user, tls_verification, tls_wrong_secret, tls_no_permission,
    ],
)
