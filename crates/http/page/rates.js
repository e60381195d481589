// Computes rates and percentiles from the counters of two views.

/** @typedef {Pick<View, "nodes" | "latency_bounds_us" | "details">} Counters */

export const HISTORY_MS = 10 * 60_000;
/** Samples that are further apart are not connected. The history of the server has one every 5 s. */
export const GAP_MS = 8000;

/** @param {number[]} numbers */
const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);

/** The nodes that did not answer. A sum over the nodes lacks their part. @param {Pick<View, "nodes">} view */
export const silentNodes = ({ nodes }) => nodes.filter(({ generation }) => generation === null);

/**
 * The figures between two views. Each node's counters are divided by its own uptime, so clocks do not matter.
 * A node that restarted or did not answer both times is left out.
 * @param {Counters | undefined} before
 * @param {Counters} after
 * @param {number} at_ms
 * @returns {Sample}
 */
export function sampleBetween(before, after, at_ms) {
  const earlier = new Map(before?.nodes.map((node) => [node.id, node]));
  const pairs = after.nodes.flatMap((node) => {
    const old = earlier.get(node.id);
    if (old?.uptime_ms == null || node.uptime_ms === null || old.generation !== node.generation) return [];
    return node.uptime_ms > old.uptime_ms ? [{ old, node, seconds: (node.uptime_ms - old.uptime_ms) / 1000 }] : [];
  });
  /** @param {"requests" | "latency" | "repairs"} counter @param {number} index */
  const rate = (counter, index) => {
    /** @param {NodeView} node */
    const read = (node) => node[counter]?.[index] ?? 0;
    const rates = pairs.map(({ old, node, seconds }) => Math.max(0, read(node) - read(old)) / seconds);
    return rates.length ? sum(rates) : null;
  };
  const bounds = after.latency_bounds_us;
  const buckets = Array.from({ length: bounds.length + 1 }, (_, index) => rate("latency", index) ?? 0);
  return {
    at_ms,
    requests: rate("requests", 0),
    failed: rate("requests", 1),
    p50: quantile(buckets, bounds, 0.5),
    p99: quantile(buckets, bounds, 0.99),
    hints: sum(after.nodes.map((node) => node.hints)),
    readRepairs: rate("repairs", 0),
    pulled: rate("repairs", 1),
    partial: silentNodes(after).length > 0 || (pairs.length > 0 && pairs.length < after.nodes.length),
    diskFree: new Map(after.details?.nodes.map((node) => [node.id, node.disk_available_bytes])),
  };
}

/**
 * The history that the server has kept, with the times of the browser's clock.
 * @param {LiveView} view
 * @param {number} receivedMs
 * @returns {Sample[]}
 */
export const samplesOfHistory = (view, receivedMs) =>
  view.history.map(({ at_ms, p50_us, p99_us, read_repairs, ...rest }) => ({
    ...rest,
    at_ms: receivedMs - (view.at_ms - at_ms),
    p50: p50_us,
    p99: p99_us,
    readRepairs: read_repairs,
    diskFree: new Map(),
    onlyOf: view.seen_by && view.nodes.length > 1 ? view.seen_by : undefined,
  }));

/**
 * Interpolates inside a bucket, like Prometheus' `histogram_quantile`. Null if all are empty.
 * @param {number[]} buckets
 * @param {number[]} bounds upper bounds; the last bucket has none
 * @param {number} fraction
 */
function quantile(buckets, bounds, fraction) {
  let rank = sum(buckets) * fraction;
  for (const [index, count] of buckets.entries()) {
    const lower = bounds[index - 1] ?? 0;
    if (count > 0 && rank <= count) return lower + (((bounds[index] ?? lower) - lower) * rank) / count;
    rank -= count;
  }
  return null;
}
