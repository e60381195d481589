//! Backups to S3. `.ci/nightly s3` runs these tests against MinIO too, and the ignored ones.

mod large;
mod memory;
mod minio;
mod providers;
mod proxy;

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, mpsc};

use quorate_test_support::binary;
use quorate_test_support::cluster::{Cluster, Ran, Spec};
use quorate_types::Level;

use self::minio::Minio;
use self::proxy::{Fault, KEY, Proxy, Request, SECRET, error, response};
use super::keep::numbers;
use super::{one, words};

const BACKUP: &str = "backup --to s3://backups/db";
const VERIFY: &str = "restore --from s3://backups/db --dry-run";

/// `kvctl`, with no other variables than those for the server at `endpoint`. The words at the start of `line` may set more.
fn kvctl(cluster: &Cluster, endpoint: &str, line: &str) -> Command {
    let (mut command, words) = (Command::new(binary("kvctl")), words(cluster, line));
    let (variables, args) = words.split_at(words.iter().take_while(|word| word.contains('=')).count());
    command.env_clear().envs([("AWS_ACCESS_KEY_ID", KEY), ("AWS_SECRET_ACCESS_KEY", SECRET)]);
    command.envs(variables.iter().filter_map(|word| word.split_once('='))).env("AWS_ENDPOINT_URL", endpoint);
    command.arg("--config").arg(cluster.config()).args(args);
    command
}

/// Runs `command`, which must exit with `code`, print `text`, and print no credentials.
#[track_caller]
fn expect(mut command: Command, code: i32, text: &str) -> Ran {
    let output = command.output().expect("kvctl starts");
    let [stdout, stderr] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).expect("text"));
    let (all, ran) =
        (format!("{stdout}{stderr}"), Ran { code: output.status.code().expect("an exit"), stdout, stderr });
    let shown: String = all.chars().take(2_000).collect();
    assert!(ran.code == code && all.contains(text), "{:?}: {}, {shown}", command.get_args(), ran.code);
    assert!(!all.contains(SECRET) && !all.contains("Signature="), "{shown}");
    ran
}

/// One node with 100 keys, and an empty bucket.
struct Setup {
    cluster: Cluster,
    s3: Proxy,
}

impl Setup {
    fn new() -> Setup {
        Setup { cluster: Cluster::with_keys(&one()), s3: Proxy::start() }
    }

    /// The same with the key `large`, whose run needs two parts, and a snapshot `s` of all keys. Also returns that value.
    fn with_large_snapshot() -> (Setup, Vec<u8>) {
        let (cluster, value) = (Cluster::with_keys(&Spec { wal: "", ..one() }), random_bytes(8 << 20));
        let put = cluster.kvctl_in(&["put", "large", "-", "--timeout", "60s"], &value);
        assert!(put.status.success(), "{put:?}");
        super::run(&cluster, "snapshot create s", 0, "");
        (Setup { cluster, s3: Proxy::start() }, value)
    }

    fn command(&self, line: &str) -> Command {
        kvctl(&self.cluster, &format!("http://{}", self.s3.addr), line)
    }

    #[track_caller]
    fn run(&self, line: &str, code: i32, text: &str) -> Ran {
        expect(self.command(line), code, text)
    }

    fn listed(&self) -> Vec<u64> {
        numbers(&self.run("backup list --from s3://backups/db -o json", 0, "").json())
    }
}

fn random_bytes(bytes: usize) -> Vec<u8> {
    let (mut random, mut all) = (quorate_wal::testkit::SplitMix::new(1), Vec::with_capacity(bytes));
    while all.len() < bytes {
        all.extend_from_slice(&random.bits().to_le_bytes());
    }
    all
}

