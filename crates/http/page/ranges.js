// Reads one page of a collection or a stream. A collection that a get has returned whole needs no further request.

import { requestJson } from "./api.js";
import { toBase64Url, unescapeBytes } from "./bytes.js";
import { run } from "./collections.js";
import { partsOf } from "./values.js";

/** Where a page begins: after `offset` elements, at an id of a stream, or at what the user searches for. @typedef {{offset?: number, from?: string, to?: string, reverse?: string, find?: string}} Start */
/** @typedef {import("./collections.js").Target & {whole?: Collection, isDescending?: boolean}} Source */
/** `links` has the first, previous, next and last page. @typedef {{type: string, length: number, offset?: number, rows: Bytes[][], links: (Start | false)[]}} Page */

const PAGE_ELEMENTS = 50;

/** Whether a range is of a stream or has several pages, of which a get might read megabytes. @param {Partial<Collection>} range */
export const hasPages = ({ type, length = 0 }) => type === "stream" || length > PAGE_ELEMENTS;

/** @param {Source} source @param {Start} start @returns {Promise<Page>} */
export async function readPage(source, start, limit = PAGE_ELEMENTS) {
  if (start.find) return findPage(source, start.find);
  const { keyspace, key, whole, isDescending } = source;
  const { offset = 0, from, to, reverse } = start;
  // Only one more entry shows whether a stream continues.
  const query = { keyspace, key64: toBase64Url(key), offset: `${offset}`, limit: `${limit + 1}`, from, to, reverse };
  /** @type {Collection | undefined} */
  const range = whole
    ? { ...whole, length: whole.elements?.length, elements: whole.elements?.slice(offset, offset + limit) }
    : await requestJson("range", query).catch((error) => {
        if (limit === 1 || !error.problem?.type?.endsWith(":bad-range")) throw error;
      });
  // The elements may be too large for one answer.
  if (!range) return readPage(source, start, Math.ceil(limit / 10));
  if (isDescending && range.type === "zset")
    [range.elements] = await run(source, ["ZREVRANGE", offset, offset + limit - 1, "WITHSCORES"]);
  const { type = source.type, length = 0, elements = [] } = range;
  const rows = elements.slice(0, limit).map(partsOf);
  if (type === "stream") return { type, length, ...streamPage(rows, start, elements.length > limit) };
  const last = Math.max(0, Math.ceil(length / limit) - 1) * limit;
  if (offset > 0 && offset >= length) return readPage(source, { offset: last }, limit);
  const before = [0, Math.max(0, offset - limit)].map((at) => offset > 0 && { offset: at });
  const after = [offset + limit, last].map((at) => offset + limit < length && { offset: at });
  return { type, length, offset, rows, links: [...before, ...after] };
}

/** @param {Bytes[][]} rows in the order of reading @param {Start} start @param {boolean} hasMore */
function streamPage(rows, { from, to, reverse }, hasMore) {
  if (reverse) rows.reverse();
  const [first, last] = [rows[0], rows.at(-1)].map((row) => row && `(${String.fromCharCode(...row[0])}`);
  const before = [{}, { to: first, reverse: "true" }].map((link) => (reverse ? hasMore : !!from) && link);
  const after = [{ from: last }, { reverse: "true" }].map((link) => (reverse ? !!to : hasMore) && link);
  return { rows, links: [...before, ...after] };
}

/** @param {Source} source @param {string} text a field, member, index or id @returns {Promise<Page>} */
async function findPage(source, text) {
  const [{ type }, name] = [source, unescapeBytes(text)];
  if (type === "stream") return readPage(source, { from: text.trim() });
  if (type === "list") {
    if (!/^\s*\d[\d,]*\s*$/.test(text)) throw new Error("an index is a number from 0 on");
    return readPage(source, { offset: Number(text.replaceAll(",", "")) });
  }
  const rank = source.isDescending ? "ZREVRANK" : "ZRANK";
  const [read, count] = { hash: ["HGET", "HLEN"], set: ["SISMEMBER", "SCARD"] }[type] ?? [rank, "ZCARD"];
  const [found, length] = await run(source, [read, name], [count]);
  if (type === "zset" && found !== null) return readPage(source, { offset: found });
  const rows = found === null || found === 0 ? [] : [type === "hash" ? [name, ...partsOf(found)] : [name]];
  return { type, length, rows, links: [{}, false, false, false] };
}
