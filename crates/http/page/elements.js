// Shows the open collection or stream as a table, one page at a time.

import { unescapeBytes } from "./bytes.js";
import { run, TYPES } from "./collections.js";
import { byId, dataTable, element, field, onButton, render } from "./dom.js";
import { editElement } from "./elementform.js";
import { count, messageOf, plural } from "./format.js";
import { readPage } from "./ranges.js";
import { partsOf, preview } from "./values.js";

/** @typedef {import("./ranges.js").Page} Page */
/** @typedef {{source: import("./ranges.js").Source, start: import("./ranges.js").Start}} Position */

const CELL_LENGTH_MAX = 200;
const LINKS = ["First", "Previous", "Next", "Last"];

/** Pages that arrive for an earlier position are not shown. @type {Position | undefined} */
let position;
/** @type {Page | undefined} */
let shown;

export function enableElements() {
  byId("key-type").addEventListener("change", () => closeElements(field("key-type").value));
  byId("score-order").addEventListener("change", () => turnTo({}));
  byId("find-form").addEventListener("submit", (event) => {
    event.preventDefault();
    turnTo({ find: field("find").value });
  });
  onButton("elements", async ({ link, row }) => {
    const start = shown?.links[Number(link)];
    if (start) turnTo(start);
    if (!row || !field("key").reportValidity() || !field("keyspace").reportValidity()) return;
    const [keyspace, key, type] = ["keyspace", "key", "key-type"].map((id) => field(id).value);
    const { rows = [], offset = 0, length = 0 } = shown ?? {};
    const old = row === "new" ? undefined : { parts: rows[Number(row)], index: offset + Number(row), length };
    if (!(await editElement({ keyspace, key: unescapeBytes(key), type, isNew: !shown }, old))) return;
    // A new element of a list or stream is on the last page.
    if (position && !old)
      position.start = { list: { offset: length + 1 }, stream: { reverse: "true" } }[type] ?? position.start;
    byId("get").click();
  });
}

/** Shows a collection, at the same page if it is open already. @param {string} keyspace @param {Bytes} key @param {Collection} [whole] */
export function openElements(keyspace, key, whole) {
  const type = whole?.type ?? shown?.type ?? "hash";
  return load({ source: { keyspace, key, type, whole }, start: (type === shown?.type && position?.start) || {} });
}

/** Shows the editor for a key that is not open. A type that the user has chosen stays. */
export function closeElements(type = shown ? "string" : field("key-type").value) {
  [position, shown] = [undefined, undefined];
  showType(type);
  render("element-rows", element("p", { class: "empty" }, `Add the first ${TYPES[type]?.noun} to create the key.`));
  for (const id of ["element-status", "pages", "groups"]) render(id);
}

/** @param {string} type */
function showType(type) {
  Object.assign(field("key-type"), { value: type, disabled: !!shown });
  byId("keys").dataset.content = type === "string" ? type : shown ? "collection" : "new";
  byId("score-order").hidden = shown?.type !== "zset";
  render("put", type === "string" ? "Put" : "Set expiry");
  field("find").placeholder = { list: "Index", stream: "ID" }[type] ?? `Exact ${TYPES[type]?.noun}`;
  field("find").value = position?.start.find ?? "";
}

/** @param {Position["start"]} start */
async function turnTo(start) {
  if (!position || !shown) return;
  await load({ source: { ...position.source, type: shown.type }, start }).catch((error) =>
    render("element-status", element("span", { class: "bad" }, messageOf(error))),
  );
  if (!start.reverse) byId("element-rows").scrollTop = 0;
}

/** @param {Position} wanted */
async function load(wanted) {
  position = wanted;
  wanted.source.isDescending = !!field("score-order").value;
  const page = await readPage(wanted.source, wanted.start).catch((error) => {
    // Otherwise each later get would fail in the same way.
    wanted.start = {};
    throw error;
  });
  const [groups] = page.type === "stream" ? await run(wanted.source, ["XINFO GROUPS"]) : [];
  if (position !== wanted) return;
  shown = page;
  const { type, length, offset, rows, links } = page;
  const part =
    offset !== undefined && rows.length < length && `${count(offset + 1)} to ${count(offset + rows.length)} of `;
  const buttons = LINKS.map((name, at) =>
    element("button", { "data-link": at, "aria-disabled": `${!links[at]}` }, name),
  );
  showType(type);
  render("element-status", part, plural(length, TYPES[type].noun));
  render("pages", links.some(Boolean) && buttons);
  render("element-rows", rows.length ? elementsTable(page) : element("p", { class: "empty" }, "Nothing was found."));
  if (wanted.start.reverse) byId("element-rows").scrollTop = byId("element-rows").scrollHeight;
  render("groups", groups && (groups.length ? groupsTable(groups) : "The stream has no consumer groups."));
}

/** @param {Bytes} bytes @param {string | false} [style] */
const code = (bytes, style) => element("code", { class: style }, preview(bytes, CELL_LENGTH_MAX) || '""');

/** @param {Page} page */
function elementsTable({ type, offset = 0, rows }) {
  const { parts, position = "" } = TYPES[type];
  const verb = type === "stream" || byId("main").classList.contains("read-only") ? "Open" : "Edit";
  const rest = (/** @type {number} */ at) =>
    rows[at].slice(1, 21).map((part, index) => code(part, type === "stream" && index % 2 === 0 && "muted"));
  return dataTable(
    [...rows.keys()],
    [
      [position, "number muted", (at) => position && count(offset + at)],
      [parts[0], type === "hash" || type === "stream" ? "label" : "value", (at) => code(rows[at][0])],
      [parts[1], type === "zset" ? "number" : "value", (at) => parts[1] && rest(at)],
      ["Action", "number", (at) => element("button", { class: "plain", "data-row": at, tabindex: at > 0 && -1 }, verb)],
    ],
  );
}

/** @param {[string, never][][]} reply of `XINFO GROUPS` */
function groupsTable(reply) {
  return dataTable(reply.map(Object.fromEntries), [
    ["Consumer group", "label", ({ name }) => code(partsOf(name)[0])],
    ["Consumers", "number", ({ consumers }) => count(consumers)],
    ["Not delivered", "number", ({ lag }) => (lag === null ? "unknown" : count(lag))],
    ["Not acknowledged", "number", ({ pending }) => count(pending)],
    ["Last delivered", "number optional", (group) => element("code", {}, group["last-delivered-id"])],
  ]);
}
