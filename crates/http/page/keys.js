// The form that gets, puts and deletes keys.

import { RequestError, request } from "./api.js";
import { escapeBytes, fromBase64, textOf, toBase64Url, unescapeBytes, utf8 } from "./bytes.js";
import { confirmed } from "./dialog.js";
import { badge, byId, element, field, onButton, render } from "./dom.js";
import { messageOf, shorten, size } from "./format.js";
import { enableListing } from "./listing.js";

/** @typedef {{method: string, keyspace: string, key: Bytes, level: string, body?: Bytes, version?: string}} Operation */

/** Of a longer value only the beginning is shown. */
const SHOWN_LENGTH_MAX = 4096;
const BINARY = "application/octet-stream";

/** Answers to earlier operations are not shown. @type {Operation} */
let latest;
/** @type {string[]} */
const downloadUrls = [];
/** The last key that was read in a keyspace with siblings: a write of it replaces those that were shown. */
let seen = { place: "", context: "" };

/** @param {LiveView} view */
export function updateKeyForm({ may, keyspaces }) {
  byId("keys").hidden = !may.keys;
  byId("keyspace-field").hidden = keyspaces.length === 1;
  render(
    "keyspace",
    keyspaces.map(({ name }) => element("option", { "data-id": name, selected: name === "default" && "" }, name)),
  );
}

/** @param {import("./selection.js").Select} select */
export function enableKeys(select) {
  const list = enableListing((keyspace, name) => {
    field("keyspace").value = keyspace;
    field("key").value = name;
    byId("get").click();
  });
  byId("key-form").hidden = false;
  byId("key-form").addEventListener("submit", async (event) => {
    event.preventDefault();
    const method = event.submitter?.id.toUpperCase() ?? "GET";
    const [keyspace, level, key] = [field("keyspace").value, field("level").value, unescapeBytes(field("key").value)];
    if (method === "LIST") return list({ keyspace, level, prefix: key });
    const consequence = `The key is deleted from the keyspace ${keyspace}, on all replicas.`;
    if (method === "DELETE" && !(await confirmed({ verb: "Delete", subject: shorten(escapeBytes(key)), consequence })))
      return;
    send({ method, keyspace, key, level, body: method === "PUT" ? utf8(field("value").value) : undefined }, select);
  });
  byId("key-form").addEventListener("input", () => {
    // The answer is about the earlier input. One that is awaited or unknown still needs attention.
    if (!["waiting", "unknown"].includes(byId("answer").firstChild?.textContent ?? "")) render("answer");
  });
  byId("value").addEventListener("keydown", (event) => {
    if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
    event.preventDefault();
    byId("put").click();
  });
  onButton("answer", () => {
    byId("key").focus();
    send(latest, select);
  });
}

/** @param {Operation} operation @param {import("./selection.js").Select} select */
async function send(operation, select) {
  const { method, keyspace, key, level, body, version } = operation;
  const query = { keyspace, level, version, key64: toBase64Url(key), return: method === "GET" ? "" : "minimal" };
  const place = `${keyspace} ${query.key64}`;
  const replaces = method !== "GET" && seen.place === place;
  latest = operation;
  for (const url of downloadUrls.splice(0)) URL.revokeObjectURL(url);
  render("answer", badge("muted", "waiting"));
  try {
    const response = await request("store", query, {
      method,
      body,
      headers: { accept: BINARY, "content-type": BINARY, ...(replaces && { "x-kv-context": seen.context }) },
    });
    const value = new Uint8Array(await response.arrayBuffer());
    if (latest === operation && (replaces || response.headers.has("x-kv-siblings")))
      seen = { place, context: response.headers.get("x-kv-context") ?? "" };
    if (latest === operation) render("answer", success(method, response.headers, value));
  } catch (error) {
    const problem = error instanceof RequestError ? error.problem : {};
    operation.version ??= problem.version;
    if (latest === operation) render("answer", failure(operation, problem.outcome, messageOf(error)));
  }
  if (latest === operation) select(keyspace, key);
}

/** @param {string} method @param {Headers} headers @param {Bytes} value */
function success(method, headers, value) {
  const [replicas, absent] = [headers.get("x-kv-replicas")?.replace("/", " of "), headers.get("x-kv-absent")];
  const receipt = replicas && ` Answered after ${replicas} replicas.`;
  if (absent) return [badge("muted", "not found"), ` (${absent})`, receipt];
  if (Number(headers.get("x-kv-siblings")) > 1) {
    /** @type {{value: string, encoding?: string}[]} */
    const siblings = JSON.parse(textOf(value) ?? "").siblings;
    const shown = siblings.flatMap((one) => shownValue(one.encoding ? fromBase64(one.value) : utf8(one.value)));
    return [badge("warn", `${siblings.length} siblings`), receipt, " Put a value to replace them.", ...shown];
  }
  if (method === "GET") return [badge("good", "found"), receipt, ...shownValue(value)];
  return [badge("good", method === "PUT" ? "written" : "deleted"), receipt];
}

/** @param {Bytes} value */
function shownValue(value) {
  if (!value.length) return [" The value is empty."];
  const text = textOf(value);
  const isText = text !== undefined && !/(?![\t\n\r])\p{Cc}/u.test(text);
  const shown = isText ? text.slice(0, SHOWN_LENGTH_MAX) : escapeBytes(value.subarray(0, SHOWN_LENGTH_MAX));
  const downloadUrl = URL.createObjectURL(new Blob([value], { type: BINARY }));
  downloadUrls.push(downloadUrl);
  return [
    !isText && " The value is binary.",
    (isText ? text : value).length > SHOWN_LENGTH_MAX && " Only the beginning is shown.",
    " ",
    element("a", { href: downloadUrl, download: "value" }, `Download ${size(value.length)}`),
    element("pre", { tabindex: 0 }, shown),
  ];
}

/** @param {Operation} operation @param {string | undefined} outcome as the server states it @param {string} message */
function failure({ method, version }, outcome, message) {
  // A failed retry does not undo the first attempt, so the outcome stays unknown.
  if (version) return [badge("warn", "unknown"), ` ${message} `, element("button", { type: "button" }, "Send again")];
  if (outcome || method === "GET") return [badge("bad", outcome ?? "failed"), ` ${message}`];
  return [badge("warn", "unknown"), ` ${message}; the write may be applied: get the key to see`];
}
