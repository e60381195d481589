//! Redis commands in `kvctl shell` and in the demo.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;

use quorate_test_support::cluster::Cluster;

use crate::pty::Pty;
use crate::{Ran, kvctl};

/// One node with all its ports.
pub const CONFIG: &str = r#"[cluster]
name = "test"
[server]
shards = 1
[limits]
request_deadline = "30s"
[wal]
segment_bytes = "4MiB"
[[keyspace]]
n = 1
[[node]]
id = "n1"
data_dir = "data/n1"
addr = "@.1:7381"
resp_addr = "@.1:7379"
http_addr = "@.1:7380"
admin_addr = "@.1:7382"
sentinel_addr = "@.1:7383"
"#;

pub fn shell(cluster: &Cluster, flags: &str, script: &str) -> Ran {
    let line = format!("shell --timeout 30s {flags}");
    kvctl(cluster.folder(), &line.split_whitespace().collect::<Vec<_>>(), script)
}

/// The replies in the file were printed by `redis-cli --no-raw` 8.8.
#[test]
fn lines_are_split_and_replies_are_printed_as_by_redis_cli() {
    let (commands, replies) = include_str!("redis_shell.txt").split_once("\n\n").unwrap();
    let ran = shell(&Cluster::start_config(CONFIG, 1), "", &commands.replace('\n', "\r\n"));
    assert_eq!((ran.out.as_str(), ran.err.as_str(), ran.code), (replies, "", 2));
}

/// <https://github.com/redis/redis/issues/6727>, <https://github.com/redis/redis/pull/9096>
#[test]
fn verbs_keep_their_meaning_outside_multi_and_share_the_selected_keyspace() {
    let cluster = Cluster::start_config(CONFIG, 1);
    for (flags, script, end) in [
        ("", "SET a 0\nselect 1\nSET a 1\nget a\nreset\nget a\nGET a", "1\nRESET\n0\n\"0\"\n"),
        ("", "select 99\ndel a\nFLUSHDB\nselect 0\nGET a", "nothing was sent\n"),
        ("-k db1", "GET a", "\"1\"\n"),
        ("", "multi\nset a 2\ndiscard\nget a", "QUEUED\nOK\n0\n"),
        ("", "multi\nselect 1\ndiscard\nget a\nGET a", "0\n\"0\"\n"),
        ("", "set a 3 ex 10", "the Redis command is SET\n"),
        ("", "SET a \"3", "nothing was sent\n"),
        ("", "CLIENT REPLY OFF", "nothing was sent\n"),
        ("-o raw", "UNSUBSCRIBE x y\nMGET a b\nQUIT\nPING", "y\n0\n0\n\n"),
        (
            "-o ndjson",
            "MGET a b",
            "{\"reply\":[{\"utf8\":\"0\"},null],\"schema\":\"kvctl/v1\",\"verb\":\"redis\"}\n",
        ),
    ] {
        let Ran { out, err, .. } = shell(&cluster, flags, script);
        assert!(format!("{out}{err}").ends_with(end), "{script}: {out}{err}");
    }
    let other = Cluster::start_config(&CONFIG.replace("test", "other"), 1);
    let ran = shell(&cluster, &format!("--resp-addr {}", other.at(7379)), "FLUSHALL");
    assert!(ran.code == 3 && ran.err.contains("does not serve the keys of this cluster"), "{}", ran.err);
}

#[test]
fn commands_have_the_tls_and_the_user_of_the_shell() {
    let secured = "[tls]\nmode = \"required\"\n[auth]\nusers_file = \"users.toml\"\n";
    let mut cluster = Cluster::prepare_shipped(&format!("{CONFIG}{secured}"), 1);
    cluster.run("cert init");
    cluster.add_user("ann --read *");
    cluster.spawn(1);
    let (login, script) = ("--user ann --secret-file ann.secret", "ACL WHOAMI\nGET a\nSET a 1");
    let without_file = format!("{login} --ca certs/ca.crt --endpoints {}", cluster.addr(1));
    assert!(shell(&cluster, &without_file, script).err.contains("`kvctl shell --resp-addr HOST:PORT`"));
    for flags in [login, &format!("{without_file} --resp-addr {}", cluster.at(7379))] {
        let ran = shell(&cluster, flags, script);
        assert!(ran.out.starts_with("\"ann\"\n(nil)\n(error) NOPERM"), "{}{}", ran.out, ran.err);
    }
}

