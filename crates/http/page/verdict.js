// Draws the verdict and its reasons: the first ones in the header, and all of them in a list that opens from there.

import { badge, byId, element, render } from "./dom.js";
import { plural } from "./format.js";

/** The reasons of a healthy cluster are warnings. @type {Record<string, Tone>} */
const TONES = { healthy: "warn", warning: "warn", degraded: "warn", impaired: "bad" };
const HEADER_REASONS_MAX = 3;

/** @param {View} view */
export function drawVerdict({ cluster, verdict: { word, reasons }, details }) {
  const findings = details?.findings ?? reasons.map((text) => ({ severity: word, text }));
  const items = findings.map(({ severity, text }) =>
    element("li", {}, badge(TONES[severity], severity), withCode(text)),
  );
  document.title = `${cluster}: ${word} · Quorate`;
  byId("verdict").className = `badge ${reasons.length > 0 ? TONES[word] : "good"}`;
  byId("show-findings").hidden = reasons.length === 0;
  render("cluster", cluster);
  render("verdict", word);
  render("reasons", reasons.length > 0 && withCode(reasons.slice(0, HEADER_REASONS_MAX).join("; ")));
  render("show-findings", plural(reasons.length, "problem"));
  render("findings", items.length ? items : element("li", {}, "Nothing needs attention."));
}

/** Commands in the server's texts are between backticks. @param {string} text */
const withCode = (text) =>
  element(
    "span",
    {},
    text.split("`").map((part, index) => (index % 2 ? element("code", {}, part) : part)),
  );
