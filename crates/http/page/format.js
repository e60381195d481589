// Numbers and times as text. Unknown ones are a dash.

/** @typedef {(value: number | null | undefined) => string} Format */

const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });

/** @type {Format} */
export const count = (value) => (value == null ? "–" : WHOLE.format(value));

/** Marks a figure that is only a lower bound. @param {boolean | undefined} isPartial @param {string} text */
export const atLeast = (isPartial, text) => (isPartial && text !== "–" ? `≥ ${text}` : text);

/** With one decimal below 10. @type {Format} */
export const rounded = (value) => (value != null && value < 10 ? `${Number(value.toFixed(1))}` : count(value));

/**
 * A format that uses the largest unit that fits.
 * @param {Record<string, number>} sizes of the units, ascending
 * @returns {Format}
 */
function withUnits(sizes) {
  const units = Object.entries(sizes);
  return (value) => {
    if (value == null) return "–";
    const [unit, factor] = units.findLast(([, least]) => value >= least) ?? units[0];
    return `${rounded(Math.max(0, value) / factor)} ${unit}`;
  };
}

export const size = withUnits({ B: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 });
/** Of microseconds. */
export const latency = withUnits({ µs: 1, ms: 1e3, s: 1e6 });
const ofSeconds = withUnits({ s: 1, min: 60, h: 3600, d: 86_400 });
/** Of milliseconds. @type {Format} */
export const duration = (ms) => ofSeconds(ms && Math.floor(ms / 1000));

/** A time to live as the server takes it: a whole number of the largest unit that fits twice. @param {number} ms */
export function ttlText(ms) {
  const units = Object.entries({ d: 86_400_000, h: 3_600_000, m: 60_000 });
  const [unit, factor] = units.find(([, unitMs]) => ms >= 2 * unitMs) ?? ["s", 1000];
  return `${Math.max(1, Math.round(ms / factor))}${unit}`;
}

/** Rounded down, so that 100 % means all. @param {number} value */
export const percent = (value) => `${Math.floor(value)} %`;

/** Sorts n2 before n10. */
export const byName = new Intl.Collator("en", { numeric: true }).compare;

/** @param {number} number @param {string} noun */
export const plural = (number, noun) => `${count(number)} ${number === 1 ? noun : `${noun.replace(/ry$/, "rie")}s`}`;

/** A time in a recording. @param {number} ms */
export const seconds = (ms) => `${(ms / 1000).toFixed(4)} s`;

/** Local time, with the date unless it is the day of `nowMs`. @param {number} ms @param {number} nowMs */
export function wallTime(ms, nowMs) {
  const date = new Date(ms);
  const day = date.toDateString();
  return (day === new Date(nowMs).toDateString() ? "" : day.slice(4, 11)) + date.toTimeString().slice(0, 8);
}

/** Local date and time. @param {number} ms */
export const dateTime = (ms) => new Date(ms).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" });

/** At most `length` characters, without the middle. @param {string} text */
export function shorten(text, length = 80) {
  const characters = [...text];
  if (characters.length <= length) return text;
  const half = Math.floor((length - 1) / 2);
  return [...characters.slice(0, half), "…", ...characters.slice(-half)].join("");
}

/**
 * A function like {@link shorten}, which also keeps the places where `texts` differ from each other.
 * @param {string[]} texts @returns {(text: string) => string}
 */
export function shortenApart(texts, length = 80) {
  const part = Math.floor((length - 1) / 2);
  const sorted = texts.toSorted().map((text) => [...text]);
  // Any two texts first differ where two neighbours in this order do.
  const differences = sorted
    .slice(1)
    .map((text, at) => text.findIndex((character, index) => character !== sorted[at][index]));
  const starts = [...new Set([0, ...differences.map((at) => Math.max(0, at - (part >> 1)))])].sort((a, b) => a - b);
  return (text) => {
    const characters = [...text];
    if (characters.length <= length) return text;
    const [pieces, last] = [[""], characters.length - part];
    let end = 0;
    for (const start of [...starts.filter((start) => start < last), last]) {
      pieces.push(start > end ? "…" : "", ...characters.slice(Math.max(start, end), start + part));
      end = start + part;
    }
    return pieces.join("");
  };
}

/** @param {unknown} error */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));
