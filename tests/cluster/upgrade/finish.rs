//! The way back stays open until the operator finishes the upgrade.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate_test_support::cluster::{Cluster, Launch, PATIENCE, Spec};
use quorate_test_support::connection::Connection;
use quorate_test_support::pattern::matches;
use quorate_wire::{Hello, Role, StorageFailureKind, StorageReply, StorageRequest};

use super::{Load, NODES, assert_nothing_was_lost, released};

const PROTOCOL_MAX: &str = "KV__CLUSTER__PROTOCOL_MAX";
const NOTIFY: &str = "CONFIG SET notify-keyspace-events KEA";

/// Nodes with a Redis listener each, which were all started in this way.
fn start(spec: &Spec, launch: &Launch) -> Cluster {
    let mut cluster = Cluster::prepare(spec);
    for k in 1..=spec.nodes {
        let id = format!("id = \"n{k}\"\n");
        cluster.edit_config(|text| {
            text.replace(&id, &format!("{id}resp_addr = \"{}\"\n", cluster.listener(k, 7379)))
        });
        *cluster.launch(k) = launch.clone();
    }
    cluster.start_all();
    cluster.await_members(&(1..=spec.nodes).collect::<Vec<_>>());
    cluster
}

fn offering(protocol: &str) -> Launch {
    Launch { environment: vec![(PROTOCOL_MAX.into(), protocol.into())], ..Launch::default() }
}

/// Each node speaks `protocol` until its next start.
fn founded_with(protocol: &str, nodes: usize) -> Cluster {
    let mut cluster = start(&Spec { nodes, n: nodes, shards: 2, ..Spec::default() }, &offering(protocol));
    (1..=nodes).for_each(|k| *cluster.launch(k) = Launch::default());
    cluster
}

fn restart_all(cluster: &mut Cluster) {
    cluster.kill_all();
    cluster.start_all();
}

/// The first line of the reply to `command` in `keyspace`.
fn redis(addr: &str, keyspace: &str, command: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(addr)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(format!("SELECT {keyspace}\r\n{command}\r\n").as_bytes())?;
    let lines: Vec<_> = BufReader::new(stream).lines().take(2).collect::<Result<_, _>>()?;
    match &lines[..] {
        [selected, reply] if selected == "+OK" => Ok(reply.clone()),
        _ => Err(io::Error::other(format!("{lines:?}"))),
    }
}

fn await_output(cluster: &Cluster, line: &str, pattern: &str) {
    cluster.await_that(pattern, || {
        let ran = cluster.attempt(line);
        matches(&(ran.stdout + &ran.stderr), &format!("…{pattern}…"))
    });
}

fn await_floor(cluster: &Cluster, floor: u64) {
    for k in cluster.running() {
        cluster.await_eq(|| cluster.counter(k, "protocol_floor"), &Some(floor));
    }
}

fn manifest_version(cluster: &Cluster, k: usize) -> u8 {
    std::fs::read(cluster.data_dir(k).join("MANIFEST")).expect("read")[8]
}

#[test]
fn new_formats_wait_for_the_finish_which_needs_every_member_upgraded_but_not_running() {
    let mut cluster = founded_with("7", 3);
    cluster.run("incr visits");
    cluster.kill_all();
    cluster.spawn_together(&[1, 2]);
    await_output(&cluster, "upgrade", "n3…down…0.4.0…can go back to their previous release…large requests");
    await_output(&cluster, "upgrade finish --yes", "start or upgrade n3");
    cluster.start_all();
    await_output(&cluster, "upgrade finish", "add --yes");
    cluster.run("incr visits");
    assert_eq!(cluster.terminate(3), Some(0));
    assert_eq!(manifest_version(&cluster, 3), 2);
    cluster.run("upgrade finish --yes");
    cluster.start_all();
    for k in 1..=3 {
        cluster.await_log(k, "the upgrade is finished");
        cluster.await_eq(|| manifest_version(&cluster, k), &3);
    }
    await_output(&cluster, "upgrade finish", "the upgrade is finished, so nodes must run 0.8.0 or later");
}

