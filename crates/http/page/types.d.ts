// The data of the page. openapi.json describes the answers of the server, docs/internals/formats.md the recordings.

type Tone = "good" | "warn" | "bad" | "accent" | "muted";
type Child = Node | string | false | null | undefined;
type Bytes = Uint8Array<ArrayBuffer>;
type FaultAction = "fail" | "pause" | "isolate" | "recover";

/** The cluster at one time: `api/v1/view`, or a recording up to that time. */
interface View {
  cluster: string;
  /** The node whose view this is, unless it is that of all nodes. */
  seen_by?: string | null;
  at_ms: number;
  verdict: { word: "healthy" | "degraded" | "impaired"; reasons: string[] };
  /** Only if there are several. */
  datacenters?: Datacenter[];
  keyspaces: Keyspace[];
  nodes: NodeView[];
  latency_bounds_us: number[];
  /** By sender and receiver. A row of null is unknown; a cell of null is not reached. */
  rtt_us: ((number | null)[] | null)[];
  hints: { holder: string; target: string; durable: number }[];
  events: ClusterEvent[];
  repair?: { pulls: number; keyspaces: KeyspaceRepair[] };
  topology?: { epoch: number | null; agreed: boolean; progress: string | null };
  demo?: Demo | null;
  /** Whether all nodes run in one process. */
  shared_process?: boolean;
  /** Missing in recordings. */
  details?: Details;
  /** What only a recording knows: the links with recent messages, and how many keys have different copies. */
  recorded?: { busy: number[][]; differing: number };
}

interface LiveView extends View {
  schema: number;
  recording?: true;
  ring: string;
  cursor: string;
  draining: boolean;
  /** Empty if the request had a cursor. */
  history: HistoryPoint[];
  read_only?: string[];
  may: { keys: boolean; fault: boolean; fault_ms_max: number | null };
}

interface Demo {
  cut_off: string[];
  /** That of the sample keys, if there are any. */
  keyspace: string | null;
  load: boolean;
}

interface HistoryPoint {
  at_ms: number;
  requests: number;
  failed: number;
  p50_us: number | null;
  p99_us: number | null;
  hints: number;
  read_repairs: number;
  pulled: number;
  partial: boolean;
}

interface Datacenter {
  name: string;
  nodes: number;
  nodes_up: number;
  lag_ms: number | null;
  lag_partial: boolean;
  /** By the name of each other data centre; null if no link is up. */
  rtt_us: Record<string, number | null>;
  loss_stops: string[];
}

interface Keyspace {
  name: string;
  n: number;
  copies?: Record<string, number>;
  home?: string;
  read?: string;
  write?: string;
  partitions_lacking?: number;
}

interface NodeView {
  id: string;
  /** The node as versions name it. */
  number: string;
  state: "up" | "suspect" | "down";
  serves_peers: boolean;
  since_ms: number | null;
  since_partial?: boolean;
  why: string | null;
  hints: number;
  hints_partial?: boolean;
  actions: FaultAction[];
  generation: number | null;
  uptime_ms: number | null;
  visible_keys: number | null;
  requests: number[] | null;
  latency: number[] | null;
  repairs: number[] | null;
  membership?: "active" | "leaving" | "lost" | "absent";
  addr?: string;
  datacenter?: string;
  zone?: string | null;
  fault?: { kind: Exclude<FaultAction, "recover">; until_ms: number | null } | null;
  bytes?: number | null;
  sync_us?: number | null;
  partitions_behind?: number | null;
  catch_up_seconds_left?: number | null;
}

interface Details {
  findings: { severity: string; text: string }[];
  nodes: Resources[];
  keyspaces: KeyspaceDetails[];
  moves: { node: string; copies: number; incoming: number; outgoing: number }[];
  history: { epoch: number; description: string }[];
  snapshots: { name: string; created_ms: number | null; bytes: number; nodes: string[]; damaged: string[] }[];
}

interface Resources {
  id: string;
  version: string | null;
  shards: number;
  sync: string;
  memory_bytes_max: number | null;
  process_resident_bytes: number | null;
  index_bytes: number | null;
  keys_memory_bytes: number | null;
  keys_that_fit: number | null;
  keys_memory_percent: number | null;
  cache_bytes: number | null;
  cache_hits: number | null;
  cache_misses: number | null;
  run_bytes: number | null;
  log_bytes: number | null;
  disk_available_bytes: number | null;
  scrub_percent: number | null;
  damage_found: number | null;
  lost_values: number | null;
  certificate_ends_at: number | null;
}

interface KeyspaceDetails {
  name: string;
  visible_keys: number | null;
  bytes: number | null;
  settings: KeyspaceSettings | null;
  runner?: string | null;
  quotas?: Quota[];
  cache?: CacheSummary | null;
}

interface CacheSummary {
  bytes_max: number;
  hits: number;
  misses: number;
  evicted_keys: number;
  oldest_age_ms: number;
  partial: boolean;
}

