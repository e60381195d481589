// Asks before a fault, a deletion, or a write over something unexpected.

import { byId, element, render } from "./dom.js";
import { shortenApart } from "./format.js";

/** One of the values that a question compares. @typedef {{title: string, text?: string}} Shown */

const TEXT_LENGTH_MAX = 300;

/**
 * Whether the user confirms. With `hasDuration`, the dialog has the field `duration`.
 * @param {{verb: string, subject: string, consequence: string, button?: string, hasDuration?: boolean, shown?: (Shown | false | undefined)[]}} question
 */
export async function confirmed({ verb, subject, consequence, button = verb, hasDuration, shown = [] }) {
  const dialog = /** @type {HTMLDialogElement} */ (byId("dialog"));
  // One click must not answer two questions.
  if (dialog.open) return false;
  const values = shown.filter((one) => !!one);
  const shorten = shortenApart(
    values.map(({ text = "" }) => text),
    TEXT_LENGTH_MAX,
  );
  render("question", `${verb} ${subject}?`);
  render("consequence", consequence);
  render(
    "compared",
    values.flatMap(({ title, text }) => [
      element("h3", {}, title),
      text && element("pre", { tabindex: 0 }, shorten(text)),
    ]),
  );
  render("confirm", button);
  byId("duration-field").hidden = !hasDuration;
  dialog.returnValue = "";
  dialog.showModal();
  await new Promise((resolve) => dialog.addEventListener("close", resolve, { once: true }));
  return dialog.returnValue === "confirmed";
}
