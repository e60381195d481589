// Draws the prefixes above and below that of the list, so that keys can be browsed like folders.

import { escapeBytes, utf8 } from "./bytes.js";
import { element } from "./dom.js";
import { byName, count, shorten } from "./format.js";
import { patternOf } from "./pattern.js";

const SEPARATORS = utf8(":/");
/** Only the longer prefixes with the most keys are shown, and only the nearest shorter ones. */
const PREFIXES_MAX = 12;
const LABEL_LENGTH_MAX = 30;

/** @param {Bytes} prefix of the list @param {Bytes[]} keys that are listed */
export function prefixButtons(prefix, keys) {
  const ends = [...prefix.keys()].filter((at) => at === prefix.length - 1 || SEPARATORS.includes(prefix[at]));
  const path = ends.slice(-PREFIXES_MAX).flatMap((end) => {
    const part = prefix.subarray((ends[ends.indexOf(end) - 1] ?? -1) + 1, end + 1);
    return [element("span", { "aria-hidden": "true" }, "›"), button(prefix.subarray(0, end + 1), part, "plain")];
  });
  const below = longerPrefixes(prefix, keys).map(({ bytes, keys }) =>
    button(bytes, bytes.subarray(prefix.length), "longer", element("small", {}, count(keys))),
  );
  const all = element("button", { type: "button", class: "plain", "data-match": "" }, "All keys");
  return path.length || below.length ? [all, ...path, ...below] : [];
}

/** The prefixes up to the next separator that several keys share. @param {Bytes} prefix @param {Bytes[]} keys */
function longerPrefixes(prefix, keys) {
  /** @type {Map<string, {name: string, bytes: Bytes, keys: number}>} */
  const groups = new Map();
  for (const key of keys) {
    const end = key.findIndex((byte, at) => at >= prefix.length && SEPARATORS.includes(byte));
    if (end < 0) continue;
    const bytes = key.subarray(0, end + 1);
    const name = escapeBytes(bytes);
    groups.set(name, { name, bytes, keys: 1 + (groups.get(name)?.keys ?? 0) });
  }
  const largest = [...groups.values()].filter(({ keys }) => keys > 1).sort((a, b) => b.keys - a.keys);
  return largest.slice(0, PREFIXES_MAX).sort((a, b) => byName(a.name, b.name));
}

/** @param {Bytes} prefix @param {Bytes} part the end of it that is shown @param {string} style @param {Child} [note] */
function button(prefix, part, style, note) {
  const label = element("code", {}, shorten(escapeBytes(part), LABEL_LENGTH_MAX));
  return element("button", { type: "button", class: style, "data-match": patternOf(prefix) }, label, note);
}