#[test]
fn a_redis_outside_the_cluster_gets_no_secret() {
    let mut cluster = Cluster::prepare_shipped(&format!("{CONFIG}[auth]\nusers_file = \"users.toml\"\n"), 1);
    cluster.add_user("ann --read *");
    cluster.spawn(1);
    for replies in ["$8\r\nrun_id:0\r\n", "-NOAUTH log in\r\n-ERR unknown command\r\n"] {
        let redis = TcpListener::bind("127.0.0.1:0").unwrap();
        let flags =
            format!("--user ann --secret-file ann.secret --resp-addr {}", redis.local_addr().unwrap());
        let received = std::thread::spawn(move || {
            let (mut stream, mut text) = (redis.accept().unwrap().0, String::new());
            stream.write_all(replies.as_bytes()).unwrap();
            stream.read_to_string(&mut text).unwrap();
            text
        });
        let ran = shell(&cluster, &flags, "AUTH typed");
        assert!(ran.err.contains("does not serve the keys of this cluster"), "{}", ran.err);
        assert!(!received.join().unwrap().contains("AUTH"));
    }
}

/// <https://github.com/redis/redis/pull/13411>, <https://github.com/redis/redis/pull/8551>
#[test]
fn the_demo_has_jobs_and_keeps_its_database_but_no_transaction_when_a_node_dies() {
    let dir = tempfile::tempdir().unwrap();
    let script = "load off\nSELECT 1\nLLEN jobs:waiting\nZREVRANGE leaderboard 0 0\nSELECT sample\n\
                  MULTI\nfault kill n1\nSET flag:search off\nEXEC\nGET flag:search\n";
    let ran = kvctl(dir.path(), &["demo", "--nodes", "3", "--open", "--timeout", "30s"], script);
    assert!(
        ran.out.contains("(integer) 5\n1) \"ada\"\n") && ran.out.ends_with("\"on\"\n"),
        "{}{}",
        ran.out,
        ran.err
    );
    assert_eq!(ran.err.matches("the connection of this transaction was lost").count(), 2, "{}", ran.err);
}

/// <https://github.com/redis/redis/issues/2412>
#[test]
fn ctrl_c_ends_a_blocking_command_and_the_login_stays_but_not_in_the_history() {
    let config = CONFIG.replace("n = 1", "n = 1\nserial = true") + "[resp]\npassword_file = \"pw\"\n";
    let mut cluster = Cluster::prepare_shipped(&config, 1);
    cluster.write("pw", "open-sesame");
    cluster.spawn(1);
    let await_blocked = |count: u8| {
        let info = || shell(&cluster, "--password-file pw", "INFO clients").out;
        cluster.await_that("the count is right", || info().contains(&format!("blocked_clients:{count}\n")));
    };
    let mut terminal =
        Pty::run(cluster.folder(), &["shell", "--timeout", "30s"], &[("KV_PASSWORD_FILE", "pw")]);
    let mut press = |keys, shown: &[&str]| {
        terminal.press(keys);
        for text in shown {
            terminal.wait_for(text);
        }
    };
    press("", &["kvctl> "]);
    press("auth open-sesame\r", &["OK", "kvctl> "]);
    press("blpop q 0\r", &[]);
    await_blocked(1);
    press("\x03", &["interrupted", "kvctl> "]);
    await_blocked(0);
    press("select 1\r", &["kvctl[db1]> "]);
    press("subscribe news\r", &["(integer) 1"]);
    shell(&cluster, "--password-file pw", "SELECT 1\nPUBLISH news hello");
    press("", &["3) \"hello\""]);
    press("\x03", &["interrupted", "kvctl[db1]> "]);
    press("multi\r", &["kvctl[db1](TX)> "]);
    let history = cluster.text(".local/state/quorate/shell_history");
    assert!(history.contains("blpop") && !history.contains("sesame"), "{history}");
}
