// The fields for a value and its expiry. What the user has not edited is written back exactly as it was read.

import { byId, field, render } from "./dom.js";
import { dateTime, ttlText } from "./format.js";
import { ValueField } from "./valuefield.js";

/** The parameters of a put. @typedef {{ttl?: string, "expires-at-ms"?: string, "keep-ttl"?: string}} Expiry */

const ROWS_MAX = 20;

/** @type {ValueField} */
let value;
/** The expiry that was read, until its field is edited. It is text because it may exceed 2^53. @type {string | null} */
let expiresAtMs = null;
/** The server's time. */
let nowMs = 0;

const hasExpired = () => expiresAtMs !== null && Number(expiresAtMs) <= nowMs;

export function enableEditor() {
  value = new ValueField(field("value"), field("format"));
  byId("value").addEventListener("input", refresh);
  byId("ttl").addEventListener("input", () => {
    expiresAtMs = null;
    refresh();
  });
  byId("format").addEventListener("change", refresh);
  byId("clear").addEventListener("click", clear);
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
  if (expiresAtMs !== null && document.activeElement !== byId("ttl")) showExpiry(expiresAtMs);
  refresh();
}

/** @param {Bytes} bytes @param {string | null} expiry wall milliseconds */
export function openValue(bytes, expiry) {
  value.open(bytes);
  openExpiry(expiry);
}

/** @param {string | null} expiry wall milliseconds */
export function openExpiry(expiry) {
  showExpiry(expiry);
  refresh();
}

/** Removes the value and the expiry that were read, but not what the user has typed. */
export function closeValue() {
  if (value.isUnedited()) value.open(new Uint8Array());
  if (expiresAtMs !== null) showExpiry(null);
  refresh();
}

/** What a put writes. Throws if the fields are not valid. @returns {{value: Value, expiry: Expiry}} */
export function editorContent() {
  if (hasExpired()) throw new Error("The value has expired. Enter a new time to live, or empty that field.");
  return {
    value: { bytes: value.bytes() },
    expiry: expiresAtMs === null ? { ttl: field("ttl").value.trim() } : { "expires-at-ms": expiresAtMs },
  };
}

const clear = () => openValue(new Uint8Array(), null);

/** The field has the syntax of the parameter `ttl`, so that it can be edited. @param {string | null} expiry */
function showExpiry(expiry) {
  expiresAtMs = expiry;
  field("ttl").value = expiry === null ? "" : hasExpired() ? "expired" : ttlText(Number(expiry) - nowMs);
}

function refresh() {
  const { readOnly } = field("value");
  fitRows(field("value"));
  const notes = [
    expiresAtMs !== null && !hasExpired() && `Put keeps the expiry of ${dateTime(Number(expiresAtMs))}.`,
    readOnly && "The value is too large to edit here; Put writes all of it.",
    !readOnly && value.isIndented() && "The JSON is indented only here; Put keeps its own spacing.",
    !readOnly && field("format").value === "bytes" && "\\xFF stands for one byte.",
  ];
  render("editor-note", notes.filter(Boolean).join(" "));
}
