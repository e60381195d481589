//! The transactions of the Rust client, HTTP and `kvctl txn`, in an ordinary and in a serial keyspace.

use quorate_client::{
    Bytes, Client, ClientError, CommandError, Condition, DataState, ExpiryRequest, Level, Limit, Options,
    Read, Refusal, StepResult, Transacted, Transaction,
};
use quorate_test_support::cluster::{Cluster, Spec};
use quorate_test_support::connection::Connection;
use quorate_types::collection::{self, Element, Kind};
use serde_json::{Value, json};

use crate::concurrency::three_nodes;
use crate::transcript::replay_on;

const KEYSPACES: [&str; 2] = ["default", "serial"];
/// Unoptimised nodes need more than the usual time for the largest transactions.
const LIMITS: &str = "[limits]\nvalue_bytes_max = \"1MiB\"\nscript_time_max = \"5s\"\n";

fn start() -> Cluster {
    let cluster = three_nodes(Spec { shards: 2, more: LIMITS, ..Spec::default() });
    cluster.run("keyspace create serial --serial --wait");
    cluster
}

/// One keyspace, as the Rust client sees it.
#[derive(Clone)]
struct Keyspace {
    client: Client,
    options: Options,
}

impl Keyspace {
    fn of(cluster: &Cluster, name: &str) -> Keyspace {
        let options = Options::default().keyspace(name).level(Level::Quorum);
        Keyspace { client: cluster.client_of(&[1]).expect("n1 is up"), options }
    }

    async fn attempt(&self, transaction: &Transaction) -> Result<Transacted, ClientError> {
        Ok(self.client.transact(transaction, &self.options).await?.value)
    }

    async fn run(&self, transaction: &Transaction) -> Transacted {
        self.attempt(transaction).await.expect("an outcome")
    }

    async fn commit(&self, transaction: &Transaction) -> Vec<StepResult> {
        match self.run(transaction).await {
            Transacted::Committed(results) => results,
            other => panic!("{other:?} with {:?}", self.options),
        }
    }

    async fn refusal(&self, transaction: &Transaction) -> Refusal {
        match self.attempt(transaction).await {
            Err(ClientError::Rejected { reason, .. }) => reason,
            other => panic!("{other:?} with {:?}", self.options),
        }
    }

    /// By a plain read.
    async fn value(&self, key: &'static str) -> Option<Bytes> {
        match self.client.get(key, &self.options).await.expect("a read").value {
            Read::Found(record) => record.value,
            _ => None,
        }
    }
}

fn in_both_keyspaces(test: impl AsyncFn(Keyspace)) {
    let cluster = start();
    for name in KEYSPACES {
        cluster.block_on(test(Keyspace::of(&cluster, name)));
    }
}

