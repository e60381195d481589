// The Redis commands for one element of each type. A change first expects what the user has seen, in the same
// transaction. So it never overwrites what someone else has written, or hits another element of a list that has moved.

import { requestJson } from "./api.js";
import { compareBytes, latin1 } from "./bytes.js";
import { partsOf } from "./values.js";

/** `isNew`: the page shows no such key. @typedef {{keyspace: string, key: Bytes, type: string, isNew?: boolean}} Target */
/** The name of a command, and its arguments after the key. @typedef {(string | number | Bytes)[]} Command */
/** An element as it was read, with the length of its collection. @typedef {{parts: Bytes[], index: number, length: number}} Opened */

/** What an element of each type, its parts and its position are called. @type {Record<string, {noun: string, parts: string[], position?: string}>} */
export const TYPES = {
  hash: { noun: "field", parts: ["Field", "Value"] },
  list: { noun: "element", parts: ["Value"], position: "Index" },
  set: { noun: "member", parts: ["Member"] },
  zset: { noun: "member", parts: ["Member", "Score"], position: "Rank" },
  stream: { noun: "entry", parts: ["ID", "Fields"] },
};
/** The commands that read, add and remove a member. @type {Record<string, string[]>} */
const MEMBER_COMMANDS = {
  hash: ["HGET", "HSET", "HDEL"],
  set: ["SISMEMBER", "SADD", "SREM"],
  zset: ["ZSCORE", "ZADD", "ZREM"],
};

/** Runs one transaction and returns its replies. Throws if one is an error. @param {Omit<Target, "type">} target @param {Command[]} commands */
export async function run({ keyspace, key }, ...commands) {
  const body = JSON.stringify(
    commands.map(([name, ...rest]) => [...`${name}`.split(" "), key, ...rest]),
    (_, word) => (word instanceof Uint8Array ? { base64: btoa(latin1(word)) } : word),
  );
  const replies = await requestJson("commands", { keyspace }, { method: "POST", body });
  for (const reply of replies) if (reply?.error) throw new Error(reply.error);
  return replies;
}

/**
 * The commands that replace `old` by `parts`. Without `old` they only add, and without `parts` they only remove.
 * @param {string} type @param {Opened} [old] @param {Bytes[]} [parts] @returns {Command[]}
 */
export function changeCommands(type, old, parts) {
  if (type === "stream") return [old ? ["XDEL", old.parts[0]] : ["XADD", ...(parts ?? [])]];
  if (type === "list") return old ? listCommands(old, parts) : [["RPUSH", ...(parts ?? [])]];
  const [read, add, remove] = MEMBER_COMMANDS[type];
  const hasOtherName = !old || !parts || compareBytes(old.parts[0], parts[0]) !== 0;
  const absent = type === "zset" ? ["", read] : [0, type === "hash" ? "HEXISTS" : read];
  return [
    old && ["KV.EXPECT", old.parts[1] ?? 1, read, old.parts[0]],
    parts && hasOtherName && ["KV.EXPECT", ...absent, parts[0]],
    parts && [add, ...(type === "zset" ? parts.toReversed() : parts)],
    // The removal is last, because a collection that becomes empty loses its expiry.
    old && hasOtherName && [remove, old.parts[0]],
  ].filter((command) => Array.isArray(command));
}

/** The value of a field or the score of a member, if there is one. @param {Target} target @param {Bytes} name */
export async function readMember(target, name) {
  const [found] = await run(target, [MEMBER_COMMANDS[target.type][0], name]);
  return found === null ? undefined : partsOf(found)[0];
}

/** @param {Opened} old @param {Bytes[]} [parts] @returns {Command[]} */
function listCommands({ parts: [value], index, length }, parts) {
  const expected = ["KV.EXPECT", value, "LINDEX", index];
  if (parts) return [expected, ["LSET", index, parts[0]]];
  if (index === 0) return [expected, ["LPOP"]];
  // Redis removes only by value, which other elements may share.
  const unique = crypto.getRandomValues(new Uint8Array(16));
  return [expected, ["LSET", index, unique], ["LREM", index < length / 2 ? 1 : -1, unique]];
}
