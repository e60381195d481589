//! Builds a large collection or a stream under a temporary key, and then renames it.
//!
//! Each step is a transaction that watches the temporary key and gives it a new, later expiry. So an interrupted import leaves
//! nothing for long, a repeated step is applied once, and the expiry tells whether a step with an unknown outcome was applied.
//! The name of the temporary key follows from the key, so a repeated import deletes what an interrupted one has left.

use std::borrow::Cow;
use std::hash::{BuildHasher as _, RandomState};

use bytes::Bytes;
use quorate_commands::{instruction, transaction_start};
use quorate_interchange::{Part, Value, stream};
use quorate_types::Token;
use quorate_types::collection::{Collection, Kind, score_text};
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_wire::{Instruction, Output, Reply};

use super::transactions::{ABSENT, Failure, Transactions, check_write, replies, write_bytes};
use super::writes::{Patience, Stored};
use crate::clock::wall_ms;

/// The most bytes of elements in one step, unless one alone has more.
const STEP_BYTES_MAX: usize = 256 << 10;
/// The most elements in one step. It is halved whenever a step exceeds a limit, as each element may change other pages.
const STEP_ELEMENTS_MAX: usize = 512;
/// How often one step is sent.
const ATTEMPTS_MAX: usize = 200;
/// The temporary key outlives its last step by at least this time, and less than twice as long.
const LIFETIME_MS_MIN: u64 = 1_800_000;

/// Makes a whole collection that may be too large for one write its own only part. As pages it can take several times its size.
pub fn split_if_large(value: &mut Value, value_bytes_max: usize) {
    if value.bytes.len() > STEP_BYTES_MAX.min(value_bytes_max / 8) {
        *value = value.clone().into_part();
    }
}

/// The least that `part` takes as pages. A sorted set has each element twice: by its name, and by its score.
pub fn paged_bytes(part: &Value) -> usize {
    part.bytes.len() * if part.part.is_some_and(|it| it.kind == Some(Kind::SortedSet)) { 2 } else { 1 }
}

/// Refuses a key, or a value that is not in parts, if a serial keyspace would.
pub fn check_serial(key: &[u8], value: &Value, value_bytes_max: usize) -> Result<(), String> {
    if key.starts_with(&RESERVED_KEY_PREFIX) {
        return Err(
            "its key begins with the bytes c1517e9b03e85ad4, which a serial keyspace reserves".to_owned()
        );
    }
    if value.part.is_some() { Ok(()) } else { check_write(write_bytes(key, &value.bytes), value_bytes_max) }
}

/// A value that is being built.
pub struct Upload {
    transactions: Transactions,
    temporary: Bytes,
    /// The expiry that the last applied step has set.
    applied_ms: i64,
    /// The latest expiry of any step that was sent.
    sent_ms: i64,
    /// It is random, so that two uploads of one key don't take each other's steps for their own.
    lifetime_ms: u64,
    step_elements: usize,
    /// Whether somebody else has changed the temporary key.
    is_taken_over: bool,
}

impl Upload {
    /// Sends nothing yet. An earlier upload of `key` that is still running fails when this one begins.
    pub fn new(transactions: Transactions, key: &[u8]) -> Upload {
        let temporary = format!("kvctl-import-{:016x}", Token::of(key, 0).0).into();
        let lifetime_ms = LIFETIME_MS_MIN + RandomState::new().hash_one(wall_ms()) % LIFETIME_MS_MIN;
        Upload {
            transactions,
            temporary,
            applied_ms: ABSENT,
            sent_ms: 0,
            lifetime_ms,
            step_elements: STEP_ELEMENTS_MAX,
            is_taken_over: false,
        }
    }

    /// Appends a part of a collection or of a stream.
    pub async fn add(&mut self, part: &Value) -> Result<(), Failure> {
        let (Some(Part { kind, .. }), Ok(Some(mut elements))) =
            (part.part, Collection::parse_header(&part.bytes))
        else {
            return Err(Failure::Rejected("one of its parts has no elements".to_owned()));
        };
        if self.sent_ms == 0 {
            self.transactions.run(&[instruction([b"DEL", &self.temporary[..]])]).await?;
        }
        while !elements.is_empty() {
            let (mut rest, mut count, mut bytes) = (elements, 0, 0);
            let step = rest.take_while(|element| {
                (count, bytes) = (count + 1, bytes + element.member.len() + element.value.len());
                count == 1 || (count <= self.step_elements && bytes <= STEP_BYTES_MAX)
            });
            let mut commands = commands(kind, &self.temporary, step).map_err(Failure::Rejected)?;
            self.sent_ms = (self.sent_ms + 1).max((wall_ms() + self.lifetime_ms).cast_signed());
            let at_ms = self.sent_ms.to_string();
            commands.push(instruction([b"PEXPIREAT", &self.temporary[..], at_ms.as_bytes()]));
            match self.apply(&commands, self.sent_ms).await? {
                Some(Output::Aborted { .. }) if step.len() > 1 => self.step_elements = step.len() / 2,
                output => {
                    output.map(replies).transpose().map_err(Failure::Rejected)?;
                    (self.applied_ms, elements) = (self.sent_ms, rest);
                }
            }
        }
        Ok(())
    }

