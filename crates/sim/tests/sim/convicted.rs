//! Each regression finds its bug: it must fail with that bug planted, and succeed without it.
//!
//! `cargo test --profile optimised -p quorate-sim --features mutants --test sim convicted`

use quorate_sim::mutants::Mutant;
use quorate_sim::plan::Plan;
use quorate_sim::run::run;
use quorate_sim::scenarios::Scenario;

/// A regression, and the planted bug that resembles its original one.
const BUGS: &[(&str, &str)] = &[
    ("aside-cut-off", "DeletesUpToSeal"),
    ("aside-cut-off", "ProofSurvivesEpoch"),
    ("aside-dead-member", "AnswersWithAll"),
    ("aside-dead-member", "KeepsPurgedKeys"),
    ("aside-dead-member", "MarkNotTaken"),
    ("aside-dead-member", "OneSource"),
    ("aside-dead-member", "ReturnsComplete"),
    ("aside-late-hint", "SealNotTaken"),
    ("aside-lost-deletion", "PulledOnce"),
    ("aside-old-epoch", "AsideIsAsked"),
    ("aside-old-epoch", "NoFence"),
    ("aside-slow-repair", "PullSurvivesEpoch"),
    ("aside-status", "OutdatedCounts"),
    ("clock-back-over-a-restart", "ClockGoesBack"),
    ("condition-on-a-stale-copy", "DifferingDigestCounts"),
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
    ("transaction-waiting-change", "WaitingChangeBlocksKey"),
    ("delete-retried-on-a-cold-key", "ColdValueProposedEmpty"),
    ("expiry-races-repair", "ReplicaJudgesExpiry"),
    ("fsync-eio-retry", "wal::RetryAfterSyncError"),
    ("fsync-eio-retry", "FailedLogAcks"),
    ("hint-half-written-at-the-tail", "wal::NoChecksum"),
    ("hint-owner-crashes-before-flush", "HintsNotSynced"),
    ("load-clients-wait", "BudgetIgnored"),
    ("load-clients-wait", "TurnNeverEnds"),
    ("load-counters", "QueuedPhaseRepeated"),
    ("load-far-backlog", "QueuedWritesGivenUp"),
    ("load-far-batch", "LargeForwardBatches"),
    ("load-far-late-answers", "LateAnswersIgnored"),
    ("load-hung-disk", "StalledDiskTakesWrites"),
    ("load-many-abandoned-rounds", "RecoveryRoundsFlood"),
    ("load-patient-script", "ProgramsNotProlonged"),
    ("load-serial-neighbour", "SerialTakesBudget"),
    ("monotonic-read-without-its-repair", "RepairNotAwaited"),
    ("ours-duplicated-put", "DuplicateRestamped"),
    ("ours-round-gives-a-put-an-earlier-expiry", "JoinedExpiryStays"),
    ("ours-attempt-loses-its-chain", "AttemptAmongPutsMissed"),
    ("ours-attempt-loses-its-chain", "PurgedAttemptMadeAgain"),
    ("ours-attempt-overwritten-without-its-chain", "OldAttemptMadeAgain"),
    ("ours-old-disk-repeats-a-version", "VersionRepeated"),
    ("ours-old-disk-repeats-a-future-version", "VersionRepeated"),
    ("ours-tombstone-purged-during-a-restore", "PurgedWhileListed"),
    ("overload-and-retries", "RetryRestamped"),
    ("range-move", "LostInMove"),
    ("range-stale-replicas", "MergesBeyondPage"),
    ("range-stale-replicas", "MissesLevel"),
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
    ("sloppy-ends-without-a-stand-in", "StandInsEndEarly"),
    ("sloppy-then-permanent", "DroppedWithoutHandover"),
    ("truncation-under-changes", "MarkIgnoresRounds"),
    ("truncation-without-its-last-replica", "TruncationOneShort"),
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

/// A scenario, and the planted bugs of serial keyspaces that it finds. Its clients are random, so it may need several seeds.
const SERIAL_BUGS: &[(&str, &[&str])] = &[
    ("backlog-all-disks-full", &["FullMajorityRefusesPops"]),
    ("backlog-cut-link", &["RankedByOwnLinks"]),
    ("backlog-due-jobs", &["DiscardedResultUsed"]),
    ("backlog-expired-lock", &["ExpiryNotCommitted"]),
    ("backlog-full-and-dead", &["DeadNodeHasRoom"]),
    ("backlog-idle-workers", &["SecondAnnouncementMissing"]),
    ("backlog-parts", &["RequestBetweenParts", "BackupBetweenParts", "PartKeepsVersion"]),
    ("backlog-parts-crashes", &["UndecidedApplied", "DecidedDiscarded", "AnsweredBeforeDecision"]),
    ("backlog-parts-crashes", &["PartsLeak"]),
    ("backlog-parts-rivals", &["StagedAfterRival", "DecisionNotRecorded", "AllowanceLeaks"]),
    ("backlog-short-timeouts", &["OlderPeekCounts"]),
    ("backlog-stalled-runner", &["WorkingWithoutProgress"]),
    ("backlog-unused-keys", &["ReadAheadFailsRequest"]),
    ("convert-after-a-crash", &["FirstTopTooLow", "ConvertedUncompared"]),
    ("convert-late-hints", &["ConvertedWithoutSeal"]),
    ("convert-open-promise", &["PromiseOutlivesConversion"]),
    ("return-given-up", &["AbsentNotAwaited"]),
    ("return-old-disk", &["MarksSavedOnlyAtLinkDown"]),
    ("return-old-disk-again", &["MarkOfOldDiskDropped", "MarkOutgrown", "ReplacedDiskTrusted"]),
    ("return-old-disk-again", &["OldValueRead", "OldValueScanned", "OldValueInRange"]),
    ("return-old-disk-backup", &["OldDiskBackedUp"]),
    ("split-majority", &["MajorityGivenUp"]),
    ("return-old-majority", &["ForkMerged", "VerifiedBeforeAnswer", "FlushCrossesFork", "ForkUnexplained"]),
    ("return-old-topology", &["OrdinaryCopyKept", "TopologySavedBeforeDrop"]),
    ("return-restore", &["VoterFromHearsay"]),
    ("return-set-aside", &["ExpiryRescuesValue"]),
    ("return-short-log", &["OwnMarkIgnored"]),
    ("undelete", &["SnapshotsNotAwaited"]),
    ("undelete-serial", &["SnapshotBeforePuts"]),
    ("undelete-transaction", &["SnapshotBeforePuts"]),
    ("serial-backups", &["PauseOnlyLocal"]),
    ("serial-batch-twice", &["BatchRunsAgain", "OlderBatchRuns"]),
    ("serial-failure-twice", &["IdleBatchNotRecorded"]),
    (
        "serial-below-a-seal",
        &["PutAsRepair", "RefusedPutNotRewritten", "TakeoverDropsWrites", "PurgeUnsealed"],
    ),
    ("serial-clocks-set-back", &["VersionNotAboveTop"]),
    ("serial-flush", &["FlushIgnored", "MarkBeforeCommit", "SettledEarly", "WriteUnnoticed"]),
    ("serial-flush-without-puts", &["FlushKeepsWrites"]),
    ("ours-snapshot-before-the-flush-is-logged", &["SettledBeforeMark"]),
    ("ours-empty-node-runs-all-commands-on-one-key", &["JournalKeyRunsAsOrdinary"]),
    ("ours-returning-node-writes-past-the-runner", &["GuardOnlyIfConverted"]),
    ("serial-flush", &["OneAckCounts"]),
    ("serial-late-acknowledgement", &["OlderAckCounts"]),
    ("serial-pages", &["PageIdReused", "OverwriteLeaksPages", "ExpiryLeaksPages", "FreeingKeepsHead"]),
    ("serial-pages", &["FreeingDeletesNewValue", "PutBeforeCommit", "PutRestamped", "RoundOnRecord"]),
    ("serial-pages", &["JournalIgnored", "WrongGuessKept", "IdleJournalNotRead", "WakeLost"]),
    (
        "serial-rivals",
        &["CommitUnconditional", "ReadsUnconfirmed", "ErrorsUnconfirmed", "CacheSurvivesConflict"],
    ),
    ("serial-prepared", &["NextPromisedOnlyHere", "NextNotLogged", "NextUsedTwice"]),
    ("serial-common-expiry", &["ReadJudgesExpiry", "ScanJudgesExpiry"]),
    ("serial-rivals", &["ReadFromPrepared"]),
    ("serial-small-cache", &["SummaryServedAsValue", "DroppedHeadLeaksPages"]),
    ("serial-stale-runner", &["KeysReadAtOne"]),
];
/// These need an order of events that a plan can't express, so `alone.rs` and `sequences.rs` find them.
const FOUND_BY_TESTS: &[&str] = &["UnrecordedAnswerTaken", "HintedExpiryIgnoresPromise"];
const SERIAL_SEEDS_MAX: u64 = 30;

fn planted(bug: &str) -> Mutant {
    Mutant::all().into_iter().find(|mutant| mutant.to_string() == bug).expect("it is planted")
}

#[test]
fn each_regression_fails_with_its_planted_bug_and_passes_without() {
    let mut missed = Vec::new();
    for (name, bug) in BUGS {
        let plan = Scenario::named(name).expect("it is shipped").plan().unwrap();
        assert!(run(&plan).passed(), "{name} ends badly without any bug");
        if planted(bug).run(&plan).passed() {
            missed.push((name, bug));
        }
    }
    assert!(missed.is_empty(), "not detected: {missed:?}");
}

#[test]
fn each_bug_of_serial_keyspaces_fails_a_seed_of_its_scenario_that_passes_without() {
    let mut missed = Vec::new();
    for (name, bugs) in SERIAL_BUGS {
        let plan = Scenario::named(name).expect("it is shipped").plan().unwrap();
        for bug in *bugs {
            let seeds = [plan.seed].into_iter().chain(1..=SERIAL_SEEDS_MAX);
            let mut plans = seeds.map(|seed| Plan { seed, ..plan.clone() });
            match plans.find(|plan| !planted(bug).run(plan).passed()) {
                Some(plan) => {
                    assert!(run(&plan).passed(), "{name} fails with seed {} without any bug", plan.seed);
                }
                None => missed.push((name, bug)),
            }
        }
    }
    assert!(missed.is_empty(), "not detected: {missed:?}");
}

#[test]
fn each_bug_that_few_random_plans_can_find_has_a_scenario() {
    let serial = SERIAL_BUGS.iter().flat_map(|(_, bugs)| *bugs);
    let named: Vec<&str> =
        BUGS.iter().map(|(_, bug)| bug).chain(serial).chain(FOUND_BY_TESTS).copied().collect();
    for mutant in Mutant::all().into_iter().filter(|mutant| mutant.needs_scenario()) {
        assert!(named.contains(&mutant.to_string().as_str()), "{mutant}");
    }
}
