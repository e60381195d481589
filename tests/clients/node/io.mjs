// ioredis, and iovalkey, which was forked from it.
import { once } from "node:events";

import {
  ALL_BYTES, CA, ENDPOINT, K, LARGE, LOCKED, PASSWORD, PREFIX, READER, SCAN_KEYS, SECURED, WRITER, WRONG, WRONG_HOST, WRONG_SECRET,
  expect, expectBetween, expectError, run,
} from "./suite.mjs";

const TLS = { ...SECURED, tls: { ca: CA } };

/** @param {import("ioredis").Redis} c */
async function pipeline(c) {
  const batch = c.pipeline();
  for (let k = 0; k < 100; k += 1) batch.set(K, k).get(K);
  const wanted = Array.from({ length: 200 }, (_, k) => [null, k % 2 ? String((k - 1) / 2) : "OK"]);
  expect(await batch.exec(), wanted);
}

export async function suite(name, Redis) {
  // By default, the client retries a failed connection forever.
  const client = (options = {}) => {
    const c = new Redis({ ...ENDPOINT, retryStrategy: () => null, ...options });
    c.on("error", () => {});
    return c;
  };
  const within = async (body, options) => {
    const c = client(options);
    try {
      return await body(c);
    } finally {
      c.disconnect();
    }
  };
  const cluster = async (body, redisOptions = {}) => {
    const c = new Redis.Cluster([ENDPOINT], { redisOptions });
    c.on("error", () => {});
    try {
      return await body(c);
    } finally {
      c.disconnect();
    }
  };
  const atAllKeys = async (body) => {
    for (let k = 0; k < 400; k += 1) await body(`${PREFIX}${k}`, String(k));
  };
  /** @param {import("ioredis").Cluster} c */
  const spread = async (c) => {
    await atAllKeys(async (key, value) => expect(await c.set(key, value), "OK"));
    await atAllKeys(async (key, value) => expect(await c.get(key), value));
    expect(c.nodes("master").length, 4);
  };
  const inTime = async (body) => {
    for (const deadline = Date.now() + 60_000; ;) {
      try {
        return await body();
      } catch (error) {
        if (Date.now() > deadline) throw error;
      }
    }
  };
  await run(
    name,
    async () => {
      const c = client();
      expect(await c.set(`${PREFIX}greeting`, "hello"), "OK");
      expect(await c.get(`${PREFIX}greeting`), "hello");
      expect(await c.quit(), "OK");
    },
    {
      connect: () => within(async (c) => expect(await c.ping(), "PONG")),
      set: () => within(async (c) => expect(await c.set(K, ALL_BYTES), "OK")),
      get: () => within(async (c) => {
        expect(await c.getBuffer(K), ALL_BYTES);
        expect(await c.get(`${PREFIX}nobody`), null);
      }),
      mget: () => within(async (c) => {
        expect(await c.mset({ [`${PREFIX}a`]: 1, [`${PREFIX}b`]: 2 }), "OK");
        expect(await c.mget(`${PREFIX}a`, `${PREFIX}nobody`, `${PREFIX}b`), ["1", null, "2"]);
      }),
      expire: () => within(async (c) => {
        await c.set(K, "v", "EX", 100);
        expectBetween(await c.ttl(K), 1, 100);
        expect(await c.expire(K, 1000), 1);
        expectBetween(await c.ttl(K), 101, 1000);
        expect(await c.persist(K), 1);
        expect(await c.ttl(K), -1);
      }),
      scan: () => within(async (c) => {
        for (const key of SCAN_KEYS) await c.set(key, "v");
        const found = new Set();
        for await (const keys of c.scanStream({ match: `${PREFIX}scan:*`, count: 10 })) keys.forEach((key) => found.add(key));
        expect([...found].sort(), SCAN_KEYS);
        expect(await c.del(...SCAN_KEYS), 25);
      }),
      pipeline: () => within(pipeline),
      password: () => within(async (c) => {
        expect(await c.set(K, "v"), "OK");
        expect(await c.get(K), "v");
      }, { ...LOCKED, password: PASSWORD }),
      wrong_password: async () => {
        await expectError(within((c) => c.get(K), { ...LOCKED, password: WRONG }), /WRONGPASS|NOAUTH/);
        await expectError(within((c) => c.get(K), { ...LOCKED }), /NOAUTH/);
      },
      // It waits for the server to close.
      quit: async () => {
        const c = client();
        const ended = new Promise((done) => { c.once("end", done); });
        expect(await c.quit(), "OK");
        await ended;
      },
      lock: () => within(async (c) => {
        for (const wanted of ["OK", null]) expect(await c.set(`${K}lock`, "v", "NX"), wanted);
      }),
      counter: () => within(async (c) => expect(await c.incr(`${K}counter`), 1)),
      transaction: () => within(async (c) => {
        expect(await c.multi().set(K, "41").incr(K).exec(), [[null, "OK"], [null, 42]]);
        expect(await c.multi().incr(K).set(`${K}other`, "v").exec(), [[null, 43], [null, "OK"]]);
      }),
      tls_user: () => within(async (c) => {
        for (const value of ["v", LARGE]) {
          expect(await c.set(K, value), "OK");
          expect((await c.get(K)) === value, true);
        }
        await pipeline(c);
      }, { ...TLS, ...WRITER }),
      // Commands fail with "Connection is closed"; the reason is an event.
      tls_verification: () => expectError(within((c) => once(c, "ready"), { ...TLS, ...WRITER, ...WRONG_HOST }), /altnames/),
      tls_wrong_secret: () => expectError(within((c) => c.get(K), { ...TLS, ...WRONG_SECRET }), /WRONGPASS/),
      tls_no_permission: () => within(async (c) => {
        await expectError(c.set(`${K}denied`, "v"), /NOPERM/);
        expect(await c.get(`${K}denied`), null);
      }, { ...TLS, ...READER }),
    },
    Redis.Cluster && {
      spread: () => cluster(spread),
      tls_spread: () => cluster(spread, { tls: TLS.tls, ...WRITER }),
      outlive: () => cluster(async (c) => {
        expect(await c.set(K, "v"), "OK");
        process.kill(Number(process.env.VICTIM), "SIGKILL");
        await atAllKeys(async (key, value) => expect(await inTime(() => c.set(key, value)), "OK"));
        await atAllKeys(async (key, value) => expect(await inTime(() => c.get(key)), value));
      }),
    },
  );
}
