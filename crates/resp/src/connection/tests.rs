//! A connection with a fake node: replies, order, limits.

mod any_keys;
mod atomic;
mod cache;
mod causal;
mod cluster;
mod deletion;
mod largest;
mod memory;
mod node;
mod ordering;
mod ranges;
mod rights;
mod scripts;
mod sessions;
mod statistics;

use bytes::Bytes;
use quorate_types::Limit;

use self::node::TestClient;

#[test]
fn values_are_set_read_and_deleted() {
    let mut client = TestClient::new();
    assert_eq!(client.call("SET k v"), "+OK\r\n");
    assert_eq!(client.call("GET k"), "$1\r\nv\r\n");
    assert_eq!(client.call("get nobody"), "$-1\r\n");
    assert_eq!(client.call("MSET a 1 b 2"), "+OK\r\n");
    assert_eq!(client.call("MGET a nobody b"), "*3\r\n$1\r\n1\r\n$-1\r\n$1\r\n2\r\n");
    assert_eq!(client.call("EXISTS a a nobody"), ":2\r\n");
    assert_eq!(client.call("STRLEN a"), ":1\r\n");
    assert_eq!(client.call("TYPE a"), "+string\r\n");
    assert_eq!(client.call("TYPE nobody"), "+none\r\n");
    assert_eq!(client.call("DEL a nobody"), ":1\r\n");
    assert_eq!(client.call("UNLINK b nobody"), ":1\r\n");
    assert_eq!(client.call("EXISTS a b"), ":0\r\n");
}

#[test]
fn expiry_is_set_returned_and_removed() {
    let mut client = TestClient::new();
    assert_eq!(client.call("SET k v EX 10"), "+OK\r\n");
    assert_eq!(client.call("TTL k"), ":10\r\n");
    assert_eq!(client.call("PERSIST k"), ":1\r\n");
    assert_eq!(client.call("PERSIST k"), ":0\r\n");
    assert_eq!(client.call("TTL k"), ":-1\r\n");
    assert_eq!(client.call("PEXPIRE k 1500"), ":1\r\n");
    assert_eq!(client.call("PTTL k"), ":1500\r\n");
    assert_eq!(client.call("SET k w KEEPTTL"), "+OK\r\n");
    assert_eq!(client.call("PTTL k"), ":1500\r\n");
    assert_eq!(client.call("GETEX k EXAT 2000000000"), "$1\r\nw\r\n");
    assert_eq!(client.call("EXPIRETIME k"), ":2000000000\r\n");
    assert_eq!(client.call("GETEX nobody EX 10"), "$-1\r\n");
    assert_eq!(client.call("EXPIRE nobody 10"), ":0\r\n");
    assert_eq!(client.call("SET k w KEEPTTL keepttl"), "+OK\r\n");
    assert_eq!(client.call("SET twice v EX 10 ex 20"), "+OK\r\n");
    assert_eq!(client.call("TTL twice"), ":20\r\n", "the last counts");
    assert_eq!(client.call("PEXPIREAT k 9223372036854775807"), ":1\r\n", "as far as a number goes");
    assert_eq!(client.call("PEXPIRETIME k"), ":9223372036854775807\r\n");
    assert_eq!(client.call("GETEX k PERSIST persist"), "$1\r\nw\r\n");
    assert_eq!(client.call("TTL k"), ":-1\r\n");
    assert_eq!(client.call("PEXPIRE k -9223372036854775808"), ":1\r\n");
    assert_eq!(client.call("GET k"), "$-1\r\n", "a time in the past deletes");
    assert_eq!(client.call("TTL k"), ":-2\r\n");
}

