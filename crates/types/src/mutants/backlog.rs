//! Bugs in how a serial keyspace works off a backlog.

mutants! {
    #[non_exhaustive]
    WorkingWithoutProgress: "a runner that makes no progress tells its senders to go on waiting",
    RankedByOwnLinks: "each node ranks the runners by its own links alone",
    DeadNodeHasRoom: "a dead node counts towards the majority that has room",
    FullMajorityRefusesPops: "a full replica refuses the values of a serial keyspace even if the others are full too",
    ReadAheadFailsRequest: "a request fails if a record that was only read ahead can't be read",
    DiscardedResultUsed: "the result of a large run is used although it has guessed wrongly",
    AllowanceLeaks: "a large run that is discarded keeps the memory that it has borrowed",
    StagedAfterRival: "a runner goes on staging parts although another runner has committed",
    UndecidedApplied: "a runner applies the parts of a run that was not decided",
    DecidedDiscarded: "a runner deletes the parts of another runner although they were decided",
    RequestBetweenParts: "requests run while decided parts remain",
    AnsweredBeforeDecision: "a large run is answered after the commit of its first part",
    DecisionNotRecorded: "the commit of the last part does not record its batch",
    PartsLeak: "the parts of a run that was not decided are not deleted",
    BackupBetweenParts: "a backup does not wait until all parts are applied",
    PartKeepsVersion: "the writes of a part keep the version of their run",
    OlderPeekCounts: "a pop times out by a peek that was sent before it arrived",
    SecondAnnouncementMissing: "a key is announced only to the node that was served longest ago",
    ExpiryNotCommitted: "a run that only reads does not commit the time at which it saw a key expired",
}
