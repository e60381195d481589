// Reads what a key holds, and compares and describes that.

import { RequestError, request, requestJson } from "./api.js";
import { compareBytes, textOf, toBase64Url, utf8 } from "./bytes.js";
import { run } from "./collections.js";
import { dateTime } from "./format.js";
import { settingsOf } from "./listing.js";
import { hasPages } from "./ranges.js";
import { rowOf } from "./rows.js";
import { EDITABLE_BYTES_MAX } from "./valuefield.js";
import { decodeValue, partsOf, preview } from "./values.js";

/**
 * @typedef {object} Content
 * @property {Value[]} values the newest first, none if the key has no value
 * @property {string | null} expiresAtMs
 * @property {Headers} [headers] of the answer. A stream or a large collection has none, and only its type and length as a value.
 */

export const BINARY = "application/octet-stream";
/** @type {Content} */
export const ABSENT = { values: [], expiresAtMs: null };

/** @param {{keyspace: string, key: Bytes}} target @param {string} level @returns {Promise<Content>} */
export async function readContent(target, level) {
  const query = { keyspace: target.keyspace, key64: toBase64Url(target.key) };
  const isSerial = settingsOf(target.keyspace)?.serial;
  const range = isSerial ? await requestJson("range", { ...query, limit: "1" }).catch(() => ({})) : {};
  try {
    // A string comes as bytes, and a collection as JSON.
    const options = { headers: { accept: `${BINARY}, application/json;q=0.5` } };
    if (!hasPages(range)) return await contentOf(await request("store", { ...query, level }, options));
  } catch (error) {
    if (!(error instanceof RequestError && error.problem.needs_range)) throw error;
  }
  const [type, expiresAtMs] = await run(target, ["TYPE"], ["PEXPIRETIME"]);
  if (type === "none" || type === "string") return readContent(target, level);
  const value = { bytes: utf8(`${range.length}`), collection: { type, length: range.length } };
  return { values: [value], expiresAtMs: expiresAtMs < 0 ? null : `${expiresAtMs}` };
}

/** @param {Response} response */
async function contentOf(response) {
  const [{ headers }, bytes] = [response, new Uint8Array(await response.arrayBuffer())];
  if (headers.has("x-kv-absent")) return { ...ABSENT, headers };
  const json = headers.get("content-type")?.includes("json") && JSON.parse(textOf(bytes) ?? "");
  /** @param {JsonSibling} one */
  const sibling = (one) => ({ ...decodeValue(one), expiresAtMs: one.expires_at_ms });
  const values = json ? (json.siblings?.map(sibling) ?? [decodeValue(json)]) : [{ bytes }];
  return { values, expiresAtMs: headers.get("x-kv-expires-at-ms"), headers };
}

/** @param {Content} content */
export const typeOf = ({ values: [value] }) => (value ? (value.collection?.type ?? "string") : "none");

/** @param {Content} a @param {Content} b */
export const haveSameValues = (a, b) =>
  typeOf(a) === typeOf(b) &&
  a.values.length === b.values.length &&
  a.values.every(({ bytes }, at) => compareBytes(bytes, b.values[at].bytes) === 0);

/** The parameters that give a key this expiry, or without one `ttl`. @param {string | null} expiresAtMs @returns {import("./editor.js").Expiry} */
export const expiryOf = (expiresAtMs, ttl = "never") => (expiresAtMs ? { "expires-at-ms": expiresAtMs } : { ttl });

/** @param {string | number | null} [expiresAtMs] @param {string} [ttl] as typed */
export function expiryText(expiresAtMs, ttl = "never") {
  if (expiresAtMs) return `expires on ${dateTime(Number(expiresAtMs))}`;
  return ttl === "never" ? "no expiry" : `expires in ${ttl}`;
}

/** One entry for each sibling. @param {string} title @param {Content} content @param {string} [ttl] as typed @returns {import("./dialog.js").Shown[]} */
export function describe(title, { values, expiresAtMs }, ttl) {
  if (!values.length) return [{ title: `${title}: no value` }];
  if (values.length > 1)
    return values.flatMap((one, at) =>
      describe(`${title}, sibling ${at + 1}`, { values: [one], expiresAtMs: `${one.expiresAtMs ?? ""}` }),
    );
  const [{ type, extent }, { bytes, collection }] = [rowOf(new Uint8Array(), values), values[0]];
  /** @param {Bytes} bytes */
  const show = (bytes) => preview(bytes, EDITABLE_BYTES_MAX);
  const elements = collection && (collection.elements ?? []).map((one) => partsOf(one).map(show).join(": "));
  return [
    {
      title: `${title}: ${type}, ${extent}, ${expiryText(expiresAtMs, ttl)}`,
      text: elements?.join(", ") ?? show(bytes),
    },
  ];
}
