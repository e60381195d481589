//! The users that the cluster keeps with `auth.shared`.

use std::process::{Command, Stdio};
use std::time::Instant;

use quorate_auth::{SecretHash, Users};
use quorate_test_support::binary;
use quorate_test_support::cluster::{Cluster, Ran};
use quorate_test_support::connection::{Connection, Tls, basic};
use quorate_wire::{Admin, Login, Request, RequestBody, Role, frame_of};

use super::{ADMIN, AS_ADMIN, HTTP, NATIVE, REDIS, TLS, USERS, secured};

const SENTINEL: u16 = 7383;

/// Three nodes with two shards and all listeners, and the users `admin` and `shop` in their file.
pub(super) fn prepare() -> Cluster {
    let cluster = secured(3, &format!("{TLS}{USERS}[[keyspace]]\nname = \"db1\"\nserial = true\n"));
    cluster.add_user("shop --read default,db1 --write default,db1 --operate");
    cluster.edit_config(|text| {
        text.replace("[auth]\n", "[auth]\nshared = true\n").replace("shards = 1", "shards = 2")
    });
    for k in 1..=3 {
        for (key, port) in [("resp", REDIS), ("http", HTTP), ("admin", ADMIN), ("sentinel", SENTINEL)] {
            let (id, line) =
                (format!("id = \"n{k}\"\n"), format!("{key}_addr = \"{}\"\n", cluster.listener(k, port)));
            cluster.edit_config(|text| text.replace(&line, "").replace(&id, &format!("{id}{line}")));
        }
    }
    cluster
}

/// Starts the nodes, and waits until each has the permissions of its users and serves Redis clients.
pub(super) fn start_all(cluster: &mut Cluster) {
    cluster.start_all();
    for k in 1..=3 {
        cluster
            .await_eq(|| log_in(cluster, k, REDIS, "admin")?.redis("SET k v").ok(), &Some("+OK".to_owned()));
    }
}

fn start() -> Cluster {
    let mut cluster = prepare();
    start_all(&mut cluster);
    cluster
}

pub(super) fn as_admin(cluster: &Cluster, line: &str) -> Ran {
    cluster.attempt(&format!("{line} {AS_ADMIN} --timeout 30s"))
}

pub(super) fn run(cluster: &Cluster, line: &str) -> Ran {
    let ran = as_admin(cluster, line);
    assert_eq!(ran.code, 0, "{line}: {ran:?}");
    ran
}

pub(super) fn warnings(cluster: &Cluster) -> String {
    run(cluster, "status").stdout.lines().filter(|line| line.starts_with("WARN")).collect()
}

fn connect(cluster: &Cluster, k: usize, port: u16) -> Connection {
    Connection::to(&cluster.listener(k, port), Some(&Tls::of(cluster, None)))
}

/// A Redis or Sentinel connection of `user`, if node `k` accepts its secret.
pub(super) fn log_in(cluster: &Cluster, k: usize, port: u16, user: &str) -> Option<Connection> {
    let mut connection = connect(cluster, k, port);
    (connection.redis(&format!("AUTH {user} {}", cluster.secret(user))).ok()? == "+OK").then_some(connection)
}

fn native(cluster: &Cluster, k: usize, role: Role, user: &str) -> Connection {
    let mut connection = connect(cluster, k, NATIVE);
    let reply = connection.hello_to(k, role, Some(&Login::new(user, cluster.secret(user))));
    assert_eq!(reply.expect("an answer"), "welcome");
    connection
}

/// Idle, subscribed and streaming connections of `shop` to all ports of node `k` but that for Sentinel clients.
fn connections(cluster: &Cluster, k: usize) -> Vec<Connection> {
    let mut all =
        vec![native(cluster, k, Role::Client {}, "shop"), native(cluster, k, Role::Storage {}, "shop")];
    for (command, reply) in [("MULTI", "+OK"), ("SUBSCRIBE news", "*3")] {
        let mut redis = log_in(cluster, k, REDIS, "shop").expect("a login");
        assert_eq!(redis.redis(command).expect("a reply"), reply);
        all.push(redis);
    }
    for (port, line) in
        [(HTTP, "GET /version"), (HTTP, "GET /api/v1/events"), (ADMIN, "GET /api/v1/admin/log")]
    {
        let mut http = connect(cluster, k, port);
        assert_eq!(http.http(line, &basic("shop", &cluster.secret("shop")), "").expect("an answer").0, 200);
        all.push(http);
    }
    all
}