#[test]
fn all_conditions_hold_and_all_operations_run_or_none_does() {
    in_both_keyspaces(async |keys| {
        let binary = Bytes::from_static(b"\0\xff b");
        let mut open = Transaction::new();
        open.put("a", "10").put_with_expiry(binary.clone(), "", ExpiryRequest::TtlMs(3_600_000));
        // A condition concerns the state before the transaction, and keeps its number.
        let opened = keys.commit(open.check("a", Condition::Absent)).await;
        assert_eq!([opened[0].expires_at_ms.is_some(), opened[1].expires_at_ms.is_some()], [false, true]);
        let [a, b] = [0, 1].map(|step| opened[step].version.unwrap());
        assert_eq!(keys.run(&open).await, Transacted::Unmet { step: 2, present: Some(a) });

        let read = keys.commit(Transaction::new().get("a").get(binary.clone()).get("none")).await;
        let found: Vec<_> = read.iter().map(|it| (it.value.clone(), it.version, it.expires_at_ms)).collect();
        let empty = (Some("".into()), Some(b), opened[1].expires_at_ms);
        assert_eq!(found, [(Some("10".into()), Some(a), None), empty, (None, None, None)]);

        let mut change = Transaction::new();
        change.check("a", Condition::Version(a)).check(binary.clone(), Condition::Version(b));
        change.increment("a", -3).get("a").delete(binary.clone()).get(binary.clone());
        let changed = keys.commit(change.put("c", "1").put("c", "2").increment("c", 5)).await;
        let integers: Vec<_> = changed.iter().map(StepResult::integer).collect();
        assert_eq!(integers, [None, None, Some(7), Some(7), None, None, None, None, Some(7)]);
        assert_eq!((changed[3].version, &changed[5].value), (None, &None));
        assert_eq!(keys.run(&change).await, Transacted::Unmet { step: 0, present: changed[2].version });

        // The version of a deletion is that of no value.
        let deleted = Condition::Version(changed[4].version.unwrap());
        let unmet = keys.run(Transaction::new().delete("a").check(binary, deleted)).await;
        assert_eq!(unmet, Transacted::Unmet { step: 1, present: None });
        let failed = keys.run(Transaction::new().delete("a").put("c", "text").increment("c", 1)).await;
        assert_eq!(failed, Transacted::Failed { step: 2, error: CommandError::NotAnInteger });
        let failed = keys.run(Transaction::new().delete("a").increment("c", i64::MAX)).await;
        assert_eq!(failed, Transacted::Failed { step: 1, error: CommandError::Overflow });
        assert_eq!([keys.value("a").await, keys.value("c").await], [Some("7".into()), Some("7".into())]);

        // The versions of transactions and of single writes are the same thing.
        let version = Condition::Version(changed[2].version.unwrap());
        keys.client.update("a", "8", version, &keys.options).await.unwrap();
        let put = keys.client.put("c", "9", &keys.options).await.unwrap().value.version;
        let mut both = Transaction::new();
        keys.commit(both.check("a", Condition::Equals("8".into())).check("c", Condition::Version(put))).await;
    });
}

/// See etcd-io/etcd#10566 and #3920.
#[test]
fn a_key_without_a_value_differs_from_every_value_even_the_empty_one() {
    in_both_keyspaces(async |keys| {
        let mut prepare = Transaction::new();
        prepare.put("empty", "").delete("deleted").put_with_expiry("expired", "", ExpiryRequest::AtMs(1));
        keys.commit(&prepare).await;
        for key in ["empty", "deleted", "expired", "never written"] {
            let mut held = Vec::new();
            for condition in [
                Condition::Exists,
                Condition::Equals("".into()),
                Condition::Absent,
                Condition::Differs("".into()),
            ] {
                held.push(matches!(
                    keys.run(Transaction::new().check(key, condition)).await,
                    Transacted::Committed(_)
                ));
            }
            let exists = key == "empty";
            assert_eq!(held, [exists, exists, !exists, !exists], "{key}");
        }
    });
}

#[test]
fn a_collection_is_read_and_written_whole_and_is_no_string() {
    in_both_keyspaces(async |keys| {
        // A serial keyspace keeps the second one in pages.
        for count in [2, 5_000] {
            let list = collection::encode(Kind::List, vec![Element::new(b"element"); count]).unwrap();
            let written = keys.commit(Transaction::new().put("list", list.clone())).await[0].version;
            let mut read = Transaction::new();
            let read =
                keys.commit(read.check("list", Condition::Version(written.unwrap())).get("list")).await;
            assert!(read[1].value.as_ref() == Some(&list), "{count}");
            let failed = keys.run(Transaction::new().put("other", "v").increment("list", 1)).await;
            assert_eq!(failed, Transacted::Failed { step: 1, error: CommandError::WrongType });
            let unmet = keys.run(Transaction::new().check("list", Condition::Differs("v".into()))).await;
            assert_eq!(unmet, Transacted::Unmet { step: 0, present: written });
            let cut = list.slice(..list.len() - 1);
            let failed = keys.run(Transaction::new().put("other", "v").put("list", cut)).await;
            assert_eq!(failed, Transacted::Failed { step: 1, error: CommandError::ReservedPrefix });
        }
        keys.commit(Transaction::new().delete("list")).await;
        assert_eq!([keys.value("list").await, keys.value("other").await], [None, None]);
    });
}

