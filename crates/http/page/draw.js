// Draws all panels of a view, whether it is live or from a recording.

import { charts, chartsNote } from "./charts.js";
import { copiesTable } from "./copies.js";
import { datacentersTable } from "./datacenters.js";
import { drawLoadButton } from "./demo.js";
import { byId, render } from "./dom.js";
import { eventItems } from "./events.js";
import { keyspacesTable } from "./keyspaces.js";
import { linksPanel } from "./links.js";
import { nodeDetails, nodeReasons, nodesTable } from "./nodes.js";
import { repairItems } from "./repair.js";
import { ringPanel } from "./ring.js";
import { snapshotsTable } from "./snapshots.js";
import { historyItems, moveItems, topologyItems } from "./topology.js";
import { drawVerdict } from "./verdict.js";

/**
 * @param {View} view
 * @param {ReplicaTable} table
 * @param {KeyCopies | undefined} copies of the selected key
 * @param {Sample[]} samples oldest first
 */
export function draw(view, table, copies, samples) {
  byId("main").hidden = false;
  byId("snapshots-panel").hidden = !view.details;
  byId("history-panel").hidden = !view.details?.history.length;
  byId("datacenters-panel").hidden = !view.datacenters;
  byId("datacenter-levels").hidden = !view.datacenters;
  drawVerdict(view);
  drawLoadButton(view);
  render("charts", charts(view, samples));
  render("charts-note", chartsNote(samples));
  render("datacenters", view.datacenters && datacentersTable(view));
  render("nodes-summary", `${view.nodes.filter((node) => node.state === "up").length} of ${view.nodes.length} up`);
  render("nodes", nodesTable(view));
  render("node-reasons", nodeReasons(view));
  render("node-details", nodeDetails(view, samples));
  render("keyspaces", keyspacesTable(view));
  render("snapshots", snapshotsTable(view));
  render("links", linksPanel(view));
  render("repair", repairItems(view));
  render("topology", topologyItems(view));
  render("moves", moveItems(view));
  render("history", historyItems(view));
  render("events", eventItems(view));
  drawKey(view, table, copies);
}

/** Draws the panels with the selected key. @param {View} view @param {ReplicaTable} table @param {KeyCopies} [copies] */
export function drawKey(view, table, copies) {
  render("ring", ringPanel(view, table, copies));
  render("copies", copiesTable(view, copies));
}