fn await_start(cluster: &mut Cluster, k: usize) {
    cluster.spawn(k);
    cluster.await_that("it answers", || cluster.status(k).is_some());
}

#[test]
fn a_removal_ends_the_connections_on_every_port_of_every_node() {
    let (cluster, mut open) = (start(), Vec::new());
    for k in 1..=3 {
        cluster.await_that("Sentinel answers", || {
            log_in(&cluster, k, SENTINEL, "shop").map(|it| open.push(it)).is_some()
        });
        let mut blocked = log_in(&cluster, k, REDIS, "shop").expect("a login");
        assert_eq!(blocked.redis("SELECT 1\r\nBLPOP jobs 0").expect("a reply"), "+OK");
        let (mut watch, login) = (connect(&cluster, k, HTTP), basic("shop", &cluster.secret("shop")));
        assert_eq!(watch.http("GET /api/v1/watch?prefix=k", &login, "").expect("an answer").0, 200);
        open.extend(connections(&cluster, k).into_iter().chain([blocked, watch]));
    }
    let (mut other, began) = (log_in(&cluster, 1, REDIS, "admin").expect("a login"), Instant::now());
    run(&cluster, "user remove shop");
    for connection in &mut open {
        connection.rest();
    }
    println!("{} connections ended within {} ms", open.len(), began.elapsed().as_millis());
    assert_eq!(other.redis("PING").expect("a reply"), "+PONG");
    assert!((1..=3).all(|k| log_in(&cluster, k, REDIS, "shop").is_none()));
}

/// The users also survive a restart without a quorum (etcd#14355), an outdated file, and the loss of a disk.
#[all_tests::only("long")]
#[test]
fn a_node_that_was_down_ends_the_connections_as_soon_as_it_links() {
    let mut cluster = start();
    cluster.kill(3);
    let removed = cluster.run(&format!("user remove shop {AS_ADMIN}"));
    assert!(removed.stderr.contains("WARN  n3 has not confirmed it"), "{removed:?}");
    let get = |cluster: &Cluster, k, path: &str| {
        ["admin", "shop"].map(|user| {
            let login = basic(user, &cluster.secret(user));
            connect(cluster, k, HTTP).http(&format!("GET {path}"), &login, "").expect("an answer").0
        })
    };
    cluster.await_eq(|| get(&cluster, 1, "/version"), &[200, 401]);
    (1..=2).for_each(|k| cluster.kill(k));
    await_start(&mut cluster, 3);
    let mut open = native(&cluster, 3, Role::Client {}, "shop");
    await_start(&mut cluster, 1);
    open.rest();
    cluster.kill(1);
    cluster.kill(3);
    await_start(&mut cluster, 3);
    cluster.await_eq(|| get(&cluster, 3, "/version"), &[200, 401]);
    cluster.reload(3);
    assert_eq!(get(&cluster, 3, "/version"), [200, 401]);

    cluster.kill(3);
    std::fs::remove_dir_all(cluster.data_dir(2)).expect("deleted");
    await_start(&mut cluster, 2);
    let denied = cluster.attempt("put k v -w one --user shop --secret-file @shop.secret --timeout 30s");
    assert!(denied.stderr.contains("until this node has reached its cluster"), "{denied:?}");
    cluster.start_all();
    cluster.await_eq(|| get(&cluster, 2, "/api/v1/store/k"), &[200, 401]);
}

