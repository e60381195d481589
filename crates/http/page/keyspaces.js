// Draws the keyspaces with their size and settings.

import { browserAddress } from "./browser.js";
import { badge, bar, dataTable, element } from "./dom.js";
import { atLeast, byName, count, duration, plural, size } from "./format.js";

/** @param {View & Partial<LiveView>} view */
export function keyspacesTable({ keyspaces, details, nodes, may }) {
  const detailsByName = new Map(details?.keyspaces.map((keyspace) => [keyspace.name, keyspace]));
  const rows = keyspaces.map((keyspace) => ({ ...keyspace, ...detailsByName.get(keyspace.name) }));
  const isEstimate = details?.moves.length || nodes.some((node) => node.visible_keys === null);
  /** @param {import("./format.js").Format} format @param {number | null | undefined} value */
  const figure = (format, value) => details && (isEstimate && value != null ? "≈ " : "") + format(value);
  return dataTable(
    rows.sort((a, b) => byName(a.name, b.name)),
    [
      [
        "Keyspace",
        "",
        ({ name }) => (may?.keys ? element("a", { href: browserAddress({ keyspace: name }) }, name) : name),
      ],
      ["Keys", "number keys", ({ visible_keys }) => figure(count, visible_keys)],
      ["Size", "number size", ({ bytes }) => figure(size, bytes)],
      [
        "Quota",
        "number gauge quota",
        ({ quotas, settings }) => !!quotas?.length && quotas.flatMap((it) => quotaGauge(it, evicts(settings?.evict))),
      ],
      ["Cache size", "number", ({ cache }) => cache && size(cache.bytes_max)],
      ["Hits", "number hits", ({ cache }) => cache && atLeast(cache.partial, count(cache.hits))],
      ["Misses", "number", ({ cache }) => cache && atLeast(cache.partial, count(cache.misses))],
      ["Evicted keys", "number", ({ cache }) => cache && figure(count, cache.evicted_keys)],
      ["Oldest key", "number", ({ cache }) => cache && duration(cache.oldest_age_ms)],
      ["Replicas", "number", ({ n, copies }) => (copies ? copiesText(copies) : count(n))],
      ["Home", "", ({ home }) => home],
      ["Runs on", "runner", ({ runner, settings }) => runner ?? (settings?.serial && "–")],
      ["Read", "", ({ read }) => read],
      ["Write", "", ({ write }) => write],
      ["Unavailable", "", ({ partitions_lacking: lacking }) => !!lacking && badge("bad", plural(lacking, "partition"))],
      ["Settings", "settings muted", ({ settings }) => settings && describe(settings)],
    ],
  );
}

/** @param {Quota} quota @param {boolean} isEvicting whether being nearly full is its normal state */
function quotaGauge({ setting, used, max }, isEvicting) {
  const percent = Math.floor((100 * used) / max);
  const tone = percent >= 100 ? "bad" : percent >= 80 && !isEvicting ? "warn" : "accent";
  return [`${count(percent)} % of ${setting === "keys_max" ? plural(max, "key") : size(max)}`, bar(max, [tone, used])];
}

/** @param {Record<string, number>} copies by data centre */
function copiesText(copies) {
  const phrases = Object.entries(copies).map(([datacenter, number]) => `${number} in ${datacenter}`);
  return phrases.join(", ");
}

/** @param {KeyspaceSettings} settings */
function describe({ conflict, read_repair, hinted_handoff, sloppy, protect, serial, ordered, evict, default_ttl }) {
  const phrases = [
    conflict === "siblings" ? "siblings" : "last write wins",
    `${read_repair === "off" ? "no" : read_repair} read repair`,
    hinted_handoff ? "hints" : "no hints",
    sloppy && "sloppy quorum",
  ];
  const options = [
    ordered && "ordered",
    protect && "protected",
    evicts(evict) && `evicts ${evict} keys`,
    default_ttl && `keys expire after ${default_ttl}`,
  ];
  return [...(serial ? ["serial"] : phrases), ...options].filter(Boolean).join(", ");
}

/** @param {KeyspaceSettings["evict"]} policy */
function evicts(policy) {
  return !!policy && policy !== "none";
}
