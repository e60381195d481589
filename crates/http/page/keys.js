// The form that gets, puts and deletes keys.

import { RequestError, request } from "./api.js";
import { compareBytes, escapeBytes, toBase64Url, unescapeBytes } from "./bytes.js";
import { writeChecked } from "./conflicts.js";
import { BINARY, expiryText, readContent } from "./content.js";
import { badge, byId, element, field, ignoreSecondClicks, onButton, render } from "./dom.js";
import {
  closeValue,
  discardEdit,
  editorContent,
  enableEditor,
  hasTtlEdit,
  hasValueEdit,
  markWritten,
  openExpiry,
  openValue,
  updateEditor,
} from "./editor.js";
import { closeElements, enableElements, openElements } from "./elements.js";
import { messageOf, size } from "./format.js";
import { updateListedKey, updateListing } from "./listing.js";
import { PREVIEW_LENGTH } from "./valuefield.js";
import { preview } from "./values.js";

/** @typedef {import("./content.js").Content} Content */
/**
 * @typedef {object} Operation
 * @property {string} method
 * @property {string} keyspace
 * @property {Bytes} key
 * @property {string} level
 * @property {Value} [value] A put without one changes only the expiry.
 * @property {import("./editor.js").Expiry} [expiry]
 * @property {Content} [current] what the key held just before
 * @property {Record<string, string>} [headers] its condition or context
 * @property {string} [version] of an earlier attempt whose outcome is unknown
 */

/** Answers to earlier operations are not shown. @type {Operation} */
let latest;
/** How often the form was edited: until now, and until that operation was asked for. */
let [edits, editsOfLatest] = [0, 0];
/** The answer must not replace what was typed since. */
const isEdited = () => edits !== editsOfLatest;
/** The put or delete that has no answer yet. @type {{operation: Operation, done: Promise<void>} | undefined} */
let writing;
/** @type {string[]} */
const downloadUrls = [];
/** The last key that was shown or written. A write depends on it. @type {{place: string, content: Content} | undefined} */
let seen;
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
  updateListing(at_ms, details);
  byId("keys").hidden = !may.keys;
  render(
    "keyspace",
    keyspaces.map(({ name }) => element("option", { "data-id": name }, name)),
  );
  // If the chosen keyspace does not exist, none is selected, so that no write goes to another one.
  if (input.value !== chosen) input.value = chosen;
  updateEditor(at_ms);
  readOnlyKeyspaces = read_only;
  showPermission();
}

const showPermission = () =>
  byId("main").classList.toggle("read-only", readOnlyKeyspaces.includes(field("keyspace").value));

/** Removes what was read, because another key or keyspace was chosen. */
export function closeKey() {
  seen = undefined;
  onEdited();
  closeValue();
  closeElements("string");
  showPermission();
  select();
}

function onEdited() {
  edits += 1;
  // The answer is about the earlier input. One that is awaited or unknown still needs attention.
  if (!["waiting", "unknown"].includes(byId("answer").firstChild?.textContent ?? "")) render("answer");
}

/** @param {typeof select} selectKey @param {(name: string) => void} onOpened */
export function enableKeys(selectKey, onOpened) {
  select = selectKey;
  enableEditor();
  enableElements();
  byId("key-form").hidden = false;
  ignoreSecondClicks("keys", "#put, #delete, #answer button");
  byId("key-form").addEventListener("submit", (event) => {
    event.preventDefault();
    const method = event.submitter?.id.toUpperCase() ?? "GET";
    const [keyspace, level, key] = [field("keyspace").value, field("level").value, unescapeBytes(field("key").value)];
    if (!field("keyspace").reportValidity()) return;
    onOpened(escapeBytes(key));
    try {
      const operation = { method, keyspace, key, level, ...(method === "PUT" && editorContent()) };
      if (field("key-type").value !== "string") operation.value = undefined;
      if (method === "GET") perform(operation, () => read(operation));
      else writeInTurn(operation);
    } catch (error) {
      render("answer", badge("bad", "not sent"), ` ${messageOf(error)}`);
    }
  });
  byId("key-form").addEventListener("input", onEdited);
  byId("key").addEventListener("input", () => closeElements());
  onButton("answer", () => {
    byId("key").focus();
    perform(latest, () => write(latest));
  });
}

/** @param {Operation} operation */
const placeOf = ({ keyspace, key }) => `${keyspace} ${toBase64Url(key)}`;

/** @param {Operation} operation */
const isInForm = ({ keyspace, key }) =>
  keyspace === field("keyspace").value && compareBytes(key, unescapeBytes(field("key").value)) === 0;

/** A write waits for an earlier one of the same key, which it would otherwise take for a conflict. @param {Operation} operation */
async function writeInTurn(operation) {
  const earlier = () =>
    writing && writing.operation === latest && placeOf(latest) === placeOf(operation) ? writing : undefined;
  if (earlier()?.operation.method === operation.method && !isEdited()) return;
  const editsAtClick = edits;
  while (earlier()) await earlier()?.done;
  const content = seen?.place === placeOf(operation) ? seen.content : undefined;
  // The operation becomes what was sent, so that it can be sent again.
  const send = (/** @type {Operation} */ checked) => write(Object.assign(operation, checked));
  const done = perform(operation, () => writeChecked(operation, content, send)).finally(() => {
    if (writing?.operation === operation) writing = undefined;
  });
  [writing, editsOfLatest] = [{ operation, done }, editsAtClick];
}

