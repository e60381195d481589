// Draws the events, newest first.

import { element } from "./dom.js";
import { seconds, wallTime } from "./format.js";

export const EVENTS_MAX = 200;

/** @type {Record<string, Tone>} */
const TONES = { up: "good", down: "bad", error: "bad", suspect: "warn", fault: "accent" };

/** @param {View} view */
export function eventItems(view) {
  if (!view.events.length) return element("li", { class: "muted" }, "No events yet");
  return view.events
    .toReversed()
    .map(({ at_ms, kind, text }) =>
      element(
        "li",
        { "data-id": `${at_ms} ${text}` },
        element("time", {}, view.recorded ? seconds(at_ms) : wallTime(at_ms, view.at_ms)),
        element("span", { class: `dot ${TONES[kind] ?? "muted"}` }),
        text,
      ),
    );
}
