//! `kvctl watch`: its lines, its cursor file, and how it ends.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use quorate_test_support::binary;
use quorate_test_support::cluster::{Cluster, Spec};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

/// A running `kvctl watch`. It is killed when it is dropped.
struct Watch<'a> {
    cluster: &'a Cluster,
    process: Child,
}

impl<'a> Watch<'a> {
    fn with_output(cluster: &'a Cluster, args: &str, output: impl Into<Stdio>) -> Watch<'a> {
        let mut command = Command::new(binary("kvctl"));
        command
            .current_dir(cluster.folder())
            .args(["--endpoints", &cluster.addr(1), "watch"])
            .args(args.split(' '));
        Watch { cluster, process: command.stdout(output).spawn().expect("it starts") }
    }

    fn start(cluster: &'a Cluster, args: &str) -> Watch<'a> {
        Watch::with_output(cluster, args, File::create(cluster.file("events")).expect("a new file"))
    }

    /// Waits until it has printed `text`, and returns all its output.
    fn until(&self, text: &str) -> String {
        self.cluster.await_that(text, || self.cluster.text("events").contains(text));
        self.cluster.text("events")
    }

    fn exit_code(mut self) -> Option<i32> {
        self.cluster.await_that("the watch ends", || self.process.try_wait().expect("a child").is_some());
        self.process.wait().expect("a child").code()
    }
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

/// It purges nothing, so that cursors stay valid on a slow machine.
fn one_node() -> Cluster {
    Cluster::start(&Spec {
        nodes: 1,
        n: 1,
        more: quorate_test_support::cluster::NO_COMPARISONS,
        ..Spec::default()
    })
}

#[test]
fn each_event_is_one_line_until_ctrl_c_or_a_closed_pipe() {
    let cluster = one_node();
    cluster.run("put a\\xff two\nlines");
    cluster.run("put b other");
    let watch = Watch::start(&cluster, "--prefix a");
    assert!(watch.until("synced\n").starts_with("put\ta\\xff\ttwo\\nlines\n"));
    cluster.run("expire a\\xff 1h");
    watch.until("lines\texpires 2");
    cluster.write(
        "set.jsonl",
        r#"{"key":"a-set","value":{"type":"set","elements":["x"]},"encoding":"collection"}"#,
    );
    cluster.run("import @set.jsonl");
    watch.until(&format!("put\t{}", cluster.run("scan --prefix a-set").stdout));
    cluster.run("del a\\xff");
    assert!(!watch.until("delete\ta\\xff\n").contains("other"));
    kill_process(Pid::from_child(&watch.process), Signal::INT).unwrap();
    assert_eq!(watch.exit_code(), Some(130));

    let mut idle = Watch::with_output(&cluster, "absent", Stdio::piped());
    assert_eq!(
        BufReader::new(idle.process.stdout.take().unwrap()).lines().next().unwrap().unwrap(),
        "synced"
    );
    assert_eq!(idle.exit_code(), Some(0));
}

#[test]
fn a_put_has_all_siblings_and_in_json_the_fields_of_a_scan() {
    let cluster = one_node();
    for line in ["keyspace create carts -n 1 --conflict siblings", "put k old -k carts", "put k new -k carts"]
    {
        cluster.run(line);
    }
    Watch::start(&cluster, "k -k carts").until("put\tk\tnew\tsibling old\n");
    Watch::start(&cluster, "k -k carts --keys-only").until("put\tk\n");
    let lines = Watch::start(&cluster, "k -k carts -o json").until("{\"event\":\"synced\"}\n");
    let put: Value = serde_json::from_str(lines.lines().next().unwrap()).unwrap();
    assert_eq!((&put["event"], &put["siblings"][1]["value"]), (&json!("put"), &json!({ "utf8": "old" })));
    let scanned = cluster.run("scan -k carts -o ndjson").json();
    for field in ["key", "value", "version", "expires_at", "siblings"] {
        assert_eq!(put[field], scanned[field], "{field}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: /dev/full")]
fn a_cursor_file_resumes_in_any_encoding_and_a_wrong_one_is_refused_and_kept() {
    let cluster = one_node();
    let (args, path) = ("--prefix a --from-now --cursor-file cursor", cluster.file("cursor"));
    let watch = Watch::start(&cluster, args);
    cluster.await_that("a cursor is saved", || fs::read_to_string(&path).is_ok_and(|text| text != "reset\n"));
    drop(watch);
    cluster.run("put a missed");
    let saved = cluster.text("cursor");

    let full_disk = File::options().write(true).open("/dev/full").unwrap();
    assert_ne!(Watch::with_output(&cluster, args, full_disk).exit_code(), Some(0));
    assert_eq!(cluster.text("cursor"), saved, "its events were not printed");

    let windows = format!("\u{feff}{}", saved.replace('\n', "\r\n"));
    for bytes in [windows.encode_utf16().flat_map(u16::to_le_bytes).collect(), windows.into_bytes()] {
        fs::write(&path, bytes).unwrap();
        assert!(Watch::start(&cluster, args).until("synced\n").starts_with("put\ta\tmissed\n"));
    }
    cluster.write("cursor", "reset\n");
    assert!(Watch::start(&cluster, args).until("missed\n").starts_with("reset\t"));

    for (text, file, code, message) in [
        ("\n", "@cursor", 2, "is empty"),
        (&saved[..saved.len() - 4], "@cursor", 2, "is damaged"),
        ("name = 1", "@cursor", 2, "is damaged"),
        (&saved, "@cursor", 2, "another keyspace, key or prefix"),
        ("", "@data", 2, "not a regular file"),
        ("", "@cursor/below", 11, "can't read"),
        // The name of its temporary file is too long, which stops root too.
        ("", &format!("@{}", "n".repeat(255)), 11, "can't write"),
    ] {
        cluster.write("cursor", text);
        let ran = cluster.attempt(&format!("watch a --cursor-file {file}"));
        assert!(
            ran.code == code && ran.stderr.contains(message) && ran.stdout.is_empty(),
            "{message}: {ran:?}"
        );
        assert_eq!(cluster.text("cursor"), text);
    }
}
