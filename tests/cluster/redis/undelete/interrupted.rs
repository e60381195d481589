//! Whatever copies pages is killed after each of its transactions in turn. It leaves no page without a key, and can be repeated.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use quorate_test_support::binary;
use quorate_test_support::cluster::Cluster;

use super::super::{Client, start};

/// A transaction can write 48 KiB.
const SMALL_TRANSACTIONS: &str = "[limits]\nrequest_deadline = \"30s\"\nvalue_bytes_max = \"64KiB\"\n";
/// With their lengths. Only the last needs several transactions.
const LISTS: [(&str, usize); 4] = [("a", 30), ("b", 30), ("expiring", 10), ("large", 70)];

fn elements(key: &str, len: usize) -> String {
    (0..len).map(|at| format!("{key}{at:0>999}")).collect::<Vec<_>>().join(" ")
}

/// `db1` was flushed, and its keys are also in the snapshot `s` and in the file `keys.jsonl`. The client has selected the empty `db2`.
fn prepared() -> (Cluster, Client) {
    let cluster = start(1, SMALL_TRANSACTIONS);
    cluster.await_members(&[1]);
    (1..=2).for_each(|k| drop(cluster.run(&format!("keyspace create db{k} --serial --yes"))));
    let mut client = Client::at(&cluster, 1);
    client.check("SELECT 1; SET string v EXAT 4102444800; XADD stream 1-1 a b", "+OK; +OK; 1-1");
    client.check("XGROUP CREATE stream g 0; XREADGROUP GROUP g c STREAMS stream >", "+OK; *[…]");
    for (key, len) in LISTS {
        for some in elements(key, len).split(' ').collect::<Vec<_>>().chunks(10) {
            client.check(&format!("RPUSH {key} {}", some.join(" ")), ":…");
        }
    }
    client.check("EXPIREAT expiring 4102444800", ":1");
    cluster.run("snapshot create s");
    cluster.run("export @keys.jsonl -k db1");
    client.check("FLUSHDB; SELECT 2", "+OK; +OK");
    (cluster, client)
}

/// Runs `kvctl` through a relay that passes on only `allowed` transactions, and kills it at the next. Returns whether there was one.
fn interrupt(cluster: &Cluster, line: &str, allowed: usize) -> bool {
    let (addr, node) = (cluster.at(7400), cluster.addr(1));
    let listener = TcpListener::bind(&addr).expect("the address is reserved");
    let (seen, has_ended) = (AtomicUsize::new(0), AtomicBool::new(false));
    let forward = |mut from: &TcpStream, mut to: &TcpStream| {
        let (mut buffer, mut recent) = ([0; 4096], [0; 5]);
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            for byte in &buffer[..count] {
                recent = [recent[1], recent[2], recent[3], recent[4], *byte];
                seen.fetch_add((recent == *b"MULTI").into(), Ordering::SeqCst);
            }
            if seen.load(Ordering::SeqCst) <= allowed && to.write_all(&buffer[..count]).is_err() {
                break;
            }
        }
        drop(to.shutdown(Shutdown::Both));
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for client in listener.incoming().flatten().take_while(|_| !has_ended.load(Ordering::SeqCst)) {
                let server = TcpStream::connect(&node).expect("the node listens");
                let [mut replies, mut to_client] =
                    [&server, &client].map(|it| it.try_clone().expect("cloned"));
                scope.spawn(move || io::copy(&mut replies, &mut to_client).is_ok());
                scope.spawn(move || forward(&client, &server));
            }
        });
        let mut kvctl = Command::new(binary("kvctl"));
        kvctl.args(line.split(' ')).args(["--endpoints", &addr]).current_dir(cluster.folder());
        let mut kvctl = kvctl.stdout(Stdio::null()).spawn().expect("it starts");
        cluster.await_that("it ends or is stopped", || {
            seen.load(Ordering::SeqCst) > allowed || kvctl.try_wait().expect("a child").is_some()
        });
        drop(kvctl.kill());
        let has_succeeded = kvctl.wait().expect("a child").success();
        has_ended.store(true, Ordering::SeqCst);
        drop(TcpStream::connect(&addr));
        assert_eq!(has_succeeded, seen.load(Ordering::SeqCst) <= allowed, "{line}");
        !has_succeeded
    })
}