/// The first request of each kind fails in a way that is typical of it, and the response to the second is lost.
fn fail_each_kind_twice(s3: &Proxy) -> Arc<Mutex<BTreeMap<&'static str, usize>>> {
    let counts = Arc::new(Mutex::new(BTreeMap::new()));
    let result = Arc::clone(&counts);
    s3.inject(move |_, request| {
        let has = |parameter| request.parameter(parameter).is_some();
        let (kind, fault) = match &*request.method {
            "GET" if has("list-type") => ("list", Fault::Reply(error(500, "InternalError"))),
            "GET" if request.is("GET", ".run") && !request.headers["range"].starts_with("bytes=0-") => {
                ("range", Fault::CutResponse)
            }
            "PUT" if has("partNumber") => ("part", Fault::DamageBody),
            "PUT" if request.is("PUT", "/lock") => {
                ("lock", Fault::Reply(error(409, "ConditionalRequestConflict")))
            }
            "PUT" if request.is("PUT", ".json") => ("index", Fault::Reply(error(400, "RequestTimeout"))),
            "POST" if has("uploads") => ("begin", Fault::Reply(error(503, "SlowDown"))),
            "POST" => ("complete", Fault::Reply(error(200, "InternalError"))),
            _ => return None,
        };
        let mut counts = counts.lock().expect("no panic");
        let count: &mut usize = counts.entry(kind).or_default();
        *count += 1;
        [fault, Fault::LoseResponse].into_iter().nth(*count - 1)
    });
    result
}

/// <https://github.com/thelastpickle/cassandra-medusa/issues/754>, <https://github.com/scylladb/scylladb/issues/20425>
#[test]
fn a_backup_comes_back_through_failing_requests_and_the_next_uploads_no_run_again() {
    let (mut setup, value) = Setup::with_large_snapshot();
    let counts = fail_each_kind_twice(&setup.s3);
    // The root of the bucket, and a path that needs escapes.
    for place in ["s3://backups", "s3://backups/a+b/ä%20=c/"] {
        let copied = || setup.run(&format!("backup --to {place} --snapshot s -o json"), 0, "").json();
        let (first, second) = (copied(), copied());
        assert_eq!((&first["copied_bytes"], &first["warnings"]), (&first["bytes"], &serde_json::json!([])));
        assert_eq!(second["copied_bytes"], 0);
    }
    let runs = setup.s3.server.keys("node-n1/runs/");
    assert_eq!(runs.iter().map(|key| setup.s3.server.uploads(key)).max(), Some(0));

    setup.cluster.kill(1);
    setup.run("restore --from s3://backups/a+b/ä%20=c --replace", 0, "restored");
    setup.cluster.start_all();
    setup.cluster.await_members(&[1]);
    setup.cluster.assert_keys(1);
    let got = setup.command("get large -o raw --timeout 60s").output().expect("kvctl starts");
    assert!(got.stdout == value, "{} bytes", got.stdout.len());
    assert_eq!(
        counts.lock().expect("no panic").values().filter(|count| **count > 2).count(),
        7,
        "{counts:?}"
    );
}

/// The server executes the first request with `method` whose key ends with `key_end`, and from then on answers nothing.
fn fail_from(s3: &Proxy, method: &'static str, key_end: &'static str) {
    let has_failed = AtomicBool::new(false);
    s3.inject(move |_, request| {
        match (has_failed.fetch_or(request.is(method, key_end), SeqCst), request.is(method, key_end)) {
            (true, _) => Some(Fault::Reply(Vec::new())),
            (false, is_last) => is_last.then_some(Fault::LoseResponse),
        }
    });
}

#[all_tests::only("long")]
#[test]
fn a_server_that_fails_at_any_step_of_an_upload_or_a_cleanup_leaves_the_listed_backups_intact() {
    let setup = Setup::new();
    setup.run(&format!("{BACKUP} --keep 2"), 0, "");
    setup.run(BACKUP, 0, "");
    let steps = [
        ("PUT", ".run", 11, "is unchanged", [1, 2]),
        ("PUT", "/MANIFEST", 11, "is unchanged", [1, 2]),
        ("PUT", ".json", 11, "shows whether the new backup is complete", [2, 3]),
        ("DELETE", "/1/MANIFEST", 11, "is unchanged", [2, 3]),
        ("DELETE", "/2/MANIFEST", 0, "files of the previous backup remain", [3, 4]),
    ];
    for (round, (method, key_end, code, text, kept)) in steps.into_iter().enumerate() {
        setup.cluster.put(1, "round", &round.to_string(), Level::All).expect("written");
        fail_from(&setup.s3, method, key_end);
        setup.run(&format!("AWS_MAX_ATTEMPTS=1 {BACKUP}"), code, text);
        setup.s3.heal();
        assert_eq!(setup.listed(), kept);
        for number in kept {
            setup.run(&format!("{VERIFY} --backup {number}"), 0, "verified");
        }
        // So that the next backup need not wait for the lease.
        setup.s3.server.put("db/lock", b"");
    }
    setup.run("restore --from s3://backups/db --backup 3 --into test --replace", 0, "101 keys written");
    setup.run("get round -o raw", 0, "2");
    let last = setup.run(&format!("{BACKUP} --keep 1 -o json"), 0, "").json();
    let runs = last["nodes"][0]["runs"].as_u64().expect("a number");
    assert_eq!(
        setup.s3.server.keys("db/").len() as u64,
        runs + 7,
        "the index, the lock, the description and four small files"
    );
}

