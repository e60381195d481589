// Keeps the copies of the selected key up to date. `explain` only looks at them: it causes no read repair.

import { AccessError, poll, requestJson } from "./api.js";
import { escapeBytes, toBase64Url } from "./bytes.js";
import { messageOf } from "./format.js";

/** @typedef {(keyspace?: string, key?: Bytes) => void} Select */

/**
 * Returns the function that selects a key, or none.
 * @param {(copies?: KeyCopies) => void} show
 * @returns {Select}
 */
export function watchSelection(show) {
  /** @type {{keyspace: string, key: Bytes, isDenied?: boolean} | undefined} */
  let selected;
  const refresh = poll(async () => {
    const asked = selected;
    if (!asked || asked.isDenied) return;
    const query = { keyspace: asked.keyspace, key64: toBase64Url(asked.key) };
    /** @type {KeyCopies} */
    const copies = await requestJson("explain", query).catch((error) => {
      asked.isDenied = error instanceof AccessError;
      return { replicas: [], error: messageOf(error) };
    });
    if (asked === selected) show({ ...copies, name: escapeBytes(asked.key) });
  });
  return (keyspace, key) => {
    selected = keyspace && key ? { keyspace, key } : undefined;
    if (!selected) show();
    refresh();
  };
}
