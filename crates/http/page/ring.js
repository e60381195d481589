// Draws the ring: its partitions by available replicas, the nodes by data centre, their links,
// and the replicas of the selected key.

import { element, item } from "./dom.js";
import { atLeast, count, plural, shorten } from "./format.js";
import { brokenLinks } from "./links.js";
import { isLarge, STATE_TONES, stateOf } from "./nodes.js";
import { PARTITIONS, replicasConnected, replicasUp } from "./placement.js";

/** A segment is a stacked bar of its partitions, the worst outside. */
const SEGMENT_PARTITIONS = 32;
const RADIUS = 188;
const WIDTH = 20;
/** The space between two data centres, as a share of that between two nodes. */
const DATACENTER_GAP = 0.7;

/** @param {number} radius @param {number} turn 0 to 1, clockwise from the top */
function point(radius, turn) {
  const angle = turn * 2 * Math.PI;
  return [Math.sin(angle), -Math.cos(angle)].map((unit) => Math.round(10 * radius * unit) / 10);
}

/** @param {View} view @param {ReplicaTable} table @param {KeyCopies} [copies] */
export function ringPanel(view, table, copies) {
  const { nodes } = view;
  const radius = nodes.length === 1 ? 0 : isLarge(view) ? 160 : 114;
  const turns = turnsOf(nodes);
  const places = turns.map((turn) => point(radius, turn));
  const holders = copies?.replicas.map((replica) => replica.node) ?? [];
  const [up, n] = [replicasConnected(table, view), Math.max(...table.map((replicas) => replicas.length))];
  const state = replicasUp(table, nodes).some((alive, partition) => alive > up[partition]) ? "connected" : "up";
  /** @param {number} alive */
  const tone = (alive) => toneOf(view, alive, n);
  const groups = view.datacenters?.map(({ name }) => datacenterGroup(view, name, turns, radius)) ?? [];
  const picture = element(
    "svg",
    { viewBox: "-200 -200 400 400", role: "img", "aria-label": `Ring of ${plural(nodes.length, "node")}` },
    table.length ? arcs(up, tone) : element("circle", { class: "link", r: RADIUS }),
    groups.map(({ band }) => band),
    links(view, places),
    keyMarker(
      copies?.partition,
      places.filter((_, index) => holders.includes(nodes[index].id)),
    ),
    groups.map(({ label }) => label),
    nodes.map((node, index) => nodeMarker(view, node, places[index], holders)),
  );
  const legend = [...new Set(up)]
    .sort((a, b) => b - a)
    .map((alive) =>
      item(tone(alive), `${count(up.filter((it) => it === alive).length)} with ${alive} of ${n} ${state}`),
    );
  if (copies && holders.length) legend.push(item("accent", `${shorten(copies.name, 24)} is on ${holders.join(", ")}`));
  return [picture, element("ul", { class: "lines" }, legend)];
}

/** Where each node is. Those of a data centre are neighbours, and the first is on the left. @param {NodeView[]} nodes */
function turnsOf(nodes) {
  const names = [...new Set(nodes.map((node) => node.datacenter))];
  if (names.length === 1) return nodes.map((_, index) => index / nodes.length);
  const slots = nodes.length + names.length * DATACENTER_GAP;
  const middleOfFirst = nodes.findLastIndex((node) => node.datacenter === names[0]) / 2;
  return nodes.map(
    (node, index) => 0.75 + (index - middleOfFirst + names.indexOf(node.datacenter) * DATACENTER_GAP) / slots,
  );
}

/** The band behind the nodes of a data centre. @param {View} view @param {string} name @param {number[]} turns @param {number} radius */
function datacenterGroup(view, name, turns, radius) {
  const own = turns.filter((_, index) => view.nodes[index].datacenter === name);
  if (!own.length) return {};
  const [first, last, width] = [own[0], own[own.length - 1], isLarge(view) ? 24 : 68];
  const d = `M${point(radius, first)}A${radius},${radius} 0 ${Number(last - first > 0.5)} 1 ${point(radius, last)}h0`;
  const [x, y] = point(radius - width / 2 - 22, (first + last) / 2);
  return {
    band: element("path", { class: "band", d, "stroke-width": width }),
    label: element("text", { class: "datacenter", x, y }, shorten(name, 11)),
  };
}

