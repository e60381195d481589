//! Planted bugs, which show that the tests find bugs.
//!
//! The feature `mutants` compiles them in; [`with`] enables one for one thread and one call. Without the feature the
//! compiler removes them.

/// Plants a bug in one statement that a reader can skip: `mutant!(Name [if condition] => what goes wrong)`.
macro_rules! mutant {
    ($name:ident $(if $condition:expr)? => $bug:expr) => {
        if $crate::mutants::planted($crate::mutants::Mutant::$name) $(&& $condition)? {
            $bug;
        }
    };
}
pub(crate) use mutant;

/// Whether this bug is enabled here.
#[cfg(not(feature = "mutants"))]
pub(crate) const fn planted(_: Mutant) -> bool {
    false
}

/// Wraps `body` so that another thread runs it with this thread's bug.
#[cfg(not(feature = "mutants"))]
pub(crate) fn inherit<F>(body: F) -> F {
    body
}

#[cfg(feature = "mutants")]
pub use switched::with;
#[cfg(feature = "mutants")]
pub(crate) use switched::{inherit, planted};

macro_rules! mutants {
    ($($name:ident: $what:literal,)*) => {
        /// A bug that was planted.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutant {
            $(#[doc = $what] $name,)*
        }

        #[cfg(feature = "mutants")]
        impl Mutant {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// What it does wrong, in a line.
            pub fn description(self) -> &'static str {
                match self {
                    $(Self::$name => $what,)*
                }
            }
        }
    };
}

mutants! {
    AckBeforeSync: "a record is acknowledged once written; its sync is left to the next rotation",
    WeakestMember: "a batch is as safe as its weakest member asked for, and acknowledged as its strictest did",
    RetryAfterSyncError: "a sync that failed is retried, and the result trusted",
    SealNotSynced: "the old segment's seal is not synced before the new header is written",
    HeaderNotSynced: "the new segment's header is not synced before frames are written after it",
    NoParentDirSync: "the log's directory is made, and its name never synced",
    NoDirSyncAfterPrepare: "a prepared segment's name is not synced",
    NoDirSyncAfterRetire: "a retired segment's name is not synced",
    TwoRetirementsInOneDirSync: "the directory is synced after every second retirement only",
    RecycledNotBlanked: "the first 4 KiB of a recycled segment are not zeroed",
    BatchInSeveralFrames: "an atomic batch is written as one frame per record",
    MarkTooHigh: "frames say that all before them is durable, whether it is or not",
    MarkNeverWritten: "frames never say that anything is durable",
    NoChecksum: "a frame's checksum is not compared",
    ChecksumNotBoundToOffset: "a frame's checksum is the same at every offset",
    ChecksumNotBoundToEpoch: "a frame's checksum is the same in every reuse of its file",
    ReadErrorIsEnd: "a read error is taken for the end of the log",
    MissingSegmentIsEnd: "a sealed segment without its successor is taken for the end of the log",
    SilentStopInSealedSegment: "replay continues with the next segment at the first bad frame of a sealed one",
    CorruptionIsTornRotation: "a damaged header is taken for a torn rotation, even with frames after it",
    TornRotationIsCorruption: "a torn rotation into a recycled file is taken for corruption",
    Unsettled: "recovery reads before it has synced what it reads",
    NoCopyAtRecovery: "recovery trusts unconfirmed frames, and copies none",
    RecoveredSegmentNotSynced: "the segment that recovery begins gets its name before it is synced",
    NoDirSyncAfterRecovery: "the name of the segment that recovery begins is not synced",
    GoesOnInTheTornSegment: "after a torn tail the log continues in the same segment: offsets and LSNs of lost frames are reused",
    CheckpointIgnoresPins: "a checkpoint recycles pinned segments",
    TailPassesDurable: "a tail delivers what is written but not yet durable",
    BlockNotChecked: "a read by position does not compare the checksum of its block",
    ReadPassesSegmentEnd: "a read by position takes frames after the end of a truncated segment",
    LostLockIgnored: "a log goes on after its lock was removed",
    LinkedFileReused: "a file is reused although a backup has a hard link to it",
    CheckpointNotSynced: "the name of a stored checkpoint is not synced",
    CheckpointNotBoundToSegment: "a stored checkpoint counts for any segment that has its LSN",
    CheckpointPassesSegmentEnd: "a stored checkpoint counts beyond the end of its truncated segment",
    CheckpointConfirmsNothing: "recovery copies checkpointed records out of the segment that the checkpoint names",
}

#[cfg(feature = "mutants")]
mod switched {
    use std::cell::Cell;

    use super::Mutant;

    thread_local! {
        static PLANTED: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    /// Whether this bug is enabled in this thread.
    pub(crate) fn planted(mutant: Mutant) -> bool {
        PLANTED.get() == Some(mutant)
    }

    /// Wraps `body` so that another thread runs it with this thread's bug.
    pub(crate) fn inherit<R>(body: impl FnOnce() -> R) -> impl FnOnce() -> R {
        let mutant = PLANTED.get();
        move || with(mutant, body)
    }

    /// Restores the previous bug, also on a panic.
    struct Restore(Option<Mutant>);

    impl Drop for Restore {
        fn drop(&mut self) {
            PLANTED.set(self.0);
        }
    }

    /// Calls `body` with this bug enabled in this thread, and with no other; none for `None`.
    pub fn with<R>(mutant: Option<Mutant>, body: impl FnOnce() -> R) -> R {
        let _restore = Restore(PLANTED.replace(mutant));
        body()
    }
}
