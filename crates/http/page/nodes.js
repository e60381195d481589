// Draws the table of nodes.

import { badge, columnHead, element } from "./dom.js";
import { faultButtons } from "./faults.js";
import { count, duration, latency, size } from "./format.js";

/** @type {Record<NodeView["state"], Tone>} */
export const STATE_TONES = { up: "good", suspect: "warn", down: "bad" };
const FAULT_STATES = { fail: "down", pause: "paused", isolate: "isolated" };
const DETAILED_NODES_MAX = 12;
const BY_NAME = new Intl.Collator("en", { numeric: true });

/**
 * A column is left out if no node has content for it. The buttons are first, so that narrow screens show them.
 * @type {[title: string, style: string, cell: (node: NodeView) => Child | Child[]][]}
 */
const COLUMNS = [
  ["State", "state", (node) => badge(STATE_TONES[node.state], stateOf(node))],
  ["Faults", "actions", (node) => node.actions.length > 0 && faultButtons(node)],
  ["Address", "muted", (node) => node.addr],
  ["Zone", "muted", (node) => node.zone],
  ["Since", "number", (node) => duration(node.since_ms)],
  ["Keys", "number", (node) => count(node.keys)],
  ["Size", "number", (node) => node.bytes !== undefined && size(node.bytes)],
  ["Log sync", "number", (node) => node.sync_us !== undefined && latency(node.sync_us || null)],
  ["Hints for it", "number hints", (node) => (node.hints ? badge("warn", count(node.hints)) : "0")],
];

/** Whether the cluster has too many nodes to show each in detail. @param {View} view */
export const isLarge = (view) => view.nodes.length > DETAILED_NODES_MAX;

/** The state in one word; that of its fault, once the fault has an effect. @param {NodeView} node */
export const stateOf = ({ state, fault }) => (fault && state !== "up" ? FAULT_STATES[fault.kind] : state);

/** @param {View} view */
export function nodesTable(view) {
  const columns = COLUMNS.filter(([, , cell]) => view.nodes.some(cell));
  const heads = [columnHead("Node"), ...columns.map(([title, style]) => columnHead(title, style))];
  /** In a table that scrolls, problems are first. @param {NodeView} node */
  const rank = (node) => Number(isLarge(view) && node.state === "up");
  const rows = view.nodes
    .toSorted((a, b) => rank(a) - rank(b) || BY_NAME.compare(a.id, b.id))
    .map((node) => {
      const cells = columns.map(([, style, cell]) => element("td", { class: style }, cell(node)));
      const row = element("tr", { title: reasonOf(view, node) }, element("th", { scope: "row" }, node.id), cells);
      return element("tbody", { "data-id": node.id }, row);
    });
  return [element("thead", {}, element("tr", {}, heads)), ...rows];
}

/** The reasons of all nodes. They share one line, so that the controls below do not move. @param {View} view */
export const nodeReasons = (view) => view.nodes.flatMap((node) => reasonOf(view, node) || []).join(" · ");

/** @param {View} view @param {NodeView} node */
function reasonOf(view, { id, why, fault }) {
  const end = fault?.until_ms && `the fault ends in ${duration(fault.until_ms - view.at_ms)}`;
  const reason = [why, end].filter(Boolean).join("; ");
  return reason && `${id}: ${reason}`;
}
