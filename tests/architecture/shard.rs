//! A shard only dispatches between parts that own their state (ARCHITECTURE.md, "The parts of a shard").

use crate::imports::{imports, modules};

/// The modules of `node` that have a part, from the bottom up, each with its type. All other modules are below them.
const PARTS: &[(&str, &str)] = &[
    ("report", "Report"),
    ("topology", "ShardTopology"),
    ("peers", "Peers"),
    ("clock", "Clock"),
    ("context", "Context"),
    ("replica", "LocalReplica"),
    ("loading", "Deferred"),
    ("background", "Jobs"),
    ("forwards", "Forwards"),
    ("undelete", "Undelete"),
    ("requests", "Requests"),
    ("watches", "Watches"),
    ("serial", "Serial"),
    ("cluster", "Cluster"),
    ("status", "ShardStatus"),
    ("shard", "Shard"),
];
/// The parts of `LocalReplica` and of `Requests`.
const INNER_PARTS: &[(&str, &str)] = &[
    ("replica/backlog", "Backlog"),
    ("replica/damage", "Damage"),
    ("replica/dots", "Dots"),
    ("replica/incoming", "Incoming"),
    ("replica/log_queue", "LogQueue"),
    ("replica/memory", "Memory"),
    ("replica/reads", "Reads"),
    ("replica/seals", "Seals"),
    ("replica/truncation", "Marks"),
    ("replica/voting", "Votes"),
    ("requests/direct_reads", "DirectReads"),
    ("requests/read_first", "ReadingFirst"),
    ("requests/sessions", "Sessions"),
    ("requests/siblings", "SiblingWrites"),
    ("requests/stamping", "Stamps"),
];
/// These group other values, so their fields are not private.
const GROUPS: &[&str] = &["Context", "Jobs", "LocalReplica", "ShardStatus"];

/// The module of each line that contains `text`, unless that line plants a bug.
fn places_of(text: &str) -> Vec<String> {
    let count =
        |code: &str| code.lines().filter(|line| line.contains(text) && !line.contains("mutant!")).count();
    modules("node").into_iter().flat_map(|(module, code)| vec![module; count(&code)]).collect()
}

#[test]
fn the_shard_is_implemented_in_four_files() {
    assert_eq!(places_of("impl Shard {"), ["shard", "shard/access", "shard/dispatch", "shard/peer_messages"]);
}

#[test]
fn the_replica_is_implemented_in_three_files_and_its_parts_do_not_see_it() {
    let mut places = places_of("LocalReplica");
    places.retain(|module| module.starts_with("replica"));
    places.dedup();
    assert_eq!(places, ["replica", "replica/peer_requests", "replica/writes"]);
    assert_eq!(places_of("impl LocalReplica {"), places);
}

#[test]
fn only_the_replica_reaches_into_its_storage() {
    for field in ["pub(super) store: Store,", "pub(super) log: LogQueue,"] {
        assert_eq!(places_of(field), ["replica/storage"]);
    }
}

#[test]
fn a_part_imports_only_parts_below_it_and_no_job_imports_another() {
    let height = |module: &str| PARTS.iter().position(|(part, _)| *part == module);
    for (from, to) in imports(&modules("node")) {
        assert!(height(&from) >= height(&to), "{from} imports {to}: return a value or emit an `Outcome`");
        assert!(
            !matches!(from.rsplit_once('/'), Some(("background", _))),
            "{from} imports {to}: report a `JobResult`"
        );
    }
}

#[test]
fn the_fields_of_parts_and_jobs_are_private() {
    let modules = modules("node");
    let jobs = modules.iter().filter_map(|(module, code)| {
        Some((module.as_str(), code.split_once("impl Job for ")?.1.split_once(' ')?.0))
    });
    let jobs: Vec<_> = jobs.collect();
    assert!(!jobs.is_empty());
    for (module, name) in
        PARTS.iter().chain(INNER_PARTS).chain(&jobs).filter(|(_, name)| !GROUPS.contains(name))
    {
        let (_, rest) = modules[*module].split_once(&format!("struct {name} {{")).unwrap();
        let (fields, _) = rest.split_once('}').unwrap();
        assert!(!fields.contains("pub ") && !fields.contains("pub("), "{name} exposes a field:{fields}");
    }
}

#[test]
fn a_durable_record_enters_the_store_in_one_place() {
    assert_eq!([places_of("store.try_apply("), places_of("store.apply(")].concat(), ["replica"]);
}

#[test]
fn only_repair_operators_requests_the_interpreter_and_the_lent_store_use_trait_objects() {
    let mut places = places_of("dyn ");
    places.dedup();
    assert_eq!(
        places,
        [
            "background/repair",
            "cluster/admin/capacity",
            "requests",
            "serial/hosted",
            "serial/lent_store",
            "shard"
        ]
    );
}

#[test]
fn one_module_knows_the_numbers_of_protocols() {
    let mut places = places_of("PROTOCOL_");
    places.dedup();
    assert_eq!(places, ["peers/protocol"], "ask for a `Feature`");
}