#[test]
fn invalid_arguments_are_refused_with_the_errors_of_redis_and_not_sent() {
    let mut client = TestClient::new();
    let cases = [
        ("GET", "-ERR wrong number of arguments for 'get' command\r\n"),
        ("SET k v EX 0", "-ERR invalid expire time in 'set' command\r\n"),
        ("SET k v EX x", "-ERR value is not an integer or out of range\r\n"),
        ("SET k v EX 10 PX 10", "-ERR syntax error\r\n"),
        ("SET k v EX 10 EX x", "-ERR value is not an integer or out of range\r\n"),
        ("SET k v EX 10 EX", "-ERR syntax error\r\n"),
        ("SET k v NX XX", "-ERR syntax error\r\n"),
        ("SET k v NX EX 0", "-ERR invalid expire time in 'set' command\r\n"),
        ("SET k v EX NX", "-ERR value is not an integer or out of range\r\n"),
        ("EXPIRE k abc NX", "-ERR value is not an integer or out of range\r\n"),
        ("EXPIRE k 10 NX GT", "-ERR NX and XX, GT or LT options at the same time are not compatible\r\n"),
        ("EXPIRE k 10 lt gt", "-ERR GT and LT options at the same time are not compatible\r\n"),
        (
            "HELLO 2 SETNAME \"a b\"",
            "-ERR Client names cannot contain spaces, newlines or special characters.\r\n",
        ),
        (
            "KV.PUT k v EX 10 VERSION 1.0@00000001",
            "-ERR VERSION repeats a write: use PXAT with expires_at_ms of the first answer instead of EX or PX\r\n",
        ),
        ("KV.DEL k EX 10", "-ERR syntax error\r\n"),
        ("KV.GET k VERSION 1.0@00000001", "-ERR syntax error\r\n"),
        ("SET k v BOGUS", "-ERR syntax error\r\n"),
        ("SETEX k -1 v", "-ERR invalid expire time in 'setex' command\r\n"),
        ("EXPIRE k 9223372036854775807", "-ERR invalid expire time in 'expire' command\r\n"),
        ("MSET a", "-ERR wrong number of arguments for 'mset' command\r\n"),
        ("MSET a 1 b", "-ERR wrong number of arguments for 'mset' command\r\n"),
        ("SELECT 1", "-ERR DB index is out of range\r\n"),
        ("SELECT ?", "-ERR value is not an integer or out of range\r\n"),
        ("SELECT 0", "+OK\r\n"),
        ("MEMORY USAGE k SAMPLES x", "-ERR value is not an integer or out of range\r\n"),
        ("MEMORY USAGE k SAMPLES -1", "-ERR syntax error\r\n"),
        ("EXPIRE k x BOGUS", "-ERR Unsupported option BOGUS\r\n"),
        ("EXPIRE k 9223372036854775", "-ERR invalid expire time in 'expire' command\r\n"),
        ("SCAN x", "-ERR invalid cursor\r\n"),
        ("SCAN 0 COUNT 0", "-ERR syntax error\r\n"),
        ("CLIENT BOGUS", "-ERR unknown subcommand 'BOGUS'. Try CLIENT HELP.\r\n"),
        ("CLIENT SETNAME", "-ERR wrong number of arguments for 'client|setname' command\r\n"),
        ("FOO a b", "-ERR unknown command 'FOO', with args beginning with: 'a' 'b' \r\n"),
        ("CLUSTER SLOTS", "-ERR This instance has cluster support disabled\r\n"),
    ];
    for (said, reply) in cases {
        assert_eq!(client.call(said), reply, "{said}");
    }
    let long = "n".repeat(257);
    assert_eq!(
        client.call(&format!("CLIENT SETNAME {long}")),
        "-UNSUPPORTED a name of more than 256 bytes is not offered: use a shorter one.\r\n"
    );
    assert!(client.call("KV.PUT k v VERSION x").starts_with("-ERR \"x\" is not a version; example:"));
    assert!(
        client.call("KV.GET k LEVEL most").starts_with("-ERR unknown level \"most\"; levels are one, two")
    );
    assert_eq!(client.asked, 0);
}

