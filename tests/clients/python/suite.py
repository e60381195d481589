"""The test cases for Python clients, with one line of output for each.

The endpoint without a password is at ENDPOINT, that with one at LOCKED, that with TLS and users at SECURED; keys begin with
PREFIX. `hello` as the only argument: connect, set, get and leave, for the fixtures of handshakes.
"""

import asyncio
import inspect
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager

ENDPOINT = os.environ["ENDPOINT"].rsplit(":", 1)
LOCKED = os.environ["LOCKED"].rsplit(":", 1)
PASSWORD = os.environ["PASSWORD"]
WRONG = "not-the-password"
PREFIX = os.environ["PREFIX"]
ALL_BYTES = bytes(range(256))
SECURED = os.environ["SECURED"].rsplit(":", 1)
WRONG_HOST = os.environ["WRONG_HOST"].rsplit(":", 1)
CA_FILE = os.environ["CA_FILE"]
WRITER_SECRET = os.environ["WRITER_SECRET"]
READER_SECRET = os.environ["READER_SECRET"]
# Many TLS records, no two of them equal.
LARGE = b"".join(b"%d " % k for k in range(60_000))


def expect(found, wanted):
    if found != wanted:
        raise AssertionError(f"{found!r} instead of {wanted!r}")


def expect_between(found, low, high):
    if not low <= found <= high:
        raise AssertionError(f"{found!r} is not from {low} to {high}")


def scan_keys():
    return {f"{PREFIX}scan:{k}" for k in range(25)}


def call(function):
    result = function()
    if inspect.isawaitable(result):
        asyncio.run(result)


def describe(error: BaseException | None) -> str:
    """The type and text of an error, of its causes and of the members of a group."""
    if error is None:
        return ""
    inner = [error.__cause__, *getattr(error, "exceptions", ())]
    return f"{type(error).__name__}: {error} " + "".join(map(describe, inner))


@contextmanager
def raises(words: str) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # each client has its own types
        if words not in describe(error):
            raise AssertionError(f"the error does not say {words!r}: {describe(error)}") from error
    else:
        raise AssertionError("no error")


def run(version, hello, cases, only_if_asked=()):
    print(f"version {version}")
    if sys.argv[1:] == ["hello"]:
        call(hello)
        return
    wanted = sys.argv[1:]
    for case in only_if_asked if wanted else cases:
        if wanted and case.__name__ not in wanted:
            continue
        try:
            call(case)
            print(f"ok {case.__name__}", flush=True)
        except Exception as error:  # any exception of the client is a result
            print(f"FAILED {case.__name__}: {type(error).__name__}: {error}", flush=True)
