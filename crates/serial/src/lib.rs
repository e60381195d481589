//! Serial keyspaces: programs on any keys, committed by compare-and-set on one record.
//!
//! This crate is internal to Quorate: its API may change in any release.
//!
//! All requests of such a keyspace run one after the other, as in one Redis. Their writes are committed together by replacing
//! the [`Journal`], and then become ordinary records by ordinary puts. There is no log, election or lease here: the two state
//! machines only ask their node to read, put and change records.
//!
//! ```text
//! clients ─► Sender ── batch ──► Runner ── 1. reads the keys that it lacks, at QUORUM
//!              ▲                   │       2. replaces the journal, if nobody else has
//!              └──── results ──────┘       3. puts the journal's writes into their records
//! ```
//!
//! Each node has a [`Sender`], which queues the requests of its clients and has one batch under way. It sends that to the first
//! in the ranking of the journal's live replicas, and to the next if it gets no answer. Any node that gets a batch is a
//! [`Runner`]. Two runners only delay each other, because the commit of one fails when the other has committed.
//!
//! ```
//! use quorate_serial::{Route, Sender, SenderEffect};
//! use quorate_types::{Generation, KeyspaceId, Mono, NodeId, Now};
//! use quorate_wire::Work;
//!
//! let (keyspace, now) = (KeyspaceId::of_name("jobs"), Now { mono: Mono(0), wall_ms: 1 });
//! let mut sender = Sender::new(keyspace, NodeId(1), Generation(1));
//! let mut effects = Vec::new();
//! sender.submit(now.mono, "a ticket", Work::Read("k".into()), Route { connection: 1, time_left_ms: 2_000 }, &mut effects);
//! sender.poll(now, &[NodeId(2), NodeId(1)], &mut effects);
//! assert!(matches!(&effects[..], [SenderEffect::Send(NodeId(2), batch)] if batch.works.len() == 1));
//! ```
//!
//! # Guaranteed
//! - Requests are linearizable together, and those of one sender take effect in their order or never.
//! - A request runs at most once, however often its batch is sent.
//! - The committed state of a key is in the journal, in a decided part, or on a majority of its replicas. No record gets any
//!   other state.
//!
//! # Not guaranteed
//! - That a client whose node dies learns the outcome of its request.
//! - That the records show a transaction at one instant: scans and watches see its keys one by one.
//!
//! Sources: docs/internals/adr/0028-a-serial-keyspace-commits-on-one-record.md; Rystsov, CASPaxos (2018).

#![forbid(unsafe_code)]

mod access;
mod journal;
mod runner;
mod sender;

pub use access::{Access, Accessed};
pub use journal::{Journal, Parts, is_journal_key, is_part_key, journal_key, string_bytes_max};
pub use quorate_commands::{Need, Stored, may_block as program_may_block, newer_commands, transaction_start};
pub use runner::{
    Attempt, Caller, Context, Execution, Fullness, OwnStore, Runner, RunnerCounters, RunnerEffect,
};
pub use sender::{Route, Sender, SenderEffect, may_block};
