//! Programs: when they are refused, what `WATCH` notices, and their hints. The simulator runs them under faults.

use std::time::Duration;

use quorate_commands::OwnedArgs;
use quorate_store::disk::{DiskRoom, SpaceLevel};
use quorate_types::{Level, Refusal};
use quorate_wire::{
    ExpiryRequest, FailedIn, Failure, Output, Program, RequestBody, ResponseBody, Watch, Writes,
};

use super::harness::{Cluster, Plan, expire_body, keyspace};

pub fn program(line: &str) -> Program {
    let instructions = vec![line.split(' ').collect::<OwnedArgs>().args().to_instruction()];
    Program { instructions, writes: Writes::Usually, ..Program::default() }
}

fn ask(cluster: &mut Cluster, body: RequestBody) -> ResponseBody {
    cluster.call(cluster.replicas("k")[0], body)
}

fn run(cluster: &mut Cluster, program: Program) -> ResponseBody {
    ask(
        cluster,
        RequestBody::Program { keyspace: keyspace(), key: Some("k".into()), program: Box::new(program) },
    )
}

fn rejected(reason: Refusal) -> ResponseBody {
    ResponseBody::Failed(FailedIn::Write, Failure::Refused(reason))
}

#[all_tests::only("long")]
#[test]
fn a_program_whose_ballot_waits_for_the_disk_until_its_deadline_names_the_disk() {
    let mut cluster = Cluster::new(Plan::new(1));
    cluster.run(Duration::from_secs(15));
    let node = cluster.replicas("k")[0];
    cluster.stall_log(node);
    cluster.patience_ms = 700;
    assert_eq!(run(&mut cluster, program("INCR k")), rejected(Refusal::DiskStalled));
}

/// The cases with an expiry are those of redis/redis#9068 and #9194.
#[test]
fn watch_notices_every_change_of_its_key_and_nothing_else() {
    type Event = fn(&mut Cluster);
    let cases: [(&str, Event, bool); 9] = [
        ("GET k", |_| (), false),
        ("SET k v", |cluster| drop(run(cluster, program("SET k w NX"))), false),
        ("SET k v PX 1", |_| (), false),
        ("SET k v PX 500", |cluster| cluster.run(Duration::from_secs(1)), true),
        ("SET k v", |cluster| _ = cluster.put(1, "k", "v", Level::Quorum), true),
        ("SET k v", |cluster| drop(ask(cluster, expire_body("k", ExpiryRequest::TtlMs(9_000)))), true),
        ("SET k v", |cluster| _ = cluster.truncate(0, Level::All), true),
        ("GET k", |_| (), false),
        ("DEL k", |cluster| drop(["SET k v", "DEL k"].map(|line| run(cluster, program(line)))), true),
    ];
    let mut cluster = Cluster::new(Plan::new(1));
    for (case, (before, event, fails)) in cases.into_iter().enumerate() {
        run(&mut cluster, program(before));
        cluster.run(Duration::from_millis(10));
        let watch = Some(Watch::of(&cluster.get(0, "k", Level::Linearizable)));
        event(&mut cluster);
        let ResponseBody::Executed(executed) = run(&mut cluster, Program { watch, ..program("SET k new") })
        else {
            panic!("case {case} was not decided")
        };
        assert_eq!(
            (executed.output == Output::WatchFailed, executed.is_written),
            (fails, !fails),
            "case {case}"
        );
    }
}

#[test]
fn a_change_of_a_large_value_leaves_no_hint() {
    let mut cluster = Cluster::new(Plan::new(1));
    let replicas = cluster.replicas("k");
    cluster.run(Duration::from_secs(1));
    cluster.kill(replicas[1]);
    cluster.run(Duration::from_secs(5));
    for line in ["SETRANGE k 16383 v", "APPEND k v"] {
        assert!(
            matches!(run(&mut cluster, program(line)), ResponseBody::Executed(executed) if executed.is_written)
        );
        cluster.run(Duration::from_secs(1));
        assert_eq!(cluster.hints_for(replicas[0], replicas[1]), 1);
    }
}

fn is_written(body: &ResponseBody) -> Option<bool> {
    if let ResponseBody::Executed(executed) = body { Some(executed.is_written) } else { None }
}

#[test]
fn on_full_disks_a_program_may_read_shrink_or_delete_its_key_and_one_that_grows_it_is_rejected() {
    let mut cluster = Cluster::new(Plan::new(1));
    run(&mut cluster, program("RPUSH k a b"));
    cluster.run(Duration::from_millis(10));
    let mut room = DiskRoom::default();
    room.level = SpaceLevel::Full;
    cluster.configure(|shard| shard.set_disk_room(room));
    let rounds = cluster.all_counters("change_rounds");
    assert_eq!(run(&mut cluster, program("RPUSH k c")), rejected(Refusal::DiskFull));
    assert_eq!(is_written(&run(&mut cluster, program("LLEN k"))), Some(false));
    assert_eq!(cluster.all_counters("change_rounds"), rounds, "neither has written to a log");
    let mut nearly_exhausted = room;
    nearly_exhausted.takes_smaller_values = false;
    cluster.configure(|shard| shard.set_disk_room(nearly_exhausted));
    assert_eq!(run(&mut cluster, program("LPOP k")), rejected(Refusal::DiskFull));
    cluster.configure(|shard| shard.set_disk_room(room));
    for line in ["PEXPIRE k 60000", "LPOP k", "LPOP k"] {
        assert_eq!(is_written(&run(&mut cluster, program(line))), Some(true), "{line}");
    }
    assert_eq!(is_written(&run(&mut cluster, program("LPOP k"))), Some(false));
    assert_eq!(run(&mut cluster, program("RPUSH k c")), rejected(Refusal::DiskFull));
}

#[test]
fn with_full_memory_a_program_may_find_its_key_missing_but_not_create_it() {
    let mut cluster = Cluster::new(Plan::new(1));
    cluster.configure(|shard| {
        let mut limits = shard.store().limits();
        limits.index_bytes_max = 0;
        shard.set_memory_limits(limits);
    });
    cluster.run(Duration::from_secs(1));
    assert_eq!(is_written(&run(&mut cluster, program("LPOP k"))), Some(false));
    assert_eq!(run(&mut cluster, program("RPUSH k a")), rejected(Refusal::MemoryFull));
}