/// A change of permissions keeps the secret (etcd#5182), and ends a subscription that has lost its own (redis#11992).
#[all_tests::only("long")]
#[test]
fn concurrent_changes_all_apply_and_nobody_gains_a_permission_or_locks_themselves_out() {
    let cluster = start();
    let mut subscriber = log_in(&cluster, 2, REDIS, "shop").expect("a login");
    assert_eq!(subscriber.redis("SUBSCRIBE news").expect("a reply"), "*3");
    let denied = cluster.attempt("user set shop --read * --user shop --secret-file @shop.secret");
    assert!(denied.stderr.contains("lacks read and write in all keyspaces"), "{denied:?}");
    let commands =
        ["set shop --read db1", "set shop --operate=false", "add new", "rotate admin"].map(|words| {
            let line = format!("user {words} --user admin --secret-file admin.secret --timeout 60s");
            let mut kvctl = Command::new(binary("kvctl"));
            kvctl
                .current_dir(cluster.folder())
                .args(line.split(' '))
                .stdout(Stdio::null())
                .spawn()
                .expect("it starts")
        });
    assert_eq!(commands.map(|mut command| command.wait().expect("it ends").success()), [true; 4]);
    subscriber.rest();
    let list = || run(&cluster, "user list").stdout.split_whitespace().skip(7).collect::<Vec<_>>().join(" ");
    cluster.await_eq(
        list,
        &"admin * * yes yes none 2 new - - - - none 1 shop db1 default,db1 - - none 1".to_owned(),
    );
    assert!(log_in(&cluster, 3, REDIS, "shop").is_some());
    cluster.await_that("all have the last change", || !warnings(&cluster).contains("differ"));
    for (words, why) in [
        ("remove admin", "lock yourself out"),
        ("set admin --write default", "lock yourself out"),
        ("rotate admin --finish", "lock yourself out"),
        ("rotate admin", "two secrets already"),
        ("add new", "has the user new already"),
        ("remove nobody", "has no user"),
        ("set new --read a*", "no patterns"),
    ] {
        let refused = as_admin(&cluster, &format!("user {words}"));
        assert!(
            refused.code == 2 && refused.stderr.contains(why) && refused.stdout.is_empty(),
            "{refused:?}"
        );
    }
}

/// etcd#9420
#[all_tests::only("long")]
#[test]
fn the_file_gives_a_way_in_after_a_lost_secret_and_an_edit_without_effect_is_named() {
    let cluster = start();
    let lost = cluster.secret("admin");
    run(&cluster, "user add new");
    cluster.add_user("rescue --read * --write * --operate --file @users.toml");
    cluster.reload(1);
    for words in ["--write-secret @found.secret", "--finish"] {
        cluster.run(&format!("user rotate admin {words} --user rescue --secret-file @rescue.secret"));
    }
    cluster.write("admin.secret", &cluster.secret("found"));
    for name in ["rescue", "shop"] {
        cluster.run(&format!("user remove {name} --file @users.toml"));
    }
    cluster.reload(1);
    assert_eq!(["rescue", "shop"].map(|user| log_in(&cluster, 1, REDIS, user).is_some()), [false, true]);
    assert!(warnings(&cluster).contains("n1 ignores the edit of shop in its users file"));

    // The node says that it has the setting.
    cluster.edit_config(|text| text.replace("shared = true", ""));
    run(&cluster, &format!("user remove shop --endpoints {} --ca @certs/ca.crt", cluster.addr(2)));
    cluster.await_that("no warning", || !warnings(&cluster).contains("users"));

    (1..=3).for_each(|k| cluster.reload(k));
    cluster.write("admin.secret", &lost);
    assert!(
        warnings(&cluster)
            .contains("n1 takes users from its file that the cluster has removed or changed (admin)")
    );
}

#[all_tests::only("long")]
#[test]
fn an_undo_leaves_the_users_alone_and_a_restore_brings_back_those_of_the_backup() {
    let mut cluster = start();
    for line in [
        "user add new --write-secret @new.secret",
        "backup --to @backup",
        "topology set n1 --capacity 2",
        "user remove new",
        "topology undo",
    ] {
        run(&cluster, line);
    }
    assert!(!run(&cluster, "user list").stdout.contains("new"));
    cluster.kill_all();
    assert!(cluster.run("restore --from @backup --replace").stderr.contains("brings back the users"));
    start_all(&mut cluster);
    assert!((1..=3).all(|k| log_in(&cluster, k, REDIS, "new").is_some()));
}

