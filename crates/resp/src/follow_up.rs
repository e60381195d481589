//! A program that also has commands on the node or the connection, such as `INFO` or `CLIENT SETNAME`. Outside a serial keyspace,
//! that is only a script which needs the number of receivers of its `PUBLISH`.
//!
//! Its runner may be another node, so the connection runs those commands itself, as if the client had sent them:
//! - one in a script is a [`Question`]. The program starts again with the answer;
//! - one in a transaction runs after the commit, so that it has no effect if the transaction fails. Its reply takes its place in
//!   the reply to `EXEC`.
//!
//! Invariant: until the last of these replies is written, no other command starts and no message is delivered.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_commands::{Error, OwnedArgs, Question, Reply};
use quorate_types::Limit;
use quorate_wire::{ChannelKind, Output, Program};

use crate::key_search::Declaration;

/// A program starts again for each question, so they count against `serial_runs_max`.
const QUESTIONS_MAX: usize = 64;

/// A reply that the pipeline has kept from the client.
#[derive(Debug)]
pub(crate) struct HeldReply {
    pub(crate) encoded: Bytes,
    /// If it is that of a program which was decided: its result.
    pub(crate) output: Option<Output>,
}

/// Whether a program is one script or a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Script,
    Transaction,
}

/// What a follow-up starts, and starts again with each answer.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub(crate) form: Form,
    pub(crate) program: Program,
    /// Whether its scripts may use the reply of `PUBLISH`.
    pub(crate) needs_receivers: bool,
    /// Unless it runs on any keys: the key on which it starts, and the calls of its scripts.
    pub(crate) one_key: Option<(Option<Bytes>, Vec<Declaration>)>,
}

/// What the connection does next.
#[derive(Debug)]
pub(crate) enum Next {
    /// Run this command, and hold its reply.
    Ask(OwnedArgs),
    /// Count the receivers of a message on this channel, and hold that reply.
    CountReceivers(ChannelKind, Bytes),
    /// Start the program again, and hold its reply.
    Restart(Run),
    /// Run this command for the client.
    Run(OwnedArgs),
    /// Begin an array with this many elements.
    Array(usize),
    Reply(Reply),
    Encoded(Bytes),
    Refuse(Error),
}

#[derive(Debug)]
pub(crate) struct FollowUp {
    /// Its program has the answers so far.
    pub(crate) run: Run,
    /// The number of its instructions without those answers.
    commands: usize,
    /// The commands that run after the commit, by their positions in the transaction.
    after_commit: BTreeMap<usize, OwnedArgs>,
    /// The question whose answer it waits for.
    asked: Option<Question>,
    questions: usize,
    /// The elements of the reply to `EXEC` that are not written yet.
    elements: std::vec::IntoIter<Next>,
    /// Whether the program has not started, because the other databases are checked for its `FLUSHALL`.
    pub(crate) awaits_check: bool,
    /// Whether the client gets no reply.
    pub(crate) muted: bool,
    /// An estimate of its memory.
    pub(crate) bytes: usize,
}

impl FollowUp {
    /// It follows `run`, which starts now. A transaction on any keys begins with an instruction that has no reply.
    pub(crate) fn new(mut run: Run, after_commit: BTreeMap<usize, OwnedArgs>) -> FollowUp {
        let has_start = run.form == Form::Transaction && run.one_key.is_none();
        let commands = run.program.instructions.len() - usize::from(has_start);
        if run.needs_receivers {
            Question::offer_receivers(&mut run.program);
        }
        let (bytes, elements) = (run.program.bytes(), Vec::new().into_iter());
        FollowUp {
            run,
            commands,
            after_commit,
            asked: None,
            questions: 0,
            elements,
            awaits_check: false,
            muted: false,
            bytes,
        }
    }

    /// Takes the reply of the check, of the program or of a question.
    pub(crate) fn on_held(&mut self, HeldReply { encoded, output }: HeldReply) -> Next {
        if std::mem::take(&mut self.awaits_check) {
            let has_failed = encoded.starts_with(b"-");
            return if has_failed { Next::Encoded(encoded) } else { Next::Restart(self.run.clone()) };
        }
        if let Some(question) = self.asked.take() {
            let reply = decode(&mut &encoded[..]).expect("the connection has encoded this reply");
            self.run.program.instructions.push(question.answer(reply));
            self.bytes = self.run.program.bytes();
            return Next::Restart(self.run.clone());
        }
        if let Some(question) = output.as_ref().and_then(Question::of) {
            return self.ask(question);
        }
        let Some(Output::Finished { mut replies, .. }) = output else { return Next::Encoded(encoded) };
        replies.truncate(self.commands);
        if self.run.form == Form::Script {
            return replies.pop().map_or(Next::Encoded(encoded), Next::Reply);
        }
        self.bytes += encoded.len();
        let element = |(at, reply)| self.after_commit.remove(&at).map_or(Next::Reply(reply), Next::Run);
        self.elements = replies.into_iter().enumerate().map(element).collect::<Vec<_>>().into_iter();
        Next::Array(self.elements.len())
    }

    /// The next element of the reply to `EXEC`.
    pub(crate) fn next_element(&mut self) -> Option<Next> {
        self.elements.next()
    }

    fn ask(&mut self, question: Question) -> Next {
        self.questions += 1;
        if self.questions > QUESTIONS_MAX {
            return Next::Refuse(Error::exceeds(
                Limit::SerialRuns,
                format!(
                    "a script makes at most {QUESTIONS_MAX} different calls of commands on the node, such as INFO and PUBSUB, \
                 or uses the reply of PUBLISH for as many channels (serial_runs_max); nothing was written. Send them on their own"
                ),
            ));
        }
        let question = self.asked.insert(question);
        match question.channel() {
            Some((kind, channel)) => Next::CountReceivers(kind, channel),
            None => Next::Ask(question.0.iter().collect()),
        }
    }
}

/// Reads the first reply that a [`Writer`](crate::Writer) has put into `rest`, as a client of RESP2 would get it.
fn decode(rest: &mut &[u8]) -> Option<Reply> {
    let line = rest.split_off(..=rest.iter().position(|byte| *byte == b'\n')?)?;
    let (kind, text) = line.strip_suffix(b"\r\n")?.split_first()?;
    let text = String::from_utf8_lossy(text).into_owned();
    Some(match (kind, text.parse::<usize>()) {
        (b'+', _) => Reply::Status(text.into()),
        (b'-', _) => Reply::Error(text),
        (b':', _) => Reply::Integer(text.parse().ok()?),
        (b',', _) => Reply::Bulk(text.into()),
        (b'$' | b'=', Ok(len)) => {
            let format_bytes = if *kind == b'=' { "txt:".len() } else { 0 };
            Reply::Bulk(Bytes::copy_from_slice(rest.split_off(..len + 2)?.get(format_bytes..len)?))
        }
        (b'*' | b'~' | b'%', Ok(len)) => {
            let elements = if *kind == b'%' { 2 * len } else { len };
            Reply::Array((0..elements).map(|_| decode(rest)).collect::<Option<_>>()?)
        }
        _ => Reply::Null,
    })
}
