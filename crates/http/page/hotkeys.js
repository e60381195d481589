// Draws the busiest and the largest keys. They are requested only while their panel is open, because each request makes all nodes search.

import { AccessError, requestJson } from "./api.js";
import { browserAddress } from "./browser.js";
import { escapeBytes, fromBase64, utf8 } from "./bytes.js";
import { byId, dataTable, element, render } from "./dom.js";
import { messageOf, plural, rounded, shorten, size } from "./format.js";

const REFRESH_MS = 5000;

/** @param {LiveView["may"]} may */
export function enableHotKeys(may) {
  const panel = /** @type {HTMLDetailsElement} */ (byId("hot-keys"));
  let [isBusy, isDenied] = [false, false];
  const refresh = async () => {
    if (!panel.open || document.hidden || isBusy || isDenied) return;
    isBusy = true;
    await requestJson("hot-keys").then(draw, (error) => {
      isDenied = error instanceof AccessError;
      render("hot-keys-tables");
      render("hot-keys-note", `No answer: ${messageOf(error)}.`);
    });
    isBusy = false;
  };
  panel.hidden = !may.keys;
  panel.addEventListener("toggle", refresh);
  setInterval(refresh, REFRESH_MS);
}

/** @param {HotKeys} report */
function draw(report) {
  const { busiest, largest, requests, window_ms, unsearched_percent, hidden_keyspaces, unanswered_nodes } = report;
  /** @param {number} count */
  const perSecond = (count) => rounded((count * 1000) / window_ms);
  const busyTable = dataTable(busiest, [
    ["Key", "key", keyCell],
    ["Keyspace", "", ({ keyspace }) => keyspace],
    ["Share", "number", ({ reads, writes }) => `${rounded((100 * (reads + writes)) / requests)} %`],
    ["Reads/s", "number", ({ reads }) => perSecond(reads)],
    ["Writes/s", "number", ({ writes }) => perSecond(writes)],
  ]);
  const largeTable = dataTable(largest, [
    ["Key", "key", keyCell],
    ["Keyspace", "", ({ keyspace }) => keyspace],
    ["Size", "number", ({ bytes, elements }) => (elements ? plural(elements, "element") : size(bytes))],
  ]);
  const none = (/** @type {string} */ text) => element("p", { class: "muted" }, text);
  render(
    "hot-keys-tables",
    element("h3", {}, `Busiest, from a sample of the last ${window_ms / 1000} seconds`),
    element("div", { id: "busiest-keys" }, busiest.length ? busyTable : none("No key stands out.")),
    element("h3", {}, "Largest"),
    element("div", { id: "largest-keys" }, largest.length ? largeTable : none("No key was found.")),
  );
  render(
    "hot-keys-note",
    unsearched_percent > 0 && `Each search for large keys covers ${100 - unsearched_percent} % of the data. `,
    hidden_keyspaces.length > 0 && `The permission to read is missing for ${hidden_keyspaces.join(", ")}. `,
    unanswered_nodes.length > 0 && `No figures from ${unanswered_nodes.join(", ")}.`,
  );
}

/** @param {ReportedKey} row */
function keyCell({ keyspace, key = "", key64, key_truncated }) {
  const name = escapeBytes(key64 ? fromBase64(key64) : utf8(key));
  if (key_truncated) return element("span", { title: `${name}…` }, shorten(name, 48));
  return element("a", { title: name, href: browserAddress({ keyspace, key: name }) }, shorten(name, 48));
}