/// <https://github.com/thelastpickle/cassandra-medusa/issues/188>, <https://github.com/thelastpickle/cassandra-medusa/issues/447>,
/// <https://github.com/k8ssandra/k8ssandra-operator/issues/1318>
#[test]
fn a_cleanup_removes_empty_objects_and_former_nodes_on_all_pages_and_nothing_beside_the_backups() {
    let setup = Setup::new();
    let server = &setup.s3.server;
    let others = ["db-2/node-n1/runs/other.run", "db2/backup.json"];
    for key in others {
        server.put(key, b"other");
    }
    // A console has created the folder.
    server.put("db/", b"");
    setup.run("backup --to s3://backups/db-2", 2, "has other files");
    setup.run(BACKUP, 0, "");
    let more_than_a_page = if matches!(**server, proxy::Server::Minio(_)) { 1_010 } else { 5 };
    (0..more_than_a_page).for_each(|i| server.put(&format!("db/node-n/runs/{i}.run"), b""));
    server.put("db/node-n1/runs/unused.run", b"");
    setup.run(BACKUP, 0, "");
    setup.run(VERIFY, 0, "verified");
    let mut left = server.keys("db");
    left.retain(|key| {
        !key.starts_with("db/node-n1/2/") && !key.starts_with("db/node-n1/runs/0") && key != "db/"
    });
    assert_eq!(left, [others[0], "db/backup.json", "db/lock", others[1]]);
}

#[all_tests::only("long")]
#[test]
fn a_new_installation_is_restored_from_a_bucket_without_an_index_and_continues_its_backups() {
    let mut setup = Setup::new();
    // What a failed first attempt leaves is not taken for a backup.
    setup
        .s3
        .inject(|_, request| request.is("PUT", ".json").then(|| Fault::Reply(error(403, "AccessDenied"))));
    setup.run(BACKUP, 11, "");
    setup.s3.heal();
    setup.run(VERIFY, 2, "has no complete backup");
    setup.run(&format!("{BACKUP} --keep 3"), 0, "");
    setup.s3.server.call("DELETE", "db/backup.json", &[], b"");
    setup.cluster.destroy(1);
    setup.cluster.start_all();
    setup.cluster.await_members(&[1]);
    setup.run(BACKUP, 2, "an earlier cluster");
    setup.run("restore --from s3://backups/db --into test", 0, "100 keys written");
    setup.run(BACKUP, 0, "before-restore-1");
    assert_eq!(setup.listed(), [1, 2]);
    setup.run("restore --from s3://backups/db/before-restore-1 --dry-run", 0, "verified");
}

#[all_tests::only("long")]
#[test]
fn a_damaged_object_is_never_restored_and_a_later_backup_replaces_it() {
    let setup = Setup::new();
    let backup = format!("{BACKUP} --snapshot s");
    setup.run("snapshot create s", 0, "");
    setup.run(&backup, 0, "stored");
    let server = &setup.s3.server;
    let key = server.keys("db/node-n1/runs/").remove(0);
    let mut run = server.call("GET", &key, &[], b"");
    run[30] ^= 1;
    server.put(&key, &run);
    setup.run(VERIFY, 12, ".run is corrupt at byte");
    setup.run("restore --from s3://backups/db --data-dir @/new", 12, "no data was changed");
    assert_eq!(super::entries(&setup.cluster.file("new")), [setup.cluster.file("new/lock")]);
    setup.run(&format!("{backup} --verify"), 0, "copied 1 data file again");
    server.put(&key, b"");
    setup.run(&backup, 0, "copied 1 data file again");
    server.call("DELETE", &key, &[], b"");
    setup.run(VERIFY, 12, ".run is missing");
    setup.run(&backup, 0, "");
    assert_eq!(setup.run("snapshot dump --from s3://backups/db", 0, "").stdout.lines().count(), 100);

    // Damage on the node is not uploaded.
    super::flip(&super::largest_run(&setup.cluster.data_dir(1).join("snapshots/s")));
    setup.run("backup --to s3://backups/new --snapshot s", 12, "error: n1: ");
}

