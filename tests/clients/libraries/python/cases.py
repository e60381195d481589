"""A test for each Python library. The argument names the one to run, which imports what it needs. See ../../libraries.rs."""

import asyncio
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from multiprocessing import Process
from queue import SimpleQueue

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
    if os.environ["KEYSPACE"] == "serial":
        acquire = ThreadPoolExecutor().submit(other.acquire, timeout=10).result
    else:
        acquire = other.acquire
    mine.release()
    expect([acquire(), mine.acquire(blocking=False)], [True, False])


def flask_limiter():
    from flask import Flask
    from flask_limiter import Limiter

    def client(url, strategy):
        app = Flask(__name__)
        Limiter(lambda: f"user of {strategy}", app=app, default_limits=["3/hour"], storage_uri=url, strategy=strategy)
        app.get("/")(lambda: "hello")
        return app.test_client()

    for strategy in None, "moving-window", "sliding-window-counter":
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


def django_cacheops():
    from django import setup
    from django.conf import settings
    from django.core.management import call_command
    from django.db import connection

    apps = ["django.contrib.contenttypes", "django.contrib.auth", "cacheops"]
    databases = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
    cached = {"auth.user": {"ops": "all", "timeout": 600}}
    settings.configure(INSTALLED_APPS=apps, DATABASES=databases, CACHEOPS_REDIS=URL, CACHEOPS=cached, DEBUG=True)
    setup()
    call_command("migrate", verbosity=0)
    from django.contrib.auth.models import User

    def names(count):
        return {User.objects.exclude(username=str(query))[:1].get().first_name[:3] for query in range(count)}

    user = User.objects.create(username="ada", first_name="old" * 70_000)
    expect(names(200), {"old"})
    queries = len(connection.queries)
    expect([names(10), len(connection.queries)], [{"old"}, queries])
    # One script deletes all these results, which have 40 MB.
    user.first_name = "new"
    user.save()
    expect(names(10), {"new"})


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
    from celery import Celery, chord, shared_task

    @shared_task(name="retried", bind=True)
    def retried(task):
        return task.request.retries or task.retry(countdown=0.1)

    @shared_task(name="sum")
    def total(numbers):
        return sum(numbers)

    mine, worker = (Celery(broker=f"{url}/0", backend=f"{url}/0") for url in URLS)
    # A worker would only log a refusal, so the first job is enqueued before it starts.
    first = mine.send_task("sum", [[2, 3]])
    Process(target=worker.worker_main, args=[["worker", "--pool=solo", "--without-mingle"]], daemon=True).start()
    add = mine.signature("sum")
    results = [first, mine.send_task("retried"), add.apply_async([[7]], countdown=1), chord([add.clone([[1, 2]]), add.clone([[6]])])(add)]
    expect([result.get(timeout=60) for result in results], [5, 1, 7, 9])
    expect(len(mine.control.ping(timeout=60, limit=1)), 1)


def rq():
    from rq import Queue, Retry, Worker

    queue = Queue(connection=redis.from_url(URL))
    first = queue.enqueue("operator.add", 2, 3)
    dependent = queue.enqueue("operator.neg", 1, depends_on=first)
    failing = queue.enqueue("operator.truediv", 1, 0, retry=Retry(max=1))
    scheduled = queue.enqueue_in(timedelta(seconds=2), "operator.add", 3, 4)
    Worker(["default"], connection=redis.from_url(OTHER_URL)).work(with_scheduler=True, max_jobs=5)
    expect([job.return_value() for job in (first, dependent, scheduled)], [5, -1, 7])
    expect([queue.failed_job_registry.get_job_ids(), queue.fetch_job(failing.id).retries_left, len(queue)], [[failing.id], 0, 0])


def huey():
    from huey import RedisHuey

    mine, worker = (RedisHuey(url=url, store_intermediate_errors=False) for url in URLS)
    divisors = iter([1, 0, 2, 5])
    divide, _ = (queue.task(name="divide", retries=1, retry_delay=1)(lambda: 10 // next(divisors)) for queue in (mine, worker))
    # A consumer would only log a refusal, so the first job runs without one.
    first = divide()
    worker.execute(worker.dequeue())
    expect(first(), 10)
    worker.create_consumer(workers=2).start()
    expect(divide().get(blocking=True, timeout=60), 5)
    expect(divide.schedule(delay=1).get(blocking=True, timeout=60), 2)
    expect([mine.pending_count(), mine.scheduled_count()], [0, 0])


def dramatiq():
    from dramatiq import Worker, actor
    from dramatiq.brokers.redis import RedisBroker

    ran, failures = SimpleQueue(), {"retried": RuntimeError("the first attempt fails")}

    def note(name):
        if name in failures:
            raise failures.pop(name)
        ran.put(name)

    mine = RedisBroker(url=URL)
    # Each call of this broker looks for the jobs of dead workers.
    other = RedisBroker(url=OTHER_URL, heartbeat_timeout=2000, maintenance_chance=1_000_000)
    job, _ = (actor(note, broker=broker, min_backoff=100) for broker in (mine, other))
    job.send("abandoned")
    expect(next(RedisBroker(url=OTHER_URL).consume("default")).args, ("abandoned",))
    Worker(other, worker_threads=2).start()
    job.send("plain")
    job.send("retried")
    job.send_with_options(args=["scheduled"], delay=500)
    wanted = {"abandoned", "plain", "retried", "scheduled"}
    # A busy machine can make the worker count as dead, so that a job runs twice.
    while wanted:
        wanted.discard(ran.get(timeout=60))
    mine.join("default", timeout=60_000)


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