#[test]
fn a_founder_of_protocol_10_keeps_the_floor_at_9_and_the_finish_waits_for_it() {
    let mut cluster = Cluster::prepare(&Spec { nodes: 3, shards: 2, ..Spec::default() });
    *cluster.launch(3) = offering("10");
    cluster.start_all();
    await_floor(&cluster, 9);
    cluster.kill_all();
    // These times belong to the founding and to an earlier upgrade.
    std::fs::write(cluster.data_dir(1).join("floor"), "empty 1000\n").unwrap();
    std::fs::write(cluster.data_dir(2).join("upgrade"), "9 1000\n").unwrap();
    cluster.spawn_together(&[1, 2]);
    await_output(
        &cluster,
        "upgrade",
        "n3…down…0.7.0…go back to 0.6.0…finish`: eviction of values with siblings",
    );
    await_output(&cluster, "upgrade finish --yes", "start or upgrade n3");
    assert!(!cluster.attempt("status").stdout.contains("the upgrade began"));
    assert!(cluster.text("data/n2/upgrade").starts_with("11 "));
    std::fs::write(cluster.data_dir(3).join("upgrade"), "11 1000\n").unwrap();
    cluster.start_all();
    await_output(&cluster, "status", "WARN  the upgrade began");
    cluster.await_that("the upgrade is finished", || cluster.attempt("upgrade finish --yes").code == 0);
    await_floor(&cluster, 11);
}

#[test]
fn a_single_node_that_offers_protocol_10_has_quotas_and_can_go_back() {
    let cluster = founded_with("10", 1);
    await_floor(&cluster, 9);
    cluster.run("keyspace create jobs --keys-max 100");
    for options in ["--default-ttl 1h", "--serial --keys-max 100 --evict all"] {
        let refused = cluster.attempt(&format!("keyspace create other {options}"));
        assert!(refused.code != 0 && refused.stderr.contains("upgrade"), "{refused:?}");
    }
}

#[test]
fn a_new_cluster_refuses_an_empty_older_node_by_name_and_a_joining_node_gets_the_floor() {
    let mut cluster = founded_with("11", 3);
    cluster.destroy(3);
    cluster.set_variable(3, PROTOCOL_MAX, "10");
    cluster.spawn(3);
    await_output(&cluster, "status", "n3 is refused: it runs 0.7.0, and the cluster needs 0.8.0");
    cluster.destroy(3);
    *cluster.launch(3) = Launch { has_no_file: true, ..Launch::default() };
    cluster.set_flags(3, "--join @.1:7381");
    cluster.spawn(3);
    await_floor(&cluster, 11);
    assert!(!cluster.run("status").stdout.contains("upgrade"));
}

#[test]
fn a_cluster_of_protocol_8_keeps_its_floor_on_a_new_disk_and_warns_after_a_week() {
    let mut cluster = founded_with("8", 3);
    await_floor(&cluster, 8);
    cluster.kill_all();
    std::fs::write(cluster.data_dir(1).join("floor"), "0.5.0 1000\r\n").unwrap();
    std::fs::write(cluster.data_dir(2).join("floor"), [0xff; 100]).unwrap();
    std::fs::remove_dir_all(cluster.data_dir(3)).unwrap();
    cluster.start_all();
    await_floor(&cluster, 8);
    await_output(
        &cluster,
        "status",
        "WARN  the upgrade began…NOTE  the upgrade is not finished, so nodes can go back to 0.5.0",
    );
}

#[test]
fn a_client_cannot_raise_the_floor_but_an_operator_can_and_it_never_falls() {
    let mut cluster = founded_with("7", 1);
    cluster.run("keyspace create jobs --serial");
    // This writes the file by which a first start recognises 0.5.0.
    cluster.run("vacuum --now");
    restart_all(&mut cluster);
    let addr = cluster.listener(1, 7379);
    let refused = redis(&addr, "jobs", NOTIFY).unwrap();
    assert!(refused.contains("kvctl upgrade finish"), "{refused}");
    assert!(cluster.run("keyspace create sorted --ordered").stderr.contains("no node can go back"));
    cluster.await_log(1, "the cluster uses the formats of 0.5.0");
    cluster.run("keyspace drop sorted --yes");
    assert_eq!(cluster.terminate(1), Some(0));
    cluster.start_all();
    assert_eq!(redis(&addr, "jobs", NOTIFY).unwrap(), "+OK");
}

#[test]
fn after_the_finish_an_older_kvctl_is_told_to_upgrade_when_it_begins_a_backup() {
    let mut cluster = founded_with("8", 1);
    restart_all(&mut cluster);
    let call = |protocol_max, request: &StorageRequest| {
        let (mut connection, role) = (Connection::to(&cluster.addr(1), None), Role::Storage {});
        let cluster_name = String::new();
        let hello = Hello { protocol_min: 1, protocol_max, cluster: None, cluster_name, dialled: None, role };
        assert_eq!(connection.send_hello(&hello, None).unwrap(), "welcome");
        StorageReply::try_from(connection.call(request).unwrap()).unwrap()
    };
    cluster.run("snapshot create s");
    let read = StorageRequest::Read { name: "s".into(), file: "topology".into(), offset: 0, bytes: 1 };
    assert!(matches!(call(8, &read), StorageReply::Read { .. }));
    cluster.run("upgrade finish --yes");
    await_floor(&cluster, 11);
    let advice = "this kvctl is too old to read the cluster's snapshots; upgrade it to 0.8.0 or later";
    for request in [&StorageRequest::Create { name: None }, &read] {
        for protocol in 8..=10 {
            assert_eq!(
                call(protocol, request),
                StorageReply::Failed(StorageFailureKind::Invalid.because(advice))
            );
        }
    }
    assert!(matches!(call(8, &StorageRequest::List), StorageReply::Snapshots(_)));
    assert!(matches!(call(11, &read), StorageReply::Read { .. }));
}