#[test]
fn a_refusal_is_not_repeated_and_says_what_to_check() {
    let setup = Setup::new();
    setup.run("backup --to s3://missing/db", 11, "create the bucket");
    setup.run("backup --to s3://backups/a/../db", 2, "a plain path");
    setup.run(&format!("AWS_ACCESS_KEY_ID= {BACKUP}"), 2, "there are no credentials");
    let elsewhere = format!("location: http://{}/moved\r\nx-amz-bucket-region: eu-west-1\r\n", setup.s3.addr);
    let endless = "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>a</NextContinuationToken></ListBucketResult>";
    for (reply, text, requests) in [
        (error(403, "AccessDenied"), "check the credentials", 1),
        (response(301, &elsewhere, b""), "AWS_REGION=eu-west-1", 1),
        (response(200, "", b"<html>Welcome</html>"), "not that of S3", 2),
        (response(200, "", endless.as_bytes()), "does not end", 2),
        (error(503, "SlowDown"), "failed after 2 attempts: 503 SlowDown", 2),
    ] {
        let (sender, received) = mpsc::channel();
        setup.s3.inject(move |_, _| sender.send(()).ok().map(|()| Fault::Reply(reply.clone())));
        setup.run(&format!("AWS_MAX_ATTEMPTS=2 {BACKUP}"), 11, text);
        assert_eq!(received.try_iter().count(), requests, "{text}");
    }

    // Temporary credentials expire, and their file has been renewed.
    let file = setup.cluster.file("credentials");
    let write = move |key| {
        std::fs::write(&file, format!("[default]\naws_access_key_id={key}\naws_secret_access_key={SECRET}"))
    };
    write("expired").expect("written");
    setup.s3.inject(move |_, request| {
        request.headers.get("authorization").filter(|signature| signature.contains("=expired/"))?;
        write(KEY).ok().map(|()| Fault::Reply(error(400, "ExpiredToken")))
    });
    setup.run(&format!("AWS_ACCESS_KEY_ID= AWS_SHARED_CREDENTIALS_FILE=@/credentials {BACKUP}"), 0, "");

    setup.s3.inject(|_, request| request.is("GET", ".json").then(|| Fault::Reply(error(404, "NoSuchKey"))));
    setup.run(BACKUP, 11, "lists backup.json, but does not return it");
}

fn lock_of_another(writes: usize, lease_ms: u64) -> Vec<u8> {
    serde_json::json!({ "owner": 1, "writes": writes, "lease_ms": lease_ms }).to_string().into_bytes()
}

/// <https://github.com/restic/restic/issues/3732>
#[test]
fn a_lock_is_respected_while_it_is_renewed_and_taken_over_when_it_is_not() {
    let (setup, writes) = (Setup::new(), AtomicUsize::new(0));
    setup.s3.inject(move |server, _| {
        server.put("db/lock", &lock_of_another(writes.fetch_add(1, SeqCst), 60_000));
        None
    });
    setup.run(BACKUP, 11, "is in use by another process");
    // Another process is faster at taking the free lock.
    setup.s3.server.put("db/lock", b"");
    setup.s3.inject(|server, request| {
        request.is("PUT", "/lock").then(|| server.put("db/lock", &lock_of_another(0, 300))).and(None)
    });
    setup.run(BACKUP, 11, "is in use by another process");
    // That one has been killed, and this server has no conditional writes.
    let is_conditional = |request: &Request| request.headers.keys().any(|name| name.starts_with("if-"));
    setup.s3.inject(move |_, request| {
        is_conditional(request).then(|| Fault::Reply(error(501, "NotImplemented")))
    });
    setup.run(BACKUP, 0, "");
}

