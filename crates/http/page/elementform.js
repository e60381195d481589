// The dialog that shows, adds, changes or removes one element. A part that is not edited keeps its bytes.

import { RequestError } from "./api.js";
import { compareBytes, escapeBytes, utf8 } from "./bytes.js";
import { changeCommands, readMember, run, TYPES } from "./collections.js";
import { confirmed } from "./dialog.js";
import { badge, byId, element, render } from "./dom.js";
import { clickOnEnter, fitRows } from "./editor.js";
import { messageOf, shorten } from "./format.js";
import { EDITABLE_BYTES_MAX, ValueField } from "./valuefield.js";
import { preview } from "./values.js";

/**
 * Ends when the dialog is closed, and returns whether a change was sent.
 * @param {import("./collections.js").Target} target @param {import("./collections.js").Opened} [old]
 */
export async function editElement(target, old) {
  const [dialog, { type }] = [/** @type {HTMLDialogElement} */ (byId("element")), target];
  const isFixed = byId("main").classList.contains("read-only") || (type === "stream" && !!old);
  /** @param {Bytes} bytes @param {number} at */
  const addPart = (bytes, at) =>
    addField(type === "stream" && at ? ["Value", "Field"][at % 2] : TYPES[type].parts[at], bytes, isFixed);
  for (const id of ["parts", "element-answer"]) render(id);
  render("element-title", `${old ? "One" : "New"} ${TYPES[type].noun} of ${shorten(escapeBytes(target.key))}`);
  const readers = (old?.parts ?? (type === "stream" ? ["*", "", ""] : TYPES[type].parts.map(() => "")).map(utf8)).map(
    addPart,
  );
  [byId("save").hidden, byId("remove").hidden, byId("add-part").hidden] = [isFixed, !old, isFixed || type !== "stream"];
  byId("add-part").onclick = () => readers.push(addPart(utf8(""), 1), addPart(utf8(""), 2));
  let [wasSent, isBusy] = [false, false];
  dialog.oncancel = () => !isBusy;
  dialog.onsubmit = async (event) => {
    const button = event.submitter?.id;
    if (button || isBusy) event.preventDefault();
    if (!button || isBusy) return;
    [wasSent, isBusy] = [true, true];
    render("element-answer", badge("muted", "waiting"));
    try {
      if (await change(target, old, button === "save" ? readers.map((read) => read()) : undefined)) dialog.close();
      render("element-answer");
    } catch (error) {
      render("element-answer", failure(error, target, !old));
    }
    isBusy = false;
  };
  dialog.showModal();
  if (old) [...dialog.querySelectorAll("textarea")].at(-1)?.focus();
  await new Promise((resolve) => dialog.addEventListener("close", resolve, { once: true }));
  return wasSent;
}

/**
 * Returns whether the change was made. If a field or a score is not as it was read, the user sees both and decides.
 * @param {import("./collections.js").Target} target @param {import("./collections.js").Opened} [old] @param {Bytes[]} [parts]
 * @returns {Promise<boolean>}
 */
async function change(target, old, parts) {
  const [{ type, isNew }, [name]] = [target, old?.parts ?? parts ?? []];
  try {
    // Otherwise a new key would join one that exists, and one that has expired would return without its expiry.
    await run(target, ["KV.EXPECT", isNew ? "none" : type, "TYPE"], ...changeCommands(type, old, parts));
    return true;
  } catch (error) {
    const isConflict = error instanceof RequestError && error.problem.status === 412;
    // An element of a list has no name by which it could be found again.
    if (!isConflict || isNew || (type !== "hash" && type !== "zset") || (parts && compareBytes(name, parts[0])))
      throw error;
    const [before, now] = [old?.parts[1], await readMember(target, name)];
    if (!now && !(before && parts)) throw error;
    /** @param {string} title @param {Bytes} [bytes] */
    const show = (title, bytes) =>
      bytes ? { title, text: preview(bytes, EDITABLE_BYTES_MAX) } : { title: `${title}: no value` };
    const question = {
      verb: parts ? "Overwrite" : "Remove",
      subject: shorten(escapeBytes(name)),
      consequence: old ? "It has changed since you read it." : "It exists already.",
      shown: [before && show("You saw", before), show("Now", now), parts && show("Yours", parts[1])],
    };
    return (await confirmed(question)) && change(target, now && { index: 0, length: 0, parts: [name, now] }, parts);
  }
}

/** @param {unknown} error @param {import("./collections.js").Target} target @param {boolean} isAdded */
function failure(error, { type, isNew }, isAdded) {
  const { status, outcome } = error instanceof RequestError ? error.problem : { status: 0, outcome: "rejected" };
  if (!outcome || outcome === "unknown")
    return [badge("warn", "unknown"), " The change may be applied. Close this to see."];
  const { noun } = TYPES[type];
  const added = `The key is gone or has another type${type === "set" ? `, or has this ${noun} already` : ""}.`;
  const changed = `This ${noun} has changed or moved, or its new name exists.`;
  const conflict = `${isNew ? "The key exists already." : isAdded ? added : changed} Close this to read it again.`;
  return [badge("bad", "not written"), " ", status === 412 ? conflict : messageOf(error)];
}

/** Adds the field for one part, and returns the function that reads it. @param {string} title @param {Bytes} bytes @param {boolean} isFixed */
function addField(title, bytes, isFixed) {
  const isLarge = bytes.length > EDITABLE_BYTES_MAX;
  const input = Object.assign(document.createElement("textarea"), { spellcheck: false });
  const select = Object.assign(document.createElement("select"), { ariaLabel: `Format of ${title}` });
  select.append(...["Text", "JSON", "Bytes"].map((name) => new Option(name, name.toLowerCase())));
  select.hidden = isLarge || title === "Score" || title === "ID";
  const value = new ValueField(input, select);
  value.open(bytes);
  input.readOnly ||= isFixed;
  fitRows(input);
  select.onchange = () => fitRows(input);
  input.autocapitalize = "off";
  input.oninput = () => fitRows(input);
  if (!isFixed) clickOnEnter(input, "save");
  const label = element("label", { class: "wide" }, title, isLarge && " (too large to edit here)", input);
  byId("parts").append(element("div", { class: "controls" }, label, select));
  return () => value.bytes();
}
