//! Finds the records of a key that wait for the log.
//!
//! The index is brought up to date when it is used, so a shard without changes pays nothing for it.

use std::collections::VecDeque;

use quorate_types::{KeyVote, KeyspaceId, Record, Token, mutant};

use crate::replica::log_queue::{Entry, LogQueue, PendingVote};

/// The number of lists, over which the entries are spread by their tokens.
const LISTS: usize = 2_048;

/// Linked lists of the entries of the [`LogQueue`], by sequence number. An entry that is applied ends its list.
#[derive(Debug, Default)]
pub(super) struct Unapplied {
    /// The newest entry of each list.
    heads: Vec<u64>,
    /// For each entry from `first` on, its token and the entry before it in its list.
    links: VecDeque<(Token, u64)>,
    first: u64,
    /// The last entry that changes keys in another way than by a record, such as a truncation.
    barrier: u64,
}

fn list_of(token: Token) -> usize {
    token.0 as usize % LISTS
}

impl Unapplied {
    /// The records of a key, newest first, each with its vote if it has one. `None` if they don't show what the key will hold.
    pub(super) fn records_of<'a>(
        &'a mut self,
        log: &'a LogQueue,
        keyspace: KeyspaceId,
        token: Token,
        key: &'a [u8],
    ) -> Option<impl Iterator<Item = (&'a Record, Option<&'a PendingVote>)>> {
        self.update(log);
        if self.barrier >= self.first {
            return None;
        }
        let mut next = self.heads[list_of(token)];
        mutant!(changes::UnappliedIgnored => next = 0);
        Some(std::iter::from_fn(move || {
            loop {
                let (of, before) = self.links[next.checked_sub(self.first)? as usize];
                let sequence = std::mem::replace(&mut next, before);
                if of == token
                    && let Some(entry) = log.get(sequence)
                    && let Some((write, record)) = entry.record()
                    && write.keyspace == keyspace
                    && write.key == key
                {
                    return Some((record, entry.vote()));
                }
            }
        }))
    }

    fn update(&mut self, log: &LogQueue) {
        self.heads.resize(LISTS, 0);
        let first = log.next_sequence() - log.len() as u64;
        if first > self.first {
            self.links.drain(..self.links.len().min((first - self.first) as usize));
            self.first = first;
        }
        let mut sequence = first + self.links.len() as u64;
        while let Some(entry) = log.get(sequence) {
            let mut link = (Token(0), 0);
            match (entry.record(), entry) {
                (Some((write, _)), _) => {
                    link = (write.token, std::mem::replace(&mut self.heads[list_of(write.token)], sequence));
                }
                (None, Entry::Vote(pending)) if KeyVote(pending.vote.record.view()).ballot().is_none() => {}
                (None, Entry::Seal(_) | Entry::Purge(_) | Entry::Transferred(_) | Entry::Ceiling) => {}
                (None, _) => self.barrier = sequence,
            }
            self.links.push_back(link);
            sequence += 1;
        }
    }
}
