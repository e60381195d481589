"""A test for each Python library. The argument names the one to run, which imports what it needs. See ../../libraries.rs."""

import asyncio
import os
import sys

import redis

URL, OTHER_URL = URLS = os.environ["URL"], os.environ["OTHER_URL"]


def expect(found, wanted):
    assert found == wanted, f"wrong result: {found!r} instead of {wanted!r}"


def redis_py_lock():
    mine, other = (redis.from_url(url).lock("report", timeout=600) for url in URLS)
    expect([mine.acquire(), other.acquire(blocking=False)], [True, False])
    expect(mine.extend(6000), True)
    expect(other.redis.ttl("report") > 6000, True)
    expect([mine.reacquire(), mine.owned(), other.owned()], [True, True, False])
    mine.release()
    expect(other.acquire(blocking=False), True)


def python_redis_lock():
    from redis_lock import Lock

    mine, other = (Lock(redis.from_url(url), "report", expire=600) for url in URLS)
    expect([mine.acquire(), other.acquire(blocking=False)], [True, False])
    mine.release()
    expect(other.acquire(blocking=False), True)


def flask_limiter():
    from flask import Flask
    from flask_limiter import Limiter

    def client(url, strategy):
        app = Flask(__name__)
        Limiter(lambda: f"user of {strategy}", app=app, default_limits=["3/hour"], storage_uri=url, strategy=strategy)
        app.get("/")(lambda: "hello")
        return app.test_client()

    for strategy in None, "moving-window":
        clients = [client(url, strategy) for url in URLS]
        expect([clients[at % 2].get("/").status_code for at in range(5)], [200, 200, 200, 429, 429])


def flask_session():
    from flask import Flask, session
    from flask_session import Session

    def client(url):
        app = Flask(__name__)
        app.config.update(SESSION_TYPE="redis", SESSION_REDIS=redis.from_url(url))
        Session(app)
        app.get("/", endpoint="user")(lambda: session.get("user", "nobody"))
        app.post("/", endpoint="login")(lambda: session.update(user="ada") or "")
        app.delete("/", endpoint="logout")(lambda: session.clear() or "")
        return app.test_client()

    mine, other = map(client, URLS)
    mine.post("/")
    other.set_cookie("session", mine.get_cookie("session").value)
    expect(other.get("/").text, "ada")
    other.delete("/")
    expect(mine.get("/").text, "nobody")


def check_django_backend(backend, path):
    from django.conf import settings
    from django.core.cache import caches

    settings.configure(CACHES={url: {"BACKEND": backend, "LOCATION": url + path} for url in URLS})
    mine, other = (caches[url] for url in URLS)
    mine.set_many({"a": 1, "b": [2], "c": 3})
    expect(other.get_many(["a", "b", "missing"]), {"a": 1, "b": [2]})
    expect([other.add("a", 5), other.add("d", 5), other.incr("a"), other.touch("a")], [False, True, 2, True])
    mine.delete_many(["a", "b"])
    expect(other.get_many(["a", "b", "c"]), {"c": 3})
    mine.clear()
    expect(other.get_or_set("c", "computed"), "computed")
    return mine, other


def django():
    check_django_backend("django.core.cache.backends.redis.RedisCache", "")


def django_redis():
    database_0 = redis.from_url(URL)
    database_0.set("session", "kept")
    mine, other = check_django_backend("django_redis.cache.RedisCache", "/1")
    mine.set_many({"page:1": 1, "page:2": 2})
    expect([other.delete_pattern("page:*"), mine.keys("*")], [2, ["c"]])
    with mine.lock("report"):
        expect(other.lock("report").acquire(blocking=False), False)
    expect(other.lock("report").acquire(blocking=False), True)
    expect(database_0.keys(), [b"session"])


def flask_caching():
    from flask import Flask
    from flask_caching import Cache

    mine, other = (Cache(Flask(__name__), config={"CACHE_TYPE": "RedisCache", "CACHE_REDIS_URL": f"{url}/0"}) for url in URLS)
    mine.set_many({"a": 1, "b": [2]})
    expect([other.get_many("a", "b"), other.add("a", 5), other.cache.inc("hits")], [[1, [2]], False, 1])
    results = iter(["first", "second"])
    compute = mine.memoize()(lambda: next(results))
    expect([compute(), compute()], ["first", "first"])
    other.clear()
    expect([compute(), mine.has("a")], ["second", False])


def dogpile_cache():
    from dogpile.cache import make_region
    from dogpile.cache.api import NO_VALUE

    arguments = {"redis_expiration_time": 600, "distributed_lock": True, "thread_local_lock": False}
    mine, other = (make_region().configure("dogpile.cache.redis", arguments={"url": url, **arguments}) for url in URLS)
    mine.set_multi({"a": 1, "b": [2]})
    expect(other.get_multi(["a", "b"]), [1, [2]])
    expect([mine.get_or_create("c", lambda: 3), other.get_or_create("c", lambda: 4)], [3, 3])
    mine.delete_multi(["a", "c"])
    expect([other.get("a"), other.get_or_create("c", lambda: 4)], [NO_VALUE, 4])


def launchdarkly():
    from ldclient.integrations import Redis
    from ldclient.versioned_data_kind import FEATURES

    mine, other = (Redis.new_feature_store(url=f"{url}/0") for url in URLS)
    mine.init({FEATURES: {"chat": {"key": "chat", "version": 1}}})
    for version in 3, 2:
        mine.upsert(FEATURES, {"key": "chat", "version": version})
    expect([other.initialized, other.get(FEATURES, "chat")["version"], list(other.all(FEATURES))], [True, 3, ["chat"]])


def celery_result_backend():
    from celery import Celery

    mine, worker = (Celery(broker="memory://", backend=f"{url}/0") for url in URLS)
    result = mine.send_task("add")
    expect(result.state, "PENDING")
    # The result is stored while the caller waits, so it has to arrive by the subscription.
    expect(result.get(timeout=60, on_interval=lambda: worker.backend.mark_as_done(result.id, 5)), 5)
    expect(worker.AsyncResult(result.id).state, "SUCCESS")
    result.forget()
    expect(redis.from_url(OTHER_URL).keys(), [])


def celery_broker():
    from celery import Celery

    mine, worker = (Celery(broker=f"{url}/0") for url in URLS)
    mine.send_task("add")
    message = worker.connection().SimpleQueue("celery").get(timeout=60)
    message.ack()
    expect(message.headers["task"], "add")


def rq():
    from rq import Queue, SimpleWorker

    job = Queue(connection=redis.from_url(URL)).enqueue("operator.add", 2, 3)
    SimpleWorker(["default"], connection=redis.from_url(OTHER_URL)).work(burst=True)
    expect(job.return_value(), 5)


def huey():
    from huey import RedisHuey

    queue = RedisHuey(url=URL)
    result = queue.task()(lambda: 5)()
    queue.execute(queue.dequeue())
    expect(result(), 5)


def dramatiq():
    from dramatiq import actor
    from dramatiq.brokers.redis import RedisBroker

    actor(lambda number: None, broker=RedisBroker(url=URL)).send(5)
    expect(next(RedisBroker(url=OTHER_URL).consume("default")).args, (5,))


def channels_redis():
    from channels_redis.core import RedisChannelLayer

    async def chat():
        mine, other = (RedisChannelLayer(hosts=[url]) for url in URLS)
        channel = await mine.new_channel()
        await mine.group_add("room", channel)
        await other.group_send("room", {"type": "hello"})
        expect(await mine.receive(channel), {"type": "hello"})

    asyncio.run(chat())


globals()[sys.argv[1]]()
print("ok")