/// scylladb/scylladb#19944
#[all_tests::only("long")]
#[test]
fn a_user_that_only_replaces_a_lost_secret_ends_with_its_entry_in_the_file() {
    let mut cluster = prepare();
    cluster.add_user("rescue --read * --write * --operate --file @users.toml");
    start_all(&mut cluster);
    cluster.run("user rotate admin --write-secret @found.secret --user rescue --secret-file @rescue.secret");
    cluster.run("user remove rescue --file @users.toml");
    (1..=3).for_each(|k| cluster.reload(k));
    assert!((1..=3).all(|k| log_in(&cluster, k, REDIS, "rescue").is_none()));
    cluster.run("user rotate admin --finish --user admin --secret-file @found.secret");
}

/// etcd#9635, etcd#13768
#[all_tests::only("long")]
#[test]
fn no_secret_or_hash_reaches_a_log_or_a_client() {
    let mut cluster = prepare();
    cluster.edit_config(|text| text + "[log]\nfilter = \"trace\"\nslow_request = \"1ms\"\n");
    cluster.write("password.secret", "a-weak-password");
    cluster.set_variable(
        3,
        "KV__RESP__PASSWORD_FILE",
        &cluster.file("password.secret").display().to_string(),
    );
    start_all(&mut cluster);
    let mut seen = Vec::new();
    let changes =
        ["user add new --write-secret @new.secret", "user rotate shop --write-secret @second.secret"];
    for line in changes.into_iter().chain(["user list", "status", "topology", "gossip", "nodes", "info n1"]) {
        seen.extend(format!("{:?}", run(&cluster, &format!("{line} -o json"))).bytes());
    }
    for body in [
        RequestBody::Users,
        RequestBody::Status,
        RequestBody::Datacenters,
        RequestBody::Admin(Box::new(Admin::Show)),
    ] {
        let request = Request { number: 1, time_left_ms: 0, want_receipt: false, body };
        let response = native(&cluster, 1, Role::Client {}, "admin").call(&request).expect("an answer");
        seen.extend(frame_of(&response).expect("it fits"));
    }
    for (port, path) in [(HTTP, "metrics"), (HTTP, "api/v1/view"), (HTTP, "api/v1/topology")] {
        let login = basic("admin", &cluster.secret("admin"));
        let (status, text) =
            connect(&cluster, 1, port).http(&format!("GET /{path}"), &login, "").expect("an answer");
        assert_eq!(status, 200, "{text}");
        seen.extend(text.bytes());
    }
    let mut redis = log_in(&cluster, 1, REDIS, "admin").expect("a login");
    redis.send(b"ACL LIST\r\nACL GETUSER new\r\nINFO everything\r\nSLOWLOG GET\r\nQUIT\r\n").expect("sent");
    seen.extend(redis.rest());
    for k in 1..=3 {
        assert_eq!(cluster.terminate(k), Some(0));
        seen.extend(
            (cluster.text(&format!("n{k}.log")) + &cluster.text(&format!("audit-n{k}.jsonl"))).bytes(),
        );
    }

    let text = String::from_utf8_lossy(&seen);
    for expected in ["user new: Add", "user rotate shop", "resp.password_file differs", "user new on"] {
        assert!(text.contains(expected), "{expected}");
    }
    let secrets = ["admin", "shop", "new", "second", "password"].map(|name| cluster.secret(name));
    assert!(secrets.iter().all(|secret| !text.contains(secret)));
    let of_file = Users::parse(&cluster.text("users.toml")).expect("valid").fingerprint();
    for hash in secrets.iter().map(|secret| SecretHash::of(secret.as_bytes())).chain([of_file]) {
        let start = &hash.0.0[..8];
        assert!(!seen.windows(8).any(|bytes| bytes == start), "{hash} as bytes");
        for written in [&hash.to_string()[7..23], format!("{start:?}").trim_matches(['[', ']'])] {
            assert!(!text.contains(written), "{hash} as {written}");
        }
    }
}
