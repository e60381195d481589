// Draws the data centres with their links, their lag, and what the loss of each would stop.

import { cutButton } from "./demo.js";
import { badge, dataTable, element } from "./dom.js";
import { atLeast, count, duration, latency } from "./format.js";

/** A lag from this on is more than a round trip explains. */
const LAG_WARNING_MS = 5000;

/** @param {View} view */
export function datacentersTable({ datacenters = [], demo }) {
  return dataTable(datacenters, [
    ["Name", "", ({ name }) => name],
    ["Nodes", "", nodesUp],
    ["Fault", "actions", ({ name }) => demo && cutButton(demo, name)],
    ["Round trip", "", ({ rtt_us }) => lines(Object.entries(rtt_us).map(link), "–")],
    ["Lag", "number lag", lag],
    ["Its loss stops", "loss muted", ({ loss_stops }) => lines(loss_stops, "nothing")],
  ]);
}

/** @param {Child[]} items @param {string} otherwise */
const lines = (items, otherwise) => (items.length ? items.map((item) => element("div", {}, item)) : otherwise);

/** @param {Datacenter} datacenter */
function nodesUp({ nodes, nodes_up }) {
  const text = `${nodes_up} of ${nodes} up`;
  return nodes_up === nodes ? badge("good", text) : badge(nodes_up ? "warn" : "bad", text);
}

/** @param {[string, number | null]} entry */
const link = ([to, rttUs]) => (rttUs === null ? badge("bad", `no link to ${to}`) : `${latency(rttUs)} to ${to}`);

/** @param {Datacenter} datacenter */
function lag({ lag_ms: ms, lag_partial }) {
  if (ms === null) return "–";
  return ms < LAG_WARNING_MS
    ? atLeast(lag_partial, `${count(ms)} ms`)
    : badge("warn", atLeast(lag_partial, duration(ms)));
}
