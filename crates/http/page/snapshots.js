// Draws the snapshots, newest first.

import { badge, dataTable, element } from "./dom.js";
import { atLeast, dateTime, duration, size } from "./format.js";
import { silentNodes } from "./rates.js";

/** @param {View} view */
export function snapshotsTable({ details, nodes, at_ms }) {
  if (!details?.snapshots.length) {
    const command = element("code", {}, "kvctl snapshot create NAME");
    return element("p", { class: "muted" }, "No node reports one. To take one, run ", command, ".");
  }
  const isPartial = silentNodes({ nodes }).length > 0;
  /** @param {number} ms */
  const age = (ms) => element("span", { title: dateTime(ms) }, duration(at_ms - ms));
  return dataTable(details.snapshots, [
    ["Name", "", ({ name }) => name],
    ["Age", "number", ({ created_ms }) => (created_ms === null ? "–" : age(created_ms))],
    ["Size", "number", ({ bytes }) => atLeast(isPartial, size(bytes))],
    ["Nodes", "number", (snapshot) => holders(snapshot, nodes.length, isPartial)],
  ]);
}

/** @param {Details["snapshots"][number]} snapshot @param {number} members @param {boolean} isPartial */
function holders({ nodes, damaged }, members, isPartial) {
  if (damaged.length) return badge("bad", `damaged on ${damaged.join(", ")}`);
  const share = badge(nodes.length < members ? "warn" : "good", atLeast(isPartial, `${nodes.length} of ${members}`));
  return element("span", { title: nodes.join(", ") }, share);
}
