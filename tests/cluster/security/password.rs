//! Every port and route, with each way to set a password.

use quorate_client::Credentials;
use quorate_test_support::cluster::Cluster;
use quorate_test_support::connection::{Connection, basic};
use quorate_types::Level;
use quorate_wire::{Login, Role};

use super::rights::ROUTES;
use super::{ADMIN, HTTP, NATIVE, REDIS, TLS, prepare, secured};

const SENTINEL: u16 = 7383;
const PASSWORD: &str = "pass:word.1";
const SETTING: &str = "[resp]\npassword_file = \"default.secret\"\n";
const USERS: &str = "[auth]\nusers_file = \"users.toml\"\n";
const LOGIN: &str = "--password-file @default.secret";

/// A cluster whose n1 has all five ports, with the password in a file that no setting names yet.
fn prepare_ports(nodes: usize) -> Cluster {
    let mut cluster = prepare(nodes);
    let sentinel = format!("sentinel_addr = \"{}\"\nhttp_addr", cluster.at(SENTINEL));
    cluster.edit_config(|text| text.replace("http_addr", &sentinel));
    cluster.write("default.secret", PASSWORD);
    cluster.credentials = Credentials::default().with_password(PASSWORD);
    cluster
}

/// Whether each port of n1 serves a client that logs in as `default` with `password`, or not at all.
fn served(cluster: &Cluster, password: Option<&str>) -> [bool; 6] {
    let connect = |port| Connection::to(&cluster.at(port), None);
    let login = password.map(|password| Login::new("default", password));
    let native = |role| connect(NATIVE).hello(role, login.as_ref()).expect("an answer") == "welcome";
    let header = password.map(|password| basic("default", password)).unwrap_or_default();
    let http = |port| connect(port).http("GET /version", &header, "").expect("an answer").0 == 200;
    let redis = |port| {
        let mut connection = connect(port);
        if let Some(password) = password {
            connection.redis(&format!("AUTH {password}")).expect("a reply");
        }
        connection.redis("PING").expect("a reply") == "+PONG"
    };
    [
        native(Role::Client {}),
        native(Role::Storage {}),
        http(HTTP),
        http(ADMIN),
        redis(REDIS),
        redis(SENTINEL),
    ]
}

fn assert_guarded(cluster: &Cluster, password: &str) {
    cluster.await_that("the Sentinel port answers", || {
        Connection::to(&cluster.at(SENTINEL), None).redis("PING").is_ok()
    });
    for &(line, body, _) in ROUTES {
        for port in [HTTP, ADMIN] {
            let (status, text) =
                Connection::to(&cluster.at(port), None).http(line, "", body).expect("an answer");
            assert_eq!(status, 401, "{line} at {port}: {text}");
        }
    }
    assert_eq!(served(cluster, None), [false; 6]);
    assert_eq!(served(cluster, Some("wrong")), [false; 6]);
    assert_eq!(served(cluster, Some(password)), [true; 6]);
    for path in ["live", "ready", "serving"] {
        let status = || Connection::to(&cluster.at(HTTP), None).http(&format!("GET /health/{path}"), "", "");
        cluster.await_eq(|| status().expect("an answer").0, &200);
    }
}

#[test]
fn each_way_to_set_a_password_guards_every_port_and_route() {
    let ways: [fn(&mut Cluster); 5] = [
        |cluster| cluster.edit_config(|text| text + SETTING),
        |cluster| {
            let file = cluster.file("default.secret");
            cluster.set_variable(1, "KV__RESP__PASSWORD_FILE", &file.to_string_lossy());
        },
        |cluster| {
            cluster.edit_config(|text| text + SETTING + USERS);
            cluster.add_user("shop --read default");
        },
        |cluster| {
            cluster.edit_config(|text| text + SETTING + USERS + "required = false\n");
            cluster.add_user("shop --read default");
        },
        |cluster| {
            cluster.edit_config(|text| text + USERS);
            cluster.add_user("default --observe");
        },
    ];
    for set_password in ways {
        let mut cluster = prepare_ports(1);
        set_password(&mut cluster);
        cluster.spawn(1);
        assert_guarded(&cluster, &cluster.secret("default"));
    }
}