#[test]
fn unsupported_commands_are_refused_with_a_reason() {
    let mut client = TestClient::new();
    for said in ["MSETNX a 1 b 2", "SMOVE a b m", "BITOP NOT a b", "LCS a b", "BLPOP a 0", "SUNION a b"] {
        let reply = client.call(said);
        let advice = if said.starts_with("BLPOP") { "--serial" } else { "upgrade finish" };
        assert!(reply.starts_with("-UNSUPPORTED ") && reply.contains(advice), "{said}: {reply}");
    }
    assert!(client.call("DIGEST k").contains("GET and process it in the client"));
    assert!(
        client
            .call("CONFIG SET list-compress-depth 1 maxmemory 1")
            .starts_with("-UNSUPPORTED CONFIG SET maxmemory")
    );
    assert!(client.call("HOTKEYS GET").contains("kvctl hot-keys"));
    assert!(client.call("FCALL x 0").contains("call it with EVAL"));
    assert!(client.call("CONFIG SET Notify-Keyspace-Events KEA").contains("--serial"));
    assert_eq!((client.asked, client.counts.refused), (0, 11));
}

#[test]
fn what_redis_has_is_unsupported_and_what_it_lacks_is_an_error() {
    let mut client = TestClient::new();
    for (valid, refused, invalid) in [
        ("json.Get k", "JSON.GET", "JSONGET k"),
        ("FT._LIST", "FT._LIST", "FT"),
        ("TS.ADD k * 1", "TS.ADD", "T.ADD k"),
        ("BF.ADD k a", "BF.ADD", "BF k"),
        ("CF.ADD k a", "CF.ADD", "CF k"),
        ("CMS.INFO k", "CMS.INFO", "CMS k"),
        ("TOPK.LIST k", "TOPK.LIST", "TOPK k"),
        ("TDIGEST.MIN k", "TDIGEST.MIN", "TDIGEST k"),
        ("VCARD k", "VCARD", "VCARDS k"),
        ("CLIENT PAUSE 0", "CLIENT PAUSE", "CONFIG PAUSE 0"),
        ("CONFIG RESETSTAT", "CONFIG RESETSTAT", "RESETSTAT"),
        ("MEMORY STATS", "MEMORY STATS", "MEMORY STAT"),
        ("ACL CAT string", "ACL CAT STRING", "ACL CAT strings"),
        ("COMMAND GETKEYS VCARD k", "VCARD", "COMMAND GETKEYS NOSUCH k"),
        ("COMMAND LIST FILTERBY MODULE m", "COMMAND LIST FILTERBY", "COMMAND LIST FILTERBY x m"),
        ("SET k v IFDEQ 0123456789abcdef", "IFDEQ", "SET k v IFDEQ"),
        ("DELEX k ifdne 0123456789abcdef", "IFDNE", "DELEX k IFD x"),
        ("OBJECT IDLETIME k", "OBJECT IDLETIME", "OBJECT IDLETIME"),
    ] {
        let (refusal, error) = (client.call(valid), client.call(invalid));
        assert!(refusal.starts_with(&format!("-UNSUPPORTED {refused} is not offered: ")), "{refusal}");
        assert!(error.starts_with("-ERR "), "{invalid}: {error}");
    }
    assert_eq!(client.asked, 0);
}