/// Deletes the keys that clients can see, and waits until no page is left. The flush then forgets their tombstones.
fn assert_all_pages_have_keys(cluster: &Cluster, client: &mut Client) {
    client.send("KEYS *");
    let keys = client.reply();
    client.check(format!("DEL absent {}", &keys[2..keys.len() - 1]).trim_end(), ":…");
    let records = || Some(cluster.status(1)?.keyspaces.iter().find(|it| it.name == "db2")?.keys);
    // The journal and `due` then exist beside this key. A snapshot waits until the writes of the journal are in their records.
    client.check("XADD last 1-1 a b; EXPIRE last 9999", "1-1; :1");
    cluster.run("snapshot create stored");
    cluster.run("snapshot delete stored");
    cluster.await_eq(records, &Some(3));
    client.check("FLUSHDB", "+OK");
}

fn assert_restored(client: &mut Client, lists: &[(&str, usize)]) {
    for (key, len) in lists {
        client.check(&format!("LRANGE {key} 0 -1"), &format!("*[{}]", elements(key, *len)));
    }
    client.check("GET string; EXPIRETIME string; EXPIRETIME expiring", "v; :4102444800; :4102444800");
    client.check("XPENDING stream g; KEYS kvctl-*", "*[:1 1-1 1-1 …]; *[]");
}

/// `flag` is what a repetition needs.
fn interrupt_at_each_step(line: &str, flag: &str) {
    let (cluster, mut client) = prepared();
    let repeated = line.replace("keys.jsonl", "@keys.jsonl");
    let mut steps = 0;
    while interrupt(&cluster, line, steps) {
        assert_all_pages_have_keys(&cluster, &mut client);

        assert!(interrupt(&cluster, line, steps));
        cluster.run(&format!("{repeated}{flag}"));
        assert_restored(&mut client, &LISTS);
        assert_all_pages_have_keys(&cluster, &mut client);

        // Clients replace two collections, whether these are back yet or not.
        assert!(interrupt(&cluster, line, steps));
        client
            .check(&format!("DEL b large; RPUSH b new; RPUSH large {}", elements("new", 10)), ":…; :1; :10");
        cluster.run(&format!("{repeated} --if-absent"));
        client.check("LRANGE b 0 -1; LLEN large", "*[new]; :10");
        assert_restored(&mut client, &[LISTS[0], LISTS[2]]);
        assert_all_pages_have_keys(&cluster, &mut client);
        steps += 1;
    }
    println!("{steps} transactions");
    assert!(steps >= 4, "only {steps} transactions were seen");
}

#[all_tests::only("long")]
#[test]
fn an_undelete_can_be_interrupted_at_each_step() {
    interrupt_at_each_step("undelete db1 --as db2", "");
}

#[all_tests::only("long")]
#[test]
fn a_restore_can_be_interrupted_at_each_step() {
    interrupt_at_each_step("restore --snapshot s --into test -k db1 --as db2", " --if-absent");
}

#[all_tests::only("long")]
#[test]
fn an_import_can_be_interrupted_at_each_step() {
    interrupt_at_each_step("import keys.jsonl -k db2", "");
}

#[test]
fn a_repeated_undelete_accepts_its_own_keys_but_none_that_a_client_has_changed() {
    let (cluster, mut client) = prepared();
    assert!(interrupt(&cluster, "undelete db1 --as db2", 1));
    cluster.run("undelete db1 --as db2");
    let report = cluster.run("undelete db1 --as db2 -o json").json();
    assert_eq!([&report["keys"], &report["existing"]], [0, 6]);
    assert_restored(&mut client, &LISTS);
    // None of these changes a length.
    let changed = format!("LSET a 5 a{:0>999}; LMOVE large large LEFT RIGHT; PERSIST string", 6);
    client.check(&changed, "+OK; large…; :1");
    let refused = cluster.attempt("undelete db1 --as db2");
    assert!(refused.code == 2 && refused.stderr.contains("newer values of 3 keys"), "{refused:?}");
    assert_all_pages_have_keys(&cluster, &mut client);
}
