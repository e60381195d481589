//! O4: after the faults a put succeeds through any node, whatever the clocks did, also with one replica down.
//!
//! The puts go to the keys with the newest versions, because clocks that were ahead have left their traces there. They
//! overwrite what the other checks look at, so they come last, and are not in the history.

use std::cmp::Reverse;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{Level, ReadOutcome, Version, WriteOutcome};
use quorate_wire::{ExpiryRequest, Request, RequestBody, ResponseBody};

use super::Run;
use super::quiesce::LAST_KEYS;
use super::recorder::Key;

/// Keys that are written, of those with atomic requests and of the others.
const KEYS: usize = 2;
/// Virtual time for the last replica to answer, so that the puts stay within the smallest limits that plans have.
const PAUSE: Duration = Duration::from_millis(150);

impl Run<'_> {
    pub(super) fn check_overwrites(&mut self) {
        let nodes = self.plan.cluster.nodes;
        if self.plan.is_scenario() || !(1..=nodes).all(|k| self.cluster.is_up(k)) {
            return;
        }
        self.recorder.stop_sampling();
        // Hints that were delivered are sent again after a restart.
        self.wait_for_hints();
        self.check_keys_given_up();
        let is_of_plan = |key: &&Key| !key.name.starts_with(LAST_KEYS);
        let keys = [
            self.newest_keys(self.recorder.keys.iter().filter(is_of_plan)),
            self.newest_keys(self.atomic.names()),
        ];
        // A put removes the traces, so each key meets its first put in one of the two situations.
        let turn = self.plan.seed as usize;
        let with_turn = |wanted| keys.iter().filter_map(move |keys| keys.get((turn + wanted) % KEYS));
        with_turn(0).for_each(|key| self.overwrite(key));
        let replicas_of = |key: &Key| self.cluster.replicas_in(key.space, key.name.as_bytes());
        let spare: Vec<&Key> = with_turn(1).filter(|key| replicas_of(key).len() > 2).collect();
        if let Some(replicas) = spare.last().map(|key| replicas_of(key)) {
            self.cluster.kill(replicas[turn / KEYS % replicas.len()]);
            self.count("written with a replica down");
            for key in spare {
                self.overwrite(key);
            }
        }
    }

    fn newest_keys<'a>(&self, keys: impl Iterator<Item = &'a Key>) -> Vec<Key> {
        let mut keys: Vec<&Key> =
            keys.filter(|key| !self.plan.cluster.keyspaces[key.space].has_siblings()).collect();
        keys.sort_by_cached_key(|key| Reverse(self.versions(key).max()));
        keys.into_iter().take(KEYS).cloned().collect()
    }

    /// The version of `key` on each of its running replicas.
    fn versions(&self, Key { space, name }: &Key) -> impl Iterator<Item = Option<Version>> {
        let running =
            self.cluster.replicas_in(*space, name.as_bytes()).into_iter().filter(|k| self.cluster.is_up(*k));
        running.map(|k| Some(self.cluster.copy_in(*space, k, name.as_bytes())?.newest()))
    }

    /// The newest version of `key`, if a majority lacks it. A put at QUORUM need not meet such a write, and may lose to it.
    fn newest_of_a_minority(&self, key: &Key) -> Option<Version> {
        let (newest, replicas) =
            (self.versions(key).max()?, self.cluster.replicas_in(key.space, key.name.as_bytes()));
        let lacking = self.versions(key).filter(|version| *version < newest).count();
        newest.filter(|_| 2 * lacking > replicas.len())
    }

    /// Writes `name` through each running node, and reads it back.
    pub(super) fn overwrite(&mut self, name: &Key) {
        let (keyspace, nodes) = (self.plan.cluster.keyspaces[name.space].id(), self.plan.cluster.nodes);
        let (key, level) = (Bytes::from(name.name.clone()), Some(Level::Quorum));
        for by in (1..=nodes).cycle().skip(self.plan.seed as usize % nodes).take(nodes) {
            if !self.cluster.is_up(by) {
                continue;
            }
            let (value, expiry) = (Bytes::from(format!("last-{by}")), ExpiryRequest::Never);
            let put = RequestBody::Put {
                keyspace,
                key: key.clone(),
                value: value.clone(),
                level,
                expiry,
                version: None,
            };
            self.run_for(PAUSE);
            let may_be_missed = self.newest_of_a_minority(name);
            let answer = self.ask_now(by, put);
            let ResponseBody::Write(WriteOutcome::Written { version, .. }) = answer else {
                let what = format!("a put through n{by} fails after the faults (O4): {answer:?}");
                return self.violation(Some(name), what);
            };
            let answer = self.ask_now(by, RequestBody::Get { keyspace, key: key.clone(), level });
            let is_read = matches!(&answer, ResponseBody::Read(ReadOutcome::Found { record }) if record.value == Some(value));
            if !is_read && may_be_missed < Some(version) && !self.plan.may_be_sloppy(name.space) {
                let what = format!("a put through n{by} after the faults is not read (O4): {answer:?}");
                return self.violation(Some(name), what);
            }
        }
    }

    pub(super) fn ask_now(&mut self, by: usize, body: RequestBody) -> ResponseBody {
        let request: Request = self.cluster.request(body);
        self.cluster.ask(by, request).body
    }
}
