//! Draws the requests of the clients. Every value and element contains the id of its request, so a reply shows who wrote it.

use bytes::Bytes;
use quorate_commands::{OwnedArgs, transaction_start};
use quorate_types::{KeyspaceId, Level};
use quorate_wire::{AnyKeys, ExpiryRequest, Instruction, RequestBody, Script};

use crate::cluster::Cluster;
use crate::interpreter::SWAP;
use crate::plan::{DISTANT_TTL_MS, Fault, TransactionKind};
use crate::random::Stream;
use crate::run::context::Context;
use crate::run::serial::workload::{Form, Program};

/// The beginning of all their keys.
pub(in crate::run) const KEYS: &str = "group-";
/// The end of the value of a put that keeps the expiry.
const KEEPS_EXPIRY: char = 'k';

/// A request as the clients send it.
#[derive(Clone, Debug)]
pub(super) struct Request {
    /// With [`Form::Redis`] or [`Form::Watch`], it is a transaction.
    pub program: Program,
    pub level: Level,
    /// The key that it watches, and its token.
    pub token: Option<(Bytes, Bytes)>,
}

/// The keys of a group. The first three are strings, and the others lists.
pub(super) fn keys_of(group: usize) -> [String; 5] {
    ["a", "b", "c", "l", "m"].map(|name| format!("{KEYS}{group}-{name}"))
}

impl Request {
    fn new(form: Form, level: Level, commands: impl IntoIterator<Item = String>) -> Request {
        Request { program: Program { form, ..Program::of(commands) }, level, token: None }
    }

    /// A transaction that reads all keys of a group, and trusts no clock.
    pub fn read_all(group: usize) -> Request {
        let [a, b, c, l, m] = keys_of(group);
        let commands = [format!("MGET {a} {b} {c}"), format!("LRANGE {l} 0 -1"), format!("LRANGE {m} 0 -1")];
        Request::new(Form::Redis, Level::Linearizable, commands)
    }

    pub fn get(key: &str) -> Request {
        Request::new(Form::Native, Level::Quorum, [format!("GET {key}")])
    }

    pub fn draw(draw: &mut Stream, kind: TransactionKind, group: usize, id: usize) -> Request {
        use TransactionKind as Kind;
        let mut keys = keys_of(group);
        keys[..3].rotate_left(draw.below(3) as usize);
        keys.swap(0, draw.below(2) as usize);
        keys.swap(3, 3 + draw.below(2) as usize);
        let [a, b, c, l, m] = &keys;
        // Shorter values never leave the memory.
        let value = format!("{id:017}");
        let level = if draw.one_in(6) { Level::Linearizable } else { Level::Quorum };
        let plain = |command| Request::new(Form::Native, level, [command]);
        let commands = match (kind, draw.below(4)) {
            (Kind::Sets, 0) => vec![format!("MSET {a} {value}a {b} {value}b {c} {value}c")],
            (Kind::Sets, _) => vec![format!("MSET {a} {value}a {b} {value}b")],
            (Kind::Swaps, _) => vec![format!("{SWAP} {a} {b}")],
            (Kind::Transfers, 0) => vec![format!("RPUSH {l} {value}"), format!("LMOVE {l} {m} LEFT RIGHT")],
            (Kind::Transfers, _) => {
                vec![format!("APPEND {a} -{id}"), format!("APPEND {b} -{id}"), format!("MGET {a} {b}")]
            }
            (Kind::Skews, _) => vec![format!("GET {a}"), format!("SET {b} {value}b")],
            (Kind::Watches, _) => return Request::new(Form::Watch, level, [format!("GET {a}")]),
            (Kind::Deletions, 0) => vec![format!("RENAME {a} {b}")],
            (Kind::Deletions, _) => vec![format!("DEL {a} {b}")],
            (Kind::Reads, 0) => return Request { level, ..Request::read_all(group) },
            (Kind::Reads, _) => vec![format!("MGET {a} {b} {c}")],
            (Kind::Puts, 0) => return plain(format!("DELETE {a}")),
            (Kind::Puts, _) => return plain(format!("SET {a} {value}")),
            (Kind::Changes, _) => return plain(format!("APPEND {a} +{id}")),
            (Kind::Expiries, 0 | 1) => return plain(format!("SET {a} {value}{KEEPS_EXPIRY}")),
            (Kind::Expiries, _) => return plain(format!("PEXPIRE {a}")),
            (Kind::Gets, _) => return plain(format!("GET {a}")),
            (Kind::Backups, _) => unreachable!("a backup is no request"),
            (Kind::Scans, 0) => return Request { level: Level::One, ..Request::get(a) },
            (Kind::Scans, _) => return Request::new(Form::Page, Level::Quorum, [format!("GET {a}")]),
        };
        Request::new(Form::Redis, level, commands)
    }

    pub fn is_transaction(&self) -> bool {
        matches!(self.program.form, Form::Redis | Form::Watch)
    }

    pub fn is_put(&self) -> bool {
        !self.is_transaction() && matches!(self.program.words()[0], "SET" | "DELETE")
    }

    /// Whether a Redis connection would run it as the same transaction. It runs commands key by key before an upgrade is finished, and
    /// in a sloppy keyspace. It also does so with deletions for which there is no room. A script with one key stays on that key.
    pub fn suits_connection(&self, cx: &Context<'_>, space: usize) -> bool {
        let is_full =
            |(_, fault): (u64, &Fault)| matches!(fault, Fault::Full { .. } | Fault::MemoryFull { .. });
        (self.program.form, self.level, &self.token) == (Form::Redis, Level::Quorum, &None)
            && self.program.words()[0] != SWAP
            && cx.plan.older.is_none()
            && cx.stays_ordinary(space)
            && !cx.plan.may_be_sloppy(space)
            && !(self.program.words()[0] == "DEL" && cx.plan.faults().any(is_full))
    }

    /// Its body, if it passes no Redis connection.
    pub fn body(&self, cluster: &Cluster, keyspace: KeyspaceId) -> RequestBody {
        let (words, level) = (self.program.words(), Some(self.level));
        if let ["PEXPIRE", key] = words[..] {
            let (key, expiry) = (key.to_owned().into(), ExpiryRequest::TtlMs(DISTANT_TTL_MS));
            return RequestBody::Expire { keyspace, key, expiry, read: level, write: level, version: None };
        } else if !self.is_transaction() {
            let mut body = self.program.native_body(cluster, keyspace, level);
            if let RequestBody::Put { expiry, .. } = &mut body
                && words[2].ends_with(KEEPS_EXPIRY)
            {
                *expiry = ExpiryRequest::Keep;
            }
            return body;
        }
        let mut program = self.program.for_node();
        program.any_keys = Some(AnyKeys { level, is_mere_deletion: false });
        if let [SWAP, a, b] = words[..] {
            let arguments = [a, b].map(|key| key.to_owned().into()).into();
            let (source, sha) = (SWAP.into(), [0; 20]);
            let script =
                Script { source, sha, arguments, keys: 1, is_read_only: false, is_compile_only: false };
            program.instructions = vec![Instruction::Script(script)];
        } else if self.program.form == Form::Watch {
            program
                .instructions
                .push(["WATCH", words[1]].into_iter().collect::<OwnedArgs>().args().to_instruction());
        }
        if let Some((key, token)) = &self.token {
            program.instructions.insert(0, transaction_start([(key, token)].into_iter()));
        }
        RequestBody::Program { keyspace, key: None, program: Box::new(program) }
    }
}
