// Decides how a put or a delete is sent, so that it replaces only what the user has seen.
//
// The key is read again first. If it differs, the user sees both and decides. The write then names the version of that read,
// so nothing that was written in between is lost. A large collection has no such version, and a change of only the expiry takes none.

import { RequestError } from "./api.js";
import { escapeBytes } from "./bytes.js";
import { ABSENT, describe, expiryOf, expiryText, haveSameValues, readContent, typeOf } from "./content.js";
import { confirmed } from "./dialog.js";
import { messageOf, shorten } from "./format.js";
import { settingsOf } from "./listing.js";

/** @typedef {import("./content.js").Content} Content */
/** @typedef {import("./keys.js").Operation} Operation */

const NAME_LENGTH_MAX = 240;
/** How often a write is sent whose condition fails. */
const ATTEMPTS_MAX = 8;
const BUSY = "It has changed again. If you go on, whatever it holds by then is lost.";
const LARGE = "Of a stream or a large collection, the page compares only the type and the length.";
const SIBLINGS = "A keyspace with siblings allows no condition. A value that is written meanwhile stays as a sibling.";

/**
 * Writes by `send`, with the conditions that are possible. Returns `undefined` if the user cancels.
 * @template Result
 * @param {Operation} edit @param {Content | undefined} seen @param {(operation: Operation) => Promise<Result>} send
 */
export async function writeChecked(edit, seen, send) {
  // A put of a string can't be meant for a collection that was open.
  if (edit.value && seen?.values[0]?.collection) seen = undefined;
  const changes = changesOf(edit, seen);
  const hasSiblings = settingsOf(edit.keyspace)?.conflict === "siblings";
  // Siblings get an expiry only with a value.
  edit = { ...edit, value: changes.value || hasSiblings ? edit.value : undefined };
  const isOfExpiry = edit.method === "PUT" && !edit.value;
  let [{ level }, questions, attempts] = [edit, 0, 0];
  /** @param {string} why @param {Content} [now] */
  const ask = (why, now) => confirmed(question(edit, why, seen, now));
  /** @param {unknown} error */
  const sendUnchecked = async (error) => {
    const why = `The page can't check whether it has changed (${messageOf(error)}). If you go on, a change may be lost.`;
    return (await ask(why)) ? send({ ...edit, headers: hasSiblings ? contextOf(seen) : {} }) : undefined;
  };
  for (;;) {
    /** @type {Content | Error} */
    const now = await readContent(edit, level).catch((error) => error);
    if (now instanceof Error) return sendUnchecked(now);
    const [before, exists] = [seen ?? ABSENT, now.values.length > 0];
    // Without this, a key that is written all the time could never be changed.
    const isForced = questions > 1 && typeOf(now) === typeOf(before);
    const hasChanged =
      (isOfExpiry ? typeOf(now) !== typeOf(before) : !haveSameValues(now, before)) ||
      (edit.method === "PUT" && now.expiresAtMs !== before.expiresAtMs);
    if (!exists && !edit.value) return send({ ...edit, current: now });
    // A value that replaces siblings gets the expiry in the editor, and a forced one gets that of the last question.
    const keepsExpiry = exists && edit.value && !changes.expiry && !hasSiblings && !isForced;
    if (keepsExpiry) edit.expiry = expiryOf(now.expiresAtMs);
    const alwaysAsks = edit.method === "DELETE" || (hasSiblings && exists);
    if (hasChanged ? !isForced : alwaysAsks && !questions) {
      const change = questions ? BUSY : seen ? "It has changed since you read it." : edit.value && "It exists already.";
      const reasons = [hasChanged && change, hasSiblings && SIBLINGS, !now.headers && LARGE];
      if (!(await ask(reasons.filter(Boolean).join(" "), now))) return;
      [seen, questions] = [now, questions + 1];
      continue;
    }
    if (hasSiblings || isOfExpiry) return send({ ...edit, current: now, headers: hasSiblings ? contextOf(now) : {} });
    /** @type {Record<string, string>} */
    const headers = exists ? { "if-match": (!isForced && now.headers?.get("etag")) || "*" } : { "if-none-match": "*" };
    try {
      return await send({ ...edit, headers, expiry: keepsExpiry ? { "keep-ttl": "true" } : edit.expiry });
    } catch (error) {
      const { status, outcome } = error instanceof RequestError ? error.problem : {};
      if (status === 503 && outcome === "failed") return sendUnchecked(error);
      if (status !== 412 || ++attempts === ATTEMPTS_MAX) throw error;
      // The condition was judged by a majority, so a lower level may not show the change.
      level = "LINEARIZABLE";
    }
  }
}

/** What the user has edited. A put without any edit counts as one of the value, or for a collection of the expiry. @param {Operation} edit @param {Content} [seen] */
function changesOf({ method, value, expiry }, seen) {
  if (method === "DELETE" || !seen?.values.length) return { value: true, expiry: method === "PUT" };
  const isNewExpiry = seen.expiresAtMs ? expiry?.["expires-at-ms"] !== seen.expiresAtMs : expiry?.ttl !== "never";
  const isNewValue = value && !haveSameValues({ ...seen, values: [value] }, seen);
  return { value: isNewValue || (value && !isNewExpiry), expiry: isNewExpiry || !value };
}

/** With it, a write replaces the siblings that were read. @param {Content} [content] @returns {Record<string, string>} */
function contextOf(content) {
  const context = content?.headers?.get("x-kv-context");
  return context ? { "x-kv-context": context } : {};
}

/** @param {Operation} edit @param {string} why @param {Content} [seen] @param {Content} [now] */
function question({ method, keyspace, key, value, expiry }, why, seen, now) {
  const isDelete = method === "DELETE";
  const { ttl, "expires-at-ms": expiresAtMs = null } = expiry ?? {};
  const isSame = seen && now && haveSameValues(seen, now) && seen.expiresAtMs === now.expiresAtMs;
  return {
    verb: isDelete ? "Delete" : value ? "Overwrite" : "Set the expiry of",
    button: isDelete || value ? undefined : "Set expiry",
    subject: shorten(escapeBytes(key), NAME_LENGTH_MAX),
    consequence: isDelete ? `${why} The key is deleted from the keyspace ${keyspace}, on all replicas.`.trim() : why,
    shown: [
      seen && !isSame && describe("You saw", seen),
      now && describe("Now", now),
      value
        ? describe("Yours", { values: [value], expiresAtMs }, ttl)
        : expiry && { title: `Yours: ${expiryText(expiresAtMs, ttl)}` },
    ].flat(),
  };
}
