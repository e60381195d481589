// Draws the topology, its moves, and the keyspaces.

import { item } from "./dom.js";
import { plural } from "./format.js";

/** @param {View} view */
export function topologyItems({ topology, nodes, keyspaces }) {
  const members = plural(nodes.length, "member");
  const epoch =
    topology?.epoch == null
      ? item("muted", members)
      : item(
          topology.agreed ? "good" : "warn",
          `${members}, epoch ${topology.epoch}, ${topology.agreed ? "agreed" : "not yet on all nodes"}`,
        );
  const settings = keyspaces.map(({ name, n, read, write }) =>
    item("muted", `${name}: ${plural(n, "replica")}${read ? `, read ${read}, write ${write}` : ""}`),
  );
  const inactive = nodes
    .filter(({ membership }) => membership && membership !== "active")
    .map(({ id, membership }) => item(membership === "leaving" ? "accent" : "warn", `${id} is ${membership}`));
  return [epoch, topology?.progress && item("accent", topology.progress), ...inactive, ...settings];
}
