// Lists keys with their values, by prefix. A scan may compare all keys, so each page is requested by the user.

import { request } from "./api.js";
import { escapeBytes, fromBase64, utf8 } from "./bytes.js";
import { badge, byId, dataTable, element, onButton, render } from "./dom.js";
import { byName, duration, messageOf, plural, shorten, size } from "./format.js";
import { decodeValue, preview } from "./values.js";

/** @typedef {{keyspace: string, level: string, prefix: Bytes}} Scan */
/** @typedef {ReturnType<typeof rowOf>} Row */
/** @typedef {{scan: Scan, rows: Row[], cursor?: string, isLoading?: boolean}} Listing */

const PAGE_KEYS = 50;
const VALUE_LENGTH_MAX = 120;

/** @type {Listing | undefined} */
let shown;
/** The server's time. */
let nowMs = 0;

/**
 * Returns the function that starts a listing.
 * @param {(keyspace: string, name: string) => void} open called with the key that is clicked
 * @returns {(scan: Scan) => void}
 */
export function enableListing(open) {
  onButton("key-list", ({ name }) => {
    if (!shown) return;
    if (name === undefined) loadPage(shown);
    else open(shown.scan.keyspace, name);
  });
  return (scan) => {
    shown = { scan, rows: [] };
    loadPage(shown);
  };
}

/** @param {Listing} listing */
async function loadPage(listing) {
  if (listing.isLoading) return;
  listing.isLoading = true;
  show(listing, "muted", "Scanning…");
  try {
    const response = await request("scan", { ...listing.scan, limit: `${PAGE_KEYS}`, cursor: listing.cursor });
    const lines = (await response.text())
      .trimEnd()
      .split("\n")
      .map((line) => JSON.parse(line));
    listing.cursor = lines.pop().next;
    const rows = lines.map((line) =>
      rowOf(
        line.key64 ? fromBase64(line.key64) : utf8(line.key),
        (line.siblings ?? [line]).map(decodeValue),
        line.expires_at_ms,
      ),
    );
    listing.rows = [...listing.rows, ...rows].sort((a, b) => byName(a.name, b.name));
    const prefix = shorten(escapeBytes(listing.scan.prefix));
    const found = plural(listing.rows.length, "key") + (prefix && ` with the prefix ${prefix}`);
    show(listing, "muted", listing.cursor ? `${found} so far` : found);
  } catch (error) {
    show(listing, "bad", messageOf(error));
  }
  listing.isLoading = false;
}

/** @param {Listing} listing @param {Tone} tone @param {string} status */
function show(listing, tone, status) {
  if (listing !== shown) return;
  const more = listing.cursor && element("button", { type: "button", class: "primary" }, "More");
  byId("key-list").hidden = false;
  render("list-status", element("span", { class: tone }, `${status} `), more);
  drawRows(listing);
}

/** Counts the times to live down. @param {number} serverMs */
export function updateListing(serverMs) {
  nowMs = serverMs;
  if (shown?.rows.some((row) => row.expiresAtMs)) drawRows(shown);
}

/**
 * Shows what was just read or written, if the key is listed.
 * @param {string} keyspace @param {Bytes} key @param {Value[]} values none if it is deleted @param {number} [expiresAtMs]
 */
export function updateListedKey(keyspace, key, values, expiresAtMs) {
  if (shown?.scan.keyspace !== keyspace) return;
  const updated = rowOf(key, values, expiresAtMs);
  shown.rows = shown.rows.map((row) => (row.name === updated.name ? updated : row));
  drawRows(shown);
}

/** @param {Bytes} key @param {Value[]} values the newest first @param {number} [expiresAtMs] */
const rowOf = (key, values, expiresAtMs) => ({
  name: escapeBytes(key),
  values: values.length,
  ...(values.length ? summaryOf(values[0]) : { type: "", beginning: "", extent: size(undefined) }),
  expiresAtMs,
});

/** @param {Value} value */
function summaryOf({ bytes, collection }) {
  if (!collection) return { type: "", beginning: preview(bytes, VALUE_LENGTH_MAX), extent: size(bytes.length) };
  const { type, elements } = collection;
  const beginning = preview(utf8(JSON.stringify(elements)), VALUE_LENGTH_MAX);
  return { type, beginning, extent: plural(elements.length, "element") };
}

/** @param {Listing} listing */
function drawRows({ rows }) {
  const table = dataTable(rows, [
    [
      "Key",
      "key",
      ({ name }) => element("button", { type: "button", class: "plain", "data-name": name }, shorten(name)),
    ],
    ["Value", "value", valueCell],
    ["Size", "number", ({ extent }) => extent],
    ["Time to live", "number ttl", timeToLive],
  ]);
  render("list-rows", rows.length > 0 && table);
}

/** @param {Row} row */
function valueCell({ values, type, beginning }) {
  if (!values) return badge("muted", "not found");
  return [
    values > 1 && badge("warn", `${values} siblings`),
    type && badge("muted", type),
    element("code", {}, beginning),
  ];
}

/** @param {Row} row */
function timeToLive({ expiresAtMs }) {
  if (!expiresAtMs) return element("span", { class: "muted" }, "none");
  return expiresAtMs > nowMs ? duration(expiresAtMs - nowMs) : badge("muted", "expired");
}