/** Shows the result of `action`, which has none if the user cancels. @param {Operation} operation @param {() => Promise<Content | undefined>} action */
async function perform(operation, action) {
  const { method, keyspace, key } = operation;
  [latest, editsOfLatest] = [operation, edits];
  for (const url of downloadUrls.splice(0)) URL.revokeObjectURL(url);
  render("answer", badge("muted", "waiting"));
  try {
    const content = await action();
    if (latest !== operation) return;
    if (!content) return render("answer", badge("muted", "cancelled"), " Nothing was written.");
    const [stored] = content.values;
    // The page itself reads a collection again after each change of an element.
    const replacesEdit = stored && (hasValueEdit(stored.bytes) || (hasTtlEdit() && !stored.collection));
    if (method === "GET" && !isEdited() && replacesEdit && !(await discardEdit()))
      return render("answer", badge("muted", "cancelled"), " The editor still has your edit.");
    if (operation.value && isInForm(operation)) markWritten(operation.value.bytes);
    // What the user has written counts as seen, even if the editor does not show it.
    if (!isEdited() || operation.value) seen = { place: placeOf(operation), content };
    if (!isEdited()) await open(operation, content);
    if (latest !== operation) return;
    render("answer", content.headers ? success(operation, content.headers, content.values) : badge("good", "found"));
  } catch (error) {
    const { outcome } = error instanceof RequestError ? error.problem : {};
    if (latest !== operation) return;
    if (method === "GET" && !isEdited() && seen?.place !== placeOf(operation)) closeValue();
    render("answer", failure(operation, outcome, messageOf(error)));
  }
  if (latest === operation) select(keyspace, key);
}

/** Puts what was read or written into the editor. @param {Operation} operation @param {Content} content */
async function open({ method, keyspace, key, value: written }, { values: [value], expiresAtMs }) {
  const { bytes, collection } = value ?? {};
  if (!collection) closeElements(bytes && "string");
  if (!bytes) return method === "DELETE" ? undefined : closeValue();
  if (written) return openExpiry(expiresAtMs);
  openValue(collection ? new Uint8Array() : bytes, expiresAtMs);
  if (collection) await openElements(keyspace, key, collection.elements && collection);
}

/** @param {Operation} operation */
const read = async (operation) => listed(operation, await readContent(operation, operation.level));

/** Returns what the key holds afterwards. @param {Operation} operation @returns {Promise<Content>} */
async function write(operation) {
  const { method, keyspace, key, level, value, expiry, version, current } = operation;
  if (current && !current.values.length && !value) return current;
  const isOfExpiry = method === "PUT" && !value;
  const query = { keyspace, level, version, ...expiry, key64: toBase64Url(key), return: isOfExpiry ? "" : "minimal" };
  const options = { method, body: value?.bytes, headers: { "content-type": BINARY, ...operation.headers } };
  const { headers } = await request(isOfExpiry ? "expiry" : "store", query, options).catch((error) => {
    const { version, expires_at_ms } = error.problem;
    operation.version ??= version;
    if (expires_at_ms && expiry?.ttl) operation.expiry = { "expires-at-ms": `${expires_at_ms}` };
    throw error;
  });
  const kept = isOfExpiry && !headers.has("x-kv-absent") ? (current ?? seen?.content)?.values : undefined;
  return listed(operation, {
    values: value ? [value] : (kept ?? []),
    expiresAtMs: headers.get("x-kv-expires-at-ms"),
    headers,
  });
}

/** Passes `content` on to the list of keys. @param {Operation} operation @param {Content} content */
function listed({ keyspace, key }, content) {
  updateListedKey(keyspace, key, content.values, Number(content.expiresAtMs) || undefined);
  return content;
}

/** @param {Operation} operation @param {Headers} headers @param {Value[]} values */
function success({ method }, headers, values) {
  const [replicas, absent] = [headers.get("x-kv-replicas")?.replace("/", " of "), headers.get("x-kv-absent")];
  const datacenters = headers.get("x-kv-datacenters")?.replaceAll("=", ": ").replaceAll("/", " of ");
  const receipt = replicas && ` Answered after ${replicas} replicas${datacenters ? ` (${datacenters})` : ""}.`;
  const kept = method === "GET" && hasValueEdit() && " The editor has what you have typed.";
  if (absent) return [badge("muted", "not found"), ` (${absent})`, receipt, kept];
  if (method !== "GET") return [badge("good", method === "PUT" ? "written" : "deleted"), receipt];
  if (values.length === 1) return [badge("good", "found"), receipt, " ", downloadLink(values[0])];
  const siblings = values.flatMap((value) => [
    element("pre", { tabindex: 0 }, preview(value.bytes, PREVIEW_LENGTH)),
    element("span", { class: "expiry" }, expiryText(value.expiresAtMs)),
    " · ",
    downloadLink(value),
  ]);
  const advice =
    " The editor has the value and the expiry of the first, which is the newest. Put replaces all siblings with what is in the editor.";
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
