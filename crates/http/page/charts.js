// Draws rates, latencies and hints over time.

import { element } from "./dom.js";
import { atLeast, count, duration, latency, rounded } from "./format.js";
import { GAP_MS, HISTORY_MS } from "./rates.js";

/** @typedef {{figure: Figure, label: string, tone: Tone}} Series */
/** @typedef {{title: string, format: import("./format.js").Format, series: Series[], isLiveOnly?: true, isNoSum?: true}} Chart */

/** @type {Chart[]} */
const CHARTS = [
  {
    title: "Requests per second",
    format: rounded,
    series: [
      { figure: "requests", label: "total", tone: "accent" },
      { figure: "failed", label: "failed", tone: "bad" },
    ],
  },
  {
    title: "Latency",
    format: latency,
    isNoSum: true,
    series: [
      { figure: "p50", label: "p50", tone: "accent" },
      { figure: "p99", label: "p99", tone: "muted" },
    ],
  },
  {
    title: "Hints: writes kept for unreachable nodes",
    format: count,
    series: [{ figure: "hints", label: "waiting", tone: "warn" }],
  },
  {
    title: "Repairs per second",
    format: rounded,
    isLiveOnly: true,
    series: [
      { figure: "readRepairs", label: "by reads", tone: "accent" },
      { figure: "pulled", label: "by anti-entropy", tone: "good" },
    ],
  },
];

/** The time axis grows with the history. */
const SPANS_MS = [10_000, 30_000, 60_000, 120_000, 300_000];

/** @param {View} view @param {Sample[]} samples oldest first */
export const charts = (view, samples) =>
  CHARTS.filter((it) => !(it.isLiveOnly && view.recorded)).map((it) => chart(it, samples));

/** Explains the dotted lines, if there are any. @param {Sample[]} samples */
export function chartsNote(samples) {
  const node = samples.find(({ onlyOf }) => onlyOf)?.onlyOf;
  const alone = node && `While no page was open, they have the figures of ${node} alone.`;
  const notes = ["Dotted lines lack the figures of some nodes.", alone];
  return samples.some(({ partial }) => partial) && notes.filter(Boolean).join(" ");
}

/** @param {Chart} chart @param {Sample[]} samples not empty */
function chart({ title, format, series, isNoSum }, samples) {
  const last = samples[samples.length - 1];
  const span = SPANS_MS.find((ms) => last.at_ms - samples[0].at_ms <= ms) ?? HISTORY_MS;
  const peak = Math.max(...series.flatMap(({ figure }) => samples.map((sample) => sample[figure] ?? 0)));
  const top = axisTop(peak);
  /** @param {number} ms */
  const x = (ms) => (100 - (100 * (last.at_ms - ms)) / span).toFixed(2);
  /** @param {number} value */
  const y = (value) => (100 - (100 * value) / top).toFixed(1);
  // A second series that is always zero would only cover the axis.
  const drawn = series.filter(({ figure }, index) => index === 0 || samples.some((sample) => sample[figure]));
  /** @param {Series} series @param {boolean} isPartial @param {string} style */
  const curve = ({ figure, tone }, isPartial, style) => {
    const runs = connected(samples, figure, isPartial).map((run) => run.map(([ms, value]) => [x(ms), y(value)]));
    const area = element("path", { class: "area", d: runs.map((run) => `M${run[0][0]},100L${run}V100Z`).join("") });
    const line = runs.map((run) => (run.length > 1 ? `M${run}` : `M${run}h-2`)).join("");
    return runs.length > 0 && element("g", { class: tone }, area, element("path", { class: style, d: line }));
  };
  const curves = drawn.flatMap((one) => [curve(one, false, "curve"), curve(one, true, "curve dotted")]);
  const figures = series.map(({ figure, label, tone }) => {
    const value = element(
      "strong",
      { "data-figure": figure, class: last[figure] ? tone : "muted" },
      atLeast(last.partial && !isNoSum, format(last[figure])),
    );
    return element("span", {}, value, element("small", {}, label));
  });
  const grid = element("path", { class: "grid", d: "M0,0H100M0,50H100M0,100H100M0,0V100M50,0V100M100,0V100" });
  return element(
    "section",
    {},
    element("h2", {}, title),
    element("p", {}, figures),
    axis("y-axis", [format(top), format(top / 2), "0"]),
    element("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" }, grid, curves),
    axis("x-axis", [`−${duration(span)}`, `−${duration(span / 2)}`, "now"]),
  );
}

/** A round number that is not below `peak`, and whose half is whole. @param {number} peak */
function axisTop(peak) {
  const power = 10 ** Math.floor(Math.log10(Math.max(1, peak)));
  const tops = [1, 2, 4, 6, 8].map((digit) => digit * power);
  return tops.find((top) => top >= Math.max(2, peak)) ?? 10 * power;
}

/** @param {string} style @param {string[]} labels evenly spaced */
const axis = (style, labels) => element("div", { class: style }, ...labels.map((text) => element("span", {}, text)));

/**
 * The known values of the partial samples, or of the others, as runs of [time, value] without gaps.
 * @param {Sample[]} samples @param {Figure} figure @param {boolean} isPartial
 */
function connected(samples, figure, isPartial) {
  /** @type {number[][][]} */
  const runs = [];
  for (const [index, { at_ms, partial, [figure]: value }] of samples.entries()) {
    if (value === null || partial !== isPartial) continue;
    const previous = samples[index - 1];
    if (previous?.[figure] == null || previous.partial !== partial || at_ms - previous.at_ms > GAP_MS) runs.push([]);
    runs.at(-1)?.push([at_ms, value]);
  }
  return runs;
}
