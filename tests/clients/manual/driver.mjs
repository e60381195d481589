// Writes and reads a key for each line of input, with the client of docs/application.md. See ../manual.rs.
import { createInterface } from "node:readline";
import { kv } from "./store.mjs";

for await (const line of createInterface({ input: process.stdin })) {
  const name = line.split(" ")[1];
  await kv.set(name, name);
  console.log(await kv.get(name));
}
kv.disconnect();
