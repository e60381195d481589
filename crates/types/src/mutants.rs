//! Planted bugs, which prove that the simulator finds bugs.
//!
//! They are compiled in by the feature `mutants`, and `with` enables one for one thread and one call. Without the feature,
//! [`planted`] is always `false` and the compiler removes them. They are listed here because several crates contain them.
//! The WAL has its own (`quorate_wal::mutants`).
//!
//! `cargo run --release -p quorate-sim --features mutants -- mutants` shows each found.
//!
//! Not planted, because no run can show them: a tie of equal versions broken by arrival (no two writes have one version);
//! acknowledgements of an earlier link (a closed link's messages are dropped); a log that is not synced before the manifest
//! (under `always` the replay point is durable).

/// Plants a bug in one statement of its own, which a reader can skip: the code around it is the production code.
///
/// `mutant!(Name => what goes wrong)` or `mutant!(Name if condition => what goes wrong)`. It is type-checked in every
/// build, so it stays in step with the code around it. `list::Name` is in a list such as [`order`](crate::mutants::order).
#[macro_export]
macro_rules! mutant {
    ($list:ident::$name:ident $(if $condition:expr)? => $bug:expr) => {
        if $crate::mutants::$list::planted($crate::mutants::$list::Mutant::$name) $(&& $condition)? {
            $bug;
        }
    };
    ($name:ident $(if $condition:expr)? => $bug:expr) => {
        if $crate::mutants::planted($crate::mutants::Mutant::$name) $(&& $condition)? {
            $bug;
        }
    };
}

