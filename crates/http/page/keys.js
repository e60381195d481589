// The form that gets, puts and deletes keys.

import { RequestError, request } from "./api.js";
import { escapeBytes, textOf, toBase64Url, unescapeBytes } from "./bytes.js";
import { run } from "./collections.js";
import { confirmed } from "./dialog.js";
import { badge, byId, element, field, onButton, render } from "./dom.js";
import { closeValue, editorContent, enableEditor, openValue, PREVIEW_LENGTH, updateEditor } from "./editor.js";
import { closeElements, enableElements, openElements } from "./elements.js";
import { messageOf, shorten, size } from "./format.js";
import { settingsOf, updateListedKey, updateListing } from "./listing.js";
import { hasPages } from "./ranges.js";
import { decodeValue, preview } from "./values.js";

/**
 * @typedef {object} Operation
 * @property {string} method
 * @property {string} keyspace
 * @property {Bytes} key
 * @property {string} level
 * @property {Value} [value]
 * @property {import("./editor.js").Expiry} [expiry]
 * @property {string} [version] of an earlier attempt whose outcome is unknown
 */

const BINARY = "application/octet-stream";
const JSON_TYPE = "application/json";

/** Answers to earlier operations are not shown. @type {Operation} */
let latest;
/** Whether the form was edited since then. The answer must not replace what was typed. */
let isEdited = false;
/** @type {string[]} */
const downloadUrls = [];
/** The last key that was read in a keyspace with siblings: a write of it replaces those that were shown. */
let seen = { place: "", context: "" };
/** @type {string[]} */
let readOnlyKeyspaces = [];
/** @type {import("./selection.js").Select} */
let select;

/** @param {LiveView} view */
export function updateKeyForm({ may, read_only = [], keyspaces, details, at_ms, demo }) {
  const input = field("keyspace");
  const chosen = input.children.length
    ? input.value
    : (demo?.keyspace ?? (keyspaces.find(({ name }) => name === "default") ?? keyspaces[0])?.name);
  updateEditor(at_ms);
  updateListing(at_ms, details);
  byId("keys").hidden = !may.keys;
  render(
    "keyspace",
    keyspaces.map(({ name }) => element("option", { "data-id": name }, name)),
  );
  // If the chosen keyspace does not exist, none is selected, so that no write goes to another one.
  if (input.value !== chosen) input.value = chosen;
  readOnlyKeyspaces = read_only;
  showPermission();
}

const showPermission = () =>
  byId("main").classList.toggle("read-only", readOnlyKeyspaces.includes(field("keyspace").value));

/** Removes what was read, because another key or keyspace was chosen. */
export function closeKey() {
  onEdited();
  closeValue();
  closeElements("string");
  showPermission();
  select();
}

function onEdited() {
  isEdited = true;
  // The answer is about the earlier input. One that is awaited or unknown still needs attention.
  if (!["waiting", "unknown"].includes(byId("answer").firstChild?.textContent ?? "")) render("answer");
}

/** @param {typeof select} selectKey @param {(name: string) => void} onOpened */
export function enableKeys(selectKey, onOpened) {
  select = selectKey;
  enableEditor();
  enableElements();
  byId("key-form").hidden = false;
  byId("key-form").addEventListener("submit", async (event) => {
    event.preventDefault();
    const method = event.submitter?.id.toUpperCase() ?? "GET";
    const [keyspace, level, key] = [field("keyspace").value, field("level").value, unescapeBytes(field("key").value)];
    if (!field("keyspace").reportValidity()) return;
    onOpened(escapeBytes(key));
    const consequence = `The key is deleted from the keyspace ${keyspace}, on all replicas.`;
    if (method === "DELETE" && !(await confirmed({ verb: "Delete", subject: shorten(escapeBytes(key)), consequence })))
      return;
    try {
      const operation = { method, keyspace, key, level, ...(method === "PUT" && editorContent()) };
      if (method === "PUT" && field("key-type").value !== "string") setExpiry(operation);
      else send(operation);
    } catch (error) {
      render("answer", badge("bad", "not sent"), ` ${messageOf(error)}`);
    }
  });
  byId("key-form").addEventListener("input", onEdited);
  byId("key").addEventListener("input", () => closeElements());
  onButton("answer", () => {
    byId("key").focus();
    send(latest);
  });
}

/** Changes only the expiry of a collection. @param {Operation} operation */
function setExpiry(operation) {
  const { keyspace, key, level, expiry } = operation;
  const method = expiry?.ttl === "" ? "DELETE" : "PUT";
  request("expiry", { keyspace, level, key64: toBase64Url(key), ...expiry }, { method }).then(
    (response) => render("answer", response.ok ? badge("good", "written") : badge("muted", "not found")),
    (error) => render("answer", failure(operation, error.problem.outcome, messageOf(error))),
  );
}

/** Opens a stream, or a large collection. @param {Operation} operation */
async function openLarge(operation) {
  const { keyspace, key } = operation;
  if (latest !== operation) return;
  if (isEdited) return render("answer");
  select(keyspace, key);
  try {
    const [[expiresAtMs]] = await Promise.all([run(operation, ["PEXPIRETIME"]), openElements(keyspace, key)]);
    if (latest !== operation) return;
    if (!isEdited) openValue(new Uint8Array(), expiresAtMs < 0 ? null : `${expiresAtMs}`);
    render("answer", badge("good", "found"));
  } catch (error) {
    if (latest === operation) render("answer", failure(operation, undefined, messageOf(error)));
  }
}

