// Draws who reaches whom: a matrix of round-trip times, or for a large cluster only the broken links.

import { badge, columnHead, element, item } from "./dom.js";
import { latency, plural } from "./format.js";
import { isLarge } from "./nodes.js";

const NAMES_MAX = 6;

/** The broken links between nodes that are not down, as [from, to] indexes. @param {View} view */
export function brokenLinks({ nodes, rtt_us }) {
  const running = [...nodes.keys()].filter((index) => nodes[index].state !== "down");
  return running.flatMap((from) =>
    running.filter((to) => to !== from && rtt_us[from]?.[to] === null).map((to) => [from, to]),
  );
}

/** @param {View} view */
export const linksPanel = (view) => (isLarge(view) ? list(view) : matrix(view));

/** @param {View} view */
function matrix({ nodes, rtt_us, recorded }) {
  const heads = [columnHead("From"), ...nodes.map((node) => columnHead(node.id, "number"))];
  const rows = nodes.map((node, from) => {
    const cells = nodes.map((_, to) => element("td", { class: "number" }, to !== from && link(rtt_us[from]?.[to])));
    return element("tr", {}, element("th", { scope: "row" }, node.id), cells);
  });
  return element(
    "table",
    {},
    !recorded && element("caption", {}, "Round-trip times of pings; a dash is unknown"),
    element("thead", {}, element("tr", {}, heads)),
    element("tbody", {}, rows),
  );
}

/** @param {number | null | undefined} rttUs */
function link(rttUs) {
  if (rttUs === null) return badge("bad", "no");
  return rttUs === 0 ? "yes" : latency(rttUs);
}

/** @param {View} view */
function list(view) {
  const broken = brokenLinks(view);
  /** @param {string[]} ids */
  const names = (ids) => (ids.length > NAMES_MAX ? plural(ids.length, "node") : ids.join(", "));
  /** The nodes that fail to reach the same nodes. @type {Map<string, {sources: string[], targets: string[]}>} */
  const groups = new Map();
  for (const [index, { id }] of view.nodes.entries()) {
    const targets = broken.filter(([from]) => from === index).map(([, to]) => view.nodes[to].id);
    const sources = groups.get(targets.join())?.sources ?? [];
    if (targets.length) groups.set(targets.join(), { sources: [...sources, id], targets });
  }
  const items = [...groups.values()].map(({ sources, targets }) =>
    item("bad", `${names(sources)} can't reach ${names(targets)}`),
  );
  return element(
    "ul",
    { class: "lines" },
    items.length ? items : item("good", "No broken link between running nodes is known"),
  );
}
