// Draws the table of nodes, and the details of the one that is opened.

import { badge, dataTable, element, onButton } from "./dom.js";
import { faultButtons } from "./faults.js";
import { atLeast, byName, count, duration, size } from "./format.js";
import { diskCell, memoryCell, resourceCards, resourcesOf } from "./resources.js";

/** @type {Record<NodeView["state"], Tone>} */
export const STATE_TONES = { up: "good", suspect: "warn", down: "bad" };
const FAULT_STATES = { fail: "down", pause: "paused", isolate: "isolated" };
const DETAILED_NODES_MAX = 12;

/** The node whose resources are shown. @type {string | undefined} */
let openedId;

/** @param {() => void} redraw */
export function enableNodeDetails(redraw) {
  onButton("nodes", ({ open }) => {
    if (open === undefined) return;
    openedId = open === openedId ? undefined : open;
    redraw();
  });
}

/** Whether the cluster has too many nodes to show each in detail. @param {View} view */
export const isLarge = (view) => view.nodes.length > DETAILED_NODES_MAX;

/** The state in one word; that of its fault, once the fault has an effect. @param {NodeView} node */
export const stateOf = ({ state, fault }) => (fault && state !== "up" ? FAULT_STATES[fault.kind] : state);

/** @param {View} view */
export function nodesTable(view) {
  /** In a table that scrolls, problems are first. @param {NodeView} node */
  const rank = (node) => Number(isLarge(view) && node.state === "up");
  /** @param {NodeView} a @param {NodeView} b */
  const byDatacenter = (a, b) => byName(a.datacenter ?? "", b.datacenter ?? "");
  return dataTable(
    view.nodes.toSorted((a, b) => rank(a) - rank(b) || byDatacenter(a, b) || byName(a.id, b.id)),
    // The buttons are first, so that narrow screens show them.
    [
      ["Node", "", ({ id }) => (view.details ? openButton(id) : id)],
      ["State", "state", (node) => badge(STATE_TONES[node.state], stateOf(node))],
      ["Faults", "actions", (node) => node.actions.length > 0 && faultButtons(node)],
      ["Address", "muted", (node) => view.nodes.every(({ actions }) => !actions.length) && node.addr],
      ["Zone", "muted", (node) => node.zone],
      ["Since", "number since", (node) => atLeast(node.since_partial, duration(node.since_ms))],
      ["Keys", "number keys", (node) => count(node.visible_keys)],
      ["Size", "number", (node) => node.bytes !== undefined && size(node.bytes)],
      [
        view.shared_process ? "Data in memory" : "Memory",
        "number gauge memory",
        ({ id }) => view.details && memoryCell(view, resourcesOf(view, id)),
      ],
      ["Disk free", "number gauge", ({ id }) => view.details && diskCell(resourcesOf(view, id))],
      ["Hints for it", "number hints", hintsCell],
    ],
    (node) => ({ "data-id": node.id, title: reasonOf(view, node) }),
    ({ datacenter }) => datacenter && `Data centre ${datacenter}`,
  );
}

/** @param {NodeView} node */
function hintsCell({ hints, hints_partial }) {
  const text = atLeast(hints_partial, count(hints));
  return hints ? badge("warn", text) : text;
}

/** @param {string} id */
function openButton(id) {
  const state = { "aria-expanded": `${id === openedId}`, "aria-controls": "node-details" };
  return element("button", { type: "button", class: "plain", "data-open": id, ...state }, id);
}

/** @param {View} view @param {Sample[]} samples oldest first */
export function nodeDetails(view, samples) {
  const node = view.nodes.find(({ id }) => id === openedId);
  return node && resourceCards(view, node, samples);
}

/** The reasons of all nodes. They share one line, so that the controls below do not move. @param {View} view */
export const nodeReasons = (view) => view.nodes.flatMap((node) => reasonOf(view, node) || []).join(" · ");

/** @param {View} view @param {NodeView} node */
function reasonOf(view, { id, why, fault }) {
  const end = fault?.until_ms && `the fault ends in ${duration(fault.until_ms - view.at_ms)}`;
  const reason = [why, end].filter(Boolean).join("; ");
  return reason && `${id}: ${reason}`;
}
