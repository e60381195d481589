// Draws what differs between replicas, which nodes are behind, and the hints that wait.

import { item } from "./dom.js";
import { count, duration, plural, wallTime } from "./format.js";

/** @param {View} view */
export function repairItems(view) {
  const { repair, recorded } = view;
  const hints = view.nodes.flatMap((node) => hintsFor(view, node));
  return [
    ...(repair?.keyspaces.flatMap((keyspace) => comparison(keyspace, view.at_ms)) ?? []),
    recorded &&
      (recorded.differing
        ? item("warn", `The copies of ${plural(recorded.differing, "key")} differ`)
        : item("good", "All copies are equal")),
    ...view.nodes.flatMap(catchUp),
    repair?.pulls ? item("accent", `${plural(repair.pulls, "pull")} of missing records in progress`) : null,
    ...(hints.length ? hints : [noHints(view)]),
  ];
}

/** Only the hints of nodes that have answered are known. @param {View} view */
function noHints({ nodes }) {
  if (nodes.every((node) => node.generation !== null)) return item("good", "No hints are waiting");
  return item("muted", "No hints on the nodes that answer");
}

/** @param {KeyspaceRepair} keyspace @param {number} nowMs */
function comparison({ name, compared, identical, equal, proven_ms, differing }, nowMs) {
  const proof = proven_ms && `as of ${wallTime(proven_ms, nowMs)} (${duration(nowMs - proven_ms)} ago)`;
  if (equal && proof) return [item("good", `${name}: ${plural(compared, "partition")} proven equal ${proof}`)];
  const share =
    identical < compared
      ? `${count(compared - identical)} of ${plural(compared, "partition")} not proven equal`
      : "not all partitions are compared yet";
  return [
    item("warn", `${name}: ${share}`),
    ...differing.map(({ node, partitions, since_ms }) =>
      item(
        "warn",
        `${node} may differ in ${plural(partitions, "partition")} of ${name} (found ${duration(nowMs - since_ms)} ago)`,
      ),
    ),
  ];
}

/** @param {NodeView} node */
function catchUp({ id, partitions_behind, catch_up_seconds_left }) {
  if (!partitions_behind) return [];
  const left = catch_up_seconds_left ? `, about ${duration(1000 * catch_up_seconds_left)} left` : "";
  return [item("warn", `${id} is behind in ${plural(partitions_behind, "partition")}${left}`)];
}

/** @param {View} view @param {NodeView} node */
function hintsFor(view, { id, hints }) {
  if (!hints) return [];
  const holders = view.hints.filter(({ target, durable }) => target === id && durable).map(({ holder }) => holder);
  return [item("warn", `${plural(hints, "hint")} for ${id}, kept by ${holders.join(", ")}`)];
}