#[test]
#[ignore = "waits for a renewal: .ci/nightly s3"]
fn a_backup_that_has_lost_its_lock_changes_no_other_backup() {
    let setup = Setup::new();
    setup.run(BACKUP, 0, "");
    setup.cluster.put(1, "new", "v", Level::All).expect("written");
    let (is_taken, (sender, renewals)) = (AtomicBool::new(false), mpsc::channel());
    let renewals = Mutex::new(renewals);
    setup.s3.inject(move |server, request| {
        if request.is("PUT", ".run") && !is_taken.swap(true, SeqCst) {
            server.put("db/lock", &lock_of_another(0, 60_000));
            renewals.lock().expect("no panic").recv().expect("a renewal");
        } else if request.is("GET", "/lock") && is_taken.load(SeqCst) {
            sender.send(()).expect("received");
        }
        None
    });
    setup.run(BACKUP, 11, "another process has taken or removed db/lock");
    assert_eq!((setup.listed(), setup.s3.server.keys("db/node-n1/2/")), (vec![1], Vec::new()));
    assert_eq!(setup.s3.server.call("GET", "db/lock", &[], b""), lock_of_another(0, 60_000));
}

/// <https://github.com/scylladb/scylla-manager/issues/4035>, <https://github.com/restic/restic/issues/2721>
#[test]
#[ignore = "waits for a lease and a timeout: .ci/nightly s3"]
fn after_a_killed_backup_the_next_takes_the_lock_outlasts_a_silent_server_and_leaves_no_parts() {
    let (setup, _) = Setup::with_large_snapshot();
    let (backup, (sender, silenced)) = (format!("{BACKUP} --snapshot s"), mpsc::channel());
    let last_parts = AtomicUsize::new(0);
    setup.s3.inject(move |_, request| {
        if request.parameter("partNumber")? == "2" && last_parts.fetch_add(1, SeqCst) < 2 {
            sender.send(request.key()?).expect("received");
            loop {
                std::thread::park();
            }
        }
        None
    });
    let mut killed = setup.command(&backup).spawn().expect("kvctl starts");
    let key = silenced.recv().expect("it uploads");
    setup.run(&backup, 11, "is in use by another process");
    killed.kill().and_then(|()| killed.wait()).expect("killed");
    assert_eq!(setup.s3.server.uploads(&key), 1);
    setup.run(&backup, 0, "");
    assert_eq!((silenced.try_recv(), setup.s3.server.uploads(&key)), (Ok(key), 0));
    setup.run(VERIFY, 0, "verified");
}

#[test]
#[ignore = "needs MINIO: .ci/nightly s3"]
fn a_server_with_tls_needs_a_trusted_certificate_and_the_right_secret() {
    let (cluster, minio) = (Cluster::with_keys(&one()), Minio::start());
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("created");
    let other = rcgen::generate_simple_self_signed(["other".to_owned()]).expect("created");
    cluster.write("own.pem", &own.cert.pem());
    cluster.write("other.pem", &other.cert.pem());
    minio.kill();
    for (name, text) in [("public.crt", own.cert.pem()), ("private.key", own.signing_key.serialize_pem())] {
        std::fs::write(minio.dir.path().join("certs").join(name), text).expect("written");
    }
    minio.spawn();
    for (variables, code, text) in [
        ("AWS_CA_BUNDLE=@/missing.pem", 2, "found no CA certificate"),
        ("AWS_CA_BUNDLE=@/other.pem", 11, "name a private CA in AWS_CA_BUNDLE"),
        ("AWS_CA_BUNDLE=@/own.pem AWS_SECRET_ACCESS_KEY=wrong", 11, "403 SignatureDoesNotMatch"),
        ("AWS_CA_BUNDLE=@/own.pem", 0, "stored"),
        ("SSL_CERT_FILE=@/own.pem", 0, "stored"),
    ] {
        expect(
            kvctl(&cluster, &format!("https://{}", minio.addr), &format!("{variables} {BACKUP}")),
            code,
            text,
        );
    }
}
