// Lists keys by prefix. A scan reads all partitions, so each page is requested by the user.

import { request } from "./api.js";
import { escapeBytes, fromBase64, utf8 } from "./bytes.js";
import { element, onButton, render } from "./dom.js";
import { messageOf, plural, shorten } from "./format.js";

/** @typedef {{keyspace: string, level: string, prefix: Bytes}} Scan */
/** @typedef {{scan: Scan, names: string[], cursor?: string, isLoading?: boolean}} Listing */

const PAGE_KEYS = 50;

/** @type {Listing} */
let shown;

/**
 * Returns the function that starts a listing.
 * @param {(keyspace: string, name: string) => void} open called with the key that is clicked
 * @returns {(scan: Scan) => void}
 */
export function enableListing(open) {
  onButton("key-list", ({ index }) =>
    index ? open(shown.scan.keyspace, shown.names[Number(index)]) : loadPage(shown),
  );
  return (scan) => {
    shown = { scan, names: [] };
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
    listing.names.push(...lines.map(({ key, key64 }) => escapeBytes(key64 ? fromBase64(key64) : utf8(key))));
    const prefix = shorten(escapeBytes(listing.scan.prefix));
    const found = plural(listing.names.length, "key") + (prefix && ` with the prefix ${prefix}`);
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
  const keys = listing.names.map((name, index) =>
    element("li", {}, element("button", { type: "button", "data-index": index }, element("code", {}, shorten(name)))),
  );
  render("key-list", element("p", { class: tone, role: "status" }, `${status} `, more), element("ul", {}, keys));
}
