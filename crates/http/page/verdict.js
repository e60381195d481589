// Draws the verdict and its reasons: the first ones in the header, and all of them in a list that opens from there.

import { badge, byId, element, render } from "./dom.js";
import { plural } from "./format.js";
import { stateOf } from "./nodes.js";

/** The reasons of a healthy cluster are warnings. @type {Record<string, Tone>} */
const TONES = { healthy: "warn", warning: "warn", degraded: "warn", impaired: "bad" };
const HEADER_REASONS_MAX = 3;
const NAMES_MAX = 6;

/** @param {View} view */
export function drawVerdict({ cluster, verdict: { word, reasons }, details, nodes }) {
  const findings = details?.findings ?? reasons.map((text) => ({ severity: word, text }));
  const items = findings.map(({ severity, text }) =>
    element("li", {}, badge(TONES[severity], severity), withCode(text)),
  );
  document.title = `${cluster}: ${word} · Quorate`;
  byId("verdict").className = `badge ${reasons.length > 0 ? TONES[word] : "good"}`;
  byId("show-findings").hidden = reasons.length === 0;
  render("cluster", cluster);
  render("verdict", word);
  // The line has room for about one reason, and the most severe one names no node.
  const names = reasons.length > 1 && outages(nodes);
  render(
    "reasons",
    names && [element("b", {}, names), " · "],
    reasons.length > 0 && withCode(reasons.slice(0, HEADER_REASONS_MAX).join("; ")),
  );
  render("show-findings", plural(reasons.length, "problem"));
  render("findings", items.length ? items : element("li", {}, "Nothing needs attention."));
}

/** Such as `n2, n3 down; n4 isolated`. @param {NodeView[]} nodes */
function outages(nodes) {
  const affected = nodes.filter(({ state }) => state !== "up");
  const phrases = [...new Set(affected.map(stateOf))].map((state) => {
    const ids = affected.filter((node) => stateOf(node) === state).map(({ id }) => id);
    return `${ids.length > NAMES_MAX ? plural(ids.length, "node") : ids.join(", ")} ${state}`;
  });
  return phrases.join("; ");
}

/** Commands in the server's texts are between backticks. @param {string} text */
const withCode = (text) =>
  element(
    "span",
    {},
    text.split("`").map((part, index) => (index % 2 ? element("code", {}, part) : part)),
  );
