// A text area and its choice of format. A format changes how the value is shown, never its bytes.

import { compareBytes, utf8 } from "./bytes.js";
import { formatsOf, preview, toBytes, toText } from "./values.js";

/** @typedef {import("./values.js").ValueFormat} ValueFormat */

/** A text area with more than this reacts slowly. */
export const EDITABLE_BYTES_MAX = 128 * 1024;
export const PREVIEW_LENGTH = 4096;

export class ValueField {
  #input;
  #select;
  /** The value that was last read or written. @type {Bytes} */
  #opened = utf8("");
  /** What the page has last put into the text area. @type {{bytes: Bytes, format: ValueFormat, text: string}} */
  #shown = { bytes: this.#opened, format: "text", text: "" };

  /** @param {HTMLElement & {value: string, readOnly: boolean}} input @param {HTMLElement & {value: string}} select */
  constructor(input, select) {
    this.#input = input;
    this.#select = select;
    select.value = this.#shown.format;
    input.addEventListener("input", () => this.#offerFormats());
    select.addEventListener("change", () => {
      const bytes = this.#convertible();
      const format = /** @type {ValueFormat} */ (select.value);
      if (bytes && offeredFormats(bytes).includes(format)) this.#show(bytes, format);
      else select.value = this.#shown.format;
    });
  }

  /** Shows `bytes` in the most suitable format, or only their start if they are too large to edit. @param {Bytes} bytes */
  open(bytes) {
    const isLarge = bytes.length > EDITABLE_BYTES_MAX;
    this.#opened = bytes;
    this.#input.readOnly = isLarge;
    this.#select.toggleAttribute("disabled", isLarge);
    this.#show(bytes, formatsOf(bytes)[0], isLarge ? preview(bytes, PREVIEW_LENGTH) : undefined);
  }

  /** The value with the user's edits. Throws if the text is not valid in its format. */
  bytes() {
    const { bytes, format, text } = this.#shown;
    return this.#input.value === text ? bytes : toBytes(this.#input.value, format, bytes);
  }

  /** Notes that `bytes` were written, so that they are no longer an edit. @param {Bytes} bytes */
  markWritten(bytes) {
    this.#opened = bytes;
  }

  /** Whether it holds something other than `stored`, which is by default what was last read or written. */
  differs(stored = this.#opened) {
    try {
      return compareBytes(this.bytes(), stored) !== 0;
    } catch {
      return true;
    }
  }

  /** Whether the page has indented the text. */
  isIndented() {
    return this.#shown.format === "json" && this.#shown.bytes.length > 0 && this.#input.value.includes("\n");
  }

  /** @param {Bytes} bytes @param {ValueFormat} format */
  #show(bytes, format, text = toText(bytes, format)) {
    this.#input.value = text;
    this.#select.value = format;
    this.#shown = { bytes, format, text };
    this.#offerFormats();
  }

  /** The bytes for another format. In invalid JSON, the page's indentation can't be told from what the user has typed. */
  #convertible() {
    try {
      return this.bytes();
    } catch {
      return this.isIndented() ? undefined : utf8(this.#input.value);
    }
  }

  #offerFormats() {
    const bytes = this.#convertible();
    const offered = bytes ? offeredFormats(bytes) : [];
    for (const option of this.#select.querySelectorAll("option"))
      option.disabled = option.value !== this.#shown.format && !offered.includes(option.value);
  }
}

/** @param {Bytes} bytes @returns {string[]} */
const offeredFormats = (bytes) => (bytes.length ? formatsOf(bytes) : ["text", "json", "bytes"]);
