//! `WATCH` on any number of keys.
//!
//! A program `WATCH key ...` replies with a *token* for each key, which describes its state. A transaction begins with the
//! instruction `MULTI key token ...`, and runs only if each key still has its token. Clients can send neither in a program,
//! because their connection handles these two commands.

use bytes::{Buf, BufMut, Bytes};
use quorate_types::{NodeId, Timestamp, Version, mutant};
use quorate_wire::{Instruction, Reply, Watch};

use super::Database;
use crate::args::{Args, OwnedArgs};
use crate::error::Error;
use crate::tree::{due_key, is_due_key};

/// The bytes of a token before its version.
const STATE_BYTES: usize = 9;

/// The token of a key in an ordinary keyspace, from what a read has found.
pub fn watch_token(watch: Watch) -> Bytes {
    token_of(watch, Timestamp(0))
}

fn token_of(Watch { exists, version, .. }: Watch, flushed: Timestamp) -> Bytes {
    let mut token = vec![exists.into()];
    // In a serial keyspace, a flush hides the versions, so it must change the token itself.
    token.put_u64(flushed.0);
    if let Some(version) = version {
        token.put_u64(version.timestamp.0);
        token.put_u32(version.node.0);
    }
    token.into()
}

/// The first instruction of a transaction that depends on these keys, each with the token that `WATCH` has returned.
pub fn transaction_start<'a>(watched: impl Iterator<Item = (&'a Bytes, &'a Bytes)>) -> Instruction {
    let words = watched.flat_map(|(key, token)| [&key[..], token]);
    let words: OwnedArgs = std::iter::once(&b"MULTI"[..]).chain(words).collect();
    words.args().to_instruction()
}

/// Whether `token` is that of a key without a value. After a write, a deletion and a purge, that key has the same token again.
pub fn is_absent_token(token: &[u8]) -> bool {
    token.first() == Some(&0)
}

/// The timestamp of the last flush before `token` was made.
pub fn flushed_in_token(token: &[u8]) -> Option<Timestamp> {
    Some(Timestamp(u64::from_be_bytes(*token.get(1..)?.first_chunk()?)))
}

impl Database {
    /// The reply to `WATCH`.
    pub(crate) fn watch(&mut self, args: &Args<'_>) -> Result<Reply, Error> {
        let tokens = args.skip(1).iter().map(|name| self.token(name).map(Reply::Bulk));
        tokens.collect::<Result<_, _>>().map(Reply::Array)
    }

    /// The instructions after the start of a transaction, or `None` if a watched key has changed.
    pub(crate) fn check_watches<'p>(&mut self, instructions: &'p [Instruction]) -> Option<&'p [Instruction]> {
        let [Instruction::Command(buffer, spans), rest @ ..] = instructions else {
            return Some(instructions);
        };
        let start = Args::new(buffer, 0, spans);
        if !start.is(0, "MULTI") {
            return Some(instructions);
        }
        mutant!(programs::WatchIgnored => return Some(rest));
        // All keys are compared, so that one run finds all that must be read.
        let is_changed = |at: &usize| !self.has_token(start.at(at - 1), start.at(*at));
        ((2..start.len()).step_by(2).filter(is_changed).count() == 0).then_some(rest)
    }

    fn token(&mut self, name: &[u8]) -> Result<Bytes, Error> {
        // A restore asks whether pages wait to be freed, because those of its backup may have the same ids.
        if is_due_key(name) {
            let (_, due) = self.load(due_key());
            return Ok(vec![u8::from(due.value.is_some())].into());
        }
        let flushed = self.run.conditions.flushed;
        let key = self.key(name)?;
        let version = key.versions.map(|(_, version)| version);
        Ok(token_of(
            Watch { version, exists: key.value.is_some(), expires_at_ms: key.expires_at_ms },
            flushed,
        ))
    }

    fn has_token(&mut self, name: &[u8], expected: &[u8]) -> bool {
        let Ok(token) = self.token(name) else { return false };
        if token == expected {
            return true;
        }
        // The value may have kept its place under a later version.
        let Some((state, mut version)) = expected.split_at_checked(STATE_BYTES) else { return false };
        let (Ok(time), Ok(node)) = (version.try_get_u64(), version.try_get_u32()) else { return false };
        token.starts_with(state)
            && self.has_version(name, Version::new(Timestamp(time), NodeId(node))).unwrap_or(false)
    }
}
