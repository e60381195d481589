// The rows of the list of keys. A row keeps only the beginning of its value.

import { escapeBytes, fromBase64, utf8 } from "./bytes.js";
import { badge, dataTable, element, render } from "./dom.js";
import { duration, plural, shorten, size } from "./format.js";
import { decodeValue, preview } from "./values.js";

/** @typedef {ReturnType<typeof rowOf>} Row */

const VALUE_LENGTH_MAX = 120;

/** The row for a line of a scan or an event of a watch. @param {KeyChange} json */
export const decodeRow = (json) =>
  rowOf(
    json.key64 ? fromBase64(json.key64) : utf8(json.key ?? ""),
    json.event === "delete" ? [] : (json.siblings ?? [json]).map(decodeValue),
    json.expires_at_ms,
  );

/** @param {Bytes} key @param {Value[]} values the newest first, none if it is deleted @param {number} [expiresAtMs] */
export const rowOf = (key, values, expiresAtMs) => ({
  key,
  name: escapeBytes(key),
  values: values.length,
  ...(values.length ? summaryOf(values[0]) : { type: "", beginning: "", extent: size(undefined) }),
  expiresAtMs,
});

/** @param {Value} value */
function summaryOf({ bytes, collection }) {
  if (!collection) return { type: "", beginning: preview(bytes, VALUE_LENGTH_MAX), extent: size(bytes.length) };
  const { type, elements, length } = collection;
  if (!elements) return { type, beginning: "", extent: length ? plural(length, "element") : size(undefined) };
  const beginning = preview(utf8(JSON.stringify(elements)), VALUE_LENGTH_MAX);
  return { type, beginning, extent: plural(elements.length, "element") };
}

/** @param {Row[]} rows @param {number} nowMs the server's time */
export function drawRows(rows, nowMs) {
  const table = dataTable(
    rows,
    [
      [
        "Key",
        "key",
        ({ name }) => element("button", { type: "button", class: "plain", "data-name": name }, shorten(name)),
      ],
      ["Value", "value", valueCell],
      ["Size", "number", ({ extent }) => extent],
      ["Time to live", "number ttl", (row) => timeToLive(row, nowMs)],
    ],
    ({ name }) => ({ "data-id": name }),
  );
  render("list-rows", rows.length > 0 && table);
}

/** @param {Row} row */
function valueCell({ values, type, beginning }) {
  return [
    values > 1 && badge("warn", `${values} siblings`),
    type && badge("muted", type),
    element("code", {}, beginning),
  ];
}

/** @param {Row} row @param {number} nowMs */
function timeToLive({ expiresAtMs }, nowMs) {
  if (!expiresAtMs) return element("span", { class: "muted" }, "none");
  return expiresAtMs > nowMs ? duration(expiresAtMs - nowMs) : badge("muted", "expired");
}
