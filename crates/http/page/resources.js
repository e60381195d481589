// Draws the memory, disk, cache, scrub, certificate and version of a node.

import { bar, element } from "./dom.js";
import { count, dateTime, duration, latency, percent, plural, size } from "./format.js";

/** @typedef {[label: string, value: Child]} Fact */

/** The shares from which a bar is yellow, and red. */
const [WARN_SHARE, BAD_SHARE] = [0.7, 0.9];
/** Merges make the free space rise and fall, so a shorter time shows no trend. */
const TREND_MS_MIN = 60_000;
const FORECAST_MS_MAX = 7 * 86_400_000;

/** @param {number} share */
const toneOf = (share) => (share >= BAD_SHARE ? "bad" : share >= WARN_SHARE ? "warn" : "accent");

/** The memory of a process that all nodes share is that of none of them. @param {View} view @param {string} id */
export function resourcesOf(view, id) {
  const node = view.details?.nodes.find((one) => one.id === id);
  return node && view.shared_process ? { ...node, process_resident_bytes: null } : node;
}

/** The memory of its keys and cached values. @param {Resources} node */
const dataBytes = ({ index_bytes: index, cache_bytes: cache }) =>
  index === null || cache === null ? null : index + cache;

/** The cache fills the budget by design, so only the keys decide the colour. @param {Resources} node */
function memoryBar(node) {
  const { memory_bytes_max: budget, keys_memory_bytes: keys, keys_memory_percent } = node;
  const used = node.process_resident_bytes ?? dataBytes(node);
  if (!budget || keys === null) return null;
  const tone = toneOf((keys_memory_percent ?? 0) / 100);
  return bar(budget, [tone, keys], [`${tone} faint`, (used ?? keys) - keys]);
}

/** The node's files against what they may grow to. @param {Resources} node */
function diskBar({ run_bytes, log_bytes, disk_available_bytes: free }) {
  if (free === null) return null;
  const used = (run_bytes ?? 0) + (log_bytes ?? 0);
  return bar(used + free, [toneOf(used / (used + free)), used]);
}

/** @param {View} view @param {Resources} [node] */
export const memoryCell = (view, node) => [size(node && usedBytes(view, node)), node && memoryBar(node)];

/** @param {View} view @param {Resources} node */
const usedBytes = (view, node) => (view.shared_process ? dataBytes(node) : node.process_resident_bytes);

/** @param {Resources} [node] */
export const diskCell = (node) => [size(node?.disk_available_bytes), node && diskBar(node)];

/** @param {View} view @param {NodeView} node @param {Sample[]} samples oldest first */
export function resourceCards(view, node, samples) {
  const resources = resourcesOf(view, node.id);
  if (!resources) return element("p", { class: "muted" }, `${node.id} has not reported its figures.`);
  return [
    memory(view, resources),
    disk(resources, samples),
    card("Version", resources.version ?? "unknown", null, [
      ["Address", node.addr],
      ["Running for", duration(node.uptime_ms)],
      ["Shards", count(resources.shards)],
      ["Log sync", `${resources.sync}, ${latency(node.sync_us || null)}`],
    ]),
    cache(resources),
    scrub(resources),
    certificate(resources, view.at_ms),
  ];
}

/** @param {string} title @param {Child} headline @param {Child} picture @param {Fact[]} facts */
function card(title, headline, picture, facts) {
  const terms = facts.flatMap(([label, value]) => (value ? [element("dt", {}, label), element("dd", {}, value)] : []));
  const parts = [element("h3", {}, title), element("strong", {}, headline), picture];
  return element("div", { class: "card", "data-id": title }, parts, terms.length > 0 && element("dl", {}, terms));
}

/** @param {View} view @param {Resources} node */
function memory(view, node) {
  const { process_resident_bytes: used, memory_bytes_max: budget, keys_memory_bytes: keys } = node;
  const data = dataBytes(node);
  const values = keys === null || data === null ? null : Math.max(0, data - keys);
  return card("Memory", `${size(usedBytes(view, node))} of ${size(budget)}`, memoryBar(node), [
    ["Keys and versions", size(keys)],
    ["Cached values", size(values)],
    ["Buffers and other", used !== null && keys !== null && values !== null && size(used - keys - values)],
    ["Buffers and other", view.shared_process && "shared by all nodes"],
    ["Limit for keys", node.keys_memory_percent !== null && `${percent(node.keys_memory_percent)} used`],
    ["More keys that fit", node.keys_that_fit != null && `about ${count(node.keys_that_fit)}`],
  ]);
}

/** @param {Resources} node @param {Sample[]} samples */
function disk(node, samples) {
  return card("Disk", `${size(node.disk_available_bytes)} free`, diskBar(node), [
    ["Data files", size(node.run_bytes)],
    ["Write-ahead log", size(node.log_bytes)],
    ...diskTrend(node, samples),
  ]);
}

/** @param {Resources} node @param {Sample[]} samples @returns {Fact[]} */
function diskTrend({ id, disk_available_bytes: free }, samples) {
  const first = samples.find(({ diskFree }) => diskFree.get(id) != null);
  if (!first || free === null) return [];
  const [elapsedMs, taken] = [samples[samples.length - 1].at_ms - first.at_ms, Number(first.diskFree.get(id)) - free];
  if (elapsedMs < TREND_MS_MIN) return [["Trend", "after a minute"]];
  const leftMs = (free / taken) * elapsedMs;
  return [
    [`Last ${duration(elapsedMs)}`, taken ? `${size(Math.abs(taken))} ${taken > 0 ? "filled" : "freed"}` : "unchanged"],
    [
      "At this rate",
      taken > 0 && leftMs < FORECAST_MS_MAX && element("b", { class: "warn" }, `full in ${duration(leftMs)}`),
    ],
  ];
}

/** @param {Resources} node */
function cache({ cache_hits: hits, cache_misses: misses }) {
  if (hits === null || misses === null) return card("Cache", "–", null, []);
  const reads = hits + misses;
  return card("Cache", reads ? `${percent((100 * hits) / reads)} hits` : "No reads yet", bar(reads, ["good", hits]), [
    ["Reads from memory", count(hits)],
    ["Reads from disk", count(misses)],
  ]);
}

/** @param {Resources} node */
function scrub({ scrub_percent, damage_found, lost_values }) {
  if (scrub_percent === null) return card("Scrub", "–", null, []);
  return card("Scrub", `${percent(scrub_percent)} verified`, bar(100, ["good", scrub_percent]), [
    ["Damage found", damage_found ? element("b", { class: "warn" }, plural(damage_found, "time")) : "none"],
    ["Unreadable values", lost_values ? element("b", { class: "bad" }, count(lost_values)) : "none"],
  ]);
}

/** @param {Resources} node @param {number} nowMs */
function certificate({ certificate_ends_at }, nowMs) {
  if (certificate_ends_at === null) return card("Certificate", "TLS is off", null, []);
  const endMs = 1000 * certificate_ends_at;
  const left = endMs > nowMs ? `Expires in ${duration(endMs - nowMs)}` : element("span", { class: "bad" }, "Expired");
  return card("Certificate", left, null, [["Valid until", dateTime(endMs)]]);
}