/** All replicas, enough, too few, or none. @param {View} view @param {number} up @param {number} n */
function toneOf({ datacenters, verdict }, up, n) {
  if (up === n) return "good";
  // Local levels need no majority of all replicas.
  if (up > n / 2 || (up > 0 && datacenters && verdict.word !== "impaired")) return "warn";
  return up > 0 ? "bad" : "muted";
}

/** One path for each colour. @param {number[]} up by partition @param {(alive: number) => Tone} toneOf */
function arcs(up, toneOf) {
  const paths = new Map();
  const radius = (/** @type {number} */ rank) => RADIUS + WIDTH * (0.5 - rank / SEGMENT_PARTITIONS);
  for (let first = 0; first < PARTITIONS; first += SEGMENT_PARTITIONS) {
    const tones = up
      .slice(first, first + SEGMENT_PARTITIONS)
      .sort((a, b) => a - b)
      .map(toneOf);
    const turn = (first + SEGMENT_PARTITIONS / 2) / PARTITIONS;
    for (const tone of new Set(tones)) {
      const ends = [tones.indexOf(tone), tones.lastIndexOf(tone) + 1].map((rank) => point(radius(rank), turn));
      paths.set(tone, `${paths.get(tone) ?? ""}M${ends}`);
    }
  }
  return [...paths].map(([tone, d]) => element("path", { class: `arcs ${tone}`, d }));
}

/** @param {View} view @param {number[][]} places by node */
function links(view, places) {
  const running = isLarge(view) ? [] : [...view.nodes.keys()].filter((index) => view.nodes[index].state !== "down");
  const all = running.flatMap((from) => running.map((to) => [from, to]));
  return Object.entries({ "": all, good: view.recorded?.busy ?? [], bad: brokenLinks(view) }).map(([tone, pairs]) => {
    // Once for both directions, else the dashes of one fill the gaps of the other.
    const lines = new Set(pairs.map((pair) => `M${places[Math.min(...pair)]}L${places[Math.max(...pair)]}`));
    return element("path", { class: `link ${tone}`, d: [...lines].join(""), opacity: isLarge(view) && 0.35 });
  });
}

/** @param {number | undefined} partition @param {number[][]} replicas their places */
function keyMarker(partition, replicas) {
  if (partition === undefined) return [];
  const [cx, cy] = point(RADIUS, partition / PARTITIONS);
  const d = replicas.map((place) => `M${cx},${cy}Q${cx / 3},${cy / 3} ${place}`).join("");
  return [element("path", { class: "link accent", d }), element("circle", { class: "marker", cx, cy, r: 10 })];
}

/** @param {View} view @param {NodeView} node @param {number[]} place @param {string[]} holders of the selected key */
function nodeMarker(view, node, [x, y], holders) {
  const [isReplica, isUp] = [holders.includes(node.id), node.state === "up"];
  const [name, r] = [shorten(node.id, 11), isLarge(view) ? 6 : 23];
  const note = [!isUp && stateOf(node), node.hints && atLeast(node.hints_partial, plural(node.hints, "hint"))]
    .filter(Boolean)
    .join(", ");
  const labels = isLarge(view)
    ? [
        (isReplica || !isUp) &&
          element("text", { x: (-x / 50) * (name.length + 4), y: -y / 7, class: isUp && "accent" }, name),
      ]
    : [
        element("text", { class: name.length > 4 ? "name long" : "name" }, name),
        element("text", { y: y < -1 ? -39 : 39, class: isUp && "warn" }, note),
      ];
  return element(
    "g",
    { class: `node ${STATE_TONES[node.state]}${isReplica ? " replica" : ""}`, transform: `translate(${x} ${y})` },
    element("title", {}, `${node.id}: ${stateOf(node)}`),
    isReplica && element("circle", { class: "outline", r: r + 5 }),
    element("circle", { class: "disc", r }),
    labels,
  );
}
