//! Each test provokes refusals, does what they advise, and checks that this works.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use quorate_test_support::cluster::{Cluster, PATIENCE};

use crate::kvctl;
use crate::redis_shell::{CONFIG, shell};

const PORTS: [(&str, u16); 5] =
    [("addr", 7381), ("resp_addr", 7379), ("http_addr", 7380), ("admin_addr", 7382), ("sentinel_addr", 7383)];

#[all_tests::only("long")]
#[test]
fn a_busy_port_names_the_place_of_its_setting_and_creates_no_data() {
    let follow = |key: &str, port, is_flag: bool| {
        let mut cluster = Cluster::prepare_shipped(CONFIG, 1);
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let (busy, free) = (taken.local_addr().unwrap().to_string(), cluster.at(port));
        let set = |cluster: &mut Cluster, from: &str, to: &str| {
            if is_flag {
                cluster.set_flags(1, &format!("{key} {to}"));
            } else {
                cluster.edit_config(|text| {
                    text.replace(&format!("{key} = {from:?}"), &format!("{key} = {to:?}"))
                });
            }
        };
        set(&mut cluster, &free, &busy);
        let place = if is_flag { format!("with {key}") } else { format!("as node.n1.{key} in ") };
        cluster.assert_refused(1, 3, &format!("set another port {place}"));
        assert!(!cluster.data_dir(1).exists());
        set(&mut cluster, &busy, &free);
        cluster.spawn(1);
    };
    // Each start waits a moment for its port.
    std::thread::scope(|scope| {
        for (key, port) in PORTS.into_iter().chain([("--listen", 7381)]) {
            scope.spawn(move || follow(key, port, key.starts_with("--")));
        }
    });
}

#[test]
fn a_file_in_the_place_of_the_data_directory_is_named_as_the_cause() {
    let mut cluster = Cluster::prepare_shipped(CONFIG, 1);
    cluster.write("data", "");
    cluster.assert_refused(1, 11, "move that file");
    std::fs::rename(cluster.file("data"), cluster.file("moved")).unwrap();
    cluster.spawn(1);
}

#[test]
fn a_start_that_lacks_a_file_or_has_a_typo_succeeds_with_what_it_names() {
    type Remedy = fn(&Cluster);
    let cases: [(&str, &str, Remedy); 5] = [
        ("[tls]\nmode = \"required\"", "`kvctl cert init`", |it| drop(it.run("cert init"))),
        ("[auth]\nusers_file = \"users.toml\"", "`kvctl user add`", |it| it.add_user("ann --observe")),
        ("[resp]\npassword_file = \"pw\"", "into the first line", |it| it.write("pw", "a long secret\n")),
        ("[audit]\nfile = \"logs/audit\"", "create its directory", |it| {
            std::fs::create_dir(it.file("logs")).unwrap();
        }),
        ("[resp]\ndatabase = \"a\"", "databases", |it| {
            it.edit_config(|text| text.replace("database", "databases"));
        }),
    ];
    for (section, advice, remedy) in cases {
        let mut cluster = Cluster::prepare_shipped(&format!("{CONFIG}{section}\n"), 1);
        cluster.assert_refused(1, 2, advice);
        remedy(&cluster);
        cluster.spawn(1);
    }
}

/// <https://github.com/redis/redis/issues/7896>, <https://github.com/OpenAtomFoundation/pikiwidb/issues/2325>
#[test]
fn each_client_at_each_wrong_port_is_told_the_right_one_in_its_own_protocol() {
    let cluster = Cluster::start_config(CONFIG, 1);
    let exchange = |port, request: &str| {
        let (mut stream, mut reply) = (TcpStream::connect(cluster.at(port)).unwrap(), String::new());
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        stream.read_to_string(&mut reply).unwrap();
        reply
    };
    for (key, port) in PORTS {
        let redis = exchange(port, "*2\r\n$3\r\nGET\r\n$1\r\nk\r\n*1\r\n$4\r\nQUIT\r\n");
        let is_advice = redis.starts_with("-ERR ") && redis.contains("node's resp_addr");
        assert!(if key == "resp_addr" { redis.starts_with("$-1") } else { is_advice }, "{key}: {redis}");

        let http =
            exchange(port, "GET /health/live HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        let is_advice = http.starts_with("HTTP/1.0 400 ") && http.contains("node's http_addr");
        let is_http = matches!(key, "http_addr" | "admin_addr");
        assert!(if is_http { http.starts_with("HTTP/1.1 200 ") } else { is_advice }, "{key}: {http}");

        let ran = kvctl(cluster.folder(), &["--endpoints", &cluster.at(port), "nodes"], "");
        let advice = format!(
            "node's addr, usually port 7381; this port is for {}",
            if is_http { "HTTP" } else { "Redis" }
        );
        assert!(if key == "addr" { ran.code == 0 } else { ran.err.contains(&advice) }, "{key}: {}", ran.err);
    }
}

#[test]
fn the_kvctl_commands_in_the_refusals_of_redis_commands_succeed() {
    let cluster = Cluster::start_config(CONFIG, 1);
    cluster.run("put k v --timeout 30s");
    cluster.run("keyspace create jobs");
    cluster.run("keyspace create kept --protect");
    for (command, name, then) in [
        ("SAVE", "", "PING"),
        ("MONITOR", "", "PING"),
        ("REPLICAOF NO ONE", "", "PING"),
        ("FAILOVER", "", "PING"),
        ("CONFIG SET hz 1", "", "PING"),
        ("CONFIG SET maxmemory 1gb", "cache", "SELECT cache"),
        ("SELECT kept\nFLUSHDB", "kept --yes", "PING"),
        ("SELECT carts", "", "SELECT carts"),
        ("SELECT jobs\nXADD s * a 1", "jobs", "SELECT jobs\nXADD s * a 1"),
    ] {
        let refusal = shell(&cluster, "", command).out;
        assert!(refusal.contains("`kvctl "), "{refusal}");
        let advised = refusal.split('`').filter_map(|part| part.strip_prefix("kvctl "));
        // A watch does not end.
        for line in advised.filter(|line| !line.starts_with("watch")) {
            let values =
                [("DIR", "@b"), ("FILE", "@f.jsonl"), ("KEY", "k"), ("NAME", name), ("SIZE", "64MiB")];
            cluster.run(
                &values
                    .iter()
                    .fold(format!("{line} --timeout 30s"), |line, (from, to)| line.replace(from, to))
                    .replace("print-default --timeout 30s", "print-default"),
            );
        }
        let ran = shell(&cluster, "", then);
        assert_eq!(ran.code, 0, "{command}: {}{}", ran.out, ran.err);
    }
    assert!(shell(&cluster, "", "MOVE k 1").out.contains("DUMP, SELECT, RESTORE"));
    let payload = shell(&cluster, "", "DUMP k").out;
    assert_eq!(shell(&cluster, "", &format!("SELECT 1\nRESTORE k 0 {payload}GET k")).out, "OK\nOK\n\"v\"\n");
}

#[test]
fn a_prefix_with_a_star_that_matches_nothing_gets_a_note() {
    let cluster = Cluster::start_config(CONFIG, 1);
    cluster.run("put user:1 v --timeout 30s");
    for (verb, found) in [("scan", "user:1"), ("export -", "user:1"), ("del --dry-run", "1 key")] {
        assert!(
            cluster.run(&format!("{verb} --prefix user:*")).stderr.contains("only the text before the *")
        );
        assert!(cluster.run(&format!("{verb} --prefix user:")).stdout.contains(found));
    }
}
