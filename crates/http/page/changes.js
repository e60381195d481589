// Follows the changes of keys with a watch. It does not use EventSource, which hides why a request was refused, and
// gives up at the first error page of a proxy.

import { AccessError, RequestError, request } from "./api.js";
import { messageOf } from "./format.js";

/**
 * @typedef {object} Follower
 * @property {{keyspace: string, prefix: Bytes}} keys
 * @property {() => void} onSynced All further changes will be reported. Earlier ones may have been missed.
 * @property {(change: KeyChange) => void} onChange
 * @property {(reason: string) => void} onPaused
 */

const RETRY_MS = 2000;
/** Above either rate, the watch is closed for {@link BUSY_PAUSE_MS}. That bounds the work of the page and of the nodes. */
const EVENTS_PER_SECOND_MAX = 2000;
const CHARACTERS_PER_SECOND_MAX = 8 << 20;
const BUSY_PAUSE_MS = 5000;
/** All windows of a browser share six connections to a server, and each watch keeps one. */
const WINDOWS_MAX = 3;

class BusyError extends Error {}

const windows = new BroadcastChannel("watches");
const windowId = Math.random();
/** The windows that began to watch after this one. @type {Set<number>} */
const newerWindows = new Set();
/** @type {Follower | undefined} */
let current;
let connection = new AbortController();

document.addEventListener("visibilitychange", () => current && follow(current));
windows.addEventListener("message", ({ data }) => {
  if (data.isWatching) newerWindows.add(data.windowId);
  else newerWindows.delete(data.windowId);
  if (newerWindows.size < WINDOWS_MAX) return;
  connection.abort();
  current?.onPaused("other windows of this browser are live; press Search to continue here");
});

/** Reports changes to `follower`, instead of any earlier one, while the tab is visible. @param {Follower} [follower] */
export async function follow(follower) {
  connection.abort();
  [current, connection] = [follower, new AbortController()];
  newerWindows.clear();
  windows.postMessage({ windowId, isWatching: follower && !document.hidden });
  if (!follower || document.hidden) return follower?.onPaused("the tab was hidden");
  const { signal } = connection;
  while (!signal.aborted) {
    const error = await watch(follower, signal).catch((error) => error);
    if (signal.aborted) return;
    follower.onPaused(messageOf(error));
    // A cache can never be watched.
    if (error instanceof AccessError || (error instanceof RequestError && error.problem.status === 501)) {
      current = undefined;
      return;
    }
    await new Promise((resolve) => setTimeout(resolve, error instanceof BusyError ? BUSY_PAUSE_MS : RETRY_MS));
  }
}

/** Runs one watch, and throws the reason for its end. @param {Follower} follower @param {AbortSignal} signal */
async function watch({ keys, onSynced, onChange, onPaused }, signal) {
  const response = await request("watch", { ...keys, from: "now" }, { signal });
  const checkRate = rateLimit();
  for await (const line of linesOf(response)) {
    if (!line.startsWith("data: ")) continue;
    checkRate(line.length);
    const data = JSON.parse(line.slice("data: ".length));
    // A reset is followed by all keys, of which the page needs only a few.
    if (data.problem || data.event === "reset") throw new RequestError(data.message);
    if (data.event === "synced") onSynced();
    if (data.event === "stalled") onPaused(data.message);
    if (data.event === "put" || data.event === "delete") onChange(data);
  }
  throw new RequestError("the connection was lost");
}

/** The complete lines of a body, until it ends or breaks. Leaving the loop closes it. @param {Response} response */
async function* linesOf({ body }) {
  if (!body) return;
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  try {
    for (let rest = ""; ; ) {
      const chunk = await reader.read().catch(() => undefined);
      if (!chunk || chunk.done) return;
      const lines = chunk.value.split("\n");
      lines[0] = rest + lines[0];
      rest = lines.pop() ?? "";
      yield* lines;
    }
  } finally {
    reader.cancel().catch(() => {});
  }
}

/** Returns a function that counts an event, and throws if there are too many. @returns {(length: number) => void} */
function rateLimit() {
  let [sinceMs, events, characters] = [performance.now(), 0, 0];
  return (length) => {
    if (performance.now() - sinceMs > 1000) [sinceMs, events, characters] = [performance.now(), 0, 0];
    if (events >= EVENTS_PER_SECOND_MAX || characters >= CHARACTERS_PER_SECOND_MAX)
      throw new BusyError(`too many changes; the list is refreshed every ${BUSY_PAUSE_MS / 1000} s`);
    events += 1;
    characters += length;
  };
}
