// The buttons that inject and end faults.

import { requestJson } from "./api.js";
import { confirmed } from "./dialog.js";
import { element, field, onButton, render } from "./dom.js";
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

/** @param {NodeView} node */
export const faultButtons = ({ id, actions }) =>
  actions.map((action) => {
    const { verb, consequence } = ACTIONS[action];
    const looks = { class: action === "recover" && "primary", title: consequence, "aria-label": `${verb} ${id}` };
    return element("button", { type: "button", "data-action": action, "data-node": id, ...looks }, verb);
  });

/** @param {LiveView["may"]} may @param {() => void} refresh asks for a new view */
export function enableFaults(may, refresh) {
  onButton("nodes", async ({ action, node = "" }) => {
    if (!action) return;
    const { verb, consequence } = ACTIONS[/** @type {FaultAction} */ (action)];
    const hasDuration = may.fault_ms_max !== null && action !== "recover";
    const note = hasDuration && action === "fail" ? " This page gets no answers until the fault ends." : "";
    const question = { verb, consequence: consequence + note, subject: node, hasDuration };
    if (action !== "recover" && !(await confirmed(question))) return;
    render("fault-answer", `${verb} ${node}…`);
    try {
      const query = { do: action, node, for: hasDuration ? field("duration").value : undefined };
      await requestJson("admin/fault", query, { method: "POST" });
      render("fault-answer");
    } catch (error) {
      render("fault-answer", element("span", { class: "bad" }, `${verb} ${node}: ${messageOf(error)}`));
    }
    refresh();
  });
}
