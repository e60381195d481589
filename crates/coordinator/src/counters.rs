//! What happened, counted since the start; the server exports it.

use quorate_types::Hits;

quorate_types::counters! {
    /// Counts since the start of the process. Each only grows.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct Counters(u64, u64::clone, Hits);

    /// Writes answered `Written`.
    writes_written,
    /// Writes answered `Indeterminate`.
    writes_indeterminate,
    /// Writes answered `Rejected`.
    writes_rejected,
    /// Writes that needed a second phase, with a new version, because replicas had a newer version of their key.
    writes_restamped,
    /// Requests started again because the replicas of their partition had changed, or a minority had a newer version.
    requests_replanned,
    /// Changes (compare-and-set or read-modify-write requests) that wrote a record.
    changes_written,
    /// Changes that wrote nothing because a condition was false.
    changes_unmet,
    /// Changes that were not decided.
    changes_failed,
    /// Changes that were sent again too late to know whether they were made.
    changes_forgotten,
    /// Paxos rounds begun for changes, each for up to 256 of one key.
    change_rounds,
    /// Rounds that sent both phases in one message.
    change_rounds_combined,
    /// Commits of serial keyspaces that waited for one sync, because the commit before had prepared their ballot.
    change_rounds_prepared,
    /// Changes that needed no round, because this node has the only copy of their key.
    changes_direct,
    /// Changes that were sent to a replica in the home data centre, which coordinated them.
    changes_delegated,
    /// Phases of changes that began again, mostly because another node changed the key at the same time.
    change_retries,
    /// Transactions on any keys of an ordinary keyspace that were started.
    transactions,
    /// Those that were committed, and whose intents their coordinator has seen resolved.
    transactions_committed,
    /// Those that ended with an error or an unknown outcome.
    transactions_failed,
    /// Attempts of transactions that failed because another request came first.
    transaction_conflicts,
    /// Attempts of transactions that were followed by another.
    transaction_retries,
    /// Intents that a finisher has resolved, because their coordinator was gone or too slow.
    intents_abandoned,
    /// Times that a request which kept losing has asked the nodes to hold its keys.
    holds,
    /// Reads that met an unfinished change of their key, and continued as one.
    reads_as_changes,
    /// Writes that needed a round of consensus as their second phase: some replicas took them, and others had something newer.
    writes_as_changes,
    /// Writes that were repeated with their version, and acknowledged as superseded by a newer one.
    writes_superseded,
    /// LINEARIZABLE writes that read the newest version before they got a timestamp.
    queries,
    /// LINEARIZABLE writes that got no timestamp: too few replicas answered, or the clock refused a larger one.
    queries_failed,
    /// Requests answered `Unavailable`: too few replicas are alive and have all of their data.
    unavailable,
    /// Requests refused at once because a limit was reached or their deadline had passed: nothing was sent.
    refused_at_once,
    /// Requests rejected at once because of their keyspace or level: nothing was sent.
    requests_rejected,
    /// Writes to single replicas that were acknowledged.
    write_acks,
    /// Writes to single replicas that were refused.
    write_refusals,
    /// Writes to single replicas whose link ended or was full.
    write_losses,
    /// Writes to single replicas that were not answered before the deadline.
    write_silences,
    /// Hints passed to the node.
    hints_taken,
    /// Reads answered with a record, a tombstone or nothing found.
    reads_answered,
    /// Reads, pages and blocking repairs that did not get enough answers.
    reads_timed_out,
    /// Reads refused by every replica that was asked.
    reads_rejected,
    /// Reads of a session that asked all replicas because the first ones were behind it.
    session_reads_waited,
    /// Reads of a session that were refused because no replica had caught up with it at the deadline.
    session_reads_failed,
    /// Reads that were answered with more than one sibling.
    sibling_reads,
    /// Extra requests because a replica was slow.
    reads_hedged,
    /// Second requests for a value whose hash differed.
    digest_mismatches,
    /// Reads that wrote the winner to stale replicas before they answered.
    repairs_blocking,
    /// Reads that wrote the winner to stale replicas after they had answered.
    repairs_background,
    /// Repair writes to single replicas that were sent.
    repair_writes,
    /// Repair writes to single replicas that were acknowledged.
    repair_acks,
    /// Pages of scans that were answered.
    pages_answered,
    /// Those of them that were read from a range of an ordered keyspace.
    ranges_answered,
    /// Times that a page of a range needed another round trip, because it was empty, or a value was stale here or large.
    range_rereads,
    /// `explain` requests that were answered.
    explains_answered,
    /// Answers to requests that had ended, or from replicas that were not asked.
    answers_stale,
    /// Answers from a replica that had answered already.
    answers_duplicate,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_name_every_counter() {
        let counters = Counters { hints_taken: 5, write_acks: 1, ..Counters::default() };
        let set: Vec<_> = counters.entries().filter(|&(_, n)| n > 0).collect();
        assert_eq!(set, [("write_acks", 1), ("hints_taken", 5)]);
        assert_eq!(counters.entries().count() * 8 + size_of::<Hits>(), size_of::<Counters>());
    }
}