/// The exit code and the errors of a backup with the `kvctl` that `variable` names.
fn back_up(cluster: &Cluster, variable: &str) -> (Option<i32>, String) {
    let mut kvctl = Command::new(released(variable).program.expect("a path"));
    kvctl.args(["--endpoints", &cluster.addr(1), "backup", "--to"]).arg(cluster.file("backups"));
    let output = kvctl.output().expect("kvctl starts");
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

fn assert_kvctl_is_too_old(cluster: &Cluster, variable: &str) {
    let (code, error) = back_up(cluster, variable);
    assert!(code == Some(2) && error.contains("upgrade it to 0.8.0") && !error.contains("--skip"), "{error}");
}

#[test]
#[ignore = "KVCTL_0_5 must name the `kvctl` of release 0.5.0: .ci/nightly builds one"]
fn the_kvctl_of_0_5_says_that_it_is_too_old() {
    assert_kvctl_is_too_old(&founded_with("11", 3), "KVCTL_0_5");
}

#[test]
#[ignore = "KVCTL_0_6 must name the `kvctl` of release 0.6.0: .ci/nightly builds one"]
fn the_kvctl_of_0_6_backs_up_this_release_until_the_finish() {
    assert_backups_until_the_finish("KVCTL_0_6");
}

#[test]
#[ignore = "KVCTL_0_7 must name the `kvctl` of release 0.7.0: .ci/nightly builds one"]
fn the_kvctl_of_0_7_backs_up_this_release_until_the_finish() {
    assert_backups_until_the_finish("KVCTL_0_7");
}

fn assert_backups_until_the_finish(variable: &str) {
    let spec =
        Spec { nodes: 3, shards: 2, more: "[limits]\nrequest_deadline = \"30s\"\n", ..Spec::default() };
    let mut cluster = start(&spec, &offering("10"));
    restart_all(&mut cluster);
    let addr = cluster.listener(1, 7379);
    for [name, flags, write, _] in KINDS {
        cluster.run(&format!("keyspace create {name} {flags} --wait"));
        cluster.await_that(name, || redis(&addr, name, write).is_ok_and(|reply| !reply.starts_with('-')));
    }
    cluster.run("keyspace alter jobs --keys-max 100 --wait");
    cluster.run("truncate default --yes");
    let (code, error) = back_up(&cluster, variable);
    assert_eq!(code, Some(0), "{error}");
    cluster.run("upgrade finish --yes");
    await_floor(&cluster, 11);
    assert_kvctl_is_too_old(&cluster, variable);

    cluster.kill_all();
    let copy = start(&spec, &Launch::default());
    copy.run(&format!("restore --from {} --into test --timeout 1m", cluster.file("backups").display()));
    for [name, _, _, read] in KINDS {
        assert_eq!(redis(&copy.listener(1, 7379), name, read).expect("a reply"), ":1", "{read} in {name}");
    }
}

/// Keyspaces, each with its flags, a write of the number `#`, and a read that answers 1 after it. The last two need 0.5.0.
const KINDS: [[&str; 4]; 8] = [
    ["counters", "-n 3", "INCR #", "EXISTS #"],
    ["sets", "-n 3", "SADD set #", "SISMEMBER set #"],
    ["carts", "--conflict siblings", "SET # v", "EXISTS #"],
    ["sloppy", "--sloppy", "SET # v", "EXISTS #"],
    ["cache", "--cache-bytes-max 64MiB", "SET # v", "EXISTS #"],
    [
        "jobs",
        "--serial",
        "HSET tree # a-value-that-soon-makes-this-hash-larger-than-one-page",
        "HEXISTS tree #",
    ],
    ["sorted", "--ordered", "SET # v", "EXISTS #"],
    ["events", "--serial --notify-keyspace-events KEA", "SET # v EX 3600", "EXISTS #"],
];

#[test]
#[ignore = "REPLICA_0_4 must name the `replica` of release 0.4.0: .ci/nightly builds one"]
fn release_0_4_is_upgraded_goes_back_and_is_upgraded_for_good_under_load() {
    let old = released("REPLICA_0_4");
    assert_no_way_back(up_back_and_up(&old, &KINDS[..6]), old);
}

#[test]
#[ignore = "REPLICA_0_5 must name the `replica` of release 0.5.0: .ci/nightly builds one"]
fn release_0_5_is_upgraded_goes_back_and_is_upgraded_for_good_under_load() {
    let old = released("REPLICA_0_5");
    assert_no_way_back(up_back_and_up(&old, &KINDS), old);
}

#[test]
#[ignore = "REPLICA_0_6 must name the `replica` of release 0.6.0: .ci/nightly builds one"]
fn release_0_6_is_upgraded_goes_back_and_is_upgraded_for_good_under_load() {
    let old = released("REPLICA_0_6");
    assert_no_way_back(up_back_and_up(&old, &KINDS), old);
}

/// `undelete default` must demand `--at` for this reason, and leave the key `k` absent.
fn assert_undelete_needs_a_time(cluster: &Cluster, why: &str) {
    let refused = cluster.attempt("undelete default");
    assert!(matches(&refused.stderr, &format!("…may not be listed…{why}…`--at …")), "{refused:?}");
    assert_eq!((refused.code, cluster.attempt("get k").code), (2, 1));
}

#[test]
#[ignore = "REPLICA_0_6 must name the `replica` of release 0.6.0: .ci/nightly builds one"]
fn a_flush_that_release_0_6_has_not_announced_is_not_passed_over() {
    let mut cluster =
        start(&Spec { nodes: 3, keyspace: "serial = true", ..Spec::default() }, &released("REPLICA_0_6"));
    let upgrade = |cluster: &mut Cluster, k| {
        *cluster.launch(k) = Launch::default();
        cluster.kill(k);
        cluster.spawn(k);
        cluster.await_members(&[1, 2, 3]);
    };
    // It does not announce the fourth flush in a minute.
    for command in ["SET k v", "FLUSHDB"].repeat(4) {
        assert!(!redis(&cluster.listener(1, 7379), "0", command).unwrap().starts_with('-'), "{command}");
    }
    (2..=3).for_each(|k| upgrade(&mut cluster, k));
    assert_undelete_needs_a_time(&cluster, "n1 runs 0.6.0");
    upgrade(&mut cluster, 1);
    assert_undelete_needs_a_time(&cluster, "emptied again");
}

#[test]
fn undelete_needs_a_time_if_a_node_of_release_0_6_could_have_flushed_again() {
    let mut cluster = founded_with("9", 3);
    let send = |cluster: &Cluster, command| redis(&cluster.listener(1, 7379), "0", command).unwrap();
    cluster.run("keyspace alter default --serial --yes --timeout 30s");
    assert_eq!([send(&cluster, "SET k v"), send(&cluster, "FLUSHDB")], ["+OK"; 2]);
    cluster.run("undelete default --dry-run");
    cluster.kill(3);
    assert_undelete_needs_a_time(&cluster, "n3 does not answer");
    cluster.spawn(3);
    cluster.await_members(&[1, 2, 3]);
    // The flush of an empty keyspace leaves the same traces as one that was not announced.
    assert_eq!(send(&cluster, "FLUSHDB"), "+OK");
    assert_undelete_needs_a_time(&cluster, "emptied again");
    let listed = cluster.run("undelete -o json").json();
    cluster.run(&format!("undelete default --at {}", listed["deletions"][0]["time"].as_str().unwrap()));
    assert_eq!(cluster.run("get k").stdout, "v\n");
}

#[test]
#[ignore = "REPLICA_0_7 must name the `replica` of release 0.7.0: .ci/nightly builds one"]
fn release_0_7_is_upgraded_goes_back_and_is_upgraded_for_good_under_load() {
    let old = released("REPLICA_0_7");
    assert_no_way_back(up_back_and_up(&old, &KINDS), old);
}

#[test]
#[ignore = "REPLICA_0_7 must name the `replica` of release 0.7.0: .ci/nightly builds one"]
fn release_0_7_founds_a_cluster_with_this_one_and_prevents_the_finish() {
    let mut cluster = Cluster::prepare(&Spec { nodes: 3, shards: 2, ..Spec::default() });
    *cluster.launch(3) = released("REPLICA_0_7");
    cluster.start_all();
    await_floor(&cluster, 9);
    await_output(&cluster, "upgrade finish --yes", "start or upgrade n3");
    await_output(&cluster, "upgrade finish --yes --coordinator n3", "only a running node of this release");
}

#[test]
#[ignore = "REPLICA_0_8 must name the `replica` of release 0.8.0: .ci/nightly builds one"]
fn release_0_8_is_upgraded_goes_back_and_is_upgraded_again_under_load() {
    up_back_and_up(&released("REPLICA_0_8"), &KINDS);
}

/// Adds one more sibling to a key of `carts`, and checks that it still has all `earlier` ones.
fn add_sibling(cluster: &Cluster, earlier: &mut Vec<String>) {
    let value = format!("item-{}", earlier.len());
    cluster.run(&format!("put ann {value} --keyspace carts --timeout 30s"));
    earlier.push(value);
    let cart = cluster.attempt("get ann --keyspace carts --timeout 30s");
    assert!(earlier.iter().all(|value| cart.stdout.contains(value)), "{earlier:?}: {cart:?}");
}

/// Writes through one node after the other until the load is over. Returns the numbers that were acknowledged.
fn write_numbers(
    load: &Load,
    addrs: &[String],
    [name, _, write, _]: [&str; 4],
    count: &AtomicUsize,
) -> Vec<usize> {
    let is_acknowledged = |number: &usize| {
        std::thread::sleep(Duration::from_millis(100));
        let reply = redis(&addrs[number % NODES], name, &write.replace('#', &number.to_string()));
        let is_written = reply.is_ok_and(|reply| !reply.starts_with('-'));
        count.fetch_add(is_written.into(), Ordering::Relaxed);
        is_written
    };
    (0..usize::MAX).take_while(|_| !load.is_over.load(Ordering::Relaxed)).filter(is_acknowledged).collect()
}

fn up_back_and_up(old: &Launch, kinds: &[[&str; 4]]) -> Cluster {
    let mut cluster = start(&Spec { shards: 2, ..Spec::default() }, old);
    for [name, flags, ..] in kinds {
        cluster.run(&format!("keyspace create {name} {flags} --wait"));
    }
    let (load, new) = (&Load { writes_between: 40, ..Load::new(&cluster) }, Launch::default());
    let addrs = &(1..=NODES).map(|k| cluster.listener(k, 7379)).collect::<Vec<_>>();
    let counts: Vec<_> = kinds.iter().map(|_| AtomicUsize::new(0)).collect();
    let await_all_kinds = |cluster: &Cluster| {
        for count in &counts {
            count.store(0, Ordering::Relaxed);
        }
        for ([name, ..], count) in kinds.iter().zip(&counts) {
            cluster
                .await_that(&format!("{name} takes writes"), || count.load(Ordering::Relaxed) >= 2 * NODES);
        }
    };
    let mut siblings = Vec::new();
    let written: Vec<_> = std::thread::scope(|scope| {
        let over = load.start(scope);
        let writers: Vec<_> = kinds
            .iter()
            .zip(&counts)
            .map(|(kind, count)| scope.spawn(move || write_numbers(load, addrs, *kind, count)))
            .collect();
        for launch in [&new, old, &new] {
            await_all_kinds(&cluster);
            add_sibling(&cluster, &mut siblings);
            for k in 1..=NODES {
                load.restart(&mut cluster, k, launch.clone());
                await_all_kinds(&cluster);
            }
        }
        cluster.run("upgrade finish --yes");
        await_floor(&cluster, 11);
        (1..=NODES).for_each(|k| cluster.await_eq(|| manifest_version(&cluster, k), &4));
        add_sibling(&cluster, &mut siblings);
        // This node writes the new formats when it stops, and reads them when it starts.
        load.restart(&mut cluster, NODES, new.clone());
        await_all_kinds(&cluster);
        add_sibling(&cluster, &mut siblings);
        drop(over);
        writers.into_iter().map(|writer| writer.join().expect("no panic")).collect()
    });
    for ([name, _, _, read], numbers) in kinds.iter().zip(written) {
        for number in numbers {
            let read = read.replace('#', &number.to_string());
            assert_eq!(redis(&addrs[0], name, &read).expect("a reply"), ":1", "{read} in {name}");
        }
    }
    assert_nothing_was_lost(&cluster, load);
    cluster
}

fn assert_no_way_back(mut cluster: Cluster, old: Launch) {
    assert_eq!(cluster.terminate(NODES), Some(0));
    *cluster.launch(NODES) = old;
    cluster.assert_refused(NODES, 12, "release");
    std::fs::remove_dir_all(cluster.data_dir(NODES)).expect("removed");
    cluster.spawn(NODES);
    await_output(&cluster, "status", "n4 is refused: it runs 0.");
}
