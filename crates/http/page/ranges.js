// Shows a stream, or a collection that is too large for a get, one range at a time.

import { requestJson } from "./api.js";
import { toBase64Url } from "./bytes.js";
import { badge, element } from "./dom.js";
import { plural, shorten } from "./format.js";

const RANGE_ELEMENTS = 50;

/**
 * The answer for the range that follows `offset` elements. In a stream, it begins at the id `from`.
 * @param {string} keyspace @param {Bytes} key @param {{offset?: string, from?: string}} start
 */
export async function rangeAnswer(keyspace, key, { offset = "0", from }) {
  const query = { keyspace, key64: toBase64Url(key), limit: `${RANGE_ELEMENTS}`, ...(from ? { from } : { offset }) };
  /** @type {Collection} */
  const { type, length = 0, elements } = await requestJson("range", query);
  if (!elements) return [badge("muted", "not found")];
  const [end, last] = [Number(offset) + elements.length, elements.at(-1)];
  const after = type === "stream" && Array.isArray(last) && { "data-from": `(${last[0]}` };
  const shown = elements.length ? `, of which these are ${Number(offset) + 1} to ${end}. ` : ". ";
  return [
    badge("good", "found"),
    ` A ${type} of ${plural(length, "element")}${shown}`,
    elements.length === RANGE_ELEMENTS && element("button", { type: "button", "data-offset": end, ...after }, "Next"),
    element("pre", { tabindex: 0 }, elements.map((one) => shorten(JSON.stringify(one), 1000)).join("\n")),
  ];
}
