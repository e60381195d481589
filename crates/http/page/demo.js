// The buttons that only a demo has: they cut and heal data centres, and switch the sample load.

import { requestJson } from "./api.js";
import { confirmed } from "./dialog.js";
import { byId, element, ignoreSecondClicks, onButton, render } from "./dom.js";
import { showFaultAnswer } from "./faults.js";
import { messageOf } from "./format.js";

const CUT = "Its nodes lose their links to the other data centres. Clients still reach both sides.";
const HEAL = "All data centres are connected again, and receive the writes that they missed.";

/** @param {Demo} demo @param {string} name of a data centre */
export function cutButton({ cut_off }, name) {
  const [action, verb, title] = cut_off.includes(name) ? ["heal", "Heal", HEAL] : ["cut", "Cut off", CUT];
  const looks = { class: action === "heal" && "primary", title, "aria-label": `${verb} ${name}` };
  return element("button", { type: "button", "data-action": action, "data-name": name, ...looks }, verb);
}

/** @param {View} view */
export function drawLoadButton({ demo }) {
  byId("load").hidden = !demo?.keyspace;
  const [action, label] = demo?.load ? ["stop-load", "Stop sample load"] : ["start-load", "Start sample load"];
  render("load", element("button", { type: "button", "data-action": action }, label));
}

/** @param {() => void} refresh asks for a new view */
export function enableDemo(refresh) {
  /** @param {DOMStringMap} button */
  const send = async ({ action, name = "" }) => {
    if (action === "cut" && !(await confirmed({ verb: "Cut off", subject: name, consequence: CUT }))) return;
    try {
      await requestJson("demo", { do: action, datacenter: name }, { method: "POST" });
      showFaultAnswer();
    } catch (error) {
      showFaultAnswer(`The demo did not confirm: ${messageOf(error)}`, true);
    }
    refresh();
  };
  onButton("datacenters", send);
  ignoreSecondClicks("load", "button");
  onButton("load", send);
}
