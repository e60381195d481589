// The state of a recorded cluster at one time, as a view like that of a running cluster.

import { EVENTS_MAX } from "./events.js";
import { plural, size } from "./format.js";
import { replicasUp } from "./placement.js";

/** @typedef {{partition?: number, records: Map<string, StoredRecord | null | undefined>}} KeyState by replica */

/** How long a link is highlighted after a message. */
const BUSY_MS = 50;
const LATENCY_BOUNDS_US = Array.from({ length: 40 }, (_, index) => 25 * 2 ** (index / 2));
const SUCCESSES = new Set(["written", "found", "deleted", "not_found", "scanned"]);
/** @type {Record<string, [text: string, state?: NodeView["state"]]>} */
const NODE_EVENTS = {
  crash: ["crashed", "down"],
  power_cut: ["lost power", "down"],
  stop: ["stopped", "down"],
  start: ["started", "up"],
  pause: ["paused", "suspect"],
  resume: ["resumed", "up"],
  disk_failed: ["has a failed disk"],
  wipe: ["lost its disk"],
  old_disk: ["has an older disk"],
  clock_moved: ["has a changed clock"],
};

/** Applies the lines of a recording in order. It only moves forward. */
export class Playback {
  atMs = 0;
  sentence = { text: "", at_ms: -1 };
  /** @type {ClusterEvent[]} */
  events = [];
  /** @type {Map<string, KeyState>} */
  keys = new Map();
  /** The index of the next line. */
  #next = 0;
  /** The unanswered requests. @type {Map<number, Invoke & {at_ms: number}>} */
  #requests = new Map();
  #recording;
  #nodes;

