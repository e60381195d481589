//! `kvctl import` and `kvctl export` with real nodes. The formats themselves are tested in `crates/interchange`.

mod complete;
mod kept;

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::ops::Range;
use std::process::{Command, Stdio};

use quorate_client::Level;
use quorate_interchange::rdb::to_payload;
use quorate_test_support::binary;
use quorate_test_support::cluster::{Cluster, Spec};
use quorate_types::collection::{Element, Kind, encode};
use serde_json::{Value, json};

use crate::transcript::replay;

#[test]
fn every_command_of_the_manual_answers_as_shown() {
    replay("../../docs/import.md");
}

#[all_tests::only("uses redis-server")]
#[test]
fn keys_move_from_redis_and_back_as_the_manual_shows() {
    replay("../../docs/redis/move.md");
}

#[all_tests::only("uses curl")]
#[test]
fn every_listing_imports_to_an_equal_keyspace() {
    replay("transcripts/listings.md");
}

#[all_tests::only("uses redis-server")]
#[test]
fn the_files_of_redis_give_the_keys_of_its_server() {
    replay("transcripts/redis-files.md");
}

fn lines(keys: Range<u32>, value: &str) -> String {
    keys.map(|key| json!({ "key": format!("{key:05}"), "value": value }).to_string() + "\n").collect()
}

#[test]
fn no_record_is_lost_with_a_node_and_the_last_one_of_a_key_wins() {
    let mut cluster = Cluster::start(&Spec { nodes: 3, ..Spec::default() });
    let mut import = Command::new(binary("kvctl"));
    import.args(["import", "-", "--endpoints", &cluster.addr(1)]).current_dir(cluster.folder());
    let mut import = import.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut input = import.stdin.take().unwrap();
    input.write_all(lines(0..600, "old").as_bytes()).unwrap();
    cluster.await_that("it has begun", || matches!(cluster.get(2, "00000", Level::Quorum), Ok(Some(_))));
    // The node that hangs collects requests which it will never answer.
    cluster.signal(1, "STOP");
    input.write_all((lines(600..2000, "new") + &lines(0..600, "new")).as_bytes()).unwrap();
    cluster.await_that("it goes on", || {
        (600..630).any(|key| matches!(cluster.get(2, &format!("{key:05}"), Level::Quorum), Ok(Some(_))))
    });
    cluster.kill(1);
    drop(input);
    let summary = String::from_utf8(import.wait_with_output().unwrap().stdout).unwrap();
    assert_eq!(summary, "2,600 records imported, 600 with the key of an earlier one\n");
    let exported = String::from_utf8(cluster.kvctl_in(&["export", "-"], b"").stdout).unwrap();
    let mut exported: Vec<&str> = exported.split_inclusive('\n').collect();
    exported.sort_unstable();
    assert!(exported.concat() == lines(0..2000, "new"));
}

#[test]
fn a_dry_run_rejects_what_the_real_one_does_and_writes_nothing() {
    let cluster = Cluster::start(&Spec { nodes: 3, ..Spec::default() });
    cluster.put(1, "00000", "kept", Level::All).unwrap();
    let file = lines(0..2, "new")
        + &lines(2..3, &"x".repeat(2 << 20))
        + "{\"key\":\"\",\"value\":1}\n{\"key\":1,\"value\":1,\"expires_at_ms\":1}";
    let rejects = cluster.folder().join("rejects");
    for (flag, imported, value) in [("--dry-run", 2, None), ("--if-absent", 1, Some("new"))] {
        let ran = cluster.kvctl_in(
            &["import", "-", flag, "-o", "json", "--rejects", rejects.to_str().unwrap()],
            file.as_bytes(),
        );
        let counts = json!({ "imported": imported, "existing": 2 - imported, "rejected": 2, "expired": 1, "deleted": 0, "duplicates": 0 });
        assert_eq!(
            (ran.status.code(), &serde_json::from_slice::<Value>(&ran.stdout).unwrap()["records"]),
            (Some(8), &counts)
        );
        assert_eq!(cluster.get(1, "00000", Level::Quorum).unwrap().as_deref(), Some("kept"));
        assert_eq!(cluster.get(1, "00001", Level::Quorum).unwrap().as_deref(), value);
    }
}

