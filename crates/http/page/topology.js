// Draws the topology, the moves of each node, and the last changes.

import { bar, element, item } from "./dom.js";
import { byName, count, plural } from "./format.js";
import { silentNodes } from "./rates.js";

/** @param {View} view */
export function topologyItems({ topology, nodes }) {
  const members = plural(nodes.length, "member");
  const agreed = silentNodes({ nodes }).length ? "agreed by the nodes that answer" : "agreed";
  const epoch =
    topology?.epoch == null
      ? item("muted", members)
      : item(
          topology.agreed ? "good" : "warn",
          `${members}, epoch ${topology.epoch}, ${topology.agreed ? agreed : "not yet on all nodes"}`,
        );
  const inactive = nodes
    .filter(({ membership }) => membership && membership !== "active")
    .map(({ id, membership }) => item(membership === "leaving" ? "accent" : "warn", `${id} is ${membership}`));
  return [epoch, ...inactive, topology?.progress && item("accent", topology.progress)];
}

/** For each node, the copies that stay, those that it will hand over, and those that it will receive. @param {View} view */
export function moveItems({ details }) {
  const moves = details?.moves.toSorted((a, b) => byName(a.node, b.node)) ?? [];
  const longest = Math.max(...moves.map(({ copies, incoming }) => copies + incoming));
  return moves.map(({ node, copies, incoming, outgoing }) => {
    const left = [incoming && `${count(incoming)} to receive`, outgoing && `${count(outgoing)} to hand over`];
    const text = `has ${count(copies)} copies; ${left.filter(Boolean).join(", ") || "done"}`;
    return element(
      "li",
      { "data-id": node },
      element("b", {}, node),
      element("small", {}, text),
      bar(longest, ["accent", copies - outgoing], ["warn", outgoing], ["accent faint", incoming]),
    );
  });
}

/** The newest is first. @param {View} view */
export const historyItems = ({ details }) =>
  details?.history
    .toReversed()
    .map(({ epoch, description }) =>
      element("li", {}, element("span", { class: "epoch muted" }, `epoch ${epoch}`), description),
    );
