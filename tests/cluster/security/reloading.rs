//! TLS is turned on and off, and certificates and the CA change, while clients read and write.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use quorate_test_support::binary;
use quorate_test_support::cluster::Cluster;
use quorate_test_support::connection::{Connection, Tls};
use serde_json::Value;

use super::{NATIVE, REDIS, TLS, secured};

/// Of four nodes with one shard, counted at both ends.
const LINKS: u64 = 24;

/// `kvctl bench --history`, until [`Load::finish`].
struct Load {
    bench: Child,
    history: String,
}

impl Load {
    /// Returns when it has sent requests. `ca` is a file in the cluster's folder.
    fn start(cluster: &Cluster, name: &str, ca: Option<&str>) -> Load {
        let history = format!("{name}.jsonl");
        let bench = Command::new(binary("kvctl"))
            .current_dir(cluster.folder())
            .args(["--endpoints", &cluster.at(NATIVE), "--timeout", "20s", "-o", "json"])
            .args(ca.into_iter().flat_map(|ca| ["--ca", ca]))
            .args(
                "bench --preset a --rate 200 --keys 50 --connections 4 --in-flight 2 --duration 10m --events"
                    .split(' '),
            )
            .args(["--history", &history])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("kvctl starts");
        cluster.await_that("the bench has begun", || cluster.text(&history).contains("invoke"));
        Load { bench, history }
    }

    /// No request has failed, and the checker finds nothing.
    fn finish(mut self, cluster: &Cluster) {
        drop(self.bench.stdin.take());
        let summary: Value = serde_json::from_reader(self.bench.stdout.take().expect("piped")).expect("JSON");
        assert!(self.bench.wait().expect("reaped").success() && summary["failed"] == 0, "{summary}");
        cluster.run(&format!("check @{}", self.history));
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        let _ = self.bench.kill().and_then(|()| self.bench.wait());
    }
}

/// Of a counter, over all nodes.
fn sum(cluster: &Cluster, name: &str) -> Option<u64> {
    (1..=4).map(|k| cluster.counter(k, name)).sum()
}

fn set_mode(cluster: &Cluster, from: &str, to: &str) {
    cluster.edit_config(|text| text.replace(&format!("mode = \"{from}\""), &format!("mode = \"{to}\"")));
    (1..=4).for_each(|k| cluster.reload(k));
}

fn await_links(cluster: &Cluster, kind: &str) {
    cluster.await_that(&format!("all links are {kind}"), || {
        sum(cluster, &format!("links_{kind}")) == Some(LINKS)
            && sum(cluster, "links_plain")
                .zip(sum(cluster, "links_tls"))
                .is_some_and(|(plain, tls)| plain + tls == LINKS)
    });
}

/// Waits until all nodes have reloaded the files that `change` writes, and have dialled all their links again.
fn await_renewal(cluster: &Cluster, change: impl FnOnce()) {
    let before = sum(cluster, "links_dialled").expect("all answer");
    change();
    cluster.await_that("all links are new", || sum(cluster, "links_dialled") >= Some(before + LINKS / 2));
    await_links(cluster, "tls");
}

fn assert_no_peer_was_down(cluster: &Cluster, before: Option<u64>) {
    assert_eq!(sum(cluster, "peers_down"), before);
}

#[test]
#[ignore = "very long: run by .ci/nightly"]
fn four_nodes_turn_tls_on_and_off_without_a_failed_request() {
    let mut cluster = secured(4, "[tls]\nmode = \"off\"\n");
    cluster.start_all();
    let down = sum(&cluster, "peers_down");
    let plain = Load::start(&cluster, "before", None);
    let mut forgotten = Connection::to(&cluster.at(REDIS), None);
    assert_eq!(forgotten.redis("PING").expect("a reply"), "+PONG");

    set_mode(&cluster, "off", "optional");
    await_links(&cluster, "tls");
    let encrypted = Load::start(&cluster, "encrypted", Some("certs/ca.crt"));
    plain.finish(&cluster);
    assert!(cluster.run("status").stdout.contains("TLS   24 of 24 links"));
    set_mode(&cluster, "optional", "required");
    assert_eq!(forgotten.rest(), b"", "a client without TLS is closed");
    assert_eq!(cluster.attempt(&format!("--endpoints {} status", cluster.at(NATIVE))).code, 3);

    set_mode(&cluster, "required", "optional");
    let plain = Load::start(&cluster, "after", None);
    encrypted.finish(&cluster);
    set_mode(&cluster, "optional", "off");
    await_links(&cluster, "plain");
    plain.finish(&cluster);
    assert_no_peer_was_down(&cluster, down);
}