/// Defines a list of bugs, and the switch that enables one of them.
macro_rules! mutants {
    ($(#[$attribute:meta])* $($name:ident: $what:literal,)*) => {
        /// A bug that was planted.
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutant {
            $(#[doc = $what] $name,)*
        }

        impl Mutant {
            /// All of them.
            pub const ALL: &[Mutant] = &[$(Mutant::$name),*];

            /// What it does wrong, in a line.
            pub fn description(self) -> &'static str {
                match self {
                    $(Mutant::$name => $what,)*
                }
            }
        }

        /// Whether this bug is enabled.
        #[cfg(not(feature = "mutants"))]
        #[inline]
        pub const fn planted(_: Mutant) -> bool {
            false
        }

        #[cfg(feature = "mutants")]
        thread_local! {
            static PLANTED: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
        }

        /// Whether this bug is enabled in this thread.
        #[cfg(feature = "mutants")]
        pub fn planted(mutant: Mutant) -> bool {
            PLANTED.get() == Some(mutant)
        }

        /// Calls `body` with only this bug of the list enabled in this thread; none for `None`.
        #[cfg(feature = "mutants")]
        pub fn with<R>(mutant: Option<Mutant>, body: impl FnOnce() -> R) -> R {
            /// Restores the previous mutant, also after a panic.
            struct Restore(Option<Mutant>);

            impl Drop for Restore {
                fn drop(&mut self) {
                    PLANTED.set(self.0);
                }
            }

            let _restore = Restore(PLANTED.replace(mutant));
            body()
        }
    };
}

mutants! {
    AckBeforeDurable: "a replica acknowledges a peer's write once it is appended, before the log is durable",
    MemoryBeforeLog: "a replica applies a write once it is appended, before the log is durable",
    FailedLogAcks: "writes waiting for a failed log are acknowledged",
    RefusedIsAcked: "a write that a replica refused is acknowledged",
    DuplicateAckCounts: "an acknowledgement that comes twice counts as two replicas",
    ForeignAckCounts: "a coordinator that is no replica keeps a copy, and counts itself",
    WriteOneShort: "a write is answered one acknowledgement too early",
    LostIsRefused: "a replica whose link was lost is taken to have refused the write",
    DuplicateRestamped: "a request that comes twice is stamped and executed twice",
    RetryRestamped: "a retry that brings its version gets a new one",
    ReadOneShort: "a read is answered one replica too early",
    RepairNotAwaited: "a blocking repair is sent, and not awaited",
    RepairWritesOlder: "a read repair writes the first copy that was read instead of the newest",
    RepairRestamps: "a read repair gets a new timestamp",
    ReplicaJudgesExpiry: "a replica drops records that are expired by its own clock when it is read",
    OverwrittenUncompared: "a record (a hint, a repair) replaces the stored one without comparing versions",
    NoHintForRefused: "a replica that refused a write gets no hint",
    NoHintForLost: "a replica whose link was lost gets no hint",
    NoHintForSilent: "a replica that did not answer in time gets no hint",
    NoHintForDown: "a replica that was down when a write began gets no hint",
    NoHintForDelete: "deletes leave no hints",
    HintDeletedBeforeAck: "hints are deleted once they are sent",
    FailedHintIsDelivered: "a hint that its target did not take counts as delivered",
    HintsNotSynced: "hints count as durable before they are synced",
    HintsForgottenAtStart: "hints found at a start are not delivered before a new one comes",
    ClockGoesBack: "a restarted clock does not begin at the stored ceiling",
    CeilingNotAwaited: "stamps are issued below a ceiling that is not durable yet",
    TombstonesNotReplayed: "recovery leaves tombstones of the log out",
    TombstonesNotInCheckpoint: "recovery leaves tombstones of the checkpoint out",
    PartNotSynced: "a checkpoint is published before its run is synced",
    PartNameNotSynced: "a checkpoint is published before the name of its run is synced",
    DigestSkipsTombstones: "the digest that a bucket keeps leaves tombstones out",
    LogCutTooEarly: "a checkpoint cuts the log up to what was durable when it ended, not applied when it began",
    WalkSkipsRecords: "a checkpoint leaves out the second changed record of a bucket",
    PendingLeaks: "a write whose deadline has passed is answered and never removed",
    MergeSkipsNeighbour: "a merge does not read one of the runs that it replaces",
    RemovalDroppedEarly: "a merge drops the removal of a key that an older run still has",
    FloorForgotten: "older runs still count for a bucket that was dropped",
    OldPlaceAfterMerge: "a merged run is found only under the checkpoints of its oldest input",
    ChangedRecordEvicted: "a value is evicted before a run has it",
    RunNotChecked: "blocks and values of a run are used without their checksums",
    LogCutWhileLoading: "a checkpoint cuts the log before all partitions have replayed it",
    TruncationNotSent: "a node that missed a truncation is not notified",
    TruncationNotInCheckpoint: "a checkpoint leaves truncations out",
    TruncationOneShort: "a truncation is answered one replica too early",
    ReadWhileBehind: "a replica answers reads before it has caught up",
    CaughtUpFromOne: "a partition counts as complete when it was pulled from one other replica",
    OneSetCounted: "while a partition has two replica sets, only the old one is counted",
    FinishWithoutPull: "a move is finished though nothing was pulled",
    OlderServed: "a request is served though its partition has changed since the sender's epoch",
    AcksKeptAfterReplanning: "a write that is planned again keeps its earlier acknowledgements",
    AdmittedUnnoticed: "a new disk is admitted without changing the places of its partitions",
    LostDiskVotes: "a disk that the topology does not name counts in a majority",
    DroppedWithoutHandover: "a stand-in drops its copies without handing them over",
    PullSurvivesPurge: "a pull that began before a purge is applied after it",
    PurgeUnsealed: "a purge is proven without a seal: late writes are accepted",
    PurgeOneMissing: "a purge is proven though a replica can't be asked",
    PurgeWithoutWaiting: "a purge follows its proof at once, while older reads are under way",
    PutIgnoresPromise: "puts and write-backs are not checked against the promise",
    HintIgnoresPromise: "hints and pulled records are not checked against the promise",
    OwnCopyIgnoresPromise: "a coordinator's own replica does not check puts against the promise",
    PromiseForgotten: "a promise is forgotten once the record is as new",
    PromiseNotReplayed: "promises are lost in a restart",
    RefusedPutRestamped: "a put that a promise refuses gets a new version instead of becoming a change",
    ChangeMadeAgain: "a proposer that tries again does not look whether its change was made",
    ChangedReadAsIs: "a read returns the record of a change that a majority may not have",
    MadeWithoutMajority: "a change that is found in a chain is answered before a majority has that chain",
    LostDiskPromises: "an incomplete replica takes part in changes",
    ConditionOnOneCopy: "a condition is judged by the first copy that is read",
    NewestSiblingWins: "a merge of siblings keeps only the newest",
    ReplacedSiblingsKept: "a replica keeps the siblings that a write replaces",
    DotsInFlightForgotten: "the range of a dot includes earlier ones whose writes have not arrived",
    DotsCountedAnew: "a restarted node issues its dots again (riak_kv#679)",
    PurgedSiblingsRestored: "a restored disk keeps siblings that the other replicas have deleted and purged",
    SessionReadAsIs: "a read of a session is answered by replicas that are behind it",
    SessionWriteNotAbove: "a write of a session is not stamped above what the session has seen",
    StampWithoutAsking: "LINEARIZABLE: a write is stamped without asking for the newest version",
    LinearizableReadAsIs: "LINEARIZABLE: a read is answered before a majority holds its result",
    LinearizableAskOne: "LINEARIZABLE: the first answer is taken for the newest version",
}

/// Bugs in the rules by which a later write wins.
pub mod order {
    mutants! {
        #[non_exhaustive]
        NoReport: "a replica acknowledges a put that is older than its record",
        PromiseHidesRecord: "a replica that refuses a put for its promise does not report its newer record",
        WitnessIgnoresPromise: "a replica with a newer record answers `Superseded` although the put is below its promise",
        WitnessIgnoresPurge: "a replica with a newer record answers `Superseded` although the put is below its purged votes",
        DuplicateJudged: "a batch of writes that arrives twice is judged twice",
        RetryCountsSuperseded: "a repeated put that is superseded is acknowledged without the mark",
        RestampWithoutProof: "a refused put always gets a new version",
        OneWitness: "one answer `Superseded` is enough for a new version",
        NoNowhere: "a put that all replicas refused gets no new version",
        NowhereIgnoresSilent: "a put counts as refused by all while answers are missing",
        NowhereAfterResend: "a put counts as refused by all although it was sent before",
        RetryRestamps: "a repeated put that is refused gets a new version",
        TooFewAnswers: "a put at ALL gets its new version from the answers of a majority",
        MadeByTime: "a round takes a put for made if it has built on one with a higher version",
        BasesNotListed: "a round does not look for a put among those that rounds have built on",
        BasesCutSilently: "a put that may have dropped out of the chain's list is made",
        RetryMadeAgain: "a repeated put that may have been overwritten is made again",
        LateRefusalIgnored: "a put that a round can't decide does not wait for its last refusal",
        OverwrittenMadeAgain: "a put is made again after a concurrent put has overwritten it",
        ListedAtAll: "a put at ALL counts as made because a round of a majority has built on it",
        BaseUnconfirmed: "a round builds on a put of a minority without reading a majority again",
        EarlyHint: "replicas that are down get their hints before the put has its last version",
    }
}

/// Bugs in the rules for several data centres.
pub mod datacenters {
    mutants! {
        #[non_exhaustive]
        EmptySetIsMet: "a local level needs no answer from a replica set that has no local replica",
        LocalOfOldSetOnly: "while a partition moves, a local level counts only the old replica set",
        LocalOfNewSetOnly: "while a partition moves, a local level counts only the new replica set",
        EachSkipsNewDatacenter: "while a partition moves, EACH_QUORUM counts only the old replica set",
        PullFromOwnDatacenter: "a move pulls only from the old replicas in its own data centre",
        HomeWithoutPull: "the home of a partition changes although its replicas have not pulled from each other",
        ShrinkWithoutPull: "a replica set shrinks although the remaining replicas have not pulled from the others",
        HedgeGoesFar: "a local read that needs another replica asks one in another data centre",
        FarHintsRefuseWrites: "local writes are refused while they can't be forwarded to another data centre",
        ForwardedAgain: "a replica passes a forwarded write on to the replicas of all data centres",
        ForwarderKeepsNoHint: "a replica that passes a forwarded write on keeps no hint for those that miss it",
        DropResetsLag: "the replication lag forgets writes whose hints were dropped",
        ForwardCounts: "a copy for another data centre counts as an acknowledgement of a local write",
        LocalAnswerWithoutPull: "a new disk answers local levels before it has pulled from its data centre",
        IncompleteAnswersLocally: "incomplete replicas answer a local read although other data centres were not asked",
        RoundAtLocalLevel: "a round of compare-and-set uses a majority of the coordinator's data centre",
        FarRounds: "a node outside the home coordinates the rounds of its clients itself",
        LocalWriteNotSent: "a change is delegated to the home without the local write before it",
        DecisionNotStored: "a delegated change is answered before the local replicas have its record",
        ForwardBeforeMayExist: "a write is forwarded before any replica has accepted it",
        AbsentByFarVotes: "a member is declared absent without a majority of its own data centre",
    }
}

/// Bugs in direct reads.
pub mod reads {
    mutants! {
        #[non_exhaustive]
        NotConfirmed: "a node answers from its own copy although the level needs a second replica",
        DifferenceIgnored: "a replica confirms a record that differs from its own",
        ConfirmedUnchecked: "a replica confirms a record although its copy is incomplete or has moved",
    }
}

/// Bugs in scans of many partitions.
pub mod scans {
    mutants! {
        #[non_exhaustive]
        ReadsIncomplete: "a replica returns further partitions of a scan before it has caught up with them",
        MergesOneReplica: "the further partitions of a scan are taken from one replica only",
        FurtherMissesLevel: "a further partition of a scan is returned when one of its replicas has answered",
        KeysAreRecords: "a replica reads the values for a scan that wants only keys",
        CountsIncomplete: "a replica that is catching up counts for a range like any other",
    }
}

/// Bugs in ranges of ordered keyspaces.
pub mod ranges {
    mutants! {
        #[non_exhaustive]
        MergesBeyondPage: "a key is returned although it lies beyond the page of another replica, which may have its tombstone",
        MissesLevel: "a page of a range is returned when one replica of each partition has answered",
        LostInMove: "a range counts only the new replicas of a moving partition, which may not have its keys yet",
    }
}

/// Bugs in the execution of programs, and in what they build on.
pub mod programs {
    mutants! {
        #[non_exhaustive]
        ReplyOfFailedAttempt: "a program replies with the result of its first attempt, even if a later one was committed",
        AbortedScriptWrites: "the writes of a script that hit a limit are kept",
        PublishedBeforeCommit: "the messages of a program count as published when an attempt is proposed",
        MarkIgnoresRounds: "a truncation neither pauses promises, nor asks whether one came before its mark",
        WatchIgnored: "a transaction runs although its watched key has changed",
    }
}

pub mod serial;

pub mod backlog;

pub mod transactions;

/// Bugs in the order that a Redis connection sees.
pub mod redis {
    mutants! {
        #[non_exhaustive]
        ReadsOverlap: "a connection sends a read while its earlier read of the key is not answered",
        MessageNotHeld: "a message goes to another data centre before that has acknowledged the write before it",
        ForwardAckedAlone: "a replica acknowledges a forwarded write before a majority of its data centre has it",
    }
}

/// Bugs of keyspaces that evict.
pub mod cache {
    mutants! {
        #[non_exhaustive]
        DroppedWithoutMark: "a shard makes room by dropping records, without a mark",
        MarkNotLogged: "the mark of an eviction is applied without being logged",
        MarkIsNow: "the mark of an eviction is the present time",
        KeptExpiryNotWritten: "a put that keeps the expiry leaves it under its old version",
    }
}

/// Bugs in the shorter forms of a change.
pub mod changes {
    mutants! {
        #[non_exhaustive]
        BaseIgnored: "a replica accepts a combined proposal although it has something newer than its base",
        MinorityPutIsBase: "a replica accepts a combined proposal that builds on a put which it lacks",
        OwnCopyAcceptsFirst: "a coordinator's replica accepts a combined proposal before another replica has",
        UnappliedIgnored: "a change overlooks the records of its key that wait for the log",
        RecentPromiseIgnored: "puts are not checked against the promises that are not in the store yet",
        PromisesNotInCheckpoint: "a checkpoint leaves out the promises that are not in the store yet",
        OrdinaryKeyPrepared: "a change of a key that also gets puts prepares the ballot of the next one",
        DirectWhileMoving: "the only replica of a partition decides changes alone while the partition moves",
    }
}

/// Bugs in the read with which a change begins.
pub mod digests {
    mutants! {
        #[non_exhaustive]
        DifferingDigestCounts: "a replica counts as a holder of the record that was read although its digest differs",
    }
}

/// Bugs by which a change is applied twice after its chain was purged.
pub mod chains {
    mutants! {
        #[non_exhaustive]
        AttemptAmongPutsMissed: "a coordinator does not recognise the record of its attempt once that has lost its chain",
        OldAttemptMadeAgain: "a coordinator repeats a change although replicas may have purged the chain of its attempt",
        JoinedExpiryStays: "a put counts as made although a round has joined its value with an earlier expiry",
    }
}

/// Bugs that random plans have found once in thousands of seeds, and that a short sequence on one key shows.
pub mod sequences {
    mutants! {
        #[non_exhaustive]
        PurgedAttemptMadeAgain: "a coordinator repeats a change whenever the rounds of the chain lack its attempt",
        HintedExpiryIgnoresPromise: "a hint with an older value passes an open promise although its expiry is newer",
    }
}

/// Bugs in watches.
pub mod watches {
    mutants! {
        #[non_exhaustive]
        CursorIsTimestamp: "a replica reports only versions above those that it has reported, and so misses late writes",
        PurgeKeepsFloor: "a replica vouches for changes although it has purged some of them",
        PullKeepsFloor: "a replica vouches for the changes of a partition from before it moved there",
        FloorLostAtStart: "a restarted replica forgets which changes it has purged",
        UnpublishedPosition: "a position names a checkpoint that is not durable yet",
        DiskIgnored: "a replica accepts a position of its previous disk",
        UnknownNodeFromNow: "a node that the cursor does not name is asked only for future changes",
        NewBucketNotListed: "a replica does not report the keys that it pulled before it held their partition",
        ReporterNotRead: "a reported key is read at a majority that may lack the reporter",
        PositionBeforeEvents: "a position enters the cursor before its events are delivered",
        UnvouchedPositionTaken: "a position enters the cursor although nobody has vouched for one of its partitions",
        EarlierAnswerVouches: "an answer vouches for a partition although it was requested before the doubt arose",
        ReadBeforeAllListed: "a listing reads a key before all nodes have listed its partition",
        ReadNotRepaired: "a record is delivered before a majority has it",
        OverflowIgnored: "a full set of changed keys drops further keys and is still used",
        PositionOfLastPage: "a pass gets the position of its last page instead of its first",
        ExpiryChangeDropped: "a change of only the expiry is not reported",
        ResumptionAwaitsMajority: "a resumed watch asks no replica for further changes until a majority has answered",
        HandoverIgnored: "a watch is reset when all sources of a partition with purges change at once",
        StartIgnored: "a disk that has gone back accepts a position once it has reached that checkpoint again",
    }
}

/// Bugs that show only under load.
pub mod load {
    mutants! {
        #[non_exhaustive]
        BudgetIgnored: "requests start whatever work is in progress",
        StalledDiskTakesWrites: "a node whose disk hangs keeps taking writes",
        QueuedWritesGivenUp: "a write is given up and sent again as a hint while its link still answers earlier ones",
        LateAnswersIgnored: "the answers to writes that were given up do not count as progress of their link",
        LargeForwardBatches: "a batch of forwards is so large that its peer looks silent until it has arrived",
        QueuedPhaseRepeated: "a phase of a round is repeated while its messages still wait in queues",
        RecoveryRoundsFlood: "a replica begins the rounds for thousands of abandoned promises at once",
        ProgramsNotProlonged: "a program whose outcome is open at its deadline gets no more time",
        TurnNeverEnds: "a connection keeps its turn in the start queue for as long as it has requests",
        SerialTakesBudget: "the commands of a busy serial keyspace use up the budget of the other keyspaces",
    }
}

/// Bugs of a runner that keeps only the summary of a record.
pub mod summaries {
    mutants! {
        #[non_exhaustive]
        SummaryServedAsValue: "a command that needs a value gets the record from which it was dropped",
        DroppedHeadLeaksPages: "a head is dropped like any other value, so its pages stay when its key is deleted",
        ReadJudgesExpiry: "a read for a runner judges an expiry by the time at which it ends",
        ScanJudgesExpiry: "a page for a runner judges expiries by the time at which it ends",
    }
}

/// Bugs of a node that is the only member of its cluster.
pub mod alone {
    mutants! {
        #[non_exhaustive]
        CheckpointSyncsLowest: "a checkpoint syncs the log only up to the shard that has applied least",
        JoinWithoutSync: "a node that skips the syncs of atomic writes goes on with that when it gets a peer",
        StoreBeforeJournal: "a runner prefers the record in its own store to the write in its journal",
        OwnStoreIgnoresFlush: "a runner takes a record from its own store although a flush has deleted it",
    }
}

/// Bugs that show only beside a slow node or slow disks.
pub mod slow {
    mutants! {
        #[non_exhaustive]
        WaitsIgnoreDisks: "senders and rounds wait no longer when a majority has slow disks",
        RepairAwaitsSlowDisk: "a read waits for the repair of one replica although another has the record",
        SlowRunnerStays: "the ranking of runners ignores which node is slow",
        VerdictFlaps: "a node is no longer suspected after one fast second",
        LoadPassedRound: "a node whose slowness comes and goes with its clients is avoided again and again",
        OneVoteSuffices: "a node is slow if any peer finds it late",
        BallotsIgnoreDisks: "a change of the topology begins a new ballot while slow disks still save the last one",
    }
}

/// Bugs in the steps by which an ordinary keyspace becomes serial.
pub mod conversion {
    mutants! {
        #[non_exhaustive]
        ConvertedWithoutSeal: "replicas take old writes and hints while their keyspace becomes serial, and afterwards",
        PromiseOutlivesConversion: "an open promise is finished by a round after its keyspace has become serial",
        FirstTopTooLow: "the first journal begins at the time of one clock, and not above all records",
        ConvertedUncompared: "a keyspace becomes serial although its replicas differ",
        GuardOnlyIfConverted: "a request that began the ordinary way goes on in a keyspace that was created as a serial one",
        JournalKeyRunsAsOrdinary: "a program for a serial keyspace runs on the key of the journal in an ordinary one",
    }
}

/// Bugs in purges by a majority, and in the return of the member that was set aside.
pub mod aside {
    mutants! {
        #[non_exhaustive]
        NoFence: "requests that were planned before a member was set aside are still served",
        AsideIsAsked: "a member that does not know that it is set aside answers requests of later epochs",
        PullSurvivesEpoch: "a pull from a member goes on after that was set aside",
        ProofSurvivesEpoch: "a proof without a member leads to a purge after that has returned",
        ReturnsComplete: "a member that was set aside answers reads before it has caught up",
        OneSource: "a returning member pulls from only one replica",
        KeepsPurgedKeys: "an outdated copy keeps the keys that its sources have deleted and purged",
        DeletesUpToSeal: "an outdated copy deletes what a source lacks below its seal, instead of its purge mark",
        SealNotTaken: "a returning member does not take over the seals of its sources",
        MarkNotTaken: "a returning member does not take over the purge marks of its sources",
        AnswersWithAll: "an outdated copy answers a read that asks all replicas",
        PulledOnce: "a returning member does not pull again after it has purged its own deletions",
        PurgedWhileListed: "a pull is complete although a listed deletion was purged before it was read",
        StandInsEndEarly: "purges stop waiting for stand-ins as soon as a keyspace is not sloppy",
        OutdatedCounts: "the status counts a member that is set aside among the replicas that answer",
    }
}

/// Bugs in the verdict on what a cluster can serve.
pub mod status {
    mutants! {
        SerialJudgedByLevels: "the status judges a serial keyspace by the level of each request, and without its journal",
    }
}

/// Bugs in the return of a node with an old disk, a shorter log or an old topology.
pub mod returns {
    mutants! {
        #[non_exhaustive]
        MarksSavedOnlyAtLinkDown: "a node saves how far the logs have got only when it sees a peer go",
        OwnMarkIgnored: "a node trusts a log that ends before its own mark",
        OrdinaryCopyKept: "a node keeps the records that it wrote before it learned that their keyspace is serial",
        TopologySavedBeforeDrop: "the topology is saved before the drop of those records is durable",
        ForkMerged: "an old disk catches up although it has taken writes of a serial keyspace",
        VerifiedBeforeAnswer: "a starting node serves before a peer with an old disk has answered it",
        FlushCrossesFork: "a starting node exchanges the flushes of a serial keyspace before its peers have answered it",
        VoterFromHearsay: "a restored node takes a topology with a further voter from an empty node",
        ExpiryRescuesValue: "a new expiry keeps a value that the other replicas have deleted and purged",
    }
}

/// Bugs by which an old disk counts as a complete copy.
pub mod old_disks {
    mutants! {
        #[non_exhaustive]
        MarkOfOldDiskDropped: "peers forget the mark of a registered disk as soon as its node announces another one",
        MarkOutgrown: "a mark is compared only with the end of the log at the latest start",
        ReplacedDiskTrusted: "a disk that a later topology has replaced serves until that topology is saved",
        OldDiskBackedUp: "an old disk takes snapshots before it has caught up",
        OldValueRead: "a read of all replicas returns a purged value that only an old disk has",
        OldValueScanned: "a scan does the same",
        OldValueInRange: "a range does the same",
        VersionRepeated: "a clock that starts twice at the same ceiling issues the same timestamps",
        ForkUnexplained: "the lineage of a node that keeps newer data does not show which one it has left",
    }
}

/// Bugs of a node that returns with a disk from its days as the only voter.
pub mod only_voter {
    mutants! {
        #[non_exhaustive]
        OnlyVoterTrusted: "the only voter takes a later topology with other voters, and passes on what it has written alone",
        OldLinksUsed: "the only voter exchanges data with a peer before it has seen that peer's report",
        EarlierWritesForgotten: "only the writes since the last start count as taken alone",
    }
}

/// Bugs by which `replace_after` weakens a majority.
pub mod majorities {
    mutants! {
        #[non_exhaustive]
        MajorityGivenUp: "members are given up although they are a majority of some replicas",
        AbsentNotAwaited: "a new disk catches up without a replica that `replace_after` has given up",
    }
}

/// Bugs in the answers of a returning member that has pulled from only one replica.
pub mod one_source {
    mutants! {
        #[non_exhaustive]
        EqualOnlyToPurgeMark: "the member is compared with its source only up to the purge mark",
        OneSourceInAnyKeyspace: "one equal source is enough in a keyspace that is not serial",
    }
}

/// Bugs in the treatment of records whose values are on disk.
pub mod cold {
    mutants! {
        #[non_exhaustive]
        DotFromColdRecord: "a replica issues a dot as if siblings on disk did not exist",
        MergeDropsColdSiblings: "a write replaces the siblings on disk instead of merging with them",
        PurgeSkipsColdSiblings: "a restored disk keeps siblings on disk that the other replicas have deleted and purged",
        ColdValueProposedEmpty: "a round that has left the value out proposes the record again without it",
    }
}

/// Bugs of keyspaces that remove keys by themselves.
pub mod forgetting {
    mutants! {
        #[non_exhaustive]
        NewerWriteEvicted: "an eviction takes a key that was written after the scan had found it",
        OutdatedCopyCounts: "a copy that has missed deletions raises the size from which a runner evicts",
        EvictsInVain: "keys are evicted below the quota although that can't reach the target",
        RepairRenewsExpiry: "a read repair counts the default time to live from its own time",
    }
}

/// Bugs in the erasure of deleted values.
pub mod erasure {
    mutants! {
        #[non_exhaustive]
        HintsNotErased: "an erasure leaves the bytes of delivered hints in their logs",
        LogNotErased: "an erasure leaves the spare segments of the log",
        RunsNotErased: "an erasure rewrites no run",
    }
}
