// Draws the copy of the selected key on each of its replicas.

import { badge, columnHead, element } from "./dom.js";
import { duration, plural, shorten, size } from "./format.js";

/** Stands for the node in the version of a truncation. */
const TRUNCATION = "ffffffff";

/** @param {View} view @param {KeyCopies} [copies] */
export function copiesTable(view, copies) {
  if (!copies) {
    const help = view.recorded ? "No copy is recorded yet." : "Put or get a key to see which replicas hold it.";
    return element("p", { class: "empty" }, help);
  }
  const name = element("code", {}, shorten(copies.name));
  if (copies.error) return element("p", { class: "empty" }, "The copies of ", name, ` are unknown: ${copies.error}`);
  const heads = ["Replica", "Copy", view.recorded ? "Value" : "Size", "Version"].map((title) => columnHead(title));
  const rows = copies.replicas.map(({ node, copy }) => {
    const member = view.nodes.find(({ id }) => id === node);
    const isDown = member?.state === "down";
    const clock = copy.clock?.map((pair) => `(${pair.join(", ")})`).join(" ");
    const bytes = copy.siblings?.reduce((sum, one) => sum + one.value_bytes, 0) ?? copy.value_bytes;
    const note = isDown ? "node is down" : (copy.reason ?? clock ?? expiry(copy, view.at_ms));
    return element(
      "tr",
      { "data-id": node },
      element("th", { scope: "row" }, node, member?.datacenter && element("small", {}, `in ${member.datacenter}`)),
      element("td", {}, status(copy, copies.winner), note && element("small", {}, note)),
      element("td", { class: "value" }, copy.value ?? size(bytes)),
      element("td", { class: "version muted", title: copy.version }, versionText(view, copy)),
    );
  });
  return element(
    "table",
    {},
    element("caption", {}, "Copies of ", name, copies.partition !== undefined && ` in partition ${copies.partition}`),
    element("thead", {}, element("tr", {}, heads)),
    element("tbody", {}, rows),
  );
}

/** The version as `kvctl` prints it: time, counter and coordinator. @param {View} view @param {Copy} copy */
function versionText({ nodes }, { version = "–" }) {
  const [, wallMs, counter, number] = /^(\d{1,15})\.(\d+)@(\w+)$/.exec(version) ?? [];
  if (!number) return version;
  const origin = number === TRUNCATION ? "truncated" : (nodes.find((node) => node.number === number)?.id ?? number);
  return `${new Date(Number(wallMs)).toISOString()}/${counter} ${origin}`;
}

/** @param {Copy} copy @param {KeyCopies["winner"]} winner the newest version */
function status({ state, version, siblings }, winner) {
  if (state === "silent") return badge("bad", "no answer");
  if (state === "refused") return badge("bad", "refused");
  if (state === "absent") return winner ? badge("warn", "missing") : badge("muted", "none");
  if (version !== winner) return badge("warn", "outdated");
  if (state === "in_transaction") return badge("warn", "in a transaction");
  if (siblings) return badge(siblings.length > 1 ? "warn" : "muted", plural(siblings.length, "sibling"));
  return state === "tombstone" ? badge("muted", "deleted") : badge("good", "newest");
}

/** @param {Copy} copy @param {number} nowMs */
function expiry({ expires_at_ms }, nowMs) {
  if (!expires_at_ms) return "";
  return expires_at_ms <= nowMs ? "expired" : `expires in ${duration(expires_at_ms - nowMs)}`;
}
