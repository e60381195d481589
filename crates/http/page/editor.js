// The fields for a value and its expiry. What was opened and not edited is written back exactly as it was read.

import { byId, field, render } from "./dom.js";
import { dateTime, ttlText } from "./format.js";
import { formatsOf, preview, toBytes, toText } from "./values.js";

/** @typedef {import("./values.js").ValueFormat} ValueFormat */
/** The parameters of a put. @typedef {{ttl?: string, "expires-at-ms"?: string, "keep-ttl"?: string}} Expiry */

/** A text area with more than this reacts slowly. */
export const EDITABLE_BYTES_MAX = 128 * 1024;
export const PREVIEW_LENGTH = 4096;
const ROWS_MAX = 20;
const FORMAT_NOTES = {
  text: "",
  json: "If you edit the JSON, it is stored without indentation.",
  bytes: "\\xFF stands for one byte.",
};

/** The value that was read, and the text that shows it. @type {{bytes: Bytes, text: string, formats: string[]} | undefined} */
let opened;
/** The expiry that was read, until its field is edited. It is text because it may exceed 2^53. @type {string | null} */
let expiresAtMs = null;
/** The server's time. */
let nowMs = 0;

const chosenFormat = () => /** @type {ValueFormat} */ (field("format").value);
const unedited = () => (opened?.text === field("value").value ? opened : undefined);
const hasExpired = () => expiresAtMs !== null && Number(expiresAtMs) <= nowMs;

export function enableEditor() {
  byId("value").addEventListener("input", refresh);
  byId("ttl").addEventListener("input", () => {
    expiresAtMs = null;
    refresh();
  });
  byId("format").addEventListener("change", () => {
    const bytes = unedited()?.bytes;
    opened = undefined;
    if (bytes) showValue(bytes, chosenFormat());
    refresh();
  });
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
  showValue(bytes);
  openExpiry(expiry);
}

/** @param {string | null} expiry wall milliseconds */
export function openExpiry(expiry) {
  showExpiry(expiry);
  refresh();
}

/** Removes the value and the expiry that were read, but not what the user has typed. */
export function closeValue() {
  if (unedited()) showValue(new Uint8Array());
  if (expiresAtMs !== null) showExpiry(null);
  refresh();
}

/** What a put writes. Throws if the fields are not valid. @returns {{value: Value, expiry: Expiry}} */
export function editorContent() {
  if (hasExpired()) throw new Error("The value has expired. Enter a new time to live, or empty that field.");
  const bytes = unedited()?.bytes ?? toBytes(field("value").value, chosenFormat());
  return {
    value: { bytes },
    expiry: expiresAtMs === null ? { ttl: field("ttl").value.trim() } : { "expires-at-ms": expiresAtMs },
  };
}

const clear = () => openValue(new Uint8Array(), null);

/** @param {Bytes} bytes @param {ValueFormat} [format] */
function showValue(bytes, format) {
  const [input, formats] = [field("value"), formatsOf(bytes)];
  field("format").value = format ?? formats[0];
  input.readOnly = bytes.length > EDITABLE_BYTES_MAX;
  field("format").disabled = input.readOnly;
  input.value = input.readOnly ? preview(bytes, PREVIEW_LENGTH) : toText(bytes, chosenFormat());
  opened = bytes.length ? { bytes, text: input.value, formats } : undefined;
}

/** The field has the syntax of the parameter `ttl`, so that it can be edited. @param {string | null} expiry */
function showExpiry(expiry) {
  expiresAtMs = expiry;
  field("ttl").value = expiry === null ? "" : hasExpired() ? "expired" : ttlText(Number(expiry) - nowMs);
}

function refresh() {
  const { readOnly } = field("value");
  const formats = unedited()?.formats;
  for (const option of byId("format").querySelectorAll("option"))
    option.disabled = formats !== undefined && !formats.includes(option.value);
  fitRows(field("value"));
  const notes = [
    expiresAtMs !== null && !hasExpired() && `Put keeps the expiry of ${dateTime(Number(expiresAtMs))}.`,
    readOnly ? "The value is too large to edit here; Put writes all of it." : FORMAT_NOTES[chosenFormat()],
  ];
  render("editor-note", notes.filter(Boolean).join(" "));
}
