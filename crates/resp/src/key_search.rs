//! Finds the key of a script that does not use the first one that it declares.
//!
//! A round needs its key beforehand. A script that runs without a key is aborted at its first command on one, and names it:
//!
//! ```text
//! run on the declared key ─ it uses another ─► run without a key ─ it names one ─► run on that key
//!                                                      ▲──────────── it uses another ──────┘
//! ```
//!
//! An aborted run writes and publishes nothing, so only the last run takes effect. If the run without a key names the key
//! that has just failed, the script uses two. It then runs as a transaction on any keys, or is refused if the keyspace has none.
//!
//! Later commands of the connection must not overtake a script on its key, so they wait while that is unknown. To spare the
//! usual script this wait, the node remembers the [`KeyUse`] of each source, and expects a new one that declares one key
//! and mentions `KEYS[1]` to use that. In a keyspace with transactions, where scripts on several keys are usual, the source must
//! also show that it uses no other.

use bytes::Bytes;
use quorate_auth::Rights;
use quorate_commands::{Args, Code, Error, Reason, Reply, Script, find, transaction_start, watch_token};
use quorate_types::KeyspaceId;
use quorate_wire::{Instruction, Output, Program, RequestBody};

use crate::effects::{AccessEvent, Names};
use crate::program::KeyAudit;
use crate::script_cache::{KeyUse, ScriptCache, Sha1, sha1};
use crate::settings::Settings;

/// The most keys that are tried. A key that is computed from the time can change between two runs.
const KEYS_TRIED_MAX: u8 = 4;
const CHANGING_KEY: Error = Error::fixed(
    Code::Unsupported,
    "the script uses another key in each run; nothing was written. Pass the key to it, instead of computing it \
     from random numbers or the exact time",
);
const OVERTAKEN: Error = Error::fixed(
    Code::TryAgain,
    "the script used another key than the first in KEYS, and later commands of the connection had already \
     started; nothing was written. Send it again",
);

/// Moves the first elements of `ARGV` to `KEYS`. The last one is their number. It has no line break, so errors keep their lines.
const PRELUDE: &[u8] = b"do local last = #ARGV local keys = ARGV[last] + 0 for i = 1, last do \
    if i <= keys then KEYS[i] = ARGV[i] end ARGV[i] = i + keys < last and ARGV[i + keys] or nil end end ";

/// Makes `script` see `keys` in `KEYS`, whatever key it runs on. The result is an ordinary script, which every node can run.
pub(crate) fn pass_keys_as_arguments(script: &mut Script, keys: impl ExactSizeIterator<Item = Bytes>) {
    if keys.len() > 0 {
        let count = Bytes::from(keys.len().to_string());
        script.arguments = keys.chain(std::mem::take(&mut script.arguments)).chain([count]).collect();
        script.source = [PRELUDE, &script.source].concat().into();
        // The interpreter keeps compiled scripts by this name.
        script.sha = sha1(&[&script.sha[..], b" with keys"].concat());
        script.keys = 0;
    }
}

/// A call of a script.
#[derive(Clone, Debug)]
pub(crate) struct Declaration {
    pub(crate) sha: Sha1,
    pub(crate) source: Bytes,
    pub(crate) key_count: usize,
    /// The first in `KEYS`, unless no key can have its length.
    pub(crate) first_key: Option<Bytes>,
    /// Whether it declares a second key, or is new and may use keys that it does not declare.
    pub(crate) may_use_other_keys: bool,
    /// What the node knew of the script before this call.
    pub(crate) key_use: KeyUse,
}

impl Declaration {
    /// Whether the call is expected to use no other key than its first.
    fn is_predictable(&self, settings: &Settings) -> bool {
        match self.key_use {
            _ if self.may_use_other_keys && settings.about.has_transactions => false,
            KeyUse::Unknown => self.key_count == 1 && self.first_key.is_some() && self.mentions_first_key(),
            KeyUse::First => self.key_count == 0 || self.first_key.is_some(),
            KeyUse::Other | KeyUse::Several => false,
        }
    }

    /// Whether the source has `KEYS[1]` other than in a concatenation, which computes another key.
    fn mentions_first_key(&self) -> bool {
        let source = String::from_utf8_lossy(&self.source);
        source.match_indices("KEYS[1]").any(|(at, name)| {
            !source[..at].trim_end().ends_with("..")
                && !source[at + name.len()..].trim_start().starts_with("..")
        })
    }

    fn mentions(&self, text: &[u8]) -> bool {
        self.source.windows(text.len()).any(|part| part == text)
    }

    fn remember(&self, key_use: KeyUse, scripts: &ScriptCache) {
        if self.key_use < key_use {
            scripts.remember(self.sha, key_use);
        }
    }
}

/// A program of scripts that is in progress.
#[derive(Debug)]
pub(crate) struct KeySearch {
    /// It has the permissions that the user had at the start.
    program: Program,
    keyspace: KeyspaceId,
    declarations: Vec<Declaration>,
    has_transactions: bool,
    audit: Option<KeyAudit>,
    /// The key of the last run that had one.
    key: Option<Bytes>,
    keys_tried: u8,
    is_running_without_key: bool,
    /// Whether later commands wait for it.
    pub(crate) is_barrier: bool,
}

/// What follows a run.
pub(crate) enum Next {
    /// Its output is the reply.
    Reply,
    Refuse(Error),
    RunWithoutKey(RequestBody),
    RunOn(Bytes, RequestBody),
    RunOnAnyKeys(Program),
}