#[test]
fn a_transaction_beyond_a_limit_writes_nothing_and_one_at_the_limit_commits() {
    in_both_keyspaces(async |keys| {
        let marked = || Transaction::new().put("mark", "1").clone();
        let too_large = keys.run(marked().put("large", vec![b'v'; (1 << 20) + 1])).await;
        assert_eq!(too_large, Transacted::Failed { step: 1, error: CommandError::TooLarge(1 << 20) });
        for key in [vec![], vec![b'k'; 40_000]] {
            assert!(matches!(keys.attempt(marked().get(key)).await, Err(ClientError::Key(_))));
        }
        let empty = keys.refusal(&Transaction::new()).await.to_string();
        assert_eq!(empty, "not supported: a transaction without any condition or operation");

        keys.commit(Transaction::new().put("large", vec![b'v'; 1 << 19])).await;
        let (mut reads, mut many) = (marked(), marked());
        (0..17).for_each(|_| _ = reads.get("large"));
        assert_eq!(keys.refusal(&reads).await.limit(), Some(Limit::TransactionSize));
        let unmet = keys.run(reads.check("mark", Condition::Exists)).await;
        assert_eq!(unmet, Transacted::Unmet { step: 18, present: None });
        (1..Transaction::STEPS_MAX).for_each(|step| _ = many.increment(format!("key {}", step % 100), 1));
        assert_eq!(keys.refusal(many.clone().get("mark")).await.limit(), Some(Limit::TransactionSize));
        assert_eq!(keys.value("mark").await, None);
        assert_eq!(keys.commit(&many).await.last().unwrap().integer(), Some(40));
    });
}

#[test]
fn concurrent_transfers_on_versions_lose_no_update() {
    const CLIENTS: i64 = 4;
    const TRANSFERS: i64 = 5;
    async fn transfer(keys: &Keyspace, token: &str) -> Result<bool, ClientError> {
        let Transacted::Committed(read) = keys.attempt(Transaction::new().get("a").get("b")).await? else {
            panic!("a read has no condition")
        };
        let [a, b] = [0, 1].map(|step| read[step].integer().unwrap());
        assert_eq!(a + b, 100);
        let mut write = Transaction::new();
        write.check(token.to_owned(), Condition::Absent).put(token.to_owned(), "");
        for (key, read, balance) in [("a", &read[0], a - 1), ("b", &read[1], b + 1)] {
            write.check(key, Condition::Version(read.version.unwrap())).put(key, balance.to_string());
        }
        Ok(matches!(
            keys.attempt(&write).await?,
            Transacted::Committed(_) | Transacted::Unmet { step: 0, .. }
        ))
    }
    in_both_keyspaces(async |keys| {
        keys.commit(Transaction::new().put("a", "100").put("b", "0")).await;
        let mut clients = tokio::task::JoinSet::new();
        for (client, keys) in (0..CLIENTS).map(|client| (client, keys.clone())) {
            clients.spawn(async move {
                let (mut made, mut errors) = (0, 0);
                while made < TRANSFERS {
                    match transfer(&keys, &format!("token {client} {made}")).await {
                        Ok(is_made) => made += i64::from(is_made),
                        Err(error) if errors == 20 => panic!("{error}"),
                        Err(_) => errors += 1,
                    }
                }
            });
        }
        clients.join_all().await;
        assert_eq!([keys.value("a").await, keys.value("b").await], [Some("80".into()), Some("20".into())]);
    });
}

#[test]
fn a_put_gets_the_default_ttl_and_caches_and_siblings_have_no_transactions() {
    let cluster = three_nodes(Spec::default());
    for words in ["sessions --default-ttl 7d", "cache --cache-bytes-max 64MiB", "carts --conflict siblings"] {
        cluster.run(&format!("keyspace create {words} --wait"));
    }
    let mut writes = Transaction::new();
    writes.put("a", "1").put_with_expiry("b", "1", ExpiryRequest::Never).increment("c", 1).increment("b", 1);
    let results = cluster.block_on(Keyspace::of(&cluster, "sessions").commit(&writes));
    assert_eq!(
        results.iter().map(|it| it.expires_at_ms.is_some()).collect::<Vec<_>>(),
        [true, false, true, false]
    );
    for (name, kind) in [("cache", "is a cache"), ("carts", "keeps siblings")] {
        let refusal = cluster.block_on(Keyspace::of(&cluster, name).refusal(&writes)).to_string();
        assert_eq!(refusal, format!("not supported: a transaction in the keyspace {name}, which {kind}"));
        let (status, problem) = batch(&cluster, name, &json!([{ "op": "get", "key": "a" }]));
        assert_eq!((status, &problem["detail"]), (501, &json!(format!("{refusal}; nothing was changed"))));
    }
}

