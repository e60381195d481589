//! What `kvctl` says to a user who lacks a permission: never success, and never that nodes are down.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use quorate_test_support::binary;
use quorate_test_support::cluster::{Cluster, Ran};
use quorate_test_support::http::request;

use super::{USERS, secured};

/// Users who each have every permission that does not include the one in their name.
const LIMITED_USERS: [&str; 4] = [
    "no-read --write * --operate",
    "no-write --read * --operate",
    "no-observe --read * --write *",
    "no-operate --read * --write * --observe",
];

/// Each permission with the commands that need it, separated by semicolons.
const COMMANDS: [(&str, &str); 4] = [
    (
        "read",
        "get k; ttl k; export -; scan; watch k; explain k; incr c; diff n1 n2; repair 7; lost list; snapshot dump s; backup --to @other; \
         txn get k get c; del --prefix k --dry-run; bench --preset a --keys 10 --connections 1 --duration 1m",
    ),
    (
        "write",
        "import @keys.csv; import @keys.csv --dry-run; put k w; import @keys.jsonl; expire k 1h; create new v; update k w; incr c; del k; del k c; del --prefix k --yes; resolve k w -k carts; truncate default --yes; \
         txn put k w put c 1; restore --from @backup --into test --replace; restore --from @backup --into test --replace --dry-run; \
         bench --preset a --keys 10 --connections 1 --duration 1m",
    ),
    (
        "observe",
        "status; status --exit-code; ring; nodes; hints; repair; diff n1 n2; top; dashboard; gossip; topology; hot-keys; \
         topology wait; keyspace list; info n1; snapshot list; lost list; clients; upgrade; undelete; undelete carts",
    ),
    (
        "operate",
        "repair --now; repair 7 --now; topology add n9; topology remove n3; topology replace n3 --with n9; \
         topology rename-datacenter default eu; topology accept-loss; \
         topology set n1 --capacity 2; topology undo; topology force --lost n3 --yes; keyspace create new -n 1; \
         keyspace alter carts -n 1; keyspace drop carts --yes; snapshot create t; snapshot verify s; \
         snapshot delete s; snapshot dump s; backup --to @other; lost give-up --yes; vacuum --now; topology scale db 2",
    ),
];

/// The verbs that send nothing to a cluster of the user's, and the shell, which runs the other verbs.
const LOCAL_VERBS: [&str; 10] =
    ["demo", "check", "sim", "config", "cert", "setup", "user", "wal", "completions", "shell"];

fn start() -> Cluster {
    let mut cluster = secured(3, USERS);
    cluster.edit_config(|text| text.replace("n = 3", "n = 2"));
    for user in LIMITED_USERS {
        cluster.add_user(user);
    }
    cluster.write("keys.csv", "key,value\nk,w\n");
    cluster.write("users-of-n3.toml", &cluster.text("users.toml"));
    cluster.set_variable(3, "KV__AUTH__USERS_FILE", &cluster.file("users-of-n3.toml").to_string_lossy());
    cluster.start_all();
    cluster.await_members(&[1, 2, 3]);
    cluster
}

fn attempt_as(cluster: &Cluster, user: &str, line: &str) -> Ran {
    cluster.attempt(&format!("--user {user} --secret-file @{user}.secret {line}"))
}

/// The verbs that talk to a cluster, from the examples of the help, which has one for each.
fn remote_verbs() -> impl Iterator<Item = String> {
    let groups = include_str!("../../../bins/kvctl/cli/examples.txt").split("\n\n");
    groups.flat_map(|group| group.lines().skip(1)).filter_map(|example| {
        let words: Vec<&str> = example.split(' ').collect();
        let depth = if ["topology", "keyspace", "snapshot", "lost"].contains(&words[0]) { 2 } else { 1 };
        (!LOCAL_VERBS.contains(&words[0])).then(|| words[..depth].join(" ").trim_end().to_owned())
    })
}

