// Converts between bytes and text. A key is any bytes: `\xFF` stands for a byte that can't be seen or typed.

const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
/** Invisible characters, spaces at the ends, and a backslash that would be read as an escape. */
const ESCAPED = /(?! )[\p{C}\p{Z}]|^ | $|\\(?=x[\da-fA-F]{2})/gu;

/** @param {string} text */
export const utf8 = (text) => new TextEncoder().encode(text);

/** One character for each byte. @param {Uint8Array} bytes */
export const latin1 = (bytes) => Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");

/** Each byte as `prefix` and two hexadecimal digits. @param {Iterable<number>} bytes @param {string} prefix */
export const hex = (bytes, prefix) => Array.from(bytes, (byte) => prefix + byte.toString(16).padStart(2, "0")).join("");

/** The text, if the bytes are UTF-8. @param {Bytes} bytes */
export function textOf(bytes) {
  try {
    return DECODER.decode(bytes);
  } catch {
    return undefined;
  }
}

/** Text from which {@link unescapeBytes} returns the same bytes. @param {Bytes} bytes */
export function escapeBytes(bytes) {
  const text = textOf(bytes);
  if (text !== undefined) return text.replace(ESCAPED, (character) => hex(utf8(character), "\\x"));
  return latin1(bytes).replace(/[^!-~]|\\/g, (character) => hex([character.charCodeAt(0)], "\\x"));
}

/** @param {string} text */
export function unescapeBytes(text) {
  const parts = text.split(/\\x([\da-fA-F]{2})/);
  return Uint8Array.from(parts.flatMap((part, index) => (index % 2 ? Number.parseInt(part, 16) : [...utf8(part)])));
}

/** Compares in the order of an ordered keyspace. @param {Bytes} a @param {Bytes} b */
export function compareBytes(a, b) {
  const at = a.findIndex((byte, index) => byte !== b[index]);
  return at < 0 || at === b.length ? a.length - b.length : a[at] - b[at];
}

/** @param {Bytes} bytes */
export const toBase64Url = (bytes) => btoa(latin1(bytes)).replaceAll("+", "-").replaceAll("/", "_");

/** Decodes base64 or base64url. @param {string} text */
export const fromBase64 = (text) =>
  Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (character) => character.charCodeAt(0));
