//! Random writes, deletions of every kind, crashes and `kvctl undelete`, compared with a model after each `undelete`.

use std::collections::BTreeMap;
use std::ops::Range;

use quorate_test_support::cluster::Cluster;
use serde_json::Value;

use super::super::{Client, start};
use super::PATIENT;

const STEPS: usize = 30;
const KEYS: [&str; 6] = ["a", "b", "c", "list1", "list2", "list3"];

/// The elements of each list, or the one value of a string.
type Keys = BTreeMap<&'static str, Vec<String>>;

/// The keyspace `db1`, and what it must have.
struct Model<'a> {
    cluster: &'a mut Cluster,
    client: Client,
    is_serial: bool,
    random: u64,
    keys: Keys,
    /// The time and the keys of each deletion.
    deleted: Vec<(String, Keys)>,
    restored: usize,
}

impl Model<'_> {
    fn draw(&mut self, below: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 33) as usize % below
    }

    fn call(&mut self, commands: &str, replies: &str) {
        println!("{commands:.100}");
        self.client.check(commands, replies);
    }

    fn create(&mut self) {
        self.cluster
            .change(&format!("keyspace create db1{} --yes", if self.is_serial { " --serial" } else { "" }));
        self.connect();
    }

    fn connect(&mut self) {
        let node = 1 + self.draw(self.cluster.nodes());
        self.client = Client::at(self.cluster, node);
        self.cluster.await_that("the keyspace serves", || {
            self.client.send("SELECT 1; EXISTS absent");
            [self.client.reply(), self.client.reply()] == ["+OK", ":0"]
        });
    }

    fn write(&mut self, step: usize) {
        let key = KEYS[self.draw(KEYS.len())];
        if self.draw(6) == 0 {
            self.keys.remove(key);
            self.call(&format!("DEL {key}"), ":…");
        } else if key.starts_with("list") {
            let elements: Vec<_> = (0..[1, 60][self.draw(2)]).map(|at| format!("{step}.{at}")).collect();
            self.call(&format!("RPUSH {key} {}", elements.join(" ")), ":…");
            self.keys.entry(key).or_default().extend(elements);
        } else {
            self.call(&format!("SET {key} {step}"), "+OK");
            self.keys.insert(key, vec![step.to_string()]);
        }
    }

    fn listed(&self) -> Vec<Value> {
        self.cluster.run("undelete -o json").json()["deletions"].as_array().expect("a list").clone()
    }

    fn delete_all(&mut self, step: usize) {
        // A replica that has missed a `DEL` could make an empty keyspace count as deleted.
        self.call(&format!("SET a {step}"), "+OK");
        self.keys.insert("a", vec![step.to_string()]);
        match self.draw(if self.is_serial { 5 } else { 3 }) {
            0 => self.call("FLUSHDB", "+OK"),
            1 => drop(self.cluster.run("truncate db1 --yes --timeout 30s")),
            2 => {
                self.cluster.change("keyspace drop db1 --yes");
                self.create();
            }
            3 => self.call("MULTI; FLUSHDB; EXEC", "+OK; +QUEUED; *[+OK]"),
            _ => self.call("EVAL redis.call('flu'..'shdb') 0", "$-1"),
        }
        let last = self.listed().pop().expect("it is listed");
        println!("{last}");
        assert!(self.deleted.iter().all(|(time, _)| last["time"] != *time), "it is not listed");
        self.deleted.push((last["time"].as_str().expect("text").to_owned(), std::mem::take(&mut self.keys)));
    }

    fn crash(&mut self) {
        let node = 1 + self.draw(self.cluster.nodes());
        println!("n{node} crashes");
        self.cluster.kill(node);
        self.cluster.spawn(node);
        self.cluster.await_members(&self.cluster.running());
        self.connect();
    }

    fn undelete(&mut self) {
        let (is_named, flag) = (self.draw(2) == 0, ["", "", " --if-absent", " --replace"][self.draw(4)]);
        let chosen = if is_named { self.draw(self.deleted.len()) } else { self.deleted.len() - 1 };
        let (time, old) = self.deleted[chosen].clone();
        let at = if is_named { format!(" --at {time}") } else { String::new() };
        let ran = self.cluster.attempt(&format!("undelete db1{at}{flag} --timeout 30s"));
        println!("undelete{at}{flag}: {ran:?}");
        let is_kept = self.listed().iter().any(|one| one["time"] == time && one["why_not_kept"].is_null());
        let differs = |(key, value)| self.keys.get(key).is_some_and(|now| now != value);
        let conflicts = self.is_serial && flag.is_empty() && old.iter().any(differs);
        // On a slow machine, a deletion may not wait for its snapshots.
        let was_slow = ran.stderr.contains("--partial") || ran.stderr.contains("too late");
        assert!(if ran.code == 0 { !conflicts } else { conflicts || !is_kept || was_slow });
        if ran.code == 0 {
            self.restored += 1;
            for (key, value) in old {
                if flag == " --replace" || !self.keys.contains_key(key) {
                    self.keys.insert(key, value);
                }
            }
        }
        self.compare();
    }

    fn compare(&mut self) {
        for key in KEYS {
            let value = self.keys.get(key).map(|elements| elements.join(" "));
            if key.starts_with("list") {
                self.client
                    .check(&format!("LRANGE {key} 0 -1"), &format!("*[{}]", value.unwrap_or_default()));
            } else {
                self.client.check(&format!("GET {key}"), value.as_deref().unwrap_or("$-1"));
            }
        }
    }
}

/// The keyspace is ordinary for one seed in three.
fn run(nodes: usize, seeds: Range<u64>) {
    let mut restored = 0;
    for seed in all_tests::seeds!(seeds) {
        let mut cluster = start(nodes, PATIENT);
        cluster.await_members(&cluster.running());
        let mut model = Model {
            client: Client::at(&cluster, 1),
            cluster: &mut cluster,
            is_serial: !seed.is_multiple_of(3),
            random: seed,
            keys: Keys::new(),
            deleted: Vec::new(),
            restored: 0,
        };
        model.create();
        for step in 0..STEPS {
            match model.draw(20) {
                0 => model.crash(),
                1..=3 => model.delete_all(step),
                4..=8 if !model.deleted.is_empty() => model.undelete(),
                _ => model.write(step),
            }
        }
        model.compare();
        restored += model.restored;
    }
    assert!(restored > 0, "no deletion was undone");
}

#[all_tests::only("long")]
#[test]
fn exit_code_0_means_that_the_keys_are_right_and_a_refusal_that_they_are_unchanged() {
    run(1, if all_tests::enabled!() { 1..4 } else { 1..2 });
}

#[all_tests::only("long")]
#[test]
fn the_keys_are_right_on_three_nodes_too() {
    run(3, 8..9);
}
