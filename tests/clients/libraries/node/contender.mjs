// Calls Redlock or rate-limiter-flexible for each line of input. See ../faults.rs.
import { createInterface } from "node:readline";
import Redis from "ioredis";
import { RateLimiterRedis } from "rate-limiter-flexible";
import Redlock from "redlock";

const KEY = "node:lock";
const HOUR_MS = 3_600_000;
// A repeated command would count twice, as it does with Redis.
const client = new Redis(process.env.URL, {
  autoResendUnfulfilledCommands: false,
  commandTimeout: 1000,
  maxRetriesPerRequest: 0,
  retryStrategy: () => 50,
});
client.on("error", () => {}); // The commands fail too.
const limiter = new RateLimiterRedis({ storeClient: client, points: 1e9, duration: 3600 });

// Redlock throws the same error for a lock that is taken and for a server that fails. Only an event tells them apart.
async function withRedlock(token, call) {
  const redlock = new Redlock([client], { retryCount: 0 });
  redlock._random = () => token;
  let failure;
  redlock.on("clientError", (error) => {
    failure = error;
  });
  try {
    await call(redlock, new Redlock.Lock(redlock, KEY, token, Date.now() + HOUR_MS));
    return 1;
  } catch (error) {
    if (failure || !(error instanceof Redlock.LockError)) throw failure ?? error;
    return 0;
  }
}

const calls = {
  acquire: (token) => withRedlock(token, (redlock) => redlock.lock(KEY, HOUR_MS)),
  extend: (token) => withRedlock(token, (_, lock) => lock.extend(HOUR_MS)),
  release: (token) => withRedlock(token, (_, lock) => lock.unlock()),
  hit: async (user) => (await limiter.consume(user)).consumedPoints,
};

for await (const line of createInterface({ input: process.stdin })) {
  const [call, argument] = line.split(" ");
  console.log(await calls[call](argument).then(String, String));
}
client.disconnect();
