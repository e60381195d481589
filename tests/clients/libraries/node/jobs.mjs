// A producer and a worker of BullMQ, for benches/cluster/queues.py, which describes the arguments and the output.
import { randomBytes } from "node:crypto";
import { readFileSync, writeSync } from "node:fs";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";

// Unlike `import`, it searches NODE_PATH.
const { Queue, Worker } = createRequire(import.meta.url)("bullmq");
const { hostname: host, port, pathname, username, password } = new URL(process.env.URL);

// What benches/cluster/applications.py needs.
function sentinelOptions({ SENTINELS, CA }) {
  const sentinels = SENTINELS.split(",").map((address) => address.split(":")).map(([host, port]) => ({ host, port: Number(port) }));
  const options = { name: host, sentinels, db: Number(pathname.slice(1)), failoverDetector: true, sentinelCommandTimeout: 500 };
  if (!CA) return options;
  const tls = { ca: readFileSync(CA) };
  const login = { username, password, sentinelUsername: username, sentinelPassword: password };
  return { ...options, ...login, tls, sentinelTLS: tls, enableTLSForSentinelMode: true };
}

const connection = process.env.SENTINELS ? sentinelOptions(process.env) : { host, port };
const log = (error) => console.error(error.message);
const queue = new Queue("jobs", { connection, defaultJobOptions: { removeOnComplete: true } }).on("error", log);

function work(then) {
  const run = async (job) => {
    await then(job);
    writeSync(1, `${parseInt(job.data)}\n`);
  };
  const recovery = { lockDuration: 15_000, stalledInterval: 5000, maxStalledCount: 10, runRetryDelay: 1000 };
  const worker = new Worker("jobs", run, { connection, concurrency: Number(process.env.CONCURRENCY), ...recovery });
  worker.on("error", log);
  process.on("SIGTERM", () => worker.close().then(() => process.exit(0)));
}

async function fill(opts, first, count, bytes) {
  const job = (number) => ({ name: "job", data: number + " " + randomBytes(bytes / 2).toString("hex"), opts });
  for (let done = 0; done < count; done += 1000) {
    await queue.addBulk(Array.from({ length: Math.min(count - done, 1000) }, (_, at) => job(first + done + at)));
  }
  await queue.close();
}

const roles = {
  work: () => work(() => {}),
  cycle: () => work((job) => queue.add("job", job.data)),
  fill: (...numbers) => fill({}, ...numbers),
  schedule: (...numbers) => fill({ delay: 1 }, ...numbers),

  async produce() {
    for await (const line of createInterface(process.stdin)) {
      const fail = (error) => (log(error), setTimeout(200, "failed"));
      console.log(await queue.add("job", Number(line)).then(() => "ok", fail));
    }
    await queue.close();
  },
};

await roles[process.argv[3]](...process.argv.slice(4).map(Number));
