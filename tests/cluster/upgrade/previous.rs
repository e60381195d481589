//! This release serves together with the real programs of 0.8.0. `REPLICA_0_8` and `KVCTL_0_8` name them.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate_test_support::cluster::{Cluster, Launch, PATIENCE, Spec};
use quorate_test_support::pattern::matches;

use super::{Load, NODES, assert_nothing_was_lost, released};

/// Nodes with a Redis listener each, which are started as `launch` says for their numbers.
pub(super) fn start(spec: &Spec, launch: impl Fn(usize) -> Launch) -> Cluster {
    let mut cluster = Cluster::prepare(spec);
    for k in 1..=spec.nodes {
        let id = format!("id = \"n{k}\"\n");
        cluster.edit_config(|text| {
            text.replace(&id, &format!("{id}resp_addr = \"{}\"\n", cluster.listener(k, 7379)))
        });
        *cluster.launch(k) = launch(k);
    }
    cluster.spawn_together(&(1..=spec.nodes).collect::<Vec<_>>());
    cluster.await_that("the cluster is founded", || cluster.counter(1, "topology_epoch") >= Some(2));
    cluster
}

/// The first line of the reply to `command` in `keyspace`.
pub(super) fn redis(addr: &str, keyspace: &str, command: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(addr)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(format!("SELECT {keyspace}\r\n{command}\r\n").as_bytes())?;
    let lines: Vec<_> = BufReader::new(stream).lines().take(2).collect::<Result<_, _>>()?;
    match &lines[..] {
        [selected, reply] if selected == "+OK" => Ok(reply.clone()),
        _ => Err(io::Error::other(format!("{lines:?}"))),
    }
}

pub(super) fn await_output(cluster: &Cluster, line: &str, pattern: &str) {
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

/// Keyspaces, each with its flags, a write of the number `#`, and a read that answers 1 after it. With the last two,
/// the nodes of 0.8.0 raise their floor to 8.
pub(super) const KINDS: [[&str; 4]; 8] = [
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

/// Nodes of 0.8.0 that have offered this protocol until the founding, so that their stored floor is that of its release.
fn founded_with(protocol: &str) -> Cluster {
    let old = released("REPLICA_0_8");
    let environment = vec![("KV__CLUSTER__PROTOCOL_MAX".into(), protocol.into())];
    let offering = Launch { environment, ..old.clone() };
    let mut cluster = start(&Spec { shards: 2, ..Spec::default() }, |_| offering.clone());
    cluster.await_members(&[1, 2, 3, 4]);
    cluster.kill_all();
    (1..=NODES).for_each(|k| *cluster.launch(k) = old.clone());
    cluster.start_all();
    cluster
}

#[test]
#[ignore = "needs the programs of release 0.8.0: .ci/nightly builds them"]
fn a_cluster_is_upgraded_goes_back_and_is_upgraded_again_under_load() {
    up_back_and_up(founded_with("11"), &KINDS);
}

#[test]
#[ignore = "needs the programs of release 0.8.0: .ci/nightly builds them"]
fn so_is_one_that_has_not_finished_its_upgrade_from_0_7_0() {
    let cluster = founded_with("10");
    await_floor(&cluster, 9);
    up_back_and_up(cluster, &KINDS);
}

#[test]
#[ignore = "needs the programs of release 0.8.0: .ci/nightly builds them"]
fn so_is_one_that_has_no_floor_and_stores_the_formats_of_0_4_0() {
    let cluster = founded_with("7");
    await_output(&cluster, "upgrade -o json", "\"floor\": 1");
    up_back_and_up(cluster, &KINDS[..6]);
}

#[test]
#[ignore = "needs the programs of release 0.8.0: .ci/nightly builds them"]
fn a_node_of_each_release_joins_through_one_of_the_other_and_gets_the_entries() {
    let old = released("REPLICA_0_8");
    let mut cluster =
        start(
            &Spec { nodes: 3, ..Spec::default() },
            |k| if k == 1 { Launch::default() } else { old.clone() },
        );
    cluster.run("put k v");
    for (seed, program) in [(1, old.program.clone()), (2, None)] {
        let k = cluster.add_node(&format!("--join @.{seed}:7381"));
        cluster.launch(k).program = program;
        cluster.spawn(k);
        cluster.await_members(&(1..=k).collect::<Vec<_>>());
        // Without the entries, a node of 0.8.0 would have no floor. For one of this release, the floor is that of an unfinished upgrade.
        assert_eq!(cluster.counter(k, "upgrade_unfinished_seconds").is_some(), seed == 2);
        assert_eq!(cluster.run(&format!("get k --coordinator n{k}")).stdout, "v\n");
    }
    await_floor(&cluster, 11);
}

#[test]
#[ignore = "needs the programs of release 0.8.0: .ci/nightly builds them"]
fn the_kvctl_of_each_release_works_with_the_nodes_of_the_other() {
    let old_kvctl = released("KVCTL_0_8").program.unwrap();
    for nodes in [Launch::default(), released("REPLICA_0_8")] {
        // After the finish of the upgrade, the older `kvctl` could read no snapshot.
        let mut cluster = start(&Spec { nodes: 3, ..Spec::default() }, |_| released("REPLICA_0_8"));
        cluster.await_members(&[1, 2, 3]);
        cluster.kill_all();
        (1..=3).for_each(|k| *cluster.launch(k) = nodes.clone());
        cluster.start_all();
        let run = |line: &str| {
            if nodes.program.is_some() {
                return cluster.run(line).stdout;
            }
            let mut kvctl = Command::new(&old_kvctl);
            let output =
                kvctl.args(["--endpoints", &cluster.addr(1)]).args(line.split(' ')).output().unwrap();
            assert!(output.status.success(), "{line}: {output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        let backups = cluster.file("backups");
        run("status --wait 1m");
        run("put k v");
        run("keyspace create jobs --serial --keys-max 100 --evict all --wait");
        assert_eq!(run("incr n --keyspace jobs --timeout 30s"), "1\n");
        assert!(run("upgrade").contains(if nodes.program.is_some() {
            "nothing to finish"
        } else {
            "is not finished"
        }));
        run(&format!("backup --to {}", backups.display()));
        run("truncate default --yes");
        run("undelete default --timeout 1m");
        assert_eq!(run("get k"), "v\n");
        assert!(run("scan").contains('k'));
    }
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

fn up_back_and_up(mut cluster: Cluster, kinds: &[[&str; 4]]) {
    let old = &released("REPLICA_0_8");
    for [name, flags, ..] in kinds {
        cluster.run(&format!("keyspace create {name} {flags} --wait"));
    }
    let (load, new) = (&Load::new(&cluster), Launch::default());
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
        await_floor(&cluster, 12);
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
}
