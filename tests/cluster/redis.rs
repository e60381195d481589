//! What Redis clients see of a cluster: databases, channels and refusals.

mod any_keys;
mod channels;
mod conversion;
mod databases;
mod memory;
mod notifications;
mod pairs;
mod programs;
mod script_keys;
mod sentinel;
mod tracking;
mod transactions;
mod undelete;
mod unfinished;

use quorate_test_support::cluster::{Cluster, Spec};
use quorate_test_support::connection::Connection;

const USERS: &str = "[auth]\nusers_file = \"users.toml\"\n[audit]\nfile = \"audit-{node}.jsonl\"\n";

/// Nodes with two shards and a Redis listener each; no process runs yet.
fn prepare(nodes: usize, more: &'static str) -> Cluster {
    let cluster = Cluster::prepare(&Spec { nodes, n: nodes, shards: 2, more, ..Spec::default() });
    for k in 1..=nodes {
        let id = format!("id = \"n{k}\"\n");
        cluster.edit_config(|text| {
            text.replace(&id, &format!("{id}resp_addr = \"{}\"\n", cluster.listener(k, 7379)))
        });
    }
    cluster
}

fn start(nodes: usize, more: &'static str) -> Cluster {
    let mut cluster = prepare(nodes, more);
    cluster.start_all();
    cluster
}

/// One node whose database 0 is ordinary, and whose database 1 is serial.
fn start_with_both_kinds() -> Cluster {
    let cluster = start(1, "");
    cluster.run("keyspace create db1 --serial --yes");
    cluster
}

/// One node with the user `admin` and these others.
fn start_with_users(users: &[&str]) -> Cluster {
    let mut cluster = prepare(1, USERS);
    for user in ["admin --read * --write * --operate"].iter().chain(users) {
        cluster.add_user(user);
    }
    cluster.spawn(1);
    cluster
}

struct Client(Connection);

impl Client {
    fn at(cluster: &Cluster, k: usize) -> Client {
        Client(Connection::to(&cluster.listener(k, 7379), None))
    }

    fn logged_in(cluster: &Cluster, user: &str) -> Client {
        let mut client = Client::at(cluster, 1);
        client.check(&format!("AUTH {user} {}", cluster.secret(user)), "+OK");
        client
    }

    /// Sends commands, which are separated by `; `, at once.
    fn send(&mut self, commands: &str) {
        let encode = |command: &str| {
            let words: Vec<_> =
                command.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
            format!("*{}\r\n{}", words.len(), words.concat())
        };
        self.0
            .send(commands.split("; ").map(encode).collect::<String>().as_bytes())
            .expect("the connection is open");
    }

    /// The next reply on one line, such as `*[subscribe news :1]`.
    fn reply(&mut self) -> String {
        let line = self.0.line().expect("a reply");
        match (&line[..1], line[1..].parse::<usize>()) {
            ("$", Ok(_)) => self.0.line().expect("a string"),
            (kind @ ("*" | ">" | "%"), Ok(len)) => {
                let items: Vec<_> =
                    (0..if kind == "%" { 2 * len } else { len }).map(|_| self.reply()).collect();
                format!("{kind}[{}]", items.join(" "))
            }
            _ => line,
        }
    }

    /// Reads replies, which are separated by `; `. Each `…` stands for anything.
    #[track_caller]
    fn expect(&mut self, replies: &str) {
        for expected in replies.split("; ") {
            let reply = self.reply();
            assert!(
                quorate_test_support::pattern::matches(&reply, expected),
                "{reply:.300} is not {expected}"
            );
        }
    }

    #[track_caller]
    fn check(&mut self, commands: &str, replies: &str) {
        self.send(commands);
        self.expect(replies);
    }
}

#[test]
fn a_refusal_keeps_the_connection_and_a_protocol_error_ends_it() {
    let cluster = start(1, "[resp]\ncommand_timeout = \"1h\"\n");
    let mut client = Client::at(&cluster, 1);
    let large = format!("SET k {} EX 60", "v".repeat(5 << 20));
    client.check(
        &format!("SET k old; {large}; XADD s * a b; GET k"),
        "+OK; -UNSUPPORTED value is too large…; -UNSUPPORTED XADD…; old",
    );
    client.check(
        &format!("MULTI; DEL k; {large}; EXEC; UNLINK k k absent"),
        "+OK; +QUEUED; -UNSUPPORTED…; -EXECABORT…; :1",
    );
    assert_eq!(cluster.counter(1, "resp_argument_bytes_max_hit"), Some(2));

    client.0.send(b"*1\r\n:1\r\n").unwrap();
    client.expect("-ERR Protocol error…");
    cluster.await_that("a client that goes on sending is closed", || client.0.send(b"more").is_err());
}

/// <https://github.com/valkey-io/valkey/issues/213>
#[test]
fn scripts_have_their_library_under_the_name_that_valkey_gives_it() {
    let cluster = start(1, "");
    Client::at(&cluster, 1).check(
        "EVAL return{server.call('INCR',KEYS[1]),server==redis} 1 k; EVAL server.call=nil 0",
        "*[:1 :1]; -ERR…readonly…",
    );
}

/// <https://github.com/apache/kvrocks/issues/1267>
#[test]
fn the_empty_key_does_not_exist_and_takes_no_value() {
    let cluster = start_with_both_kinds();
    let mut client = Client::at(&cluster, 1);
    for database in 0..2 {
        client.check(&format!("SELECT {database}; SET a 1"), "+OK; +OK");
        client.check("GET ; TTL ; HGETALL ; GETDEL ; EXPIRE  9; LPOP ", "$-1; :-2; *[]; $-1; :0; $-1");
        client.check("MGET  a ; MGET  ; EXISTS a  a; MEMORY USAGE ", "*[$-1 1 $-1]; *[$-1 $-1]; :2; $-1");
        client.check("MULTI; GET ; INCR a; EXEC", "+OK; +QUEUED; +QUEUED; *[$-1 :2]");
        client.check("EVAL return{redis.call('DEL',''),redis.call('GET','a')} 0", "*[:0 2]");
        for write in ["SET  v", "HSET  f v", "EVAL redis.call('INCR','') 0"] {
            client.check(write, "-…the key has 0 bytes…");
        }
        client.check("DEL a ; UNLINK  a; KEYS *", ":1; :0; *[]");
    }
    client.check("SADD s m; SUNION s ", ":1; *[m]");
    for write in
        ["RENAME s ", "SMOVE s  m", "MSET s 1  2", "XADD  * f v", "XGROUP CREATE  g 0 MKSTREAM", "BLPOP  0"]
    {
        client.check(&format!("{write}; SMEMBERS s"), "-UNSUPPORTED the key has 0 bytes…; *[m]");
    }
}
