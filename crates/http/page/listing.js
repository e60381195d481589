// Lists keys by pattern, and keeps the list current. A scan may compare all keys, so each page is requested by the user.
// The pages are scanned after a watch is in place, and its events are applied on top of them, so no change is missed.

import { request } from "./api.js";
import { compareBytes } from "./bytes.js";
import { follow } from "./changes.js";
import { badge, element, enableArrowKeys, onButton, render } from "./dom.js";
import { byName, messageOf, plural, shorten } from "./format.js";
import { parsePattern, patternOf } from "./pattern.js";
import { prefixButtons } from "./prefixes.js";
import { decodeRow, rowOf, rowsTable } from "./rows.js";

/** @typedef {{keyspace: string, level: string, match: Bytes, type: string, from: Bytes, to: Bytes, reverse: string}} Scan */
/** @typedef {import("./rows.js").Row} Row */
/**
 * @typedef {object} Listing
 * @property {Scan} scan
 * @property {ReturnType<typeof parsePattern>} pattern
 * @property {Map<string, Row>} rows by name
 * @property {number} pages how many the user has asked for
 * @property {string} [cursor] where the next page begins
 * @property {boolean} [hasOmitted] whether a key was written for which the pages had no room
 * @property {Map<string, Row>} [changesDuringScan] only while a scan runs
 * @property {boolean} [isAwaited] whether the user waits for a scan
 * @property {string} [failure] why the last scan failed
 * @property {string} [pause] why the list is not live
 */

const PAGE_KEYS = 200;
/** How long the first scan waits for the watch, which may be stalled or be held back by a proxy. */
const WATCH_WAIT_MS = 1000;
const DRAW_DELAY_MS = 250;

/** @type {Listing | undefined} */
let shown;
/** The server's time. */
let nowMs = 0;
let isDrawScheduled = false;
/** @type {KeyspaceDetails[]} */
let keyspaces = [];
/** The key in the editor. @type {string | undefined} */
let openName;

/** @param {string} keyspace */
export const settingsOf = (keyspace) => keyspaces.find(({ name }) => name === keyspace)?.settings;
/** @param {Scan} scan @returns {(a: Row, b: Row) => number} */
const orderOf = ({ keyspace, reverse }) =>
  settingsOf(keyspace)?.ordered
    ? (a, b) => compareBytes(a.key, b.key) * (reverse ? -1 : 1)
    : (a, b) => byName(a.name, b.name);

export function enableListing() {
  onButton("list-status", () => shown && showMore(shown));
  for (const id of ["list-rows", "element-rows"]) enableArrowKeys(id);
}

/** @param {string} [name] */
export function markListedKey(name) {
  openName = name;
  draw();
}

export function stopListing() {
  shown = undefined;
  follow();
}

/** @param {Scan} scan */
export function startListing(scan) {
  const pattern = parsePattern(scan.match);
  /** @type {Listing} */
  const listing = { scan, pattern, rows: new Map(), pages: 1, isAwaited: true, pause: "waiting for the server" };
  const scanAnyway = setTimeout(() => load(listing), WATCH_WAIT_MS);
  shown = listing;
  draw();
  follow({
    keys: { keyspace: scan.keyspace, prefix: pattern.prefix },
    onSynced() {
      clearTimeout(scanAnyway);
      listing.pause = undefined;
      load(listing);
    },
    onChange: (change) => applyChange(listing, decodeRow(change)),
    onPaused(reason) {
      listing.pause = reason;
      draw();
    },
  });
}

/** @param {Listing} listing */
function showMore(listing) {
  if (listing.isAwaited) return;
  listing.isAwaited = true;
  listing.pages += 1;
  load(listing, listing.changesDuringScan || listing.failure ? undefined : listing.cursor);
  draw();
}

/**
 * Adds the page at `cursor`, or without one scans all pages again. It replaces a scan that is running.
 * @param {Listing} listing @param {string} [cursor]
 */
async function load(listing, cursor) {
  const changes = new Map();
  listing.changesDuringScan = changes;
  const found = await scanPages(listing, cursor ? 1 : listing.pages, cursor).catch(messageOf);
  if (listing.changesDuringScan !== changes) return;
  [listing.changesDuringScan, listing.isAwaited] = [undefined, false];
  if (typeof found === "string") {
    listing.failure = found;
  } else {
    if (!cursor) [listing.rows, listing.hasOmitted] = [new Map(), false];
    [listing.cursor, listing.failure] = [found.cursor, undefined];
    for (const row of found.rows) listing.rows.set(row.name, row);
    for (const row of changes.values()) applyChange(listing, row);
  }
  draw();
}

