// Asks before a fault or a deletion.

import { byId, render } from "./dom.js";

/**
 * Whether the user confirms. With `hasDuration`, the dialog has the field `duration`.
 * @param {{verb: string, subject: string, consequence: string, hasDuration?: boolean}} question
 */
export async function confirmed({ verb, subject, consequence, hasDuration }) {
  const dialog = /** @type {HTMLDialogElement} */ (byId("dialog"));
  render("question", `${verb} ${subject}?`);
  render("consequence", consequence);
  render("confirm", verb);
  byId("duration-field").hidden = !hasDuration;
  dialog.returnValue = "";
  dialog.showModal();
  await new Promise((resolve) => dialog.addEventListener("close", resolve, { once: true }));
  return dialog.returnValue === "confirmed";
}
