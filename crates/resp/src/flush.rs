//! `FLUSHDB` and `FLUSHALL`: truncates keyspaces one after the other, and stops at the first failure.

use quorate_types::KeyspaceId;
use quorate_wire::internal::ResponseBody;

use crate::outcome;

/// A flush in progress.
#[derive(Debug)]
pub(crate) struct Flush {
    /// At least one.
    keyspaces: Vec<String>,
    emptied: usize,
    is_sent: bool,
    /// Its reply, once it has ended.
    pub(crate) result: Option<Result<(), String>>,
}

impl Flush {
    pub(crate) fn new(keyspaces: Vec<String>) -> Flush {
        Flush { keyspaces, emptied: 0, is_sent: false, result: None }
    }

    /// The keyspace to truncate now, if any.
    pub(crate) fn begin_next(&mut self) -> Option<KeyspaceId> {
        let name = self.keyspaces.get(self.emptied)?;
        (!std::mem::replace(&mut self.is_sent, true)).then(|| KeyspaceId::of_name(name))
    }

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
        let mut flush = Flush::new(["default", "db1", "db2"].map(String::from).into());
        assert_eq!([flush.begin_next(), flush.begin_next()], [Some(KeyspaceId::of_name("default")), None]);
        let version = "1.0@00000001".parse().unwrap();
        flush.on_response(&ResponseBody::Write(WriteOutcome::Written {
            version,
            expires_at_ms: None,
            acked: 1,
            required: 1,
        }));
        assert_eq!(flush.begin_next(), Some(KeyspaceId::of_name("db1")));
        flush.on_response(&ResponseBody::Refused(Refusal::Unreachable));
        assert_eq!(flush.begin_next(), None);
        assert!(
            flush
                .result
                .unwrap()
                .unwrap_err()
                .starts_with("PARTIAL FLUSHALL has emptied all databases but db1, db2;")
        );
    }
}