#[test]
fn an_ordinary_keyspace_refuses_transactions_until_the_upgrade_is_finished() {
    let mut cluster = Cluster::prepare(&Spec { nodes: 3, ..Spec::default() });
    (1..=3).for_each(|k| cluster.set_variable(k, "KV__CLUSTER__PROTOCOL_MAX", "11"));
    cluster.start_all();
    cluster.await_members(&[1, 2, 3]);
    cluster.kill_all();
    (1..=3).for_each(|k| cluster.launch(k).environment.clear());
    cluster.start_all();
    let (keys, mut writes) = (Keyspace::of(&cluster, "default"), Transaction::new());
    let error = cluster.block_on(keys.attempt(writes.increment("a", 1).increment("b", 1))).unwrap_err();
    assert!(matches!(error.refusal(), Some(Refusal::NotUpgraded { .. })), "{error}");
    assert_eq!(error.data_state(), DataState::NotApplied);
    cluster.await_that("the upgrade is finished", || cluster.attempt("upgrade finish --yes").code == 0);
    (1..=3).for_each(|k| cluster.await_eq(|| cluster.counter(k, "protocol_floor"), &Some(12)));
    assert_eq!(cluster.block_on(keys.commit(&writes))[1].integer(), Some(1));
}

fn post(cluster: &Cluster, query: &str, body: &str) -> (u16, String) {
    let line = format!("POST /api/v1/batch?{query}");
    let (status, text) =
        Connection::to(&cluster.listener(2, 7380), None).http(&line, "", body).expect("an answer");
    (status, text[text.find("\n[").or(text.find("\n{")).expect("a body")..].trim().to_owned())
}

fn batch(cluster: &Cluster, keyspace: &str, steps: &Value) -> (u16, Value) {
    let (status, body) = post(cluster, &format!("atomic=true&keyspace={keyspace}"), &steps.to_string());
    (status, serde_json::from_str(&body).expect("JSON"))
}

/// On the order, see pynamodb/PynamoDB#1284; on the version in the error, aws/aws-sdk-net#1282.
#[test]
fn an_atomic_batch_answers_each_line_in_order_or_names_the_one_that_failed() {
    let cluster = start();
    for keyspace in KEYSPACES {
        let set = json!({ "type": "set", "elements": ["x"] });
        let open = json!([
            { "op": "put", "key": "a", "value": "10", "ttl_ms": 3_600_000 },
            { "op": "check", "key": "a", "exists": false },
            { "op": "put", "key64": "_w", "value": set, "encoding": "collection" },
            { "op": "increment", "key": "a", "by": -3 },
            { "op": "get", "key64": "_w" },
            { "op": "get", "key": "none" },
            { "op": "delete", "key": "none" },
        ]);
        let (status, lines) = batch(&cluster, keyspace, &open);
        assert_eq!(status, 200, "{lines}");
        let statuses: Vec<_> = lines.as_array().unwrap().iter().map(|line| line["status"].as_u64()).collect();
        assert_eq!(statuses, [201, 200, 201, 200, 200, 404, 204].map(Some));
        assert_eq!([&lines[3]["value"], &lines[4]["value"]], [&json!(7), &set]);
        let version = &lines[0]["version"];

        let (status, problem) = batch(&cluster, keyspace, &open);
        let named = json!([problem["index"], problem["key"], problem["present"], problem["outcome"]]);
        assert_eq!((status, named), (412, json!([1, "a", version, "rejected"])));
        let steps = json!([{ "op": "delete", "key": "a" }, { "op": "increment", "key64": "_w" }]);
        let (status, problem) = batch(&cluster, keyspace, &steps);
        assert_eq!((status, json!([problem["index"], problem["key64"]])), (409, json!([1, "_w"])));

        // Lines are answered with lines, and an entity tag stands for its version.
        let check = json!({ "op": "check", "key": "a", "version": format!("\"{}.json\"", version.as_str().unwrap()) });
        let body = format!("{check}\n{}\n", json!({ "op": "get", "key": "a" }));
        let holds = json!({ "message": "holds", "status": 200, "version": version });
        let found = json!({ "message": "found", "status": 200, "value": "7", "version": version });
        let answer = post(&cluster, &format!("atomic=true&level=all&keyspace={keyspace}"), &body);
        assert_eq!(answer, (200, format!("{holds}\n{found}")));
    }
}