    /// Moves the value to `key` with the command `rename`, which is `RENAME` or `RENAMENX`.
    pub async fn finish(
        &mut self,
        rename: &str,
        key: &[u8],
        expires_at_ms: Option<u64>,
    ) -> Result<Stored, Failure> {
        let temporary = &self.temporary[..];
        let expire = match expires_at_ms {
            Some(at_ms) => {
                instruction([b"PEXPIREAT", temporary, at_ms.min(i64::MAX as u64).to_string().as_bytes()])
            }
            None => instruction([b"PERSIST", temporary]),
        };
        let commands =
            [expire, instruction([rename.as_bytes(), temporary, key]), instruction([b"DEL", temporary])];
        let output = self.apply(&commands, ABSENT).await?;
        // If the value has expired during the upload, the first command has deleted it, and there was nothing to rename.
        if let Some(Output::Finished { replies, .. }) = &output
            && let [Reply::Integer(1), Reply::Error(_), Reply::Integer(0)] = replies[..]
        {
            return Ok(Stored::Written);
        }
        let replies = output.map(replies).transpose().map_err(Failure::Rejected)?;
        let is_kept = matches!(replies.as_deref(), Some([_, Reply::Integer(0), _]));
        Ok(if is_kept { Stored::ExistingKept } else { Stored::Written })
    }

    /// Deletes what has been built, unless a later upload has taken over. If that fails, it expires.
    pub async fn discard(self) {
        if !self.is_taken_over {
            let _ = self.transactions.run_once(&[instruction([b"DEL", &self.temporary[..]])]).await;
        }
    }

    /// Runs a step after which the temporary key has the expiry `after_ms`. `None`: it was applied, but its replies were lost.
    async fn apply(&mut self, commands: &[Instruction], after_ms: i64) -> Result<Option<Output>, Failure> {
        let inspect = ["WATCH", "PEXPIRETIME"].map(|name| instruction([name.as_bytes(), &self.temporary]));
        let (mut patience, mut may_be_applied) = (Patience::default(), false);
        for _ in 0..ATTEMPTS_MAX {
            let state = replies(self.transactions.run(&inspect).await?).map_err(Failure::Rejected)?;
            let start = match &state[..] {
                [_, Reply::Integer(at_ms)] if may_be_applied && *at_ms == after_ms => return Ok(None),
                [Reply::Array(tokens), Reply::Integer(at_ms)]
                    if *at_ms == self.applied_ms
                        && let [Reply::Bulk(token)] = &tokens[..] =>
                {
                    transaction_start(std::iter::once((&self.temporary, token)))
                }
                _ => break,
            };
            match self.transactions.run_once(&[&[start], commands].concat()).await {
                Ok(Output::WatchFailed) => {}
                Ok(output) => return Ok(Some(output)),
                Err(error) => {
                    may_be_applied = true;
                    patience.wait(error).await?;
                }
            }
        }
        self.is_taken_over = true;
        Err(Failure::Rejected(
            "its temporary key was deleted or changed meanwhile; import it again".to_owned(),
        ))
    }
}

/// The commands that append `elements` to `key`.
fn commands(kind: Option<Kind>, key: &[u8], elements: Collection<'_>) -> Result<Vec<Instruction>, String> {
    let Some(kind) = kind else {
        let rows: Vec<_> =
            elements.iter().map(|row| stream::commands(key, row.member)).collect::<Result<_, _>>()?;
        return Ok(rows.into_iter().flatten().map(instruction).collect());
    };
    let name = match kind {
        Kind::Hash => "HSET",
        Kind::Set => "SADD",
        Kind::SortedSet => "ZADD",
        Kind::List => "RPUSH",
    };
    let mut words: Vec<Cow<'_, [u8]>> = vec![name.as_bytes().into(), key.into()];
    for element in elements.iter() {
        words.extend((kind == Kind::SortedSet).then(|| score_text(element.score).into_bytes().into()));
        words.push(element.member.into());
        words.extend((kind == Kind::Hash).then(|| element.value.into()));
    }
    Ok(vec![instruction(words)])
}
