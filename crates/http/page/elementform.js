// The dialog that shows, adds, changes or removes one element. A part that is not edited keeps its bytes.

import { RequestError } from "./api.js";
import { escapeBytes, utf8 } from "./bytes.js";
import { changeCommands, run, TYPES } from "./collections.js";
import { badge, byId, element, render } from "./dom.js";
import { clickOnEnter, EDITABLE_BYTES_MAX, fitRows, PREVIEW_LENGTH } from "./editor.js";
import { messageOf, shorten } from "./format.js";
import { formatsOf, preview, toBytes, toText } from "./values.js";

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
      await run(target, ...changeCommands(type, old, button === "save" ? readers.map((read) => read()) : undefined));
      dialog.close();
    } catch (error) {
      render("element-answer", failure(error, TYPES[type].noun, !old));
    }
    isBusy = false;
  };
  dialog.showModal();
  if (old) [...dialog.querySelectorAll("textarea")].at(-1)?.focus();
  await new Promise((resolve) => dialog.addEventListener("close", resolve, { once: true }));
  return wasSent;
}

/** @param {unknown} error @param {string} noun @param {boolean} isNew */
function failure(error, noun, isNew) {
  const { status, outcome } = error instanceof RequestError ? error.problem : { status: 0, outcome: "rejected" };
  if (!outcome || outcome === "unknown")
    return [badge("warn", "unknown"), " The change may be applied. Close this to see."];
  const conflict = isNew
    ? "exists already."
    : "has changed or moved, or its new name exists. Close this to read it again.";
  return [badge("bad", "not written"), " ", status === 412 ? `This ${noun} ${conflict}` : messageOf(error)];
}

/** Adds the field for one part, and returns the function that reads it. @param {string} title @param {Bytes} bytes @param {boolean} isFixed */
function addField(title, bytes, isFixed) {
  const [formats, isLarge] = [formatsOf(bytes), bytes.length > EDITABLE_BYTES_MAX];
  const input = Object.assign(document.createElement("textarea"), { readOnly: isFixed || isLarge, spellcheck: false });
  const select = Object.assign(document.createElement("select"), { ariaLabel: `Format of ${title}` });
  select.append(...formats.map((format) => new Option({ text: "Text", json: "JSON", bytes: "Bytes" }[format])));
  select.hidden = isLarge || title === "Score" || title === "ID";
  let unedited = "";
  const show = () => {
    if (input.value !== unedited) return;
    input.value = isLarge ? preview(bytes, PREVIEW_LENGTH) : toText(bytes, formats[select.selectedIndex]);
    unedited = input.value;
    fitRows(input);
  };
  show();
  select.onchange = show;
  input.autocapitalize = "off";
  input.oninput = () => fitRows(input);
  if (!isFixed) clickOnEnter(input, "save");
  const label = element("label", { class: "wide" }, title, isLarge && " (too large to edit here)", input);
  byId("parts").append(element("div", { class: "controls" }, label, select));
  return () => (input.value === unedited ? bytes : toBytes(input.value, formats[select.selectedIndex]));
}
