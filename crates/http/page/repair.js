// Draws what differs between replicas, which nodes are behind, and the hints that wait.

import { element, item } from "./dom.js";
import { atLeast, count, duration, plural } from "./format.js";
import { PARTITIONS } from "./placement.js";
import { silentNodes } from "./rates.js";

/** @param {View} view */
export function repairItems(view) {
  const { repair, recorded } = view;
  const hints = view.nodes.flatMap((node) => hintsFor(view, node));
  const isPartial = silentNodes(view).length > 0;
  const pulls = !!repair?.pulls && atLeast(isPartial, plural(repair.pulls, "pull"));
  return [
    ...(repair?.keyspaces.flatMap((keyspace) => comparison(keyspace, view.at_ms)) ?? []),
    recorded &&
      (recorded.differing
        ? item("warn", `The copies of ${plural(recorded.differing, "key")} differ`)
        : item("good", "All copies are equal")),
    ...view.nodes.flatMap(catchUp),
    pulls && item("accent", `${pulls} of missing records in progress`),
    ...(hints.length ? hints : [noHints(isPartial)]),
  ];
}

/** @param {boolean} isPartial */
const noHints = (isPartial) =>
  isPartial ? item("muted", "No hints on the nodes that answer") : item("good", "No hints are waiting");

/** In the words and with the counts of `kvctl repair`. @param {KeyspaceRepair} keyspace @param {number} nowMs */
function comparison({ name, compared, identical, equal, proven_ms, differing }, nowMs) {
  const share = identical === PARTITIONS ? "all" : `${count(identical)} of`;
  const age = proven_ms ? `, as of ${duration(nowMs - proven_ms)} ago` : "";
  const unseen = compared < PARTITIONS ? `; ${count(PARTITIONS - compared)} not compared yet` : "";
  // Nodes with the same count share a line.
  const replicas = [...new Set(differing.map(({ partitions }) => partitions))].map((partitions) => {
    const nodes = differing.filter((replica) => replica.partitions === partitions);
    const since = duration(nowMs - Math.min(...nodes.map(({ since_ms }) => since_ms)));
    const names = nodes.map(({ node }) => node).join(", ");
    return element(
      "li",
      { class: "detail" },
      `${names}: ${plural(partitions, "partition")} not identical for ${since}`,
    );
  });
  const summary = `${name}: ${share} ${count(PARTITIONS)} partitions identical${age}${unseen}`;
  return [item(equal ? "good" : "warn", summary), ...replicas];
}

/** @param {NodeView} node */
function catchUp({ id, partitions_behind, catch_up_seconds_left }) {
  if (!partitions_behind) return [];
  const left = catch_up_seconds_left ? `, about ${duration(1000 * catch_up_seconds_left)} left` : "";
  return [item("warn", `${id} is behind in ${plural(partitions_behind, "partition")}${left}`)];
}

/** @param {View} view @param {NodeView} node */
function hintsFor(view, { id, hints, hints_partial }) {
  if (!hints) return [];
  const holders = view.hints.filter(({ target, durable }) => target === id && durable).map(({ holder }) => holder);
  return [item("warn", `${atLeast(hints_partial, plural(hints, "hint"))} for ${id}, kept by ${holders.join(", ")}`)];
}