/// Whether commands that follow the script on its connection have started.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LaterCommands {
    Waiting,
    Started,
}

impl KeySearch {
    /// The search that begins with a run of `program` on `key`.
    pub(crate) fn new(
        settings: &Settings,
        key: Option<Bytes>,
        program: Program,
        declarations: Vec<Declaration>,
        audit: Option<KeyAudit>,
    ) -> KeySearch {
        let has_transactions = settings.about.has_transactions;
        let is_barrier = !declarations.iter().all(|declared| declared.is_predictable(settings));
        let is_running_without_key = key.is_none();
        KeySearch {
            program,
            keyspace: settings.keyspace,
            declarations,
            has_transactions,
            audit,
            key,
            keys_tried: 0,
            is_running_without_key,
            is_barrier,
        }
    }

    pub(crate) fn on_output(&mut self, output: &Output, later: LaterCommands, scripts: &ScriptCache) -> Next {
        let error =
            if let Output::Aborted { error: text, .. } = output { Error::from_text(text) } else { None };
        let reason = error.map(|error| error.reason);
        if reason == Some(Reason::SecondKey) {
            self.detach_from_key();
            if self.is_running_without_key || is_bound_to_key(&self.program) {
                return self.use_any_keys(later, scripts);
            }
            self.is_running_without_key = true;
            return Next::RunWithoutKey(self.request(None));
        }
        let Some(Reason::NeedsKey(key)) = reason.filter(|_| self.is_running_without_key) else {
            self.learn_from(output, scripts);
            return Next::Reply;
        };
        let key = Bytes::from(key);
        for declared in &self.declarations {
            let is_first = declared.first_key.as_ref() == Some(&key);
            declared.remember(if is_first { KeyUse::First } else { KeyUse::Other }, scripts);
        }
        match later {
            _ if self.key.as_ref() == Some(&key) => self.use_any_keys(later, scripts),
            _ if self.keys_tried == KEYS_TRIED_MAX => Next::Refuse(CHANGING_KEY),
            LaterCommands::Started => Next::Refuse(OVERTAKEN),
            LaterCommands::Waiting => {
                (self.key, self.is_running_without_key) = (Some(key.clone()), false);
                self.keys_tried += 1;
                Next::RunOn(key.clone(), self.request(Some(key)))
            }
        }
    }

    /// What follows when the program has turned out to use two keys.
    fn use_any_keys(&self, later: LaterCommands, scripts: &ScriptCache) -> Next {
        if !self.has_transactions {
            return Next::Refuse(Error::of_key(Reason::SecondKey));
        }
        self.declarations.iter().for_each(|declared| declared.remember(KeyUse::Several, scripts));
        if later == LaterCommands::Started {
            return Next::Refuse(OVERTAKEN);
        }
        let mut program = self.program.clone();
        if let (Some(watch), Some(key)) = (program.watch.take(), &self.key) {
            let token = watch_token(watch);
            program.instructions.insert(0, transaction_start([(key, &token)].into_iter()));
        }
        Next::RunOnAnyKeys(program)
    }

    /// Has `program`, which follows as the request `number`, report its keys if the audit log needs them.
    pub(crate) fn request_report(&self, program: &mut Program, number: u64) -> Option<AccessEvent> {
        self.audit.as_ref()?.request_report(program, number, self.keyspace)
    }

    /// The entry of the audit log for a run on `key`.
    pub(crate) fn access(&self, key: &Bytes) -> Option<AccessEvent> {
        Some(AccessEvent::Command {
            user: self.audit.as_ref()?.user.clone(),
            name: "eval".into(),
            needs: rights_of(&self.program),
            keyspace: Some(self.keyspace),
            names: Names::Keys(vec![key.clone()]),
        })
    }

    /// Keeps `KEYS` of the scripts as it is when the program runs on another key.
    fn detach_from_key(&mut self) {
        for instruction in &mut self.program.instructions {
            if let (Instruction::Script(script), Some(key)) = (instruction, &self.key) {
                pass_keys_as_arguments(script, std::iter::repeat_n(key.clone(), script.keys));
            }
        }
    }

    fn request(&self, key: Option<Bytes>) -> RequestBody {
        RequestBody::Program { keyspace: self.keyspace, key, program: Box::new(self.program.clone()) }
    }

    /// Notes the scripts that needed no other key than their first. A run that failed, or had no key, may have ended early.
    fn learn_from(&self, output: &Output, scripts: &ScriptCache) {
        let Output::Finished { replies, .. } = output else { return };
        if replies.iter().any(|reply| matches!(reply, Reply::Error(_))) {
            return;
        }
        for declared in self.declarations.iter().filter(|declared| declared.key_use == KeyUse::Unknown) {
            if declared
                .first_key
                .as_ref()
                .map_or_else(|| !declared.mentions(b"call"), |first| self.key.as_ref() == Some(first))
            {
                declared.remember(KeyUse::First, scripts);
            }
        }
    }
}

/// Whether `program` needs its key for more than scripts: a command names it, or it is watched.
pub(crate) fn is_bound_to_key(program: &Program) -> bool {
    let names_key = |instruction: &Instruction| match instruction {
        Instruction::Command(buffer, spans) => find(Args::new(buffer, 0, spans).at(0)).is_some(),
        Instruction::Script(_) | Instruction::Reply(_) => false,
    };
    program.watch.is_some() || program.instructions.iter().any(names_key)
}

/// What a user needs for the scripts of `program`.
fn rights_of(program: &Program) -> Rights {
    if program.may_write { Rights::READ_WRITE } else { Rights::READ }
}