  /** @param {Recording} recording */
  constructor(recording) {
    const { nodes } = recording.header;
    this.#recording = recording;
    this.#nodes = nodes.map((node) => ({
      ...node,
      state: /** @type {NodeView["state"]} */ ("up"),
      why: "",
      changedMs: 0,
      keys: 0,
      requests: [0, 0],
      latency: [0, ...LATENCY_BOUNDS_US.map(() => 0)],
      peers: nodes.map(() => ({ cuts: 0, hints: 0, messageMs: -BUSY_MS })),
    }));
  }

  /** @param {number} atMs */
  advanceTo(atMs) {
    const { lines } = this.#recording;
    for (; lines[this.#next]?.at_ms <= atMs; this.#next += 1) {
      const { kind, at_ms, body } = lines[this.#next];
      this.atMs = at_ms;
      this.#apply[kind](/** @type {never} */ (body));
    }
    this.atMs = atMs;
  }

  /** @type {{[Kind in keyof Lines]: (body: Lines[Kind]) => void}} */
  #apply = {
    say: (text) => {
      const before = this.sentence.at_ms === this.atMs ? `${this.sentence.text} ` : "";
      this.sentence = { text: before + text, at_ms: this.atMs };
    },
    wrong: (text) => this.#log("error", `violation: ${text}`),
    fault: ({ name, plan }) => {
      const node = Object.values(plan)[0]?.node;
      this.#log("fault", `fault${node ? ` at ${this.#node(node).name}` : ""}: ${name}`);
    },
    over: ({ name }) => this.#log("up", `fault ended: ${name}`),
    peace: () => {
      for (const peer of this.#nodes.flatMap((node) => node.peers)) peer.cuts = 0;
      this.#log("up", "no more faults; the simulator's checks follow");
    },
    ways: ({ cut, ways }) => {
      for (const [from, to] of ways) this.#node(from).peers[to - 1].cuts += cut ? 1 : -1;
    },
    message: ({ from, to }) => {
      this.#node(from).peers[to - 1].messageMs = this.atMs;
    },
    node: ({ node, what }) => {
      const [text, state] = NODE_EVENTS[what] ?? [what];
      if (state) Object.assign(this.#node(node), { state, why: state === "up" ? "" : text, changedMs: this.atMs });
      this.#log(state ?? "fault", `${this.#node(node).name} ${text}`);
    },
    key: (line) => {
      const { header, table } = this.#recording;
      const replicas = table[line.partition].slice(0, header.keyspaces.find(({ name }) => name === line.keyspace)?.n);
      const records = new Map(replicas.map((index) => [this.#nodes[index].name, null]));
      this.keys.set(this.#nameOf(line), { partition: line.partition, records });
    },
    stored: (line) => this.#store(line),
    copy: (line) => {
      // Samples are used only for keys whose changes were not recorded, such as all keys before version 3.
      if (this.keys.get(this.#nameOf(line))?.partition === undefined) this.#store(line);
    },
    backlog: ({ holder, target, durable }) => {
      this.#node(holder).peers[target - 1].hints = durable;
      this.#log("hints", `${this.#node(holder).name} keeps ${plural(durable, "hint")} for ${this.#node(target).name}`);
    },
    invoke: (request) => this.#requests.set(request.id, { ...request, at_ms: this.atMs }),
    complete: (answer) => this.#complete(answer),
  };

  /** @param {Lines["stored" | "copy"]} line */
  #store(line) {
    const [name, node, { record }] = [this.#nameOf(line), this.#node(line.node), line];
    /** @type {KeyState} */
    const key = this.keys.get(name) ?? { records: new Map() };
    const old = key.records.get(node.name);
    this.keys.set(name, key);
    key.records.set(node.name, record);
    node.keys += Number(record?.value !== undefined) - Number(old?.value !== undefined);
    if (record?.version === old?.version) return;
    const content = record?.value === undefined ? `the deletion of ${name}` : `${name} = ${describe(record.value)}`;
    this.#log("copy", `${node.name} ${record ? `stores ${content}` : `no longer has ${name}`}`);
  }

  /** @param {Lines["complete"]} answer */
  #complete({ id, outcome }) {
    const request = this.#requests.get(id);
    if (!request) return;
    this.#requests.delete(id);
    const [[verb, { key }]] = Object.entries(request.ask);
    const [[result, { value }]] = Object.entries(outcome);
    const node = this.#node(request.coordinator);
    node.requests[0] += 1;
    node.requests[1] += Number(!SUCCESSES.has(result));
    node.latency[LATENCY_BOUNDS_US.filter((bound) => bound < 1000 * (this.atMs - request.at_ms)).length] += 1;
    const asked = `${verb} ${describe(key)} at ${request.level} via ${node.name}`;
    this.#log(
      SUCCESSES.has(result) ? "request" : "error",
      `${asked}: ${result.replace("_", " ")} ${describe(value)}`.trimEnd(),
    );
  }

  /** @param {number | string} wanted a node's number or id */
  #node(wanted) {
    const node = this.#nodes.find(({ number, id }) => wanted === number || wanted === id);
    if (!node) throw new Error(`node ${wanted} is not in the header`);
    return node;
  }

  /** @param {RecordedKey} line */
  #nameOf({ keyspace, key }) {
    const isDefault = !keyspace || keyspace === this.#recording.header.keyspaces[0].name;
    return isDefault ? describe(key) : `${describe(key)} (${keyspace})`;
  }

  /** @param {string} kind @param {string} text */
  #log(kind, text) {
    this.events.push({ at_ms: this.atMs, kind, text });
  }

  /** What rates are computed from. */
  counters() {
    /** @type {NodeView[]} */
    const nodes = this.#nodes.map(({ name, state, why, changedMs, keys, requests, latency }, index) => ({
      id: name,
      number: this.#recording.header.nodes[index].id,
      state,
      serves_peers: state === "up",
      why,
      visible_keys: keys,
      since_ms: this.atMs - changedMs,
      hints: this.#nodes.reduce((sum, holder) => sum + holder.peers[index].hints, 0),
      actions: [],
      generation: 0,
      uptime_ms: this.atMs,
      requests: [...requests],
      latency: [...latency],
      repairs: null,
    }));
    return { nodes, latency_bounds_us: LATENCY_BOUNDS_US };
  }

  /** @returns {View} */
  view() {
    const [{ header, table }, nodes, counters] = [this.#recording, this.#nodes, this.counters()];
    const links = nodes.flatMap(({ peers }, from) => peers.map((peer, to) => ({ ...peer, from, to })));
    return {
      ...counters,
      cluster: `simulation, seed ${header.seed}`,
      at_ms: this.atMs,
      verdict: verdict(counters.nodes, table, links.filter(({ cuts }) => cuts > 0).length),
      keyspaces: header.keyspaces,
      rtt_us: nodes.map(({ state, peers }) =>
        state === "up" ? peers.map(({ cuts }, to) => (cuts > 0 || nodes[to].state !== "up" ? null : 0)) : null,
      ),
      hints: links.map(({ from, to, hints }) => ({ holder: nodes[from].name, target: nodes[to].name, durable: hints })),
      events: this.events.slice(-EVENTS_MAX),
      recorded: {
        busy: links.filter(({ messageMs }) => this.atMs - messageMs < BUSY_MS).map(({ from, to }) => [from, to]),
        differing: [...this.keys.values()].filter((key) => versions(key).size > 1).length,
      },
    };
  }

  /** @param {string} name @returns {KeyCopies | undefined} */
  copies(name) {
    const key = this.keys.get(name);
    if (!key) return undefined;
    const replicas = [...key.records].map(([node, record]) => ({ node, copy: copyOf(record) }));
    const winner = [...versions(key)].reduce((a, b) => (sortable(a) > sortable(b) ? a : b));
    return { name, partition: key.partition, winner, replicas };
  }
}

/** @param {NodeView[]} nodes @param {ReplicaTable} table @param {number} cutLinks @returns {View["verdict"]} */
function verdict(nodes, table, cutLinks) {
  const reasons = nodes.filter(({ why }) => why).map(({ id, why }) => `${id} ${why}`);
  if (cutLinks) reasons.push(`${plural(cutLinks, "directed link")} cut`);
  if (!reasons.length) return { word: "healthy", reasons };
  const lacksMajority = replicasUp(table, nodes).some((up) => up <= table[0].length / 2);
  return { word: lacksMajority ? "impaired" : "degraded", reasons };
}

/** The versions of a key's copies; an empty one for no copy. @param {KeyState} key */
const versions = ({ records }) => new Set([...records.values()].map((record) => record?.version ?? ""));

/** Pads the numbers of `WALL_MS.COUNTER@NODE`, so that versions compare as text. @param {string} version */
const sortable = (version) => version.replace(/\d+(?=[.@])/g, (digits) => digits.padStart(20, "0"));

/** @param {StoredRecord | null} [record] @returns {Copy} */
function copyOf(record) {
  if (!record) return { state: "absent" };
  const { version, value } = record;
  return value === undefined ? { state: "tombstone", version } : { state: "present", version, value: describe(value) };
}

/** @param {RecordedBytes} bytes */
function describe(bytes = "") {
  if (typeof bytes === "string") return bytes;
  return "hex" in bytes ? bytes.hex.replace(/../g, "\\x$&") : `${size(bytes.bytes)}, hash ${bytes.hash}`;
}
