// Uses the types that openapi-typescript generates, against the node whose URL is the argument.

import assert from "node:assert/strict";
import createClient from "openapi-fetch";
import type { paths } from "./quorate.js";

const client = createClient<paths>({ baseUrl: process.argv[2] });

const key = "ts/Åre ?#%";
await client.PUT("/api/v1/store/{key}", { params: { path: { key } }, body: { value: "one" } });
const read = await client.GET("/api/v1/store/{key}", { params: { path: { key } } });
assert.deepEqual(read.data, { message: "found", value: "one" });

const counted = await client.POST("/api/v1/increment", { params: { query: { key: "ts/n", by: 5 } } });
assert.equal(counted.data?.value, 5);

const keys = ["ts/item/0", "ts/item/1", "ts/item/2"];
const batch = await client.POST("/api/v1/batch", {
  body: keys.map((key) => ({ op: "put", key, value: "v" }) as const),
});
const statuses = batch.data?.map((answer) => answer.status);
assert.deepEqual(statuses, [201, 201, 201]);

const scanned: (string | undefined)[] = [];
for (let cursor: string | null | undefined; cursor !== null; ) {
  const query: paths["/api/v1/scan.json"]["get"]["parameters"]["query"] = { prefix: "ts/item/", limit: 2, cursor };
  const { data, error } = await client.GET("/api/v1/scan.json", { params: { query } });
  if (error) assert.fail(error.detail);
  scanned.push(...data.records.map((record) => record.key));
  cursor = data.next;
}
assert.deepEqual(scanned.sort(), keys);

const explained = await client.GET("/api/v1/explain", { params: { query: { key } } });
assert.equal(explained.data?.replicas[0]?.copy.state, "present");

// A lock that is not renewed: the watch of its key ends with the report of its expiry.
await client.PUT("/api/v1/expiry", { params: { query: { key, ttl: "300ms" } } });
const watch = await client.GET("/api/v1/watch", {
  params: { query: { key, expiry: true, from: "now" } },
  parseAs: "stream",
});
assert.equal(watch.response.headers.get("content-type"), "text/event-stream; charset=utf-8");
let events = "";
for await (const text of watch.data?.pipeThrough(new TextDecoderStream()) ?? []) {
  events += text;
  if (events.includes('"expired":true')) break;
}
assert.ok(events.includes(`"event":"delete","expired":true,"key":"${key}"`), events);
