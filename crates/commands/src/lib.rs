//! The Redis commands on keys: their arguments, their effect on a key, and their replies.
//!
//! This crate is internal to Quorate: its API may change in any release.
//!
//! Each family of commands is one file, with its rows of the table of commands and its functions. A row's function parses
//! the arguments into a [`Statement`], which says what to do with the key. Running it on a [`KeyState`] gives a [`Reply`]:
//!
//! ```
//! use quorate_commands::{KeyState, OwnedArgs, Reply, call};
//!
//! let mut key = KeyState { value: Some("41".into()), value_bytes_max: 64, ..KeyState::default() };
//! let words: OwnedArgs = ["INCR", "visits"].into_iter().collect();
//! assert_eq!(call(&words.args(), &mut key), Reply::Integer(42));
//! ```
//!
//! In a cluster these steps happen in different places. `quorate-resp` parses `INCR visits` and sends the wire command
//! `Increment(1)`, as a native client would. The coordinator applies it in a round of Paxos with [`KeyState::run_all`], and
//! a [`Format`] turns the result into the reply. A [`Read`] such as `STRLEN` needs no round: it is evaluated on the record
//! that a plain get returns. A [`Write`] such as `HSET`, a transaction and a script go to the coordinator as a *program*, which
//! it passes to [`run_program`]. A command that fails returns an [`Error`], which becomes text only in its reply.
//!
//! An import runs a log of Redis with the same commands, in a [`Replay`].
//!
//! A round may be attempted several times, so a command depends only on its arguments and the [`KeyState`], which includes the
//! time. Replicas, connections and the encoding of RESP are left to other crates.
//!
//! Source: the command reference of Redis (redis.io).

#![forbid(unsafe_code)]
#![allow(clippy::unnecessary_wraps, reason = "all parsers have the type `Parse`")]

mod allowance;
mod apply;
mod args;
mod bits;
mod budget;
mod builtins;
mod chunks;
mod collections;
mod database;
mod echo;
mod elements;
mod error;
mod error_text;
mod execution;
mod expiry;
pub mod glob;
mod host;
mod hyperloglog;
mod keys;
mod members;
mod numbers;
mod one_key;
mod permissions;
mod plain;
mod program;
mod publications;
mod questions;
mod read_cache;
mod records;
mod replay;
mod scan_arguments;
mod slices;
mod spec;
mod state;
mod statement;
mod steps;
mod streams;
mod strings;
mod subsequence;
mod table;
pub mod time;
mod tree;
mod usage;
pub mod used_keys;

pub use allowance::Allowance;
pub use apply::is_unconditional;
pub use args::{
    Args, NOT_A_NUMBER, OwnedArgs, SYNTAX_ERROR, Span, instruction, integer, needs_serial, unsupported,
    wrong_arity,
};
pub use builtins::Builtin;
pub use collections::{REPLY_TOO_LARGE, check_reply_size};
pub use database::{
    Announcing, Database, Finished, KEYS_REPLY_BYTES_MAX, KEYS_REPLY_TOO_LARGE, Offer, Size, Sizes,
    check_flush, flushed_in_token, is_absent_token, is_keys_command, listed_bytes, listed_keys_max,
    listed_pattern, transaction_start, watch_token,
};
pub use error::{Code, Error, Reason};
pub use expiry::expiry_option;
pub use glob::PATTERN_TOO_SLOW;
pub use host::{Host, Interpreter, Receivers, SCRIPT_BYTES_MAX};
pub use one_key::prepare_for_one_key;
pub use permissions::authorize_commands;
pub use plain::{Plain, run_plain};
pub use program::{Environment, may_block, newer_commands, only_sets, run_program};
pub use publications::channel_of;
pub use questions::{Question, kind_published_by, may_ask, uses_only_declared_keys};
pub use quorate_interchange::aof::has_payload;
pub use quorate_wire::{Publication, Reply, Script};
pub use read_cache::ReadCache;
pub use records::{Conditions, Guess, Need, Records, Stored, Summary};
pub use replay::{Replay, is_log};
pub use scan_arguments::{Cursor, SCAN_COUNT_MAX, ScanArguments};
pub use slices::{Selection, Slice};
pub use spec::{Access, Called, Event, Flag, Group, Import, Keys, Movable, Spec, script_keys};
pub use state::{KeyState, WRONG_TYPE};
pub use statement::{Across, Atomic, Context, Format, Parse, Part, Read, Statement, Write, failure};
pub use streams::is_map_of_streams;
pub use strings::string_argument;
pub use table::{ByName, COMMANDS, call, call_in_sequence, call_on_empty_key, find};
pub use tree::{Cursors, check_pages, due_key, is_due_key, pages_below};
pub use usage::{READ_BYTES_MAX, transaction_too_large};
