// The fields for a value and its expiry. What the user has not edited is written back exactly as it was read.
//
// A put always names its expiry, so an empty field means never, also in a keyspace with a default time to live.

import { expiryOf } from "./content.js";
import { confirmed } from "./dialog.js";
import { byId, field, render } from "./dom.js";
import { dateTime, shorten, ttlText } from "./format.js";
import { settingsOf } from "./listing.js";
import { ValueField } from "./valuefield.js";

/** The parameters of a put. @typedef {{ttl?: string, "expires-at-ms"?: string, "keep-ttl"?: string}} Expiry */

const ROWS_MAX = 20;

/** @type {ValueField} */
let value;
/** The expiry that was read. It is text because it may exceed 2^53. @type {string | null} */
let expiresAtMs = null;
/** The key to which that expiry belongs. @type {string | undefined} */
let openName;
let isTtlEdited = false;
/** The server's time. */
let nowMs = 0;

const defaultTtl = () => settingsOf(field("keyspace").value)?.default_ttl;
/** The keyspace's default, if the field shows it: for any key but the open one, until the field is edited. */
const offeredTtl = () => !isTtlEdited && field("key").value !== openName && defaultTtl();
/** The expiry that was read, if the field shows it. */
const keptExpiry = () => (isTtlEdited || offeredTtl() ? null : expiresAtMs);
const hasExpired = () => keptExpiry() !== null && Number(expiresAtMs) <= nowMs;
const fieldTtl = () => field("ttl").value.trim().toLowerCase() || "never";

export function enableEditor() {
  value = new ValueField(field("value"), field("format"));
  byId("value").addEventListener("input", refresh);
  byId("ttl").addEventListener("input", () => {
    isTtlEdited = true;
    refresh();
  });
  byId("key").addEventListener("input", showExpiry);
  byId("format").addEventListener("change", refresh);
  byId("clear").addEventListener("click", clear);
  addEventListener("beforeunload", (event) => hasEdit() && event.preventDefault());
  for (const id of ["value", "ttl"]) clickOnEnter(field(id), "put");
}

/** In a text of several lines, that takes Ctrl+Enter. @param {HTMLElement & {value: string}} input @param {string} button */
export function clickOnEnter(input, button) {
  input.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
    if (input.value.includes("\n") && !event.ctrlKey && !event.metaKey) return;
    event.preventDefault();
    // The button is hidden from a user who may only read.
    if (byId(button).checkVisibility()) byId(button).click();
  });
}

/** @param {HTMLElement & {value: string}} input */
export function fitRows(input) {
  const rows = Math.max(input.value.split("\n", ROWS_MAX).length, Math.ceil(input.value.length / 60));
  input.setAttribute("rows", `${Math.min(rows, ROWS_MAX)}`);
}

/** Counts the time to live down. @param {number} serverMs */
export function updateEditor(serverMs) {
  nowMs = serverMs;
  if (document.activeElement === byId("ttl")) refresh();
  else showExpiry();
}

/** @param {Bytes} bytes @param {string | null} expiry wall milliseconds */
export function openValue(bytes, expiry) {
  value.open(bytes);
  openExpiry(expiry);
}

/** @param {string | null} expiry wall milliseconds */
export function openExpiry(expiry) {
  [expiresAtMs, openName, isTtlEdited] = [expiry, field("key").value, false];
  showExpiry();
}

/** @param {Bytes} bytes */
export const markWritten = (bytes) => value.markWritten(bytes);

/** Whether the user has typed a value that is not written, and that differs from `stored`. @param {Bytes} [stored] */
export const hasValueEdit = (stored) =>
  field("key-type").value === "string" && value.differs() && value.differs(stored);

/** Whether the user has typed a time to live for the open key, and it is not written. */
export const hasTtlEdit = () => isTtlEdited && openName !== undefined;

export const hasEdit = () => hasValueEdit() || hasTtlEdit();

/** Asks whether the edit may be dropped, and if so empties the editor. */
export async function discardEdit() {
  const subject = openName ? `your edit of ${shorten(openName)}` : "your edit";
  if (!(await confirmed({ verb: "Discard", subject, consequence: "What you have typed is not written." })))
    return false;
  clear();
  return true;
}

/** Removes the value and the expiry that were read or written, but not what the user has typed since. */
export function closeValue() {
  // An empty editor keeps the format that the user has chosen.
  if (field("value").value && !value.differs()) value.open(new Uint8Array());
  [expiresAtMs, openName] = [null, undefined];
  showExpiry();
}

/** What a put writes. Throws if the fields are not valid. @returns {{value: Value, expiry: Expiry}} */
export function editorContent() {
  if (hasExpired()) throw new Error("The value has expired. Enter a new time to live, or empty that field.");
  return {
    value: { bytes: value.bytes() },
    expiry: expiryOf(keptExpiry(), fieldTtl()),
  };
}

function clear() {
  value.open(new Uint8Array());
  [expiresAtMs, isTtlEdited] = [null, false];
  showExpiry();
}

/** The field has the syntax of the parameter `ttl`, so that it can be edited. */
function showExpiry() {
  const left = keptExpiry() && (hasExpired() ? "expired" : ttlText(Number(expiresAtMs) - nowMs));
  if (!isTtlEdited) field("ttl").value = left || offeredTtl() || "";
  refresh();
}

function expiryNote() {
  const advice = "For no expiry, empty the field Time to live.";
  if (fieldTtl() === "never") return "The key will never expire.";
  if (fieldTtl() === offeredTtl()) return `${defaultNote()} ${advice}`;
  return keptExpiry() && !hasExpired() ? `The key will expire on ${dateTime(Number(expiresAtMs))}. ${advice}` : advice;
}

const defaultNote = () => defaultTtl() && `The key will expire after ${defaultTtl()}, the default of this keyspace.`;

function refresh() {
  const { readOnly } = field("value");
  fitRows(field("value"));
  const notes = [
    readOnly && "The value is too large to edit here; Put writes all of it.",
    !readOnly && value.isIndented() && "The JSON is indented only here; Put keeps its own spacing.",
    !readOnly && field("format").value === "bytes" && "\\xFF stands for one byte.",
  ];
  render("editor-note", notes.filter(Boolean).join(" "));
  render("expiry-note", expiryNote());
  render("default-note", defaultNote());
}
