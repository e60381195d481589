// Asks for the view of a running cluster once a second, and keeps its history.

import { AccessError, poll, requestJson } from "./api.js";
import { enableBrowser, followNewKeyspace, rememberKey } from "./browser.js";
import { enableDemo } from "./demo.js";
import { byId, render } from "./dom.js";
import { draw, drawKey } from "./draw.js";
import { EVENTS_MAX } from "./events.js";
import { enableFaults, expireFaultError } from "./faults.js";
import { duration, messageOf } from "./format.js";
import { enableHotKeys } from "./hotkeys.js";
import { enableKeys, updateKeyForm } from "./keys.js";
import { enableNodeDetails } from "./nodes.js";
import { decodeTable } from "./placement.js";
import { GAP_MS, HISTORY_MS, sampleBetween, samplesOfHistory, silentNodes } from "./rates.js";
import { watchSelection } from "./selection.js";

const SCHEMA = 1;
const VIEW_TIMEOUT_MS = 5000;

/** @type {LiveView | undefined} */
let view;
/** @type {ReplicaTable} */
let table = [];
/** Identifies the placement that the table has. */
let tablePlacement = "";
/** @type {KeyCopies | undefined} */
let copies;
/** @type {Sample[]} */
let samples = [];
/** When the view arrived. The browser's clock is never compared with the server's. */
let receivedMs = 0;
let isDenied = false;

/** @param {LiveView} first the first view */
export function watchCluster(first) {
  const refresh = poll(async () => {
    if (!isDenied) await update().then(showSource, showFailure);
  });
  enableFaults(first.may, refresh);
  enableDemo(refresh);
  enableHotKeys(first.may);
  enableNodeDetails(() => view && draw(view, table, copies, samples));
  enableKeys(
    watchSelection((selected) => {
      copies = selected;
      if (view) drawKey(view, table, copies);
    }),
    rememberKey,
  );
  updateKeyForm(first);
  if (first.may.keys) enableBrowser();
}

async function update() {
  const options = { signal: AbortSignal.timeout(VIEW_TIMEOUT_MS) };
  // Without a cursor the answer has the history, which fills the time in which the page did not ask.
  const after = Date.now() - receivedMs < GAP_MS ? view?.cursor : undefined;
  /** @type {LiveView} */
  const next = await requestJson("view", { after }, options);
  if (next.schema !== SCHEMA || next.recording) throw new Error("the server has changed; reload the page");
  const ids = next.nodes.map(({ id }) => id).join();
  const placement = [next.ring, next.topology?.epoch, next.topology?.progress, ids].join();
  if (placement !== tablePlacement) {
    /** @type {{nodes: string[], replicas: string, index_bytes: number} | null} */
    const encoded = await requestJson("replicas").catch(() => null);
    // The members may change between the two requests.
    [table, tablePlacement] = encoded?.nodes.join() === ids ? [decodeTable(encoded), placement] : [[], ""];
  }
  // Behind a load balancer, each change of the node returns all its events again.
  const events = [...(view?.events ?? []), ...next.events];
  const distinct = new Map(events.map((event) => [`${event.at_ms} ${event.text}`, event]));
  next.events = [...distinct.values()].slice(-EVENTS_MAX);
  if (view && after) continueStates(view, next, Date.now() - receivedMs);
  receivedMs = Date.now();
  if (next.at_ms !== view?.at_ms) {
    const knownMs = samples.at(-1)?.at_ms ?? 0;
    const missed = samplesOfHistory(next, receivedMs).filter(({ at_ms }) => at_ms > knownMs);
    samples = [...samples, ...missed].filter(({ at_ms }) => receivedMs - HISTORY_MS <= at_ms && at_ms <= receivedMs);
    // One view has no rates. Until the next one, the newest figures of the history stand in for them.
    const newest = missed.findLast(({ at_ms, onlyOf }) => !onlyOf && Math.abs(receivedMs - at_ms) < GAP_MS);
    const sample = sampleBetween(view, next, receivedMs);
    const { hints, diskFree, partial } = sample;
    samples.push(
      newest ? { ...newest, at_ms: receivedMs, hints, diskFree, partial: partial || newest.partial } : sample,
    );
  }
  view = next;
  updateKeyForm(view);
  followNewKeyspace();
  expireFaultError(view);
  draw(view, table, copies, samples);
  return view;
}

/**
 * The nodes that answer may know only a part of the time in a state. The page keeps what it has seen of the rest.
 * @param {LiveView} before @param {LiveView} next @param {number} elapsedMs
 */
function continueStates(before, next, elapsedMs) {
  for (const node of next.nodes.filter(({ since_partial }) => since_partial)) {
    const old = before.nodes.find(({ id }) => id === node.id);
    if (old?.since_ms == null || old.state !== node.state || old.generation !== node.generation) continue;
    node.since_ms = Math.max(node.since_ms ?? 0, old.since_ms + elapsedMs);
    node.since_partial = old.since_partial;
  }
}

/** @param {LiveView} shown */
function showSource({ seen_by, draining, nodes }) {
  byId("main").classList.remove("stale");
  const answered = nodes.length - silentNodes({ nodes }).length;
  const sources = answered === nodes.length ? "all nodes" : `${answered} of ${nodes.length} nodes`;
  render("source", `Live, from ${sources}`, seen_by && `, through ${seen_by}`);
  render("notice", draining && `${seen_by} is draining: it refuses clients and reports no more events.`);
}

/** @param {unknown} error */
export function showFailure(error) {
  const age = view ? ` The figures are ${duration(Date.now() - receivedMs)} old.` : "";
  isDenied = error instanceof AccessError;
  document.title = `${isDenied ? "Access denied" : "No answer"} · Quorate`;
  byId("main").classList.add("stale");
  byId("verdict").className = "badge muted";
  render("verdict", "unknown");
  render("source", isDenied ? "Disconnected" : "Reconnecting…");
  const denied = `Access denied: ${messageOf(error)}. Nothing is updated until you reload the page.`;
  render("notice", isDenied ? denied : `No answer from the server: ${messageOf(error)}.${age}`);
}
