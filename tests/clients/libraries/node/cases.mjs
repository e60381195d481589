// A test for each Node library. The argument names the one to run, which imports what it needs. See ../../libraries.rs.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { inspect } from "node:util";

const expect = (found, wanted) =>
  assert.deepEqual(found, wanted, `wrong result: ${inspect(found)} instead of ${inspect(wanted)}`);
const atBothNodes = (open) => Promise.all([process.env.URL, process.env.OTHER_URL].map(open));
const load = async (name) => (await import(name)).default;
const ioredis = async (url, options) => new (await load("ioredis"))(url, options);
const nodeRedis = async (url) => (await import("redis")).createClient({ url }).connect();
const openKeyv = async (url) => new (await load("keyv"))(new (await load("@keyv/redis"))(url));

async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

const cases = {
  async redlock() {
    const Redlock = await load("redlock");
    const [mine, other] = await atBothNodes(async (url) => new Redlock([await ioredis(url)]));
    const lock = await mine.lock("report", 600_000);
    expect(await other.lock("report", 600_000).catch((error) => error.name), "LockError");
    await lock.extend(6_000_000);
    expect((await other.servers[0].pttl("report")) > 600_000, true);
    await lock.unlock();
    expect((await other.lock("report", 600_000)).attempts, 1);
  },

  async rate_limiter_flexible() {
    const { RateLimiterRedis } = await import("rate-limiter-flexible");
    const [mine, other] = await atBothNodes(
      async (url) => new RateLimiterRedis({ storeClient: await ioredis(url), points: 3, duration: 600 }),
    );
    for (const left of [2, 1, 0]) expect((await mine.consume("ada")).remainingPoints, left);
    expect(await other.consume("ada").catch((refusal) => refusal.consumedPoints), 4);
    expect((await mine.get("ada")).consumedPoints, 4);
    expect([await mine.delete("ada"), await other.get("ada")], [true, null]);
    await mine.block("ada", 600);
    expect(await other.consume("ada").catch((refusal) => refusal.remainingPoints), 0);
  },

  async rate_limit_redis() {
    const { rateLimit } = await import("express-rate-limit");
    const { RedisStore } = await import("rate-limit-redis");
    const express = await load("express");
    const sites = await atBothNodes(async (url) => {
      const client = await nodeRedis(url);
      const store = new RedisStore({ sendCommand: (...words) => client.sendCommand(words) });
      const app = express().use(rateLimit({ store, limit: 3, windowMs: 600_000 }));
      return listen(createServer(app.get("/", (_, response) => response.end())));
    });
    for (const [at, status] of [200, 200, 200, 429, 429].entries()) expect((await fetch(sites[at % 2])).status, status);
  },

  async connect_redis() {
    const { RedisStore } = await import("connect-redis");
    const [mine, other] = await atBothNodes(async (url) => new RedisStore({ client: await nodeRedis(url) }));
    const session = { cookie: {}, user: "ada" };
    for (const id of ["a", "b"]) await mine.set(id, session);
    await other.touch("a", session);
    expect([await other.get("a"), await other.length()], [session, 2]);
    await mine.destroy("a");
    expect(await other.ids(), ["b"]);
    await mine.clear();
    expect(await other.length(), 0);
  },

  async keyv() {
    const [mine, other] = await atBothNodes(openKeyv);
    await mine.setMany(["a", "b", "c", "d"].map((key, value) => ({ key, value, ttl: 600_000 })));
    expect(await other.getMany(["a", "b", "missing"]), [0, 1, undefined]);
    expect([await mine.delete("a"), await other.delete("a")], [true, false]);
    expect(await mine.deleteMany(["b", "c"]), true);
    expect(await other.hasMany(["b", "c", "d"]), [false, false, true]);
    await mine.clear();
    expect(await other.has("d"), false);
  },

  async cache_manager() {
    const { createCache } = await import("cache-manager");
    const [mine, other] = await atBothNodes(async (url) => createCache({ stores: [await openKeyv(url)] }));
    expect([await mine.wrap("a", () => "old"), await other.wrap("a", () => "computed again")], ["old", "old"]);
    await mine.mset(["a", "b", "c"].map((key, value) => ({ key, value })));
    expect(await other.mget(["a", "b"]), [0, 1]);
    await mine.mdel(["a", "b"]);
    expect(await other.mget(["a", "b", "c"]), [undefined, undefined, 2]);
    await mine.clear();
    expect(await other.get("c"), undefined);
  },

  async bull() {
    const Queue = await load("bull");
    const [mine, other] = await atBothNodes((url) => new Queue("sums", url));
    for (const jobId of ["draft:1", "draft:2"]) await mine.add({}, { jobId });
    const jobs = [await mine.add([1, 2]), await mine.add([3, 4], { delay: 500 })];
    await other.removeJobs("draft:*");
    expect(await mine.getWaitingCount(), 1);
    other.process(async ({ data }) => data[0] + data[1]);
    expect(await Promise.all(jobs.map((job) => job.finished())), [3, 7]);
  },

  async bullmq() {
    const { FlowProducer, Queue, QueueEvents, Worker } = await import("bullmq");
    const [mine, other] = await atBothNodes(async (url) => ({ connection: await ioredis(url, { maxRetriesPerRequest: null }) }));
    const queue = new Queue("sums", mine);
    const jobs = [
      await queue.add("plain", 1),
      await queue.add("retried", 2, { attempts: 2, backoff: 100 }),
      await queue.add("scheduled", 3, { delay: 500 }),
      await queue.add("prioritized", 4, { priority: 1 }),
    ];
    const children = [10, 20].map((data) => ({ name: "child", queueName: "sums", data }));
    jobs.push((await new FlowProducer(mine).add({ name: "parent", queueName: "sums", data: 5, children })).job);
    const events = new QueueEvents("sums", { ...mine, lastEventId: "0" });
    const add = async (job) => {
      if (job.name === "retried" && job.attemptsMade === 0) throw new Error("the first attempt fails");
      return Object.values(await job.getChildrenValues()).reduce((sum, value) => sum + value, job.data);
    };
    new Worker("sums", add, { ...other, concurrency: 2 });
    expect(await Promise.all(jobs.map((job) => job.waitUntilFinished(events))), [1, 2, 3, 4, 35]);
    expect(await (await queue.add("for an idle worker", 6)).waitUntilFinished(events), 6);
    expect(await queue.getJobCounts("completed", "failed", "active"), { completed: 8, failed: 0, active: 0 });
    await queue.obliterate();
    expect(await queue.getCompletedCount(), 0);
  },

  async socket_io_redis_adapter() {
    const { createAdapter } = await import("@socket.io/redis-adapter");
    const { Server } = await import("socket.io");
    const { io } = await import("socket.io-client");
    const [mine, other] = await atBothNodes(async (url) => {
      const subscriber = await nodeRedis(url);
      const server = new Server(createServer(), { adapter: createAdapter(await nodeRedis(url), subscriber) });
      await subscriber.ping(); // Its reply follows those to the subscriptions.
      return server;
    });
    const browser = io(await listen(mine.httpServer));
    await once(browser, "connect");
    other.emit("news", "hello");
    expect(await once(browser, "news"), ["hello"]);
    const ids = (await other.fetchSockets()).map((socket) => socket.id);
    expect(ids, [browser.id]);
  },
};

await cases[process.argv[2]]();
console.log("ok");
process.exit(0);
