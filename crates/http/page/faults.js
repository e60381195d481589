// The buttons that inject and end faults.

import { requestJson } from "./api.js";
import { confirmed } from "./dialog.js";
import { element, field, ignoreSecondClicks, onButton, render } from "./dom.js";
import { messageOf } from "./format.js";

/** @type {Record<FaultAction, {verb: string, consequence: string}>} */
const ACTIONS = {
  fail: {
    verb: "Fail",
    consequence: "The node stops serving. Its data stays on disk, and the others keep hints for it.",
  },
  pause: { verb: "Pause", consequence: "The node keeps its connections but answers nothing." },
  isolate: { verb: "Isolate", consequence: "The node is cut off from all other nodes. Clients still reach it." },
  recover: { verb: "Recover", consequence: "The fault ends, and the node receives the writes that it missed." },
};

/** An error is shown at least this long, so that it can be read. */
const ERROR_MS = 10_000;

/** When the error that is shown has occurred. @type {number | undefined} */
let errorAtMs;

/** Shows the state of the last request of a button. @param {string} [text] */
export function showFaultAnswer(text, isError = false) {
  errorAtMs = isError ? Date.now() : undefined;
  render("fault-answer", isError ? element("span", { class: "bad" }, text) : text);
}

/** Removes an old error once the cluster is healthy. @param {View} view */
export function expireFaultError({ verdict }) {
  if (errorAtMs !== undefined && verdict.word === "healthy" && Date.now() - errorAtMs > ERROR_MS) showFaultAnswer();
}

/** @param {NodeView} node */
export const faultButtons = ({ id, actions }) =>
  actions.map((action) => {
    const { verb, consequence } = ACTIONS[action];
    const looks = { class: action === "recover" && "primary", title: consequence, "aria-label": `${verb} ${id}` };
    return element("button", { type: "button", "data-action": action, "data-node": id, ...looks }, verb);
  });

/** @param {LiveView["may"]} may @param {() => void} refresh asks for a new view */
export function enableFaults(may, refresh) {
  ignoreSecondClicks("overview", "[data-action]");
  onButton("nodes", async ({ action, node = "" }) => {
    if (!action) return;
    const { verb, consequence } = ACTIONS[/** @type {FaultAction} */ (action)];
    const hasDuration = may.fault_ms_max !== null && action !== "recover";
    const note = hasDuration && action === "fail" ? " This page gets no answers until the fault ends." : "";
    const question = { verb, consequence: consequence + note, subject: node, hasDuration };
    if (action !== "recover" && !(await confirmed(question))) return;
    showFaultAnswer(`${verb} ${node}…`);
    try {
      const query = { do: action, node, for: hasDuration ? field("duration").value : undefined };
      await requestJson("admin/fault", query, { method: "POST" });
      showFaultAnswer();
    } catch (error) {
      showFaultAnswer(`${verb} ${node}: ${messageOf(error)}`, true);
    }
    refresh();
  });
}