#[all_tests::only("long")]
#[test]
fn every_verb_names_the_permission_that_its_user_lacks_and_exits_with_2() {
    let cluster = start();
    let setup = "keyspace create carts -n 2 --conflict siblings; put k v; put k v -k carts; snapshot create s; \
                 backup --to @backup; topology set n2 --capacity 1.01; topology wait";
    for line in setup.split("; ") {
        let ran = attempt_as(&cluster, "admin", line);
        assert_eq!(ran.code, 0, "{line}: {ran:?}");
    }
    cluster.write("keys.jsonl", &attempt_as(&cluster, "admin", "export -").stdout);
    let commands =
        || COMMANDS.iter().flat_map(|(needed, lines)| lines.split("; ").map(move |line| (needed, line)));
    let mut wrong = Vec::new();
    for (permission, line) in commands() {
        // It needs a numbered member. It comes last, because other verbs would report that this one does not run.
        if line.starts_with("topology scale") {
            assert_eq!(attempt_as(&cluster, "admin", "topology add db-0").code, 0);
        }
        let ran = attempt_as(&cluster, &format!("no-{permission}"), line);
        let said = format!("{}{}", ran.stdout, ran.stderr);
        let names_it = said
            .lines()
            .any(|line| line.split_once(" lacks ").is_some_and(|(_, rest)| rest.contains(permission)));
        let misleads = [" down", "no answer", "--skip", "damaged", "no snapshots"]
            .iter()
            .any(|text| said.contains(text));
        if ran.code != 2 || !names_it || misleads {
            wrong.push(format!("{line}: {ran:?}"));
        }
    }
    assert_eq!(attempt_as(&cluster, "admin", "put k second -k carts").code, 0);
    let exported = attempt_as(&cluster, "no-observe", "export - -k carts");
    assert!(exported.stdout.contains("\"siblings\""), "a missing permission hides no value: {exported:?}");
    let verbs: Vec<String> = remote_verbs().collect();
    assert!(verbs.contains(&"snapshot delete".to_owned()), "{verbs:?}");
    let untried = verbs
        .iter()
        .filter(|verb| !commands().any(|(_, line)| format!("{line} ").starts_with(&format!("{verb} "))));
    wrong.extend(untried.map(|verb| format!("{verb} is not tried")));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(attempt_as(&cluster, "admin", "get k -o raw").stdout, "v");
}

/// A `kvctl` that keeps running. It is killed when it is dropped.
struct Watcher(Child);

impl Watcher {
    /// Returns when it has printed a line, and with that line.
    fn start(cluster: &Cluster, line: &str) -> (Watcher, String) {
        let mut command = Command::new(binary("kvctl"));
        command.current_dir(cluster.folder()).arg("--config").arg(cluster.config());
        command.args(["--user", "no-operate", "--secret-file", "no-operate.secret"]).args(line.split(' '));
        let mut watcher =
            Watcher(command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("it starts"));
        let mut first = String::new();
        BufReader::new(watcher.0.stdout.as_mut().expect("piped")).read_line(&mut first).expect("a line");
        (watcher, first)
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// etcd#13692: a failed login is reported as an unhealthy cluster.
#[all_tests::only("long")]
#[test]
fn a_node_that_does_not_know_the_user_is_named_and_not_shown_as_down() {
    let cluster = start();
    let (mut top, _) = Watcher::start(&cluster, "top -n 1000");
    let (_dashboard, url) = Watcher::start(&cluster, "dashboard");
    let parts: Vec<&str> = url.split('/').collect();
    let view = || request(parts[2], &format!("GET /{}/api/v1/view", parts[3])).0;
    let users = cluster.text("users-of-n3.toml");
    cluster.write("keys.csv", "key,value\nk,w\n");
    cluster.write("users-of-n3.toml", &users.replace("no-operate", "someone-else"));
    cluster.reload(3);

    // From then on the node delays its refusals.
    cluster.await_that("many logins have failed", || {
        attempt_as(&cluster, "no-operate", "info n3");
        cluster.counter(3, "failed_logins_max_hit") > Some(0)
    });
    for line in ["status --exit-code", "nodes", "repair", "topology wait", "snapshot list"] {
        let ran = attempt_as(&cluster, "no-operate", line);
        assert!(ran.code == 3 && ran.stderr.starts_with("error: n3"), "{line}: {ran:?}");
        assert!(ran.stderr.contains("the current users file"), "{line}: {ran:?}");
    }
    cluster.await_that("top ends", || top.0.try_wait().unwrap().is_some());
    assert_eq!(top.0.wait().unwrap().code(), Some(3));
    cluster.await_that("the dashboard is denied", || view() == 403);

    cluster.write("keys.csv", "key,value\nk,w\n");
    cluster.write("users-of-n3.toml", &users);
    cluster.reload(3);
    cluster
        .await_that("all is healthy", || attempt_as(&cluster, "no-operate", "status --exit-code").code == 0);
    cluster.await_that("the dashboard works", || view() == 200);
}
