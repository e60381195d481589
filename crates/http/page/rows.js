// The rows of the list of keys. A row keeps only the beginning of its value.

import { escapeBytes, fromBase64, utf8 } from "./bytes.js";
import { TYPES } from "./collections.js";
import { badge, dataTable, element } from "./dom.js";
import { duration, plural, shortenApart, size } from "./format.js";
import { decodeValue, partsOf, preview } from "./values.js";

/** @typedef {ReturnType<typeof rowOf>} Row */

const VALUE_LENGTH_MAX = 120;

/** The row for a line of a scan or an event of a watch. @param {KeyChange} json */
export const decodeRow = (json) =>
  rowOf(
    json.key64 ? fromBase64(json.key64) : utf8(json.key ?? ""),
    json.event === "delete" ? [] : (json.siblings ?? [json]).map(decodeValue),
    (json.siblings?.[0] ?? json).expires_at_ms ?? undefined,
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
  if (!collection) return { type: "string", beginning: preview(bytes, VALUE_LENGTH_MAX), extent: size(bytes.length) };
  const { type, elements, length = elements?.length } = collection;
  const first = elements?.slice(0, 10).map((one) =>
    partsOf(one)
      .map((part) => preview(part, 40))
      .join(": "),
  );
  return {
    type,
    beginning: first?.join(", ") ?? "",
    extent: length ? plural(length, TYPES[type].noun) : size(undefined),
  };
}

/** @param {Row[]} rows @param {number} nowMs the server's time @param {string} [openName] */
export function rowsTable(rows, nowMs, openName) {
  // Tab stops at one row, and the arrow keys reach the others.
  const stop = rows.find(({ name }) => name === openName) ?? rows[0];
  const shorten = shortenApart(rows.map(({ name }) => name));
  /** @param {Row} row */
  const keyCell = ({ name }) => {
    const state = { tabindex: name !== stop.name && -1, "aria-current": name === openName && "true" };
    return element("button", { type: "button", class: "plain", "data-name": name, ...state }, shorten(name));
  };
  return dataTable(
    rows,
    [
      ["Key", "key", keyCell],
      ["Type", "type", ({ type }) => badge(type === "string" ? "muted" : "accent", type)],
      ["Value", "value optional", valueCell],
      ["Size", "number", ({ extent }) => extent],
      ["Expires in", "number ttl", (row) => timeToLive(row, nowMs)],
    ],
    ({ name }) => ({ "data-id": name }),
  );
}

/** @param {Row} row */
function valueCell({ values, beginning }) {
  return [values > 1 && badge("warn", `${values} siblings`), element("code", {}, beginning)];
}

/** @param {Row} row @param {number} nowMs */
function timeToLive({ expiresAtMs }, nowMs) {
  if (!expiresAtMs) return undefined;
  return expiresAtMs > nowMs ? duration(expiresAtMs - nowMs) : badge("muted", "expired");
}
