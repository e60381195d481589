//! The transactions of HTTP clients, `kvctl` and the Rust client: conditions and operations on any keys of one keyspace.
//!
//! A [`Transaction`] travels as a [`Program`], so serial and ordinary keyspaces run it as they run a `MULTI`. Each [`Step`] is one
//! command, and the conditions come first:
//!
//! ```text
//! TXN.CHECK key step
//! TXN.PUT key step
//! TXN level
//! ```
//!
//! The name and the key decide the permissions and the audit log. The last word is encoded, as is the [`StepReply`] in each reply.
//! All steps run even after one has failed, so that one run finds all keys. `TXN` then discards their writes.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_types::{KeyspaceId, Level, Limit, Refusal, Version};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{
    AnyKeys, CommandError, Condition, Executed, ExpiryRequest, Instruction, KeyspaceSpec, Output, Program,
    Reply, RequestBody, Writes,
};

/// The name of the last command.
const END: &str = "txn";

/// Conditions and operations on any keys of one keyspace. All conditions hold and all operations run, or none does.
///
/// Each condition and each operation is a *step*, numbered from 0 in the order in which they were added. A condition concerns the state
/// before the transaction, wherever it stands. The operations run in order, and each sees the writes of those before it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transaction {
    steps: Vec<(Bytes, Step)>,
}

/// What a transaction does with a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// It requires that a condition holds.
    Check(Condition),
    /// It reads the value.
    Get,
    /// It writes a value.
    Put(Bytes, ExpiryRequest),
    /// It deletes the key.
    Delete,
    /// It adds to a decimal integer.
    Increment(i64),
}

/// The result of one step of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StepResult {
    /// The value that a get has found, or the sum of an increment in decimal digits.
    pub value: Option<Bytes>,
    /// For a condition or a get, the version of the value, unless this transaction has written that. For a write, the version that its key has after
    /// the transaction, unless another node has finished that write.
    pub version: Option<Version>,
    /// When the value expires, in milliseconds since the Unix epoch.
    pub expires_at_ms: Option<u64>,
}

/// The reply to a [`Step`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepReply {
    /// The condition holds, or the operation has run.
    Done(StepResult),
    /// The condition is false. The key has a value of this version, or none.
    Unmet(Option<Version>),
    /// The operation does not apply to the value of its key.
    Failed(CommandError),
}

/// How a transaction has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Transacted {
    /// All conditions held, and all writes are durable on a majority. It has the result of each step, in order.
    Committed(Vec<StepResult>),
    /// A condition was false; nothing was written.
    Unmet {
        /// The number of the first such step.
        step: usize,
        /// The version of its key's value, if that has one.
        present: Option<Version>,
    },
    /// All conditions held, but an operation does not apply to the value of its key; nothing was written.
    Failed {
        /// The number of the first such step.
        step: usize,
        /// Why it has failed.
        error: CommandError,
    },
}

impl Transaction {
    /// The most conditions and operations together.
    pub const STEPS_MAX: usize = 4_000;

    /// A transaction without conditions and operations.
    pub fn new() -> Transaction {
        Transaction::default()
    }

    /// Adds a condition on `key`.
    pub fn check(&mut self, key: impl Into<Bytes>, condition: Condition) -> &mut Transaction {
        self.add(key.into(), Step::Check(condition))
    }

    /// Reads `key`.
    pub fn get(&mut self, key: impl Into<Bytes>) -> &mut Transaction {
        self.add(key.into(), Step::Get)
    }

    /// Sets the value of `key`, with the default time to live of its keyspace.
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> &mut Transaction {
        self.put_with_expiry(key, value, ExpiryRequest::KeyspaceDefault)
    }

    /// Sets the value of `key`, and its expiry.
    pub fn put_with_expiry(
        &mut self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        expiry: ExpiryRequest,
    ) -> &mut Transaction {
        self.add(key.into(), Step::Put(value.into(), expiry))
    }

    /// Deletes `key`, whether it has a value or not.
    pub fn delete(&mut self, key: impl Into<Bytes>) -> &mut Transaction {
        self.add(key.into(), Step::Delete)
    }

    /// Adds `by` to the decimal integer in `key`, which counts as 0 without a value. It keeps the expiry.
    pub fn increment(&mut self, key: impl Into<Bytes>, by: i64) -> &mut Transaction {
        self.add(key.into(), Step::Increment(by))
    }
}

/// The interface for the other crates of Quorate.
#[doc(hidden)]
impl Transaction {
    pub fn add(&mut self, key: Bytes, step: Step) -> &mut Transaction {
        self.steps.push((key, step));
        self
    }

    pub fn steps(&self) -> &[(Bytes, Step)] {
        &self.steps
    }

    pub fn may_write(&self) -> bool {
        self.steps.iter().any(|(_, step)| step.is_write())
    }

    /// The steps with their numbers, in the order in which they run.
    fn conditions_first(&self) -> impl Iterator<Item = (usize, &(Bytes, Step))> {
        let is_check = |(_, (_, step)): &(usize, &(Bytes, Step))| matches!(step, Step::Check(_));
        let numbered = self.steps.iter().enumerate();
        numbered.clone().filter(is_check).chain(numbered.filter(move |step| !is_check(step)))
    }

