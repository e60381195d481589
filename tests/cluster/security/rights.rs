//! Every route and every message against every right. The commands of Redis have such a test in their crate.

use std::collections::BTreeSet;

use quorate_test_support::cluster::Cluster;
use quorate_test_support::connection::{Connection, basic};
use quorate_types::{AsOf, BucketId, KeyspaceId, PageStart, PartitionId, RangeCount, Refusal};
use quorate_wire::{
    Admin, Change, ChangeId, Command, ExpiryRequest, FailedIn, Failure, Login, Message, Outline, Request,
    RequestBody, ResponseBody, Role, StorageFailureKind, StorageReply, StorageRequest, WatchFilter,
    WatchQuery, WatchStart, Watcher,
};
use serde_json::Value;

use super::{ADMIN, HTTP, NATIVE, REDIS, USERS, secured};

/// Each user with its flags.
const RIGHTS: [(&str, &str); 8] = [
    ("none", ""),
    ("other", " --read other --write other"),
    ("read", " --read default"),
    ("write", " --write default"),
    ("both", " --read default --write default"),
    ("observe", " --observe"),
    ("operate", " --operate"),
    ("admin", ""),
];

/// The users that may do something.
const ALL: &str = "none other read write both observe operate admin";
const READ: &str = "read both admin";
const WRITE: &str = "write both admin";
const BOTH: &str = "both admin";
const OBSERVE: &str = "observe operate admin";
const OPERATE: &str = "operate admin";
const ADMIN_ONLY: &str = "admin";

fn start() -> Cluster {
    let mut cluster = secured(1, USERS);
    RIGHTS[..7].iter().for_each(|(name, flags)| cluster.add_user(&format!("{name}{flags}")));
    cluster.start_all();
    cluster
}

/// The users for which `is_allowed`.
fn allowed(mut is_allowed: impl FnMut(&str) -> bool) -> String {
    RIGHTS.map(|(name, _)| name).into_iter().filter(|name| is_allowed(name)).collect::<Vec<_>>().join(" ")
}

