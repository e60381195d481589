// The replicas of each partition.

import { fromBase64 } from "./bytes.js";

export const PARTITIONS = 4096;

/**
 * Decodes the table of `api/v1/replicas` or of a recording's header.
 * @param {{replicas?: string, index_bytes?: number}} encoded
 * @returns {ReplicaTable}
 */
export function decodeTable({ replicas, index_bytes = 1 }) {
  if (!replicas) return [];
  const bytes = new DataView(fromBase64(replicas).buffer);
  const n = bytes.byteLength / index_bytes / PARTITIONS;
  /** @param {number} at */
  const index = (at) => (index_bytes === 1 ? bytes.getUint8(at) : bytes.getUint16(2 * at));
  // A partition with fewer than n replicas repeats them.
  return Array.from({ length: PARTITIONS }, (_, partition) => [
    ...new Set(Array.from({ length: n }, (_, k) => index(partition * n + k))),
  ]);
}

/** For each partition, how many of its replicas are up. @param {ReplicaTable} table @param {NodeView[]} nodes */
export const replicasUp = (table, nodes) =>
  table.map((replicas) => replicas.filter((index) => nodes[index]?.serves_peers).length);

/**
 * For each partition, the most replicas that one of them reaches, itself included. A cut lowers it although all are up.
 * @param {ReplicaTable} table @param {View} view
 */
export function replicasConnected(table, { nodes, rtt_us }) {
  return table.map((replicas) => {
    const up = replicas.filter((index) => nodes[index]?.serves_peers);
    /** @param {number} from */
    const reached = (from) => up.filter((to) => to === from || rtt_us[from]?.[to] !== null).length;
    return Math.max(0, ...up.map(reached));
  });
}