    /// Its request. The node that receives it must [prepare](Program::prepare_transaction) the program.
    pub fn request(&self, keyspace: KeyspaceId, level: Option<Level>) -> Result<RequestBody, Refusal> {
        if self.steps.len() > Transaction::STEPS_MAX {
            let (limit, max) = (Limit::TransactionSize, Transaction::STEPS_MAX);
            let what = format!("a transaction of more than {max} conditions and operations ({limit})");
            return Err(Refusal::Exceeds { limit, what });
        }
        let steps =
            self.conditions_first().map(|(_, (key, step))| command(&[step.name().as_bytes(), key], step));
        let instructions = steps.chain([command(&[END.as_bytes()], &level)]).collect();
        let program = Box::new(Program { instructions, ..Program::default() });
        Ok(RequestBody::Program { keyspace, key: None, program })
    }

    /// What the answer to its request means, or `None` if that does not fit the request.
    pub fn result(&self, executed: &Executed) -> Option<Result<Transacted, Refusal>> {
        if let Output::Aborted { error, limit } = &executed.output {
            let what = error.trim_start_matches("UNSUPPORTED ").to_owned();
            return Some(Err(match *limit {
                Some(limit) => Refusal::Exceeds { limit, what },
                None => Refusal::Unsupported { what },
            }));
        }
        let written: BTreeMap<_, _> = executed.key_versions.iter().cloned().collect();
        let (mut replies, mut results) =
            (executed.replies().iter(), vec![StepResult::default(); self.steps.len()]);
        for (at, (key, step)) in self.conditions_first() {
            let Reply::Bulk(reply) = replies.next()? else { return None };
            results[at] = match decoded(reply)? {
                StepReply::Done(result) if step.is_write() => {
                    StepResult { version: written.get(key).copied().or(executed.version), ..result }
                }
                StepReply::Done(result) => result,
                StepReply::Unmet(present) => return Some(Ok(Transacted::Unmet { step: at, present })),
                StepReply::Failed(error) => return Some(Ok(Transacted::Failed { step: at, error })),
            };
        }
        Some(Ok(Transacted::Committed(results)))
    }
}

impl Step {
    /// The name of its command.
    pub fn name(&self) -> &'static str {
        match self {
            Step::Check(_) => "txn.check",
            Step::Get => "txn.get",
            Step::Put(..) => "txn.put",
            Step::Delete => "txn.delete",
            Step::Increment(_) => "txn.increment",
        }
    }

    /// Whether it writes its key.
    pub fn is_write(&self) -> bool {
        !matches!(self, Step::Check(_) | Step::Get)
    }

    /// The step in the last `word` of a command. It must have the `name` of that command, by which its permissions were checked.
    pub fn parse(name: &[u8], word: &[u8]) -> Option<Step> {
        decoded(word).filter(|step: &Step| step.name().as_bytes() == name)
    }
}

impl StepResult {
    /// The value as an integer, such as the sum of an increment.
    pub fn integer(&self) -> Option<i64> {
        str::from_utf8(self.value.as_ref()?).ok()?.parse().ok()
    }
}

impl From<StepReply> for Reply {
    fn from(result: StepReply) -> Reply {
        Reply::Bulk(encoded(&result, Vec::new()))
    }
}

impl Program {
    /// Whether it is the program of a [`Transaction`].
    pub fn is_of_transaction(&self) -> bool {
        self.instructions.last().and_then(|last| word(last, 0)) == Some(END.as_bytes())
    }

    /// Makes the program of a [`Transaction`] ready to run in `keyspace`.
    pub fn prepare_transaction(&mut self, keyspace: &KeyspaceSpec) -> Result<(), Refusal> {
        let unsupported = |what: &str| Refusal::Unsupported { what: what.to_owned() };
        let invalid = || unsupported("an invalid transaction");
        let (end, steps) = self.instructions.split_last().ok_or_else(invalid)?;
        let level = word(end, 1).and_then(decoded).ok_or_else(invalid)?;
        if steps.is_empty() {
            return Err(unsupported("a transaction without any condition or operation"));
        }
        for step in steps {
            self.writes = self.writes.max(match word(step, 0) {
                Some(b"txn.check" | b"txn.get") => Writes::Never,
                Some(b"txn.delete") => Writes::OnlyDeletes,
                Some(b"txn.put" | b"txn.increment") => Writes::Usually,
                _ => return Err(invalid()),
            });
        }
        self.may_write = self.writes != Writes::Never;
        if keyspace.takes_transactions() {
            self.any_keys = Some(AnyKeys { level, is_mere_deletion: false });
        } else if !keyspace.is_serial() {
            let kind = if keyspace.is_cache() { "is a cache" } else { "keeps siblings" };
            return Err(unsupported(&format!(
                "a transaction in the keyspace {}, which {kind}",
                keyspace.name
            )));
        }
        Ok(())
    }
}

/// The command with these `words`, and then the encoding of `last`.
fn command(words: &[&[u8]], last: &impl Serialize) -> Instruction {
    let buffer = encoded(last, words.concat());
    let ends = words.iter().scan(0, |end, word| {
        *end += word.len();
        Some(*end)
    });
    let mut from = 0;
    let spans = ends.chain([buffer.len()]).map(|to| (std::mem::replace(&mut from, to as u32), to as u32));
    let spans = spans.collect();
    Instruction::Command(buffer, spans)
}

fn word(instruction: &Instruction, at: usize) -> Option<&[u8]> {
    let Instruction::Command(buffer, spans) = instruction else { return None };
    spans.get(at).and_then(|&(from, to)| buffer.get(from as usize..to as usize))
}

fn encoded(value: &impl Serialize, start: Vec<u8>) -> Bytes {
    postcard::to_extend(value, start).expect("a vector takes everything").into()
}

fn decoded<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::take_from_bytes(bytes).ok().and_then(|(value, rest)| rest.is_empty().then_some(value))
}
