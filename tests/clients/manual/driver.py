"""Uses one program of docs/application.md for each line of input, and prints what it saw. See ../manual.rs."""

import logging
import sys
from functools import cache
from logging.handlers import BufferingHandler

from flags import Flags
from limits import allow
from locks import try_lock
from orders import add_order, last_orders
from sessions import log_in, log_out, user_of
from store import kv

tokens: list[str] = []
# The client logs each command that it repeats. This has the records since the current line of input.
log = BufferingHandler(capacity=1000)
logging.basicConfig(handlers=[log])


def store(name: str) -> object:
    kv.set(name, name)
    return kv.get(name)


def sessions(name: str) -> object:
    token = log_in(name)
    tokens.append(token)
    user = user_of(token)
    log_out(token)
    return f"{user}, then {user_of(token)}"


def locks(name: str) -> object:
    with try_lock(name) as first:
        # A failed attempt must not release the lock for the next one.
        with try_lock(name) as second:
            pass
        with try_lock(name) as third:
            pass
    with try_lock(name) as after_release:
        # A late copy of a repeated command may have taken the lock.
        return first, second, third, after_release or bool(log.buffer)


def limits(name: str) -> object:
    admitted = sum(allow(name, limit=3, seconds=3600) for _ in range(5))
    # A repeated command may have been counted twice.
    verdict = "within the limit" if 3 - len(log.buffer) <= admitted <= 3 else admitted
    return verdict, kv.ttl(f"rate:{name}") > 0


def orders(name: str) -> object:
    for number in (2, 1, 2):
        add_order(name, str(number), number, f"order {number}")
    return last_orders(name), last_orders("nobody")


def many_orders(name: str) -> object:
    for number in range(25):
        add_order(name, str(number), number, str(number))
    return " ".join(last_orders(name))


def open_sessions(_: str) -> object:
    return [user for user in map(user_of, tokens) if user]


@cache
def watched() -> Flags:
    return Flags()


def flags(name: str) -> object:
    watched().ready.wait()
    return watched().is_on(name)


for line in sys.stdin:
    function, name = line.split()
    log.flush()
    print(globals()[function](name), flush=True)
