// The patterns of `SCAN`. The server applies them to scans, and the page to the changes that a watch reports.

import { escapeBytes, latin1, utf8 } from "./bytes.js";

/** A class, an escaped byte, or any other byte. As in Redis, the end of the pattern closes a class. */
const TOKEN = /\[\^?(?:\\.|[^\]]-.|[^\]])*\]?|\\?./gs;
const SPECIAL = utf8("\\*?[");

/** The pattern for all keys that begin with `prefix`. @param {Bytes} prefix */
export const patternOf = (prefix) =>
  `${escapeBytes(Uint8Array.from([...prefix].flatMap((byte) => (SPECIAL.includes(byte) ? [SPECIAL[0], byte] : byte))))}*`;

/** The bytes with which each match begins, and the test for a key. @param {Bytes} pattern empty for all keys */
export function parsePattern(pattern) {
  const tokens = latin1(pattern).match(TOKEN) ?? ["*"];
  const end = tokens.findIndex((token) => "*?[".includes(token[0]));
  const literal = end < 0 ? tokens : tokens.slice(0, end);
  return {
    prefix: Uint8Array.from(literal, (token) => token.charCodeAt(token.length - 1)),
    isLiteral: end < 0,
    isPrefix: tokens.slice(literal.length).join() === "*",
    matches: (/** @type {Bytes} */ key) => matches(tokens, latin1(key)),
  };
}

/** Only the last star is tried again. A regular expression could take exponential time. @param {string[]} tokens @param {string} text */
function matches(tokens, text) {
  let [next, at, afterStar, starEnd] = [0, 0, 0, 0];
  while (at < text.length || tokens[next] === "*") {
    if (tokens[next] === "*") [next, afterStar, starEnd] = [next + 1, next + 1, at];
    else if (tokens[next] && matchesByte(tokens[next], text[at])) [next, at] = [next + 1, at + 1];
    else if (afterStar) [next, at, starEnd] = [afterStar, starEnd + 1, starEnd + 1];
    else return false;
  }
  return next === tokens.length;
}

/** @param {string} token @param {string} byte */
function matchesByte(token, byte) {
  if (token[0] !== "[") return token === "?" || token.endsWith(byte);
  const isNegated = token[1] === "^";
  const items = [...token.slice(isNegated ? 2 : 1).matchAll(/\\(.)|([^\]])(?:-(.))?/gs)];
  return isNegated !== items.some(([, escaped, from = escaped, to = from]) => [from, byte, to].sort()[1] === byte);
}
