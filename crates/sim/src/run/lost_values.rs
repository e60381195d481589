//! The operator gives up lost values that have no other replica. Their keys can then be read, scanned and written again.

use quorate_types::{Level, PageStart, ReadOutcome};
use quorate_wire::{PageOutcome, RequestBody, ResponseBody};

use super::Run;
use super::recorder::Key;
use crate::history::NodeEventKind;

impl Run<'_> {
    /// Runs `kvctl lost give-up` for node `k`.
    pub(super) fn give_up_lost_values(&mut self, k: usize) {
        let given_up = self.cluster.give_up_lost_values(k);
        if !given_up.is_empty() {
            self.add("lost values given up by the operator", given_up.len() as u64);
            self.disk_lost(k, NodeEventKind::OldDisk);
            self.operator.given_up.extend(given_up);
        }
    }

    /// Checks that the keys whose values were given up work again.
    pub(super) fn check_keys_given_up(&mut self) {
        for lost in std::mem::take(&mut self.operator.given_up) {
            let (keyspaces, keyspace, level) =
                (&self.plan.cluster.keyspaces, lost.keyspace, Some(Level::All));
            let Some(space) = keyspaces.iter().position(|it| it.id() == keyspace) else { continue };
            let key = Key { space, name: String::from_utf8_lossy(&lost.key).into_owned() };
            let has_siblings = keyspaces[space].has_siblings();
            let (partition, start) = (lost.token.partition(), PageStart::First);
            let page = self.ask_now(1, RequestBody::Page { keyspace, partition, start, limit: 1_000, level });
            if !matches!(page, ResponseBody::Page(PageOutcome::Page { .. })) {
                self.violation(Some(&key), format!("a scan fails after the value was given up: {page:?}"));
            }
            if has_siblings {
                continue;
            }
            let read = self.ask_now(1, RequestBody::Get { keyspace, key: lost.key, level });
            if !matches!(
                read,
                ResponseBody::Read(
                    ReadOutcome::NotFound { .. } | ReadOutcome::Deleted { .. } | ReadOutcome::Found { .. }
                )
            ) {
                self.violation(Some(&key), format!("a read fails after the value was given up: {read:?}"));
            }
            self.overwrite(&key);
        }
    }
}
