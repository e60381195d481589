// Converts values to text for editing, and back. JSON is never rebuilt from parsed data, which would round large
// numbers, reorder members and drop duplicates: only the white space between its tokens changes, and only for showing it.

import { escapeBytes, fromBase64, textOf, unescapeBytes, utf8 } from "./bytes.js";

/** @typedef {"text" | "json" | "bytes"} ValueFormat */

const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s"{}[\],:]+/g;
/** Without a limit, the formatted text would grow with the square of the depth. */
const INDENT_LEVELS_MAX = 16;
/** A text area hides control characters, and replaces carriage returns. */
const NOT_EDITABLE = /(?![\t\n])\p{Cc}/u;

/** @param {JsonValue} json @returns {Value} */
export function decodeValue({ value, encoding }) {
  if (encoding === "collection") return { bytes: utf8(JSON.stringify(value)), collection: value };
  return { bytes: encoding ? fromBase64(value) : utf8(value) };
}

/** The bytes of each part of an element. @param {ElementJson} json */
export const partsOf = (json) =>
  [json].flat().map((part) => (typeof part === "string" ? utf8(part) : fromBase64(part.base64)));

/** The formats that can show a value without loss, the most suitable first. @param {Bytes} bytes @returns {ValueFormat[]} */
export function formatsOf(bytes) {
  const text = textOf(bytes);
  if (text === undefined || NOT_EDITABLE.test(text)) return ["bytes"];
  // If like tokens are spaced in different ways, the spacing could not be restored after an edit.
  if (!/^\s*[{[]/.test(text) || !isJson(text) || spacedAs(text, text) !== text) return ["text", "bytes"];
  // A document of several lines has a layout of its own, which an edit should keep.
  return text.trim().includes("\n") ? ["text", "json", "bytes"] : ["json", "text", "bytes"];
}

/** @param {Bytes} bytes @param {ValueFormat} format one of {@link formatsOf} */
export function toText(bytes, format) {
  if (format === "bytes") return escapeBytes(bytes);
  const text = textOf(bytes) ?? "";
  return format === "json" ? indent(tokensOf(text)) : text;
}

/**
 * Throws if the text is not valid in this format.
 * @param {string} text @param {ValueFormat} format @param {Bytes} original the value from which {@link toText} made the text before its edit
 */
export function toBytes(text, format, original) {
  if (format === "bytes") return unescapeBytes(text);
  if (format === "text") return utf8(text);
  if (!isJson(text))
    throw new Error("The value is not valid JSON. Correct it, or empty the field and choose the format Text.");
  return utf8(original.length ? spacedAs(textOf(original) ?? "", text) : text);
}

/** The first `length` characters or bytes, for reading only. @param {Bytes} bytes @param {number} length */
export function preview(bytes, length) {
  const text = textOf(bytes);
  const isText = text !== undefined && !NOT_EDITABLE.test(text);
  const shown = isText ? text.slice(0, length) : escapeBytes(bytes.subarray(0, length));
  return (isText ? text : bytes).length > length ? `${shown}…` : shown;
}

/** @param {string} text */
function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** @param {string} json */
const tokensOf = (json) => json.match(JSON_TOKEN) ?? [];

/** The tokens of `json`, with the white space that `model` has between like tokens. @param {string} model @param {string} json */
function spacedAs(model, json) {
  const spaces = model.split(JSON_TOKEN);
  const spaceOf = new Map(gapsOf(tokensOf(model)).map((gap, at) => [gap, spaces[at]]));
  // A document with one member has no comma yet.
  if (!spaceOf.has(",")) spaceOf.set(",", spaceOf.get(":") ?? "");
  const tokens = tokensOf(json);
  return gapsOf(tokens)
    .map((gap, at) => (spaceOf.get(gap) ?? "") + (tokens[at] ?? ""))
    .join("");
}

/** Names the gap before each token, and that after the last, by the punctuation beside it. @param {string[]} tokens of valid JSON */
function gapsOf(tokens) {
  return ["start", ...tokens].map((left, at) => {
    const right = tokens[at] ?? "end";
    if (["{}", "[]"].includes(left + right)) return left + right;
    return ["start", "{", "[", ",", ":"].includes(left) ? left : `before ${right}`;
  });
}

/** @param {string[]} tokens of valid JSON */
function indent(tokens) {
  let [text, depth, previous] = ["", 0, ""];
  for (const token of tokens) {
    const [hasOpened, closes] = [previous === "{" || previous === "[", token === "}" || token === "]"];
    depth += Number(hasOpened) - Number(closes);
    if (previous === "," || hasOpened !== closes) text += `\n${"  ".repeat(Math.min(depth, INDENT_LEVELS_MAX))}`;
    text += token === ":" ? ": " : token;
    previous = token;
  }
  return text;
}