#[test]
fn a_reload_sets_changes_and_removes_the_password_of_every_port() {
    let mut cluster = prepare_ports(1);
    cluster.start_all();
    let [mut native, mut redis, mut events] =
        [NATIVE, REDIS, HTTP].map(|port| Connection::to(&cluster.at(port), None));
    assert_eq!(native.hello(Role::Client {}, None).expect("an answer"), "welcome");
    assert_eq!(redis.redis("PING").expect("a reply"), "+PONG");
    assert_eq!(events.http("GET /api/v1/events", "", "").expect("an answer").0, 200);

    cluster.edit_config(|text| text + SETTING);
    cluster.reload(1);
    assert_eq!(native.rest(), b"");
    assert!(redis.rest().starts_with(b"-NOAUTH"));
    events.rest();
    assert_guarded(&cluster, PASSWORD);

    cluster.write("default.secret", "second");
    cluster.reload(1);
    assert_eq!(
        [PASSWORD, "second"].map(|password| served(&cluster, Some(password))),
        [[false; 6], [true; 6]]
    );

    cluster.edit_config(|text| text.replace(SETTING, ""));
    cluster.reload(1);
    assert_eq!(served(&cluster, None), [true; 6]);
}

#[test]
fn with_the_password_kvctl_may_do_everything_and_members_need_none() {
    let mut cluster = prepare_ports(2);
    cluster.edit_config(|text| text + SETTING);
    cluster.start_all();
    cluster.await_members(&[1, 2]);
    cluster.await_that("a write", || cluster.put(1, "k", "v", Level::All).is_ok());
    // n2 has no port for Redis clients.
    for k in [1, 2] {
        let refused = cluster.attempt(&format!("--endpoints {} truncate default --yes", cluster.addr(k)));
        assert!(refused.code == 3 && refused.stderr.contains("--password-file FILE"), "{refused:?}");
    }
    for login in [LOGIN, "--user default --secret-file @default.secret"] {
        assert_eq!(cluster.run(&format!("{login} --timeout 1m get k -o raw")).stdout, "v");
    }
    for line in ["keyspace create carts -n 2", "hot-keys", "clients", "backup --to @backup"] {
        cluster.run(&format!("{LOGIN} --timeout 1m {line}"));
    }
    let version = format!("\"version\":\"{}\"", env!("CARGO_PKG_VERSION"));
    cluster.await_that("the page of n1 has the figures of n2", || {
        let answer =
            Connection::to(&cluster.at(HTTP), None).http("GET /api/v1/view", &basic("default", PASSWORD), "");
        answer.is_ok_and(|(_, text)| text.matches(&version).count() == 2)
    });
}

#[test]
fn a_node_with_a_password_refuses_a_join_until_both_have_tls() {
    let mut cluster = secured(1, SETTING);
    cluster.write("default.secret", PASSWORD);
    cluster.credentials = cluster.credentials_of("default");
    cluster.start_all();
    let n2 = cluster.add_node(&format!("--join {}", cluster.addr(1)));
    let path = |cluster: &Cluster, name| cluster.file(name).display().to_string();
    cluster.set_variable(n2, "KV__RESP__PASSWORD_FILE", &path(&cluster, "default.secret"));
    cluster.assert_refused(n2, 2, "a node can add itself only with TLS");
    assert_eq!(cluster.report(1).expect("a report").topology.members.len(), 1);

    cluster.run("cert node n2 --host 127.0.0.1");
    cluster.edit_config(|text| text + TLS);
    cluster.reload(1);
    cluster.set_variable(n2, "KV__TLS__MODE", "required");
    for (name, file) in [("CA", "certs/ca.crt"), ("CERT", "certs/n2.crt"), ("KEY", "certs/n2.key")] {
        cluster.set_variable(n2, &format!("KV__TLS__{name}"), &path(&cluster, file));
    }
    cluster.spawn(n2);
    cluster.await_peers_up(1, 1);
}