#[test]
fn of_two_records_whose_keys_are_equal_only_once_joined_the_later_is_rejected_each_time() {
    let cluster = Cluster::start(&Spec { nodes: 1, n: 1, ..Spec::default() });
    let rejects = cluster.folder().join("rejects");
    // The third is an ordinary duplicate of the first.
    let records = [["user:7", "cart", "1"], ["user", "7:cart", "2"], ["user:7", "cart", "3"]];
    let item = |[pk, sk, v]: [&str; 3]| json!({ "pk": { "S": pk }, "sk": { "S": sk }, "v": { "S": v } });
    let sources = [
        json!({ "Items": records.map(item) }).to_string(),
        json!(records.map(|[pk, sk, v]| json!({ "pk": pk, "sk": sk, "v": v }))).to_string(),
        format!("pk,sk,v\n{}", records.map(|record| record.join(",")).join("\n")),
    ];
    let flags = ["--key", "pk", "--key", "sk", "--value", "v", "--rejects", rejects.to_str().unwrap()];
    for source in sources {
        let ran = cluster.kvctl_in(&[&["import", "-"], &flags[..]].concat(), source.as_bytes());
        assert_eq!(
            (ran.status.code(), &*String::from_utf8_lossy(&ran.stdout)),
            (Some(8), "2 records imported, 1 with the key of an earlier one, 1 rejected\n")
        );
        assert!(
            String::from_utf8_lossy(&ran.stderr).contains(r#"its parts are "user", "7:cart""#),
            "{ran:?}"
        );
        assert_eq!(cluster.get(1, "user:7:cart", Level::One).unwrap().as_deref(), Some("3"));
    }
}

#[test]
fn rejects_are_counted_by_reason_and_no_text_of_the_source_acts_on_the_terminal() {
    let cluster = Cluster::start(&Spec { nodes: 3, ..Spec::default() });
    let rejects = cluster.folder().join("rejects");
    let flags = ["--key", "id", "--expires-at", "end", "--prefix", "p:", "--dry-run", "-o", "json"];
    let args = [&["import", "-", "--rejects", rejects.to_str().unwrap()], &flags[..]].concat();
    let ran = cluster.kvctl_in(&args, "id,end\nनमस्ते,\x1b[2J\u{9b}\nb\x1b,soon\nc,1,2\nd ,\n e,\n".as_bytes());
    let notes = String::from_utf8(ran.stderr).unwrap();
    for expected in [
        "warning: record 5 (key \"p:d \") would be imported, but the key begins or ends with a space",
        "warning: record 6 (key \"p: e\")",
        "error: record 2 (key \"p:नमस्ते\") and 1 more were not imported: its expiry is not a time",
        "\"\\u{1b}[2J\\u{9b}\"\nerror: record 4 (key \"p:c\") was not imported: it has 3 columns",
    ] {
        assert!(notes.contains(expected), "{notes}");
    }
    let answer: Value = serde_json::from_slice(&ran.stdout).unwrap();
    let counts = ["/rejected_by_reason/0/records", "/rejected_by_reason/1/records", "/warnings/0/records"];
    assert_eq!(counts.map(|count| answer.pointer(count).and_then(Value::as_u64)), [2, 1, 2].map(Some));
    assert!(std::fs::read_to_string(rejects).unwrap().contains(r#"{"line":3,"key":"p:b\\x1b","#));
}

/// A Redis cache with 20 strings and 20 sets of 100 KB. It evicts a key for each reply that finds 300 KB of others unsent.
struct Cache {
    /// The commands that its user may not run.
    refused: &'static [&'static str],
    /// How many keys it evicts at `SCAN`, for the writes of an application.
    evicted_by_others: usize,
}

impl Cache {
    /// Serves one client. Returns the number of evicted keys, and the most values that were requested together.
    fn serve(&self, mut stream: &TcpStream) -> (usize, usize) {
        let (mut commands, mut unsent) = (BufReader::new(stream), Vec::new());
        let (mut evicted, mut values_max) = (0, 0);
        while let Some(command) = next_command(&mut commands) {
            evicted += usize::from(unsent.len() > 300_000);
            evicted += if command[0] == "SCAN" { self.evicted_by_others } else { 0 };
            unsent.extend(self.reply(&command, 1_000 + evicted));
            if commands.buffer().is_empty() {
                values_max = values_max.max(unsent.len() / 100_000);
                stream.write_all(&std::mem::take(&mut unsent)).expect("kvctl reads all replies");
            }
        }
        (evicted, values_max)
    }

    fn reply(&self, command: &[String], evicted: usize) -> Vec<u8> {
        let bulk = |bytes: &[u8]| [format!("${}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat();
        let (value, is_set) = (vec![b'v'; 100_000], command.get(1).is_some_and(|key| key.starts_with("set")));
        match command[0].as_str() {
            name if self.refused.contains(&name) => b"-NOPERM\r\n".into(),
            "AUTH" => {
                format!("-ERR unknown command 'AUTH', with args beginning with: '{}'\r\n", command[1]).into()
            }
            "INFO" => bulk(
                format!(
                    "cluster_enabled:1\r\nevicted_keys:{evicted}\r\ncmdstat_rename:calls={evicted},usec=1\r\n"
                )
                .as_bytes(),
            ),
            "SCAN" => {
                let keys = (0..20).flat_map(|key| [format!("string{key}"), format!("set{key}")]);
                [b"*2\r\n$1\r\n0\r\n*40\r\n".into()]
                    .into_iter()
                    .chain(keys.map(|key| bulk(key.as_bytes())))
                    .flatten()
                    .collect()
            }
            "TYPE" => bulk(if is_set { b"set" } else { b"string" }),
            "STRLEN" | "GET" if is_set => b"-WRONGTYPE\r\n".into(),
            "STRLEN" | "MEMORY" => b":100000\r\n".into(),
            "GET" => bulk(&value),
            "DUMP" => {
                let set = encode(Kind::Set, [Element::new(&value)]).expect("it has a member");
                bulk(&to_payload(&set).expect("it was just encoded"))
            }
            "PTTL" => b":-1\r\n".into(),
            _ => b"-ERR unknown command\r\n".into(),
        }
    }
}

fn next_command(commands: &mut BufReader<&TcpStream>) -> Option<Vec<String>> {
    let mut lines = commands.lines().map(Result::unwrap);
    let words: usize = lines.next()?[1..].parse().expect("a command begins with its length");
    (0..words).map(|_| lines.nth(1)).collect()
}

#[test]
fn an_import_makes_a_cache_evict_nothing_and_reports_what_it_evicts_anyway() {
    let cluster = Cluster::start(&Spec { nodes: 3, ..Spec::default() });
    for (refused, evicted_by_others, values_at_once, code, note) in [
        (&[][..], 0, 2, 0, ""),
        (&["STRLEN", "MEMORY"], 0, 1, 0, "values are read one at a time"),
        (&["INFO"], 0, 2, 0, "does not tell whether it has evicted keys"),
        (&[], 3, 2, 8, "error: the source evicted 3 keys meanwhile"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("redis://{}/0", listener.local_addr().unwrap());
        let cache = Cache { refused, evicted_by_others };
        let cache = std::thread::spawn(move || cache.serve(&listener.accept().unwrap().0));
        let ran = cluster.kvctl_in(&["import", &url, "--dry-run"], b"");
        let (summary, notes) =
            (String::from_utf8(ran.stdout).unwrap(), String::from_utf8(ran.stderr).unwrap());
        assert_eq!((ran.status.code(), &*summary), (Some(code), "40 records checked; nothing was written\n"));
        assert!(notes.contains(note) && notes.is_empty() == note.is_empty(), "{notes}");
        assert_eq!(cache.join().unwrap(), (evicted_by_others, values_at_once), "{refused:?}");
    }
}

#[test]
fn an_import_from_a_server_says_what_it_may_lack_and_no_error_has_a_password() {
    let cluster = Cluster::start(&Spec { nodes: 1, n: 1, ..Spec::default() });
    for (login, refused, evicted_by_others, code, note) in [
        ("", &["INFO"][..], 0, 8, "other databases may have keys too"),
        ("", &[], 1, 8, "have moved keys or elements meanwhile"),
        ("", &[], 0, 8, "import from each primary, with /0"),
        (":sesame@", &[], 0, 2, "unknown command"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("redis://{login}{}", listener.local_addr().unwrap());
        let cache = Cache { refused, evicted_by_others };
        let cache = std::thread::spawn(move || cache.serve(&listener.accept().unwrap().0));
        let ran = cluster.kvctl(&["import", &url, "--timeout", "30s"]);
        assert!(ran.code == code && ran.stderr.contains(note) && !ran.stderr.contains("sesame"), "{ran:?}");
        cache.join().unwrap();
    }
    let url = format!("redis://:sesame@{}", cluster.addr(1));
    for words in [&["import", "file", &url][..], &[&url], &["export", &url], &["status", "--endpoints", &url]]
    {
        let ran = cluster.kvctl(&[words, &["-o", "json"]].concat());
        assert!(
            ran.code != 0 && ran.stderr.contains("redis://") && !format!("{ran:?}").contains("sesame"),
            "{ran:?}"
        );
    }
}
