"""Calls redis-py's Lock or the limiter of Flask-Limiter for each line of input. See ../faults.rs."""

import os
import sys

import redis
from limits.storage import RedisStorage
from redis.exceptions import LockNotOwnedError

# A client from a URL does not repeat commands.
client = redis.from_url(os.environ["URL"], socket_timeout=1)
lock = client.lock("python:lock", timeout=3600)
counts = RedisStorage(os.environ["URL"], connection_pool=client.connection_pool)
calls = {
    "acquire": lambda token: lock.acquire(blocking=False, token=token),
    "extend": lambda token: lock.extend(1),
    "release": lambda token: lock.do_release(token) or True,
    "hit": lambda user: counts.incr(user, 3600),
}

for line in sys.stdin:
    call, argument = line.split()
    try:
        reply = int(calls[call](argument))
    except LockNotOwnedError:
        reply = 0
    except redis.RedisError as error:
        reply = f"{type(error).__name__}: {error}"
    print(reply, flush=True)
