//! Each regression finds its bug: it must fail with that bug planted, and succeed without it.
//!
//! `cargo test -p quorate-sim --features mutants --test sim convicted`

use quorate_sim::mutants::Mutant;
use quorate_sim::run::run;
use quorate_sim::scenarios::Scenario;

/// A regression, and the planted bug that resembles its original one.
const BUGS: &[(&str, &str)] = &[
    ("clock-back-over-a-restart", "ClockGoesBack"),
    ("dc-add", "EmptySetIsMet"),
    ("dc-add", "LocalOfOldSetOnly"),
    ("cache-evicts", "DroppedWithoutMark"),
    ("cache-evicts", "KeptExpiryNotWritten"),
    ("cache-evicts", "MarkIsNow"),
    ("cache-evicts", "MarkNotLogged"),
    ("dc-add", "LocalOfNewSetOnly"),
    ("dc-add", "EachSkipsNewDatacenter"),
    ("dc-add", "PullFromOwnDatacenter"),
    ("dc-cut", "ForwardedAgain"),
    ("dc-cut", "ForwardCounts"),
    ("dc-empty-disks", "IncompleteAnswersLocally"),
    ("dc-far-counter", "FarRounds"),
    ("dc-far-order", "LocalWriteNotSent"),
    ("dc-far-order", "DecisionNotStored"),
    ("dc-forward-hint", "ForwarderKeepsNoHint"),
    ("dc-hints-full", "DropResetsLag"),
    ("dc-home", "HomeWithoutPull"),
    ("dc-lock", "RoundAtLocalLevel"),
    ("dc-new-disk", "LocalAnswerWithoutPull"),
    ("dc-refused-write", "ForwardBeforeMayExist"),
    ("dc-remove", "ShrinkWithoutPull"),
    ("dc-replace-after", "AbsentByFarVotes"),
    ("dc-slow-hints", "FarHintsRefuseWrites"),
    ("dc-slow-replica", "HedgeGoesFar"),
    ("expiry-races-repair", "ReplicaJudgesExpiry"),
    ("fsync-eio-retry", "wal::RetryAfterSyncError"),
    ("fsync-eio-retry", "FailedLogAcks"),
    ("hint-half-written-at-the-tail", "wal::NoChecksum"),
    ("hint-owner-crashes-before-flush", "HintsNotSynced"),
    ("load-abandoned-rounds", "RecoveryRoundsFlood"),
    ("load-clients-wait", "BudgetIgnored"),
    ("load-counters", "QueuedPhaseRepeated"),
    ("load-far-backlog", "QueuedWritesGivenUp"),
    ("load-far-batch", "LargeForwardBatches"),
    ("load-far-late-answers", "LateAnswersIgnored"),
    ("load-hung-disk", "StalledDiskTakesWrites"),
    ("load-patient-script", "ProgramsNotProlonged"),
    ("monotonic-read-without-its-repair", "RepairNotAwaited"),
    ("ours-duplicated-put", "DuplicateRestamped"),
    ("overload-and-retries", "RetryRestamped"),
    ("redis-far-message", "MessageNotHeld"),
    ("redis-far-message", "ForwardAckedAlone"),
    ("redis-pipeline", "ReadsOverlap"),
    ("ring-add-remove", "FinishWithoutPull"),
    ("riak-dots-counted-anew", "DotsCountedAnew"),
    ("siblings-after-a-purge", "PurgedSiblingsRestored"),
    ("session-at-one", "SessionReadAsIs"),
    ("riak-lost-put-acks", "DuplicateRestamped"),
    ("riak-handoff-merge-order", "OverwrittenUncompared"),
    ("scylla-hints-drained-too-early", "HintsForgottenAtStart"),
    ("scylla-late-write-after-purge", "PurgeUnsealed"),
    ("scylla-partial-replay-counted", "FailedHintIsDelivered"),
    ("scylla-tombstone-gc-needs-all-sources", "TombstonesNotInCheckpoint"),
    ("scylla-tombstone-gc-needs-all-sources", "TombstonesNotReplayed"),
    ("sloppy-then-permanent", "DroppedWithoutHandover"),
    ("truncation-under-changes", "MarkIgnoresRounds"),
    ("voldemort-no-hint-for-delete", "NoHintForDelete"),
    ("voldemort-quota-fail-no-hint", "NoHintForRefused"),
    ("watch-backlog", "PositionBeforeEvents"),
    ("watch-crash-in-checkpoint", "UnpublishedPosition"),
    ("watch-expiry", "ExpiryChangeDropped"),
    ("watch-gap", "UnvouchedPositionTaken"),
    ("watch-late-write", "CursorIsTimestamp"),
    ("watch-move", "NewBucketNotListed"),
    ("watch-new-copies", "HandoverIgnored"),
    ("watch-new-disk", "DiskIgnored"),
    ("watch-one-copy", "UnknownNodeFromNow"),
    ("watch-one-copy", "ReporterNotRead"),
    ("watch-one-copy", "ReadNotRepaired"),
    ("watch-purge", "PurgeKeepsFloor"),
    ("watch-purge", "FloorLostAtStart"),
    ("watch-purge-between-pages", "EarlierAnswerVouches"),
    ("watch-purge-then-move", "PullKeepsFloor"),
    ("watch-refill", "ResumptionAwaitsMajority"),
    ("watch-slow-listing", "ReadBeforeAllListed"),
    ("watch-stuck", "OverflowIgnored"),
    ("watch-volume-snapshots", "StartIgnored"),
    ("watch-writes-in-listing", "PositionOfLastPage"),
];

#[test]
fn each_regression_fails_with_its_planted_bug_and_passes_without() {
    let mut missed = Vec::new();
    for (name, bug) in BUGS {
        let plan = Scenario::named(name).expect("it is shipped").plan().unwrap();
        let mutant =
            Mutant::all().into_iter().find(|mutant| mutant.to_string() == *bug).expect("it is planted");
        assert!(run(&plan).passed(), "{name} ends badly without any bug");
        if mutant.run(&plan).passed() {
            missed.push((name, bug));
        }
    }
    assert!(missed.is_empty(), "not detected: {missed:?}");
}

#[test]
fn each_bug_of_data_centres_watches_and_load_has_a_scenario() {
    for mutant in Mutant::all().into_iter().filter(|mutant| mutant.needs_scenario()) {
        assert!(BUGS.iter().any(|(_, bug)| mutant.to_string() == *bug), "{mutant}");
    }
}