/** @param {Operation} operation */
async function send(operation) {
  const { method, keyspace, key, level, value, expiry, version } = operation;
  const query = {
    keyspace,
    level,
    version,
    ...expiry,
    key64: toBase64Url(key),
    return: method === "GET" ? "" : "minimal",
  };
  const place = `${keyspace} ${query.key64}`;
  const replaces = method !== "GET" && seen.place === place;
  latest = operation;
  isEdited = false;
  for (const url of downloadUrls.splice(0)) URL.revokeObjectURL(url);
  render("answer", badge("muted", "waiting"));
  try {
    if (method === "GET" && settingsOf(keyspace)?.serial && (await hasPages(keyspace, query.key64)))
      return openLarge(operation);
    const response = await request("store", query, {
      method,
      body: value?.bytes,
      headers: {
        // A string comes as bytes, and a collection as JSON.
        accept: `${BINARY}, ${JSON_TYPE};q=0.5`,
        "content-type": BINARY,
        ...(replaces && { "x-kv-context": seen.context }),
      },
    });
    const body = new Uint8Array(await response.arrayBuffer());
    const values = method === "GET" ? valuesOf(response.headers, body) : value ? [value] : [];
    const expiresAtMs = response.headers.get("x-kv-expires-at-ms");
    updateListedKey(keyspace, key, values, expiresAtMs === null ? undefined : Number(expiresAtMs));
    if (latest !== operation) return;
    if (replaces || response.headers.has("x-kv-siblings"))
      seen = { place, context: response.headers.get("x-kv-context") ?? "" };
    const [{ bytes, collection } = {}] = values;
    if (!collection && !isEdited) closeElements(bytes && "string");
    if (method === "GET" && !isEdited) {
      if (bytes) openValue(collection ? new Uint8Array() : bytes, expiresAtMs);
      else closeValue();
      if (collection) await openElements(keyspace, key, collection);
    }
    render("answer", success(operation, response.headers, values));
  } catch (error) {
    const problem = error instanceof RequestError ? error.problem : {};
    operation.version ??= problem.version;
    if (problem.expires_at_ms && expiry?.ttl) operation.expiry = { "expires-at-ms": `${problem.expires_at_ms}` };
    if (problem.needs_range) return openLarge(operation);
    if (latest === operation) render("answer", failure(operation, problem.outcome, messageOf(error)));
  }
  if (latest === operation) select(keyspace, key);
}

/** The values that a get has found, the newest first. @param {Headers} headers @param {Bytes} body @returns {Value[]} */
function valuesOf(headers, body) {
  if (headers.has("x-kv-absent")) return [];
  if (!headers.get("content-type")?.includes("json")) return [{ bytes: body }];
  const json = JSON.parse(textOf(body) ?? "");
  return (json.siblings ?? [json]).map(decodeValue);
}

/** @param {Operation} operation @param {Headers} headers @param {Value[]} values */
function success({ method, keyspace }, headers, values) {
  const [replicas, absent] = [headers.get("x-kv-replicas")?.replace("/", " of "), headers.get("x-kv-absent")];
  const datacenters = headers.get("x-kv-datacenters")?.replaceAll("=", ": ").replaceAll("/", " of ");
  const receipt = replicas && ` Answered after ${replicas} replicas${datacenters ? ` (${datacenters})` : ""}.`;
  // A serial keyspace reports a deleted key as expired.
  const why = absent === "expired" && settingsOf(keyspace)?.serial ? "deleted or expired" : absent;
  if (why) return [badge("muted", "not found"), ` (${why})`, receipt];
  if (method !== "GET") return [badge("good", method === "PUT" ? "written" : "deleted"), receipt];
  if (values.length === 1) return [badge("good", "found"), receipt, " ", downloadLink(values[0])];
  const siblings = values.flatMap((value) => [
    element("pre", { tabindex: 0 }, preview(value.bytes, PREVIEW_LENGTH)),
    downloadLink(value),
  ]);
  const advice = " The editor has the newest. Put replaces them all.";
  return [badge("warn", `${values.length} siblings`), receipt, advice, ...siblings];
}

/** @param {Value} value */
function downloadLink({ bytes, collection }) {
  if (!bytes.length) return "The value is empty.";
  const href = URL.createObjectURL(new Blob([bytes], { type: BINARY }));
  downloadUrls.push(href);
  return element("a", { href, download: collection ? "value.json" : "value" }, `Download ${size(bytes.length)}`);
}

/** @param {Operation} operation @param {string | undefined} outcome as the server states it @param {string} message */
function failure({ method, version }, outcome, message) {
  // A failed retry does not undo the first attempt, so the outcome stays unknown.
  if (version) return [badge("warn", "unknown"), ` ${message} `, element("button", { type: "button" }, "Send again")];
  if (outcome || method === "GET") return [badge("bad", outcome ?? "failed"), ` ${message}`];
  return [badge("warn", "unknown"), ` ${message}; the write may be applied: get the key to see`];
}