/** @param {Listing} listing @param {number} pages @param {string} [start] the cursor of the first page */
async function scanPages(listing, pages, start) {
  const [{ scan, pattern }, changes] = [listing, listing.changesDuringScan];
  const query = { ...scan, prefix: pattern.prefix, match: pattern.isPrefix ? "" : scan.match };
  const rows = [];
  let cursor = start;
  // An answer may have few keys or none, although there are more. The search goes on until it finds one, or is replaced.
  for (let page = 0; page < pages && shown === listing && listing.changesDuringScan === changes; ) {
    const response = await request("scan", { ...query, limit: `${PAGE_KEYS}`, cursor });
    const lines = (await response.text())
      .trimEnd()
      .split("\n")
      .map((line) => JSON.parse(line));
    cursor = lines.pop().next ?? undefined;
    rows.push(...lines.map(decodeRow));
    if (!cursor) break;
    if (lines.length) page += 1;
  }
  return { rows, cursor };
}

/** @param {Listing} listing @param {Row} row */
function applyChange(listing, row) {
  const { rows, pages, changesDuringScan } = listing;
  changesDuringScan?.set(row.name, row);
  if (!row.values || !isSelected(listing, row)) rows.delete(row.name);
  else if (rows.has(row.name)) rows.set(row.name, row);
  else if (settingsOf(listing.scan.keyspace)?.ordered) addInOrder(listing, row);
  else if (rows.size < pages * PAGE_KEYS) rows.set(row.name, row);
  else listing.hasOmitted = true;
  if (!isDrawScheduled) setTimeout(draw, DRAW_DELAY_MS);
  isDrawScheduled = true;
}

/** @param {Listing} listing @param {Row} row */
function isSelected({ scan: { type, from, to }, pattern }, row) {
  const isInRange = compareBytes(row.key, from) >= 0 && (!to.length || compareBytes(row.key, to) <= 0);
  return isInRange && (!type || type === row.type) && pattern.matches(row.key);
}

/** Adds a new key so that the list remains the beginning of the range, without gaps. @param {Listing} listing @param {Row} row */
function addInOrder(listing, row) {
  const { rows, pages, cursor, hasOmitted } = listing;
  const last = [...rows.values()].reduce((a, b) => (orderOf(listing.scan)(a, b) > 0 ? a : b), row);
  rows.set(row.name, row);
  if (rows.size <= pages * PAGE_KEYS && !(last === row && (cursor || hasOmitted))) return;
  rows.delete(last.name);
  // The cursor may be beyond that key, so the next page needs a new scan.
  [listing.cursor, listing.hasOmitted] = [undefined, true];
}

function draw() {
  isDrawScheduled = false;
  if (!shown) return;
  const { scan, pattern, rows, cursor, hasOmitted, isAwaited, failure, pause } = shown;
  const hasMore = Boolean(cursor || hasOmitted);
  const found = plural(rows.size, "key") + (hasMore ? " so far" : "");
  const liveness = pause ? [badge("warn", "not live"), ` ${pause}`] : badge("good", "live");
  render(
    "list-status",
    element("span", { class: failure ? "bad" : "muted" }, isAwaited ? "Scanning…" : (failure ?? found), " "),
    hasMore && element("button", { type: "button", class: "primary" }, "More"),
    !isAwaited && !failure && liveness,
  );
  const keys = Array.from(rows.values(), ({ key }) => key);
  render("prefixes", prefixButtons(pattern.prefix, keys));
  const wider = `*${patternOf(pattern.prefix)}`;
  const advice = pattern.isLiteral && element("button", { "data-match": wider }, `Search for ${shorten(wider)}`);
  const none = !isAwaited && !failure && element("p", { class: "empty" }, "No key was found. ", advice);
  render("list-rows", rows.size ? rowsTable([...rows.values()].sort(orderOf(scan)), nowMs, openName) : none);
}

/** Counts the times to live down, and notes the settings of the keyspaces. @param {number} serverMs @param {View["details"]} details */
export function updateListing(serverMs, details) {
  nowMs = serverMs;
  if (details) keyspaces = details.keyspaces;
  if (shown && [...shown.rows.values()].some((row) => row.expiresAtMs)) draw();
}

/**
 * Shows what was just read or written. A live list may already have something newer.
 * @param {string} keyspace @param {Bytes} key @param {Value[]} values none if it is deleted @param {number} [expiresAtMs]
 */
export function updateListedKey(keyspace, key, values, expiresAtMs) {
  if (shown?.pause && shown.scan.keyspace === keyspace) applyChange(shown, rowOf(key, values, expiresAtMs));
}
