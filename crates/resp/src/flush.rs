//! `FLUSHDB` and `FLUSHALL`: truncates keyspaces one after the other, and stops at the first failure.
//!
//! A `FLUSHALL` that may not empty the other databases scans them first, and deletes nothing unless they are empty.

use quorate_commands::unsupported;
use quorate_types::{KeyspaceId, Level, Mono};
use quorate_wire::{RequestBody, ResponseBody};

use crate::census::Census;
use crate::outcome;

/// A flush in progress.
#[derive(Debug)]
pub(crate) struct Flush {
    /// The databases that must be empty.
    others: Census,
    /// At least one, unless it only checks the others.
    keyspaces: Vec<String>,
    emptied: usize,
    is_sent: bool,
    /// Its reply, once it has ended.
    pub(crate) result: Option<Result<(), String>>,
}

impl Flush {
    /// The flush of `keyspaces`, if `others` finds no key. `None`: there is nothing to do.
    pub(crate) fn new(keyspaces: Vec<String>, others: Census) -> Option<Flush> {
        let has_work = !keyspaces.is_empty() || !others.is_done();
        has_work.then_some(Flush { others, keyspaces, emptied: 0, is_sent: false, result: None })
    }

    /// The requests to send now: the first pages of the check, or the next truncation at `level`.
    pub(crate) fn begin_next(&mut self, now: Mono, level: Option<Level>) -> Vec<RequestBody> {
        if self.result.is_some() || std::mem::replace(&mut self.is_sent, true) {
            return Vec::new();
        }
        let Some(keyspace) = self.truncating().map(KeyspaceId::of_name) else {
            return self.others.begin_scan(now);
        };
        vec![RequestBody::Truncate { keyspace, level, version: None, force: false }]
    }

    /// The keyspace whose turn it is. `None` during the check.
    pub(crate) fn truncating(&self) -> Option<&str> {
        self.keyspaces.get(self.emptied).filter(|_| self.others.is_done()).map(String::as_str)
    }

    /// Takes the response to request `part` of the check, and returns the pages to request now.
    pub(crate) fn on_page(&mut self, now: Mono, part: usize, body: ResponseBody) -> Vec<RequestBody> {
        let pages = self.others.on_page(now, part, body);
        if self.others.is_done() {
            self.is_sent = false;
            self.result = match self.others.counts().iter().map(|count| count.keys).max() {
                None => self.keyspaces.is_empty().then_some(Ok(())),
                Some(0) => Some(Err(
                    "TRYAGAIN FLUSHALL can't find out whether another database has keys; nothing was deleted. FLUSHDB empties only this one".into(),
                )),
                Some(_) => {
                    let why = "nothing was deleted. Send FLUSHDB to empty one database, or set resp.all_databases to empty all";
                    Some(Err(unsupported("FLUSHALL while another database has keys", why).to_string()))
                }
            };
        }
        pages
    }

    /// Takes the response to a truncation.
    pub(crate) fn on_response(&mut self, body: &ResponseBody) {
        self.result = match outcome::error(body) {
            None => {
                (self.emptied, self.is_sent) = (self.emptied + 1, false);
                (self.emptied == self.keyspaces.len()).then_some(Ok(()))
            }
            Some(error) if self.emptied == 0 => Some(Err(error)),
            Some(error) => {
                let left = self.keyspaces[self.emptied..].join(", ");
                Some(Err(format!(
                    "PARTIAL FLUSHALL has emptied all databases but {left}; send it again: {error}"
                )))
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::{Refusal, WriteOutcome};

    use super::*;

    #[test]
    fn a_failure_ends_the_flush_and_names_the_databases_that_are_left() {
        let mut flush =
            Flush::new(["default", "db1", "db2"].map(String::from).into(), Census::default()).unwrap();
        let next =
            |flush: &mut Flush| flush.begin_next(Mono(0), None).first().and_then(RequestBody::keyspace);
        assert_eq!([next(&mut flush), next(&mut flush)], [Some(KeyspaceId::of_name("default")), None]);
        let version = "1.0@00000001".parse().unwrap();
        flush.on_response(&ResponseBody::Write(WriteOutcome::Written {
            version,
            expires_at_ms: None,
            acked: 1,
            required: 1,
        }));
        assert_eq!(next(&mut flush), Some(KeyspaceId::of_name("db1")));
        flush.on_response(&ResponseBody::refused(Refusal::Unreachable));
        assert_eq!(next(&mut flush), None);
        assert!(
            flush
                .result
                .unwrap()
                .unwrap_err()
                .starts_with("PARTIAL FLUSHALL has emptied all databases but db1, db2;")
        );
    }
}
