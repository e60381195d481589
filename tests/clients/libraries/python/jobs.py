"""Producers and workers of the Python queues, for benches/cluster/queues.py, which describes the arguments and the output.

The function of each library returns one that enqueues a job and one that runs a worker.
"""

import base64
import json
import os
import sys
import time
import uuid
from datetime import UTC, datetime
from urllib.parse import urlsplit

import redis

LIBRARY, ROLE, *NUMBERS = sys.argv[1:]
URL, CONCURRENCY = os.environ["URL"], int(os.environ["CONCURRENCY"])
RETRY_SECONDS = 0.2
# How long a job stays with a worker that does not finish it. It must exceed a fault.
ABANDONED_SECONDS = 15


def run(number, _padding=None):
    os.write(1, f"{number}\n".encode())


def use_sentinels(conf):
    """What benches/cluster/applications.py needs."""
    url, tls = urlsplit(URL), {"ssl_ca_certs": os.environ["CA"]} if os.environ["CA"] else {}
    login = f"{url.username}:{url.password}@" if url.username else ""
    conf.broker_url = ";".join(f"sentinel://{login}{address}{url.path}" for address in os.environ["SENTINELS"].split(","))
    conf.broker_use_ssl = tls
    sentinel = {"socket_timeout": 0.5, "retry": None, "username": url.username, "password": url.password, "ssl": bool(tls), **tls}
    conf.broker_transport_options.update(master_name=url.hostname, sentinel_kwargs=sentinel, socket_timeout=3, health_check_interval=2)
    # The default looks for abandoned jobs only every 100 s, and they would count as lost.
    conf.broker_transport_options.update(unacked_restore_throttle=1)


def celery():
    from celery import Celery

    app = Celery(broker=URL)
    recovery = {"visibility_timeout": ABANDONED_SECONDS, "unacked_mutex_expire": ABANDONED_SECONDS}
    app.conf.update(worker_prefetch_multiplier=1, broker_transport_options=recovery)
    if "SENTINELS" in os.environ:
        use_sentinels(app.conf)
    work = ["--quiet", "worker", f"--concurrency={CONCURRENCY}", f"--hostname={uuid.uuid4()}", "--without-mingle"]
    return app.task(run, name="run").delay, lambda: app.worker_main(work)


def fill_celery(first, count, size):
    """Celery sends a command for each job. This stores copies of one real message, with one command for many."""
    client, (enqueue, _) = redis.from_url(URL), celery()
    enqueue(first, "")
    message = json.loads(client.lpop("celery"))
    _, *rest = json.loads(base64.b64decode(message["body"]))

    def copy(number):
        task = str(uuid.uuid4())
        message["body"] = base64.b64encode(json.dumps([[number, os.urandom(size // 2).hex()], *rest]).encode()).decode()
        message["headers"].update(id=task, root_id=task, eta=datetime.now(UTC).isoformat() if ROLE == "schedule" else None)
        message["properties"].update(correlation_id=task, delivery_tag=task)
        return json.dumps(message)

    for at in range(first, first + count, 1000):
        client.lpush("celery", *map(copy, range(at, min(at + 1000, first + count))))


def rq():
    from rq import Queue, Retry, SimpleWorker

    queue = Queue(connection=redis.from_url(URL))

    def enqueue(number):
        queue.enqueue("os.write", 1, f"{number}\n".encode(), retry=Retry(max=10), job_timeout=ABANDONED_SECONDS, result_ttl=0)

    def work():
        # An idle worker looks for abandoned jobs only when its BLMOVE ends, 15 s before its time to live.
        worker = SimpleWorker([queue], connection=queue.connection, maintenance_interval=5, worker_ttl=20)
        worker.work(logging_level="ERROR")

    return enqueue, work


def fill_rq(first, count, _):
    enqueue, _ = rq()
    for number in range(first, first + count):
        enqueue(number)


def huey():
    from huey import RedisHuey

    queue = RedisHuey(url=URL)
    return queue.task()(run), lambda: queue.create_consumer(workers=CONCURRENCY).run()


def dramatiq():
    import signal

    from dramatiq import Worker, actor
    from dramatiq.brokers.redis import RedisBroker

    broker = RedisBroker(url=URL, heartbeat_timeout=ABANDONED_SECONDS * 1000, maintenance_chance=100_000)

    def work():
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
        worker = Worker(broker, worker_threads=CONCURRENCY)
        worker.start()
        signal.sigwait([signal.SIGTERM])
        worker.stop()

    return actor(run, broker=broker).send, work


def group():
    client, name = redis.from_url(URL, decode_responses=True), str(uuid.uuid4())

    def work_once():
        if not client.exists("jobs") or not client.xinfo_groups("jobs"):
            client.xgroup_create("jobs", "workers", "0", mkstream=True)
        _, entries, _ = client.xautoclaim("jobs", "workers", name, ABANDONED_SECONDS * 1000, count=CONCURRENCY)
        if not entries and (streams := client.xreadgroup("workers", name, {"jobs": ">"}, count=CONCURRENCY, block=1000)):
            entries = streams[0][1]
        for entry, fields in entries:
            run(fields["number"])
            client.pipeline().xack("jobs", "workers", entry).xdel("jobs", entry).execute()

    def work():
        while True:
            succeeds(work_once)

    return lambda number: client.xadd("jobs", {"number": number}), work


def succeeds(function, *arguments):
    try:
        function(*arguments)
    except Exception as error:
        print(repr(error), file=sys.stderr)
        time.sleep(RETRY_SECONDS)
        return False
    return True


if ROLE in ("fill", "schedule"):
    sys.exit(globals()[f"fill_{LIBRARY}"](*map(int, NUMBERS)))
enqueue, work = globals()[LIBRARY]()
if ROLE == "work":
    work()
else:
    for line in sys.stdin:
        print("ok" if succeeds(enqueue, int(line)) else "failed", flush=True)
