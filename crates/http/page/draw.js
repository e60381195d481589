// Draws all panels of a view, whether it is live or from a recording.

import { charts } from "./charts.js";
import { copiesTable } from "./copies.js";
import { byId, render } from "./dom.js";
import { eventItems } from "./events.js";
import { linksPanel } from "./links.js";
import { nodeReasons, nodesTable } from "./nodes.js";
import { repairItems } from "./repair.js";
import { ringPanel } from "./ring.js";
import { topologyItems } from "./topology.js";

// The colour of a verdict that has reasons. Those of a healthy cluster are warnings.
const TONES = { healthy: "warn", degraded: "warn", impaired: "bad" };
const REASONS_MAX = 3;

/**
 * @param {View} view
 * @param {ReplicaTable} table
 * @param {KeyCopies | undefined} copies of the selected key
 * @param {Sample[]} samples oldest first
 */
export function draw(view, table, copies, samples) {
  const { word, reasons } = view.verdict;
  const more = reasons.length - REASONS_MAX;
  document.title = `${view.cluster}: ${word} · Quorate`;
  byId("main").hidden = false;
  byId("verdict").className = `badge ${reasons.length > 0 ? TONES[word] : "good"}`;
  byId("reasons").title = reasons.join("\n");
  render("cluster", view.cluster);
  render("verdict", word);
  render("reasons", reasons.slice(0, REASONS_MAX).join("; "), more > 0 && `; and ${more} more`);
  render("charts", charts(view, samples));
  render("nodes-summary", `${view.nodes.filter((node) => node.state === "up").length} of ${view.nodes.length} up`);
  render("nodes", nodesTable(view));
  render("node-reasons", nodeReasons(view));
  render("links", linksPanel(view));
  render("repair", repairItems(view));
  render("topology", topologyItems(view));
  render("events", eventItems(view));
  drawKey(view, table, copies);
}

/** Draws the panels with the selected key. @param {View} view @param {ReplicaTable} table @param {KeyCopies} [copies] */
export function drawKey(view, table, copies) {
  render("ring", ringPanel(view, table, copies));
  render("copies", copiesTable(view, copies));
}
