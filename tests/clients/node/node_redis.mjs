// node-redis.
import { RESP_TYPES, createClient } from "redis";

import {
  ALL_BYTES, CA, ENDPOINT, K, LARGE, LOCKED, PASSWORD, PREFIX, READER, SCAN_KEYS, SECURED, WRITER, WRONG, WRONG_HOST, WRONG_SECRET,
  expect, expectBetween, expectError, run,
} from "./suite.mjs";

const TLS = { ...SECURED, tls: true, ca: CA };

async function within(body, endpoint = ENDPOINT, login = {}) {
  const c = createClient({ socket: { ...endpoint, reconnectStrategy: false }, ...login });
  c.on("error", () => {});
  try {
    await c.connect();
    return await body(c);
  } finally {
    if (c.isOpen) c.destroy();
  }
}

/** @param {import("redis").RedisClientType} c */
async function pipeline(c) {
  const batch = c.multi();
  for (let k = 0; k < 100; k += 1) batch.set(K, String(k)).get(K);
  const wanted = Array.from({ length: 200 }, (_, k) => (k % 2 ? String((k - 1) / 2) : "OK"));
  expect(await batch.execAsPipeline(), wanted);
}

await run(
  "redis",
  () => within(async (c) => {
    expect(await c.set(`${PREFIX}greeting`, "hello"), "OK");
    expect(await c.get(`${PREFIX}greeting`), "hello");
    await c.close();
  }),
  {
    connect: () => within(async (c) => expect(await c.ping(), "PONG")),
    set: () => within(async (c) => expect(await c.set(K, ALL_BYTES), "OK")),
    get: () => within(async (c) => {
      const bytes = c.withTypeMapping({ [RESP_TYPES.BLOB_STRING]: Buffer });
      expect(await bytes.get(K), ALL_BYTES);
      expect(await c.get(`${PREFIX}nobody`), null);
    }),
    mget: () => within(async (c) => {
      expect(await c.mSet([[`${PREFIX}a`, "1"], [`${PREFIX}b`, "2"]]), "OK");
      expect(await c.mGet([`${PREFIX}a`, `${PREFIX}nobody`, `${PREFIX}b`]), ["1", null, "2"]);
    }),
    expire: () => within(async (c) => {
      await c.set(K, "v", { expiration: { type: "EX", value: 100 } });
      expectBetween(await c.ttl(K), 1, 100);
      expect(await c.expire(K, 1000), 1);
      expectBetween(await c.ttl(K), 101, 1000);
      expect(await c.persist(K), 1);
      expect(await c.ttl(K), -1);
    }),
    scan: () => within(async (c) => {
      for (const key of SCAN_KEYS) await c.set(key, "v");
      const found = new Set();
      for await (const keys of c.scanIterator({ MATCH: `${PREFIX}scan:*`, COUNT: 10 })) keys.forEach((key) => found.add(key));
      expect([...found].sort(), SCAN_KEYS);
      expect(await c.del(SCAN_KEYS), 25);
    }),
    pipeline: () => within(pipeline),
    password: () => within(async (c) => {
      expect(await c.set(K, "v"), "OK");
      expect(await c.get(K), "v");
    }, LOCKED, { password: PASSWORD }),
    wrong_password: async () => {
      await expectError(within((c) => c.get(K), LOCKED, { password: WRONG }), /WRONGPASS/);
      await expectError(within((c) => c.get(K), LOCKED), /NOAUTH/);
    },
    quit: () => within(async (c) => expect(await c.sendCommand(["QUIT"]), "OK")),
    lock: () => within(async (c) => {
      for (const wanted of ["OK", null]) expect(await c.set(`${K}lock`, "v", { condition: "NX" }), wanted);
    }),
    counter: () => within(async (c) => expect(await c.incr(`${K}counter`), 1)),
    transaction: () => within(async (c) => {
      expect(await c.multi().set(K, "41").incr(K).exec(), ["OK", 42]);
      expect(await c.multi().incr(K).set(`${K}other`, "v").exec(), [43, "OK"]);
    }),
    tls_user: () => within(async (c) => {
      for (const value of ["v", LARGE]) {
        expect(await c.set(K, value), "OK");
        expect((await c.get(K)) === value, true);
      }
      await pipeline(c);
    }, TLS, WRITER),
    tls_verification: () => expectError(within((c) => c.get(K), { ...TLS, ...WRONG_HOST }, WRITER), /altnames/),
    tls_wrong_secret: () => expectError(within((c) => c.get(K), TLS, WRONG_SECRET), /WRONGPASS/),
    tls_no_permission: () => within(async (c) => {
      await expectError(c.set(`${K}denied`, "v"), /NOPERM/);
      expect(await c.get(`${K}denied`), null);
    }, TLS, READER),
  },
);
