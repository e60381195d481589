// Reads a recording: docs/internals/formats.md, "Events of a simulation". One that is cut short or damaged plays up to there.

import { count } from "./format.js";
import { decodeTable } from "./placement.js";

const VERSION_MAX = 3;
/** Bounds the memory of the tab. */
const LINES_MAX = 1_000_000;
/** @type {(keyof Lines)[]} */
const KINDS = [
  "message",
  "say",
  "wrong",
  "peace",
  "fault",
  "over",
  "ways",
  "node",
  "key",
  "stored",
  "copy",
  "backlog",
  "invoke",
  "complete",
];

/** @param {Response} response @returns {Promise<Recording>} */
export async function readRecording(response) {
  const objects = jsonLines(response);
  const header = (await objects.next()).value?.sim;
  if (!header?.nodes || !header.keyspaces) throw new Error("the first line is not the header of a recording");
  if (header.version > VERSION_MAX)
    throw new Error(`it has version ${header.version}; the newest known is ${VERSION_MAX}`);
  const { lines, warning, drainedMs } = await readLines(objects);
  // From `drained` on, the simulator only restarts the nodes for its checks.
  const played = lines.filter(({ at_ms }) => at_ms < drainedMs).sort((a, b) => a.at_ms - b.at_ms);
  return { header, table: decodeTable(header), lines: played, warning };
}

/** The lines that the page uses. @param {ReturnType<typeof jsonLines>} objects */
async function readLines(objects) {
  /** @type {Line[]} */
  const lines = [];
  let [number, drainedMs] = [1, Infinity];
  const result = (warning = "") => ({ lines, warning, drainedMs });
  for await (const object of objects) {
    number += 1;
    if (!object) return result(`Line ${count(number)} of the recording is not JSON. It plays up to there.`);
    if (lines.length === LINES_MAX) return result(`Only the first ${count(LINES_MAX)} events are played.`);
    if (object.end) return result(object.end.violations[0] && `The run failed: ${object.end.violations[0].what}`);
    if (object.drained) drainedMs = object.drained.at_ns / 1e6;
    const kind = KINDS.find((name) => object[name]);
    if (!kind) continue;
    const body = object[kind];
    if (kind === "message" && (!body.arrived || body.kind === "Ping" || body.kind === "Pong")) continue;
    lines.push({ kind, at_ms: (object.at_ns ?? body.at_ns ?? 0) / 1e6, body });
  }
  return result("The recording is incomplete. It plays up to its last line.");
}

/** The value of each line, or null. The file is streamed, as it may be larger than a string can be. @param {Response} response */
async function* jsonLines(response) {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  while (reader) {
    const { value = "\n", done } = await reader.read();
    const lines = (rest + value).split("\n");
    rest = lines.pop() ?? "";
    yield* lines.filter((line) => line.trim()).map(parse);
    if (done) return;
  }
}

/** @param {string} line */
function parse(line) {
  try {
    return JSON.parse(line);
  } catch {
    return null;
  }
}
