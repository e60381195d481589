//! What happened, counted since the start; the server exports it.

use quorate_types::{Hits, counters};

counters! {
    /// Counts of one shard since its start. Each only grows.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct NodeCounters(u64, u64::clone, Hits);

    /// Requests of clients received.
    requests,
    /// Requests refused at once by the node, before they reached its coordinator.
    requests_refused,
    /// Keyspaces truncated for clients.
    truncations,
    /// Evictions that this node began, each of which takes the oldest keys of a cache from all nodes.
    eviction_marks,
    /// Writes that read their key first: changes of an expiry, puts that keep one.
    reads_first,
    /// Writes that waited for the clock's ceiling, or for a checkpoint that was behind.
    clock_parked,
    /// Ceilings of the clock that were made durable.
    clock_ceilings,
    /// Writes refused because this node's own clock was further ahead of most nodes' than `clock_skew_max`.
    clock_ahead_refused,
    /// Duplicates of a request in flight, dropped.
    duplicates_in_flight,
    /// Duplicates of an answered request, answered again.
    duplicates_answered,
    /// Writes dropped because their number lay too far back in their session.
    duplicates_too_old,
    /// New writes received from peers.
    peer_writes,
    /// New writes of peers that were refused.
    peer_writes_refused,
    /// New writes of peers that were refused because their deadline had passed on arrival.
    peer_writes_expired,
    /// Peers' batches that had been executed before.
    peer_batches_duplicate,
    /// Peers' batches ignored because they were too old to tell whether they had been executed.
    peer_batches_too_old,
    /// Peers' reads and pages.
    peer_reads,
    /// Keys that this replica examined for pages of ranges, including deleted and expired ones.
    range_keys_examined,
    /// Messages received on a link that is not up, or in the wrong direction.
    messages_unexpected,
    /// Records logged and applied.
    applied,
    /// Records logged and applied that changed something.
    applied_changed,
    /// Tombstones and expired values that were dropped from memory.
    purged,
    /// Records that this node lacked and pulled from other replicas.
    pulled,
    /// Writes stored in place of a replica that was down (sloppy quorum).
    stand_in_writes,
    /// Records sent to their replicas by this node as a stand-in, or after it missed a move.
    handed_over,
    /// Rounds that this replica began because a proposer left its own unfinished.
    promises_recovered,
    /// Finishers that this replica started because an intent or a commit of a transaction had stayed for two seconds or more.
    unfinished_swept,
    /// Records dropped because their partition has moved, they were handed over, or their keyspace was dropped.
    records_dropped,
    /// Times that writes waited for a checkpoint, because too much had changed.
    writes_stalled,
    /// Reads refused because the value could not be read from disk.
    values_unreadable,
    /// Unreadable values that were copied from another replica.
    values_restored,
    /// Corrupt values that no other replica had. Their records were removed, or their siblings replaced by those of the others.
    values_given_up,
    /// Writes to peers that were never answered, or whose link ended.
    writes_lost,
    /// Writes not sent because no link to the replica's shard was up.
    writes_unsent,
    /// Writes forwarded to other data centres, counted once for each.
    forwards_sent,
    /// Writes from other data centres that this node accepted and passed on within its own.
    forwards_received,
    /// Forwarded or passed-on writes that became hints because they were not acknowledged or could not be sent.
    forwards_hinted,
    /// Hints passed to the hint logs.
    hints_appended,
    /// Hints that were not stored: the target's log is full or failed, or those for another data centre exceed both `hints_pending_max` and `link_outstanding_bytes_max`.
    hints_refused,
    /// Hints not stored because they were for this node itself, whose log failed or whose disk hung. Repair brings the writes.
    hints_for_self,
    /// Hints that their target, or the current owners, acknowledged.
    hints_replayed,
    /// Hints sent to the current owners because their target is no replica any more.
    hints_rerouted,
    /// Hints dropped at delivery because they were older than `hint_window`.
    hints_expired,
    /// Hints dropped because the target will never accept them: no replica, no such keyspace, too large.
    hints_dropped,
    /// Pages of hints that were not acknowledged in full and will be sent again in part.
    hint_pages_failed,
    /// Events sent to watchers.
    watch_events,
    /// Reads of changed keys for watches.
    watch_reads,
    /// Watches that had to start again with a listing.
    watch_resets,
    /// Times that a watch could not continue because too few replicas answered.
    watch_stalls,
    /// Watches that were forgotten because their watcher had stopped asking.
    watches_expired,
    /// Changed keys that this replica reported to watches.
    watch_keys_reported,
    /// Searches of this replica's store for the keys of a watch that began, resumed or fell behind.
    watch_passes,
    /// Commits of serial keyspaces that this node made as their runner.
    serial_commits,
    /// Executions in serial keyspaces that were discarded because another node had committed.
    serial_conflicts,
    /// Executions in serial keyspaces that were repeated in part, because a key that was not cached turned out to exist.
    serial_reruns,
    /// Requests in serial keyspaces that this node ran alone and on another thread, because they exceeded the usual limits.
    serial_large_runs,
    /// Parts of large requests that this node committed as their runner.
    serial_parts_committed,
    /// Parts of committed large requests whose writes are lost, because the disks of a majority of their replicas were lost.
    serial_parts_lost,
    /// Requests that this node ran, and that failed because a page of a collection is missing or invalid.
    serial_pages_missing,
    /// Peers that came up.
    peers_up,
    /// Peers that went down.
    peers_down,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_name_every_counter() {
        let counters = NodeCounters { hints_replayed: 3, ..NodeCounters::default() };
        let set: Vec<_> = counters.entries().filter(|&(_, n)| n > 0).collect();
        assert_eq!(set, [("hints_replayed", 3)]);
        assert_eq!(counters.entries().count() * 8 + size_of::<Hits>(), size_of::<NodeCounters>());
    }
}