interface KeyspaceSettings {
  conflict: "lww" | "siblings";
  read_repair: "blocking" | "background" | "off";
  hinted_handoff: boolean;
  evict?: "none" | "expiring" | "all";
  default_ttl?: string | null;
  sloppy: boolean;
  protect: boolean;
  serial?: boolean;
  ordered?: boolean;
}

/** A value in a JSON answer. */
type JsonValue = { value: string; encoding?: "base64" } | { value: Collection; encoding: "collection" };
type JsonSibling = JsonValue & { expires_at_ms: number | null };

type BytesJson = string | { base64: string };
type ElementJson = BytesJson | BytesJson[];

interface Collection {
  type: string;
  /** A scan or a watch shows a large collection with its length and no elements, and a stream with neither. */
  elements?: ElementJson[];
  length?: number;
}

/** The value of a key. The bytes of a collection are its JSON. */
interface Value {
  bytes: Bytes;
  collection?: Collection;
  /** Only a sibling has an expiry of its own. */
  expiresAtMs?: number | null;
}

interface KeyspaceRepair {
  name: string;
  compared: number;
  identical: number;
  equal: boolean;
  proven_ms: number | null;
  differing: { node: string; partitions: number; since_ms: number }[];
}

interface ClusterEvent {
  at_ms: number;
  kind: string;
  text: string;
}

/** For each partition its replicas, as indexes into the view's nodes. Empty if they are unknown. */
type ReplicaTable = number[][];

/** The copies of the selected key: `api/v1/explain`, with the key's name. */
interface KeyCopies {
  name: string;
  partition?: number;
  winner?: string | null;
  replicas: { node: string; copy: Copy }[];
  error?: string;
}

interface Copy {
  state: "present" | "siblings" | "tombstone" | "in_transaction" | "absent" | "refused" | "silent";
  version?: string;
  value?: string;
  value_bytes?: number;
  siblings?: { version: string; value_bytes: number }[];
  clock?: [string, number][];
  expires_at_ms?: number | null;
  reason?: string;
}

/** One point of the charts. Null is unknown. */
interface Sample extends Record<Figure, number | null> {
  at_ms: number;
  diskFree: Map<string, number | null>;
  /** The node whose figures these are, unless they are those of the cluster. */
  onlyOf?: string;
  /** Whether the figures of a node are missing. */
  partial: boolean;
}
type Figure = "requests" | "failed" | "p50" | "p99" | "hints" | "readRepairs" | "pulled";

type RecordedBytes = string | { hex: string } | { hash: string; bytes: number };
interface StoredRecord {
  version: string;
  value?: RecordedBytes;
}
interface RecordedKey {
  keyspace?: string;
  key: RecordedBytes;
}
interface Invoke {
  id: number;
  coordinator: string;
  level: string;
  ask: Record<string, { key?: RecordedBytes; value?: RecordedBytes }>;
}

/** The lines of a recording that the page uses, by kind. */
interface Lines {
  say: string;
  wrong: string;
  peace: true;
  fault: { name: string; plan: Record<string, { node?: number }> };
  over: { name: string };
  ways: { cut: boolean; ways: number[][] };
  message: { from: number; to: number };
  node: { node: string; what: string };
  key: RecordedKey & { partition: number };
  stored: RecordedKey & { node: number; record: StoredRecord | null };
  copy: RecordedKey & { node: string; record?: StoredRecord };
  backlog: { holder: number; target: number; durable: number };
  invoke: Invoke;
  complete: { id: number; outcome: Record<string, { value?: RecordedBytes }> };
}
type Line = { [Kind in keyof Lines]: { kind: Kind; at_ms: number; body: Lines[Kind] } }[keyof Lines];

interface Recording {
  header: {
    version: number;
    seed: number;
    about: string;
    nodes: { number: number; name: string; id: string }[];
    keyspaces: { name: string; n: number }[];
    replicas?: string;
  };
  table: ReplicaTable;
  /** In the order of time. */
  lines: Line[];
  /** Why the recording is incomplete, or the violations of its run. */
  warning: string;
}

/** A line of a scan, or a `put` or `delete` of a watch. */
type KeyChange = JsonValue & {
  event?: string;
  key?: string;
  key64?: string;
  siblings?: JsonSibling[];
  expires_at_ms?: number;
};

/** How much of its `bytes_max` or `keys_max` a keyspace uses. */
type Quota = { setting: string; used: number; max: number };

/** A key in `api/v1/hot-keys`. */
type ReportedKey = { keyspace: string; key?: string; key64?: string; key_truncated: boolean };

/** `api/v1/hot-keys`. */
interface HotKeys {
  window_ms: number;
  requests: number;
  busiest: (ReportedKey & { reads: number; writes: number })[];
  largest: (ReportedKey & { bytes?: number; elements?: number })[];
  unsearched_percent: number;
  hidden_keyspaces: string[];
  unanswered_nodes: string[];
}