/// A request for each operation of the OpenAPI document, and for each right that one can need.
pub const ROUTES: &[(&str, &str, &str)] = &[
    ("GET /", "", OBSERVE),
    ("GET /dashboard/main.js", "", ALL),
    ("GET /openapi.json", "", ALL),
    ("GET /version", "", ALL),
    ("GET /metrics", "", OBSERVE),
    ("GET /api/v1/view", "", OBSERVE),
    ("GET /api/v1/replicas", "", OBSERVE),
    ("GET /api/v1/topology", "", OBSERVE),
    ("GET /api/v1/gossip", "", OBSERVE),
    ("GET /api/v1/cluster", "", OBSERVE),
    ("GET /api/v1/keyspaces", "", OBSERVE),
    ("GET /api/v1/nodes", "", OBSERVE),
    ("GET /api/v1/ring", "", OBSERVE),
    ("GET /api/v1/hints", "", OBSERVE),
    ("GET /api/v1/hot-keys", "", OBSERVE),
    ("GET /api/v1/events", "", OBSERVE),
    ("GET /api/v1/repair", "", OBSERVE),
    ("POST /api/v1/repair", "", OPERATE),
    ("GET /api/v1/watch", "", READ),
    ("GET /api/v1/store/k", "", READ),
    ("HEAD /api/v1/store/k", "", READ),
    ("PUT /api/v1/store/k", "v", WRITE),
    ("POST /api/v1/store/k", "v", WRITE),
    ("PUT /api/v1/store/k?create=true", "v", BOTH),
    ("DELETE /api/v1/store/k", "", WRITE),
    ("GET /api/v1/store?key64=aw", "", READ),
    ("HEAD /api/v1/store?key64=aw", "", READ),
    ("PUT /api/v1/store?key64=aw", "v", WRITE),
    ("POST /api/v1/store?key64=aw", "v", WRITE),
    ("DELETE /api/v1/store?key64=aw", "", WRITE),
    ("POST /api/v1/increment?key=n", "", BOTH),
    ("PUT /api/v1/expiry?key=n&ttl=1h", "", WRITE),
    ("DELETE /api/v1/expiry?key=n", "", WRITE),
    ("GET /api/v1/scan?limit=1", "", READ),
    ("GET /api/v1/scan.json?limit=1", "", READ),
    ("GET /api/v1/explain?key=k", "", READ),
    ("GET /api/v1/range?key=k", "", READ),
    ("POST /api/v1/commands", r#"[["HGET","h","f"]]"#, READ),
    ("POST /api/v1/commands", r#"[["HLEN","h"],["HDEL","h","f"]]"#, BOTH),
    ("POST /api/v1/batch", "{\"op\":\"get\",\"key\":\"k\"}\n", READ),
    ("POST /api/v1/batch", "{\"op\":\"put\",\"key\":\"k\",\"value\":\"v\"}\n", WRITE),
    ("POST /api/v1/delete-prefix?prefix=k&dry-run=true", "", READ),
    ("POST /api/v1/delete-prefix?prefix=k&confirm=k", "", BOTH),
    ("POST /api/v1/truncate?keyspace=default", "", WRITE),
    ("POST /api/v1/truncate?keyspace=default&force=true", "", ADMIN_ONLY),
    ("POST /api/v1/admin/checkpoint", "", OPERATE),
    ("GET /api/v1/admin/drain", "", OBSERVE),
    ("POST /api/v1/admin/drain", "", OPERATE),
    ("GET /api/v1/admin/log", "", OBSERVE),
    ("POST /api/v1/admin/log?filter=info", "", OPERATE),
    ("GET /api/v1/admin/snapshots", "", OBSERVE),
    ("POST /api/v1/admin/snapshots?name=s", "", OPERATE),
    ("DELETE /api/v1/admin/snapshots?name=s", "", OPERATE),
    ("POST /api/v1/admin/topology?do=undo", "", OPERATE),
    ("POST /api/v1/admin/keyspace?do=drop&name=none", "", OPERATE),
    ("POST /api/v1/admin/fault?do=recover&node=n1", "", OPERATE),
];

#[test]
fn every_route_needs_its_right() {
    let document: Value =
        serde_json::from_str(include_str!("../../../crates/http/openapi.json")).expect("JSON");
    let tried: BTreeSet<&str> = ROUTES.iter().filter_map(|(line, ..)| line.split('?').next()).collect();
    for (path, item) in document["paths"].as_object().expect("paths") {
        let methods = item
            .as_object()
            .expect("methods")
            .keys()
            .filter(|key| !["parameters", "servers"].contains(&key.as_str()));
        for method in methods.filter(|_| !path.starts_with("/health/") && path != "/api/v1/recording") {
            let line = format!(
                "{} {}",
                method.to_uppercase(),
                path.replace("{key}", "k").replace("{name}", "main.js")
            );
            // `OPTIONS /` is a health check.
            assert!(tried.contains(line.as_str()) || line == "OPTIONS /", "{line} is not tried");
        }
    }
    let cluster = start();
    for &(line, body, expected) in ROUTES {
        let addr = cluster.at(if line.contains("/admin/") { ADMIN } else { HTTP });
        let answer =
            |headers: &str| Connection::to(&addr, None).http(line, headers, body).expect("an answer");
        let (status, text) = answer("");
        assert!(status == 401 && text.contains("www-authenticate: Basic"), "{line}: {text}");
        let found = allowed(|user| {
            let (status, text) = answer(&basic(user, &cluster.secret(user)));
            assert_ne!(status, 401, "{line} as {user}");
            !(text.contains("problem:forbidden") || line.starts_with("HEAD") && status == 403)
        });
        assert_eq!(found, expected, "{line}");
    }
}

#[test]
fn a_watch_over_http_sends_no_key_after_a_reload_has_removed_its_right() {
    let mut cluster = secured(1, USERS);
    cluster.add_user("reader --read default");
    cluster.start_all();
    let connect = || Connection::to(&cluster.at(HTTP), None);
    let login = |user| basic(user, &cluster.secret(user));
    let mut stream = connect();
    assert_eq!(stream.http("GET /api/v1/watch", &login("reader"), "").expect("an answer").0, 200);
    let mut next_event = || loop {
        let line = stream.line().expect("a line");
        if line.starts_with("data: ") && !line.contains("progress") {
            break line;
        }
    };
    while !next_event().contains("synced") {}
    cluster.write("users.toml", &cluster.text("users.toml").replace("\"default\"", "\"other\""));
    cluster.reload(1);
    assert_eq!(connect().http("PUT /api/v1/store/k", &login("admin"), "v").expect("an answer").0, 201);
    let last = next_event();
    assert!(last.contains("\"failed\"") && last.contains("reader lacks read"), "{last}");
}

fn requests() -> Vec<(RequestBody, &'static str)> {
    let (keyspace, key, partition) =
        (KeyspaceId::of_name("default"), || bytes::Bytes::from("k"), PartitionId(0));
    let (level, version, expiry) = (None, None, ExpiryRequest::Never);
    let change = |command| RequestBody::Change {
        keyspace,
        key: key(),
        commands: vec![Command::Get, command],
        id: ChangeId::New,
    };
    let write = |value| RequestBody::CausalWrite {
        keyspace,
        key: key(),
        value,
        level,
        expiry,
        version,
        context: Box::default(),
    };
    let admin = |admin| RequestBody::Admin(Box::new(admin));
    let query = WatchQuery { keyspace, filter: WatchFilter::Prefix(key()), wants_values: false };
    let mut watcher = Watcher::new(1, query, WatchStart::Now).expect("a valid prefix");
    vec![
        (RequestBody::Get { keyspace, key: key(), level }, READ),
        (RequestBody::CausalGet { keyspace, key: key(), level, context: Box::default() }, READ),
        (RequestBody::Page { keyspace, partition, start: PageStart::from(None), limit: 1, level }, READ),
        (RequestBody::Explain { keyspace, key: key() }, READ),
        (watcher.next_request(0), READ),
        (watcher.close_request(), READ),
        (
            RequestBody::Outline {
                bucket: BucketId { keyspace, partition },
                as_of: AsOf::default(),
                outline: Outline::Ranges(RangeCount::WHOLE),
            },
            READ,
        ),
        (change(Command::ExpiresAt), READ),
        (change(Command::Increment(1)), BOTH),
        (RequestBody::Put { keyspace, key: key(), value: key(), level, expiry, version }, WRITE),
        (RequestBody::Delete { keyspace, key: key(), level, version }, WRITE),
        (RequestBody::Expire { keyspace, key: key(), expiry, read: level, write: level, version }, WRITE),
        (write(None), WRITE),
        (write(Some(Box::new(key()))), WRITE),
        (RequestBody::Truncate { keyspace, level, version, force: false }, WRITE),
        (RequestBody::Truncate { keyspace, level, version, force: true }, ADMIN_ONLY),
        (RequestBody::Ring, ALL),
        (RequestBody::Datacenters, ALL),
        (RequestBody::Status, OBSERVE),
        (RequestBody::Users, OPERATE),
        (RequestBody::Repair { start: false }, OBSERVE),
        (RequestBody::Repair { start: true }, OPERATE),
        (admin(Admin::Show), OBSERVE),
        (admin(Admin::dry_run(Change::Undo)), OBSERVE),
        (admin(Admin::apply(1, Change::Undo)), OPERATE),
    ]
}

#[test]
fn every_message_needs_its_right() {
    let cluster = start();
    let connect = |role, user: &str| {
        let mut connection = Connection::to(&cluster.at(NATIVE), None);
        assert_eq!(
            connection.hello(role, Some(&Login::new(user, cluster.secret(user)))).expect("an answer"),
            "welcome"
        );
        connection
    };
    for (body, expected) in requests() {
        let request = Request { number: 1, time_left_ms: 0, want_receipt: false, body };
        let found = allowed(|user| match connect(Role::Client {}, user).call(&request).expect("an answer") {
            Message::Response(response) => !matches!(
                response.body,
                ResponseBody::Failed(FailedIn::Admission, Failure::Refused(Refusal::Denied { .. }))
            ),
            other => panic!("{other:?}"),
        });
        assert_eq!(found, expected, "{request:?}");
    }
    let name = || "s".to_owned();
    let mut connections = RIGHTS.map(|(user, _)| (user, None));
    for (request, expected) in [
        (StorageRequest::Report, OBSERVE),
        (StorageRequest::List, OBSERVE),
        (StorageRequest::Deletions, OBSERVE),
        (StorageRequest::HotKeys, OBSERVE),
        (StorageRequest::LargeCollections, OBSERVE),
        (StorageRequest::AllDeletions, OBSERVE),
        (StorageRequest::PauseTransactions { pause_ms: 0 }, OPERATE),
        (StorageRequest::Clients, OBSERVE),
        (StorageRequest::Create { name: Some(name()) }, OPERATE),
        (StorageRequest::Verify { name: name(), run: 0 }, OPERATE),
        (StorageRequest::Read { name: name(), file: "MANIFEST".to_owned(), offset: 0, bytes: 1 }, ADMIN_ONLY),
        (StorageRequest::Delete { name: name() }, OPERATE),
        (StorageRequest::Erase { number: Some(0) }, OPERATE),
        (StorageRequest::BackedUp { created_ms: 1 }, ADMIN_ONLY),
    ] {
        let found = allowed(|user| {
            let (_, open) = connections.iter_mut().find(|(name, _)| *name == user).expect("a user");
            let reply = open
                .get_or_insert_with(|| connect(Role::Storage {}, user))
                .call(&request)
                .expect("an answer");
            !matches!(reply, Message::StorageReply(StorageReply::Failed(why)) if why.kind == StorageFailureKind::Denied)
        });
        assert_eq!(found, expected, "{request:?}");
    }
    for role in [Role::Client {}, Role::Storage {}] {
        let hello =
            |login| Connection::to(&cluster.at(NATIVE), None).hello(role.clone(), login).expect("an answer");
        assert_eq!(hello(None), "the node requires a user and a secret");
        assert_eq!(hello(Some(&Login::new("admin", cluster.secret("none")))), "wrong user or secret");
    }
}

#[test]
fn a_reload_changes_the_rights_of_open_connections_and_closes_those_of_a_removed_user() {
    let cluster = start();
    let secret = cluster.secret("observe");
    let [mut native, mut redis, mut events] =
        [NATIVE, REDIS, HTTP].map(|port| Connection::to(&cluster.at(port), None));
    assert_eq!(
        native.hello(Role::Client {}, Some(&Login::new("observe", &*secret))).expect("an answer"),
        "welcome"
    );
    assert_eq!(redis.redis(&format!("AUTH observe {secret}")).expect("a reply"), "+OK");
    let bearer = format!("authorization: Bearer observe.{secret}\r\n");
    assert_eq!(events.http("GET /api/v1/events", &bearer, "").expect("an answer").0, 200);
    let mut number = 0;
    let mut may_read = |native: &mut Connection, redis: &mut Connection| {
        number += 1;
        let request = Request { number, time_left_ms: 0, want_receipt: false, body: requests().remove(0).0 };
        let Message::Response(response) = native.call(&request).expect("an answer") else {
            panic!("no response")
        };
        (matches!(response.body, ResponseBody::Read(_)), redis.redis("GET k").expect("a reply") == "$-1")
    };
    assert_eq!(may_read(&mut native, &mut redis), (false, false));

    let (before, entry) = cluster
        .text("users.toml")
        .split_once("name = \"observe\"")
        .map(|(a, b)| (a.to_owned(), b.to_owned()))
        .expect("a user");
    cluster.write(
        "users.toml",
        &format!("{before}name = \"observe\"{}", entry.replacen("read = []", "read = \"*\"", 1)),
    );
    cluster.reload(1);
    assert_eq!(may_read(&mut native, &mut redis), (true, true));

    let users = cluster.text("users.toml");
    cluster.write("users.toml", "");
    cluster.reload(1);
    assert_eq!(
        may_read(&mut native, &mut redis),
        (true, true),
        "an empty file is an error, and the old users stay"
    );

    cluster.write("users.toml", &users);
    cluster.run("user remove observe");
    cluster.reload(1);
    assert_eq!(native.rest(), b"");
    assert!(redis.rest().starts_with(b"-NOAUTH the users have changed"));
    events.rest();
}

#[test]
fn a_page_of_another_origin_cannot_write_with_the_stored_login_of_a_browser() {
    let cluster = start();
    let put = |site: &str| {
        let headers = format!("{}sec-fetch-site: {site}\r\n", basic("both", &cluster.secret("both")));
        Connection::to(&cluster.at(HTTP), None)
            .http("PUT /api/v1/store/k", &headers, "v")
            .expect("an answer")
            .0
    };
    assert_eq!(["same-origin", "same-site", "cross-site"].map(put), [201, 403, 403]);
}

#[test]
fn a_request_whose_body_arrives_after_a_reload_has_the_new_rights() {
    let cluster = start();
    let (mut http, line) = (Connection::to(&cluster.at(HTTP), None), "{\"op\":\"get\",\"key\":\"k\"}\n");
    let (host, login) = (cluster.at(HTTP), basic("read", &cluster.secret("read")));
    let head = format!(
        "POST /api/v1/batch HTTP/1.1\r\nhost: {host}\r\n{login}connection: close\r\ncontent-length: {}\r\n\r\n",
        line.len()
    );
    http.send(head.as_bytes()).expect("sent");
    cluster.await_that("the login", || cluster.audit().iter().any(|entry| entry["user"] == "read"));
    cluster.write("users.toml", &cluster.text("users.toml").replace("read = [\"default\"]", "read = []"));
    cluster.reload(1);
    http.send(line.as_bytes()).expect("sent");
    let answer = String::from_utf8(http.rest()).expect("text");
    assert!(answer.contains("lacks read"), "{answer}");
}