#[test]
fn object_and_hscan_describe_a_key_also_in_a_transaction() {
    let mut client = TestClient::new();
    assert_eq!(client.call("SET s 1"), "+OK\r\n");
    assert_eq!(client.call("HSET h f v NOVALUES w"), ":2\r\n");
    for (said, reply) in [
        ("OBJECT ENCODING s", "$3\r\nraw\r\n"),
        ("OBJECT encoding h", "$8\r\nlistpack\r\n"),
        ("OBJECT REFCOUNT h", ":1\r\n"),
        ("OBJECT REFCOUNT missing", "$-1\r\n"),
        ("HSCAN h 0 NOVALUES MATCH f", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nf\r\n"),
        ("HSCAN h 0 MATCH NOVALUES", "*2\r\n$1\r\n0\r\n*2\r\n$8\r\nNOVALUES\r\n$1\r\nw\r\n"),
    ] {
        assert_eq!(client.call(said), reply, "{said}");
        assert_eq!(
            client.call(&format!("MULTI\r\n{said}\r\nEXEC")),
            format!("+OK\r\n+QUEUED\r\n*1\r\n{reply}")
        );
    }
}

#[test]
fn connections_are_chosen_by_type_number_user_and_age() {
    let mut client = TestClient::new();
    let id = client.call("CLIENT ID");
    let is_listed = |client: &mut TestClient, filter: &str| {
        let reply = client.call(&format!("CLIENT LIST {}", filter.trim_end()));
        assert!(!reply.starts_with('-'), "{reply}");
        reply.contains("laddr=")
    };
    let filters = ["TYPE normal", "TYPE PubSub", "TYPE replica", "ID 999", &format!("ID 999 {}", &id[1..])];
    assert_eq!(filters.map(|filter| is_listed(&mut client, filter)), [true, false, false, false, true]);
    client.call("HELLO 3\r\nSUBSCRIBE c");
    assert_eq!(filters.map(|filter| is_listed(&mut client, filter)), [false, true, false, false, true]);
    for (filter, reply) in [
        ("TYPE pubsub USER default SKIPME no", ":1\r\n"),
        ("TYPE pubsub USER default", ":0\r\n"),
        ("TYPE normal SKIPME no", ":0\r\n"),
        ("MAXAGE 3600 SKIPME no", ":0\r\n"),
        ("MAXAGE 0", "-ERR maxage should be greater than 0\r\n"),
        ("USER nobody", "-ERR No such user 'nobody'\r\n"),
    ] {
        assert_eq!(client.call(&format!("CLIENT KILL {filter}")), reply, "{filter}");
    }
}

#[test]
fn outcomes_that_may_have_been_applied_differ_from_those_that_were_not() {
    let mut client = TestClient::new();
    client.fail_writes(node::Failure::Indeterminate);
    let unknown = client.call("SET k v");
    assert!(unknown.starts_with("-WRITETIMEOUT acks=1 needed=2 version="), "{unknown}");
    let (_, rest) = unknown.split_once("version=").unwrap();
    let (version, _) = rest.split_once(':').unwrap();
    assert_eq!(client.last_write_version(), None);
    assert!(client.call(&format!("KV.PUT k v VERSION {version}")).starts_with("-WRITETIMEOUT"));
    assert_eq!(client.last_write_version(), version.parse().ok(), "the same write once more");
    client.fail_writes(node::Failure::Unavailable);
    assert!(client.call("SET k v").starts_with("-NOREPLICAS replicas needed for the write: 2, alive: 1"));
    assert!(client.call("MSET a 1 b 2").starts_with("-NOREPLICAS"), "nothing of it was sent");
    client.fail_writes(node::Failure::UnavailableFor("b"));
    let partial = client.call("MSET a 1 b 2 c 3");
    assert!(
        partial.starts_with("-PARTIAL 2 of 3 keys were written; failed or unknown: 'b': NOREPLICAS"),
        "{partial}"
    );
    assert_eq!(client.call("MGET a c"), "*2\r\n$1\r\n1\r\n$1\r\n3\r\n");
}

#[test]
fn a_scan_returns_every_key_once_and_its_cursor_is_a_place_on_the_ring() {
    let mut client = TestClient::new();
    for k in 0..300 {
        client.call(&format!("SET key:{k} v"));
    }
    client.call("SET other v");
    let (found, cursors) = client.scans("0", "MATCH key:* COUNT 7");
    let mut expected: Vec<String> = (0..300).map(|k| format!("key:{k}")).collect();
    expected.sort_unstable();
    assert_eq!(found, expected);
    assert!(cursors.len() > 30, "{cursors:?}");
    assert!(cursors.iter().all(|cursor| *cursor < 1 << 53), "JavaScript counts no further: {cursors:?}");
    assert_eq!(client.call("SCAN 0 TYPE list COUNT 1000").lines().last(), Some("*0"));
}

#[test]
fn one_call_returns_all_keys_of_a_small_store_unless_that_takes_long() {
    let mut client = TestClient::new();
    client.call("MSET a 1 b 2 c 3");
    let found = client.scans("0", "");
    assert_eq!((found.0, found.1), (vec!["a".to_owned(), "b".to_owned(), "c".to_owned()], vec![0]));
    client.sends("SCAN 0\r\n".into());
    client.passed += std::time::Duration::from_millis(500);
    client.answer_all();
    assert!(!client.output().starts_with("*2\r\n$1\r\n0\r\n"), "there is more to look at");
}

#[test]
fn a_random_key_is_any_key_of_the_whole_ring() {
    for (mut client, keys, calls, distinct_min) in
        [(TestClient::of_cluster(), 3, 15, 3), (TestClient::new(), 300, 40, 32)]
    {
        assert_eq!(client.call("RANDOMKEY"), "$-1\r\n");
        for key in 0..keys {
            client.call(&format!("SET {key} v"));
        }
        let draw = |_| client.call("RANDOMKEY").lines().last().unwrap().parse().unwrap();
        let drawn: std::collections::BTreeSet<u32> = (0..calls).map(draw).collect();
        assert!(drawn.len() >= distinct_min && drawn.iter().all(|key| *key < keys), "{drawn:?}");
    }
}

#[test]
fn a_scan_asks_for_values_only_if_it_filters_by_type() {
    use quorate_wire::RequestBody;
    use quorate_wire::ScanContent::{Keys, Records};
    for (line, content) in [("SCAN 0", Keys), ("KEYS *", Keys), ("SCAN 0 TYPE list", Records)] {
        let mut client = TestClient::new();
        client.sends(format!("{line}\r\n").into());
        let RequestBody::Scan { scope, .. } = &client.waiting[0].body else { panic!("{line} scans") };
        assert_eq!(scope.content, content, "{line}");
    }
}

#[test]
fn a_scan_that_has_nearly_enough_keys_asks_for_few_more_and_reads_nothing_ahead() {
    use quorate_wire::{PageOutcome, RequestBody, ResponseBody};
    let mut client = TestClient::new();
    client.sends("SCAN 0 COUNT 100\r\n".into());
    let record = quorate_types::Record::put("1.0@00000001".parse().unwrap(), "", None);
    let entries = (0..90).map(|k| (format!("key:{k}").into(), record.clone())).collect();
    client.answer_with(ResponseBody::Page(PageOutcome::Page { entries, next: None }));
    let [request] = &*client.waiting.make_contiguous() else { panic!("one request") };
    assert!(matches!(request.body, RequestBody::Scan { limit: 14, .. }), "{request:?}");
}

#[test]
fn a_scan_passes_deleted_keys_within_one_call() {
    let mut client = TestClient::new();
    let partition = |key: &str| quorate_types::Token::of(key.as_bytes(), node::SEED).partition();
    let neighbours = (0..).map(|k| format!("key:{k}")).filter(|key| partition(key) == partition("a"));
    for key in neighbours.take(60) {
        client.call(&format!("SET {key} v"));
        client.call(&format!("DEL {key}"));
    }
    client.call("SET a 1");
    assert_eq!(client.scans("0", ""), (vec!["a".to_owned()], vec![0]));
}

#[all_tests::only("long")]
#[test]
fn a_pipeline_of_commands_on_many_keys_has_no_more_requests_in_flight_than_one_of_single_keys() {
    let mut client = TestClient::new();
    let mset = |command| {
        let keys: Vec<String> = (0..100).map(|key| format!("k{command}-{key} v")).collect();
        format!("MSET {}\r\n", keys.join(" "))
    };
    client.sends((0..600).map(mset).collect::<String>().into());
    assert_eq!(client.waiting.len(), crate::Limits::default().pipeline_max);
    client.answer_all();
    assert!(client.output() == "+OK\r\n".repeat(600), "all are answered");
}

#[test]
fn keys_at_one_place_of_the_ring_are_returned_however_few_are_asked_for() {
    let mut client = TestClient::new();
    // So many that some share the 28 bits that a cursor has of a token.
    let mut tokens: Vec<(u64, String)> = (0..60_000)
        .map(|k| format!("key:{k}"))
        .map(|key| (quorate_types::Token::of(key.as_bytes(), node::SEED).0 >> 36, key))
        .collect();
    tokens.sort_unstable();
    let alike = tokens.windows(2).filter(|pair| pair[0].0 == pair[1].0);
    let mut keys: Vec<String> = alike.flatten().map(|(_, key)| key.clone()).collect();
    assert!(keys.len() > 4, "{keys:?}");
    for key in &keys {
        client.call(&format!("SET {key} v"));
    }
    keys.sort_unstable();
    assert_eq!(client.scans("0", "COUNT 1").0, keys);
}

#[test]
fn a_scan_started_by_release_0_1_0_continues_with_its_cursors() {
    let mut client = TestClient::new();
    let mut keys: Vec<(u64, String)> = (0..300)
        .map(|k| format!("key:{k}"))
        .map(|key| (quorate_types::Token::of(key.as_bytes(), node::SEED).0 >> 1, key))
        .collect();
    keys.sort_unstable();
    for (_, key) in &keys {
        client.call(&format!("SET {key} v"));
    }
    for from in [0, 1, 150, 299] {
        let mut expected: Vec<String> = keys[from..].iter().map(|(_, key)| key.clone()).collect();
        expected.sort_unstable();
        let (found, cursors) = client.scans(&keys[from].0.to_string(), "COUNT 7");
        assert_eq!(found, expected);
        // Such a node reads a short cursor as a place near the beginning, and the scan would never end.
        let long = |cursor: &u64| *cursor == 0 || *cursor > 1 << 53;
        assert!(cursors.iter().all(long), "{cursors:?}");
    }
}

#[test]
fn command_describes_the_table() {
    let mut client = TestClient::new();
    let count = client.call("COMMAND COUNT");
    assert_eq!(count, format!(":{}\r\n", crate::handlers::table::COMMANDS.len()));
    let about = "*1\r\n*10\r\n$3\r\nget\r\n:2\r\n*2\r\n+readonly\r\n+fast\r\n:1\r\n:1\r\n:1\r\n*1\r\n+@read\r\n*0\r\n*0\r\n*0\r\n";
    assert_eq!(client.call("COMMAND INFO get"), about);
    assert_eq!(client.call("COMMAND INFO nope"), "*1\r\n$-1\r\n");
    assert_eq!(client.call("COMMAND GETKEYS MSET a 1 b 2"), "*2\r\n$1\r\na\r\n$1\r\nb\r\n");
    assert_eq!(client.call("COMMAND GETKEYS PING"), "-ERR The command has no key arguments\r\n");
    assert!(client.call("COMMAND DOCS client|id").contains("Returns the number of this connection."));
    let help = client.call("CONFIG HELP");
    assert!(
        help.starts_with(
            "*7\r\n+CONFIG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:\r\n+GET pattern"
        ),
        "{help}"
    );
    assert_eq!(client.call("CONFIG GET maxclients"), "*2\r\n$10\r\nmaxclients\r\n$5\r\n10000\r\n");
    assert_eq!(client.call("CONFIG GET save"), "*2\r\n$4\r\nsave\r\n$0\r\n\r\n");
}

#[test]
fn kv_commands_return_versions_and_levels() {
    let mut client = TestClient::new();
    let written = client.call("KV.PUT k v LEVEL all EX 10 META");
    assert!(
        written.contains("$5\r\nacked\r\n:2\r\n") && written.contains("$13\r\nexpires_at_ms\r\n:"),
        "{written}"
    );
    assert!(client.last_write_level().is_some_and(|level| level == quorate_types::Level::All));
    let read = client.call("KV.GET k META");
    assert!(read.contains("$6\r\nresult\r\n$5\r\nfound\r\n$5\r\nvalue\r\n$1\r\nv\r\n"), "{read}");
    assert_eq!(client.call("KV.DEL k"), "+OK\r\n");
    assert!(client.call("KV.GET k META").contains("$7\r\ndeleted\r\n"));
    assert_eq!(client.call("WAIT 1 100"), ":1\r\n", "one copy beside the first");
    assert_eq!(client.call("KV.CONSISTENCY READ one WRITE all"), "+OK\r\n");
    assert_eq!(
        client.call("KV.CONSISTENCY"),
        "*4\r\n$4\r\nread\r\n$3\r\nONE\r\n$5\r\nwrite\r\n$3\r\nALL\r\n"
    );
    client.call("SET k v");
    assert!(client.last_write_level().is_some_and(|level| level == quorate_types::Level::All));
}

#[test]
fn info_and_dbsize_come_from_the_status_of_the_node() {
    let mut client = TestClient::new();
    client.call("MSET a 1 b 2 c 3\r\nEXPIRE b 100");
    assert_eq!(client.call("SET expired 1 PXAT 1"), "+OK\r\n");
    assert_eq!(client.call("DBSIZE"), ":3\r\n");
    let info = client.call("INFO");
    for field in [
        "redis_version:7.2.0",
        "role:master",
        "loading:0",
        "db0:keys=3,expires=1,avg_ttl=0\r\n",
        "kv_node:n1",
    ] {
        assert!(info.contains(&format!("\r\n{field}")), "{field} in {info}");
    }
    for field in ["used_memory:4096", "used_memory_rss:4096", "used_memory_dataset:10"] {
        assert!(info.contains(&format!("\r\n{field}\r\n")), "{field} in {info}");
    }
    assert!(!info.contains("bgsave"), "fields without data are left out: {info}");
    let some = client.call("INFO replication");
    assert!(some.contains("role:master") && !some.contains("redis_version"), "{some}");
}

#[test]
fn invalid_input_is_a_protocol_error() {
    for garbage in
        [&b"\0\xff*1\r\n$99999999999999999999\r\n"[..], b"*3\r\n$3\r\nSET\r\n$1\r\n\r\n\r\n", b"*1\r\n:1\r\n"]
    {
        let mut client = TestClient::new();
        client.sends(Bytes::copy_from_slice(garbage));
        assert!(client.output().starts_with("-ERR "), "{:?}", client.output());
    }
}

#[test]
fn keys_sees_earlier_writes_of_its_pipeline_and_refuses_a_large_store() {
    use quorate_wire::{PageOutcome, ResponseBody};
    let mut client = TestClient::new();
    client.sends("MSET a 1 b 2\r\nKEYS a*\r\n".into());
    assert_eq!(client.waiting.len(), 2, "only the writes");
    client.answer_all();
    assert_eq!(client.output(), "+OK\r\n*1\r\n$1\r\na\r\n");
    client.sends("KEYS [a]\r\n".into());
    let record = quorate_types::Record::tombstone("1.0@00000001".parse().unwrap());
    let long = bytes::Bytes::from("b".repeat(30_000));
    let too_many = quorate_commands::KEYS_REPLY_BYTES_MAX / long.len() + 1;
    let mut entries = vec![(long.clone(), record.clone()); too_many];
    entries.push(("a".into(), record.clone()));
    client.answer_with(ResponseBody::Page(PageOutcome::Page { entries, next: None }));
    client.answer_all();
    assert!(client.output().contains("$1\r\na\r\n"), "the keys that don't match count towards no limit");
    client.sends("KEYS c*\r\n".into());
    let entries = vec![("c".into(), record.clone()); 100_001];
    client.answer_with(ResponseBody::Page(PageOutcome::Page { entries, next: None }));
    client.answer_all();
    assert!(client.output().starts_with("*100001\r\n$1\r\nc\r\n"), "the number of keys has no limit");
    client.sends("KEYS b*\r\n".into());
    let entries = vec![(long, record); too_many];
    client.answer_with(ResponseBody::Page(PageOutcome::Page { entries, next: None }));
    assert!(client.output().contains("(keys_listed_max), and there are more. Use SCAN"));
    assert_eq!(client.hits(Limit::KeysListed), 1);
}
