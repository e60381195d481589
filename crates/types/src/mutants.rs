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
/// build, so it stays in step with the code around it.
#[macro_export]
macro_rules! mutant {
    ($name:ident $(if $condition:expr)? => $bug:expr) => {
        if $crate::mutants::planted($crate::mutants::Mutant::$name) $(&& $condition)? {
            $bug;
        }
    };
}

/// Whether this bug is enabled.
#[cfg(not(feature = "mutants"))]
#[inline]
pub const fn planted(_: Mutant) -> bool {
    false
}

#[cfg(feature = "mutants")]
pub use switched::{planted, with};

macro_rules! mutants {
    ($($name:ident: $what:literal,)*) => {
        /// A bug that was planted.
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

#[cfg(feature = "mutants")]
mod switched {
    use std::cell::Cell;

    use super::Mutant;

    thread_local! {
        static PLANTED: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    /// Whether this bug is enabled in this thread.
    pub fn planted(mutant: Mutant) -> bool {
        PLANTED.get() == Some(mutant)
    }

    /// Restores the previous mutant, also after a panic.
    struct Restore(Option<Mutant>);

    impl Drop for Restore {
        fn drop(&mut self) {
            PLANTED.set(self.0);
        }
    }

    /// Calls `body` with only this bug enabled in this thread; none for `None`.
    pub fn with<R>(mutant: Option<Mutant>, body: impl FnOnce() -> R) -> R {
        let _restore = Restore(PLANTED.replace(mutant));
        body()
    }
}