/// On several lines and their ends, see etcd-io/etcd#10169 and #6377.
#[test]
fn kvctl_takes_steps_as_words_or_as_text_and_has_an_exit_code_for_each_outcome() {
    let cluster = start();
    for keyspace in KEYSPACES {
        let txn = |steps: &str| {
            cluster.kvctl(&format!("txn {steps} -k {keyspace} -o json").split(' ').collect::<Vec<_>>())
        };
        let opened = txn("put a 10 ttl 1h put get ttl if a absent incr a -3").json();
        let version = opened["steps"][0]["version"]["text"].as_str().unwrap();
        assert_eq!([&opened["result"], &opened["steps"][3]["value"]["utf8"]], ["committed", "7"]);
        assert!(opened["steps"][0]["expires_at"].is_string() && opened["steps"][1]["expires_at"].is_null());

        let script = format!(
            "if a version {version}\r\nif get value ttl\r\n\r\nput 'b b' \"two\nlines\"\r\nget 'b b' get x incr a 1"
        );
        let output = cluster.kvctl_in(&["txn", "-", "-k", keyspace, "-o", "raw"], script.as_bytes());
        assert_eq!((output.status.code(), &output.stdout[..]), (Some(0), &b"two\nlines\n\n8\n"[..]));

        for (steps, code, result, error) in [
            (
                &*format!("del get if a version {version}"),
                1,
                "condition_false",
                "step 2 on key \"a\": the condition is",
            ),
            (
                "del a if x exists",
                1,
                "condition_false",
                "step 2 on key \"x\": the condition is false, and the key has no",
            ),
            ("del a incr get 1", 2, "rejected", "step 2 on key \"get\": value is not an integer"),
            ("del a put b", 2, "rejected", "step 2: it needs a value"),
            ("del a b", 2, "rejected", "step 2: it begins with \"b\""),
            ("del a incr a 1.5", 2, "rejected", "step 2: it needs an integer, not \"1.5\""),
            ("del a if a version 7", 2, "rejected", "step 2: it needs a version"),
            ("del a put b v ttl 0s", 2, "rejected", "step 2: it needs a time to live"),
            ("del a put b -", 2, "rejected", "step 2: a value can't come from standard input"),
            ("-", 2, "rejected", "the transaction has no steps"),
        ] {
            let ran = txn(steps);
            assert_eq!((ran.code, ran.json()["result"].as_str()), (code, Some(result)), "{steps}");
            assert!(ran.json()["error"].as_str().unwrap().starts_with(error), "{steps}: {}", ran.stderr);
        }
        assert_eq!(cluster.run(&format!("txn get a get get -k {keyspace} -o raw")).stdout, "8\nttl\n");
    }
}

#[all_tests::only("uses curl or redis-cli")]
#[test]
fn every_command_of_the_manual_answers_as_shown() {
    let mut cluster = Cluster::prepare(&Spec { nodes: 1, n: 1, ..Spec::default() });
    let listeners = format!("http_addr = \"{}\"\nresp_addr = \"{}\"\n", cluster.at(7380), cluster.at(7379));
    cluster.edit_config(|text| text.replace("id = \"n1\"\n", &format!("id = \"n1\"\n{listeners}")));
    cluster.start_all();
    replay_on(cluster, "../../docs/transactions.md");
}