#[all_tests::only("long")]
#[test]
fn short_certificates_a_broken_file_and_another_ca_fail_no_request() {
    let mut cluster = secured(4, &format!("{TLS}[security]\nreload_interval = \"200ms\"\n"));
    cluster.run("cert init --dir @new");
    let (old_ca, new_ca) = (cluster.text("certs/ca.crt"), cluster.text("new/ca.crt"));
    cluster.write("both.crt", &format!("{old_ca}{new_ca}"));
    cluster.credentials =
        quorate_client::Credentials::default().with_ca(cluster.file("both.crt")).expect("two CAs");
    cluster.start_all();
    let (down, load) = (sum(&cluster, "peers_down"), Load::start(&cluster, "load", Some("both.crt")));
    let mut old_client =
        Connection::to(&cluster.at(NATIVE), Some(&Tls::of(&cluster, Some("certs/client.admin.crt"))));
    assert_eq!(old_client.hello(quorate_wire::Role::Client {}, None).expect("an answer"), "welcome");

    for _ in 0..3 {
        let renewed = Instant::now();
        await_renewal(&cluster, || drop(cluster.run("cert renew --valid-for 20s")));
        assert!(cluster.run("status").stdout.contains("WARN  the certificate of n1 expires in"));
        cluster.await_that("half of their time is over", || renewed.elapsed() >= Duration::from_secs(10));
    }
    await_renewal(&cluster, || drop(cluster.run("cert renew")));

    let good = cluster.text("certs/n1.crt");
    for (broken, why) in [
        (&good[..300], "it is cut off or damaged"),
        (&cluster.text("certs/n2.crt"), "does not belong to the key"),
    ] {
        cluster.write("certs/n1.crt", broken);
        cluster.await_log(1, why);
        assert!(cluster.run("status").stdout.contains("WARN  n1 can't reload"));
    }
    cluster.write("certs/n1.crt", &good);
    cluster.await_that("n1 has reloaded", || cluster.counter(1, "reload_failing") == Some(0));
    assert_eq!(cluster.counter(1, "reloads_failed"), Some(2));

    let reloads = sum(&cluster, "reloads").expect("all answer");
    cluster.write("certs/ca.crt", &cluster.text("both.crt"));
    cluster.await_that("all trust both", || sum(&cluster, "reloads") == Some(reloads + 4));
    await_renewal(&cluster, || {
        for file in (1..=4).flat_map(|k| [format!("n{k}.key"), format!("n{k}.crt")]) {
            cluster.write(&format!("certs/{file}"), &cluster.text(&format!("new/{file}")));
        }
    });
    cluster.write("certs/ca.crt", &new_ca);
    assert_eq!(old_client.rest(), b"", "a client of the old CA is closed");
    cluster.await_that("all trust the new one only", || {
        (1..=4).all(|k| {
            let tls = Tls { cert: Some(cluster.file("certs/client.admin.crt")), ..Tls::of(&cluster, None) };
            Connection::to(&cluster.addr(k), Some(&tls)).hello(quorate_wire::Role::Client {}, None).is_err()
        })
    });
    await_links(&cluster, "tls");
    load.finish(&cluster);
    assert_no_peer_was_down(&cluster, down);
}

#[test]
fn a_password_from_a_pipe_is_read_once_and_a_failed_sighup_shows_until_the_next() {
    let mut cluster = secured(
        1,
        &format!("{TLS}[resp]\npassword_file = \"pipe\"\n[security]\nreload_interval = \"100ms\"\n"),
    );
    let pipe = cluster.file("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().expect("mkfifo runs").success());
    std::thread::spawn(move || std::fs::write(pipe, "s3cret"));
    cluster.credentials = cluster.credentials.clone().with_password("s3cret");
    cluster.start_all();
    let config = cluster.text("cluster.toml");
    cluster.write("cluster.toml", "[tls");
    cluster.reload(1);
    cluster.write("cluster.toml", &config);
    cluster.run("cert renew");
    cluster.await_log(1, "a file has changed");
    assert_eq!(cluster.counter(1, "reload_failing"), Some(1));
    cluster.reload(1);
    assert_eq!(cluster.counter(1, "reload_failing"), Some(0));
    let mut redis = Connection::to(&cluster.at(REDIS), Some(&Tls::of(&cluster, None)));
    assert_eq!(redis.redis("AUTH s3cret").expect("a reply"), "+OK");
    assert_eq!(cluster.terminate(1), Some(0));
}
