//! A command on several keys of an ordinary keyspace, which runs as a transaction if it can't do with less.
//!
//! ```text
//! MGET, EXISTS ─► read each key ─ one is recent ─► read the versions again ─ one has changed ─► transaction
//! all others ─────────────────────────────────────────────────────────────────────────────────► transaction
//! ```
//!
//! Plain reads at a majority wait for unfinished transactions. So if all versions that they find are old, or are still there once
//! all keys are read, the keys had these values at one moment. Only a transaction is sure to end under constant writes.
//!
//! A transaction that is refused has written nothing. The command then runs key by key if it only deletes and has reached a limit,
//! or if the cluster has no transactions yet.
//!
//! Invariant: it *claims* its keys in the [order](crate::order) of its connection from before its first request until after its last.
//! If it can't name them, it runs alone.

use std::time::Duration;

use quorate_commands::{Access, Args, OwnedArgs, used_keys};
use quorate_types::{Level, Now, Refusal, Token, mutant};
use quorate_wire::{AnyKeys, Failure, Instruction, Output, Program, RequestBody, ResponseBody, Writes};

use crate::key_request::KeyRequest;
use crate::multi_key::{ForEach, MultiKey};
use crate::order::Mode;
use crate::purges::PurgeHorizon;
use crate::script_cache::ScriptCache;
use crate::split::SplitTransaction;

/// A command with more keys runs alone, which takes no memory for each.
const CLAIMED_KEYS_MAX: usize = 1_024;

/// What a command does with each key if it is no transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ByKey {
    pub(crate) each: ForEach,
    /// The level at which it reads its keys first, if it does. For a deletion, the repair brings their values to a majority.
    pub(crate) first_read: Option<Level>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Waiting,
    Reading,
    Checking,
    Transaction,
    KeyByKey,
}

/// What a command needs to take its turn, and to judge the versions that it has found.
pub(crate) struct Moment<'a> {
    /// Whether all earlier commands of its connection have ended.
    pub(crate) is_oldest: bool,
    pub(crate) now: Now,
    pub(crate) purge_delay: Duration,
    pub(crate) purges: &'a PurgeHorizon,
}

/// What the pipeline does next for a command.
pub(crate) enum Next {
    /// Start the requests of its pass.
    Pass,
    Send(RequestBody),
    /// Continue when it is the oldest command.
    AwaitTurn,
    Finish,
}

#[derive(Debug)]
pub(crate) struct AnyKeysCommand {
    /// It stands for the command in flow control, and gets the response to the transaction.
    pub(crate) request: KeyRequest,
    program: Program,
    by_key: Option<ByKey>,
    stage: Stage,
    /// The requests for each key that are in progress, or whose results are the reply.
    pub(crate) pass: Option<MultiKey>,
    /// The results of the first read, while further requests are in progress.
    pub(crate) first_read: Option<MultiKey>,
    began: Now,
    /// Those of its keys, each once; none if it runs alone.
    pub(crate) tokens: Vec<u64>,
    /// How many of them are not granted yet.
    pub(crate) awaited: usize,
    /// If it shares a key with another read: the connection's count of reads that have returned recent values, when it began.
    pub(crate) overlap: Option<u64>,
    /// Whether it keeps later commands from starting until it is the oldest.
    pub(crate) awaits_turn: bool,
}

impl AnyKeysCommand {
    /// The command that runs `program` for `request`. No request is started.
    pub(crate) fn new(
        mut request: KeyRequest,
        mut program: Program,
        by_key: Option<ByKey>,
        hash_seed: u64,
        scripts: &ScriptCache,
    ) -> AnyKeysCommand {
        let mut tokens = Vec::new();
        let names_its_keys = |instruction: &Instruction| match instruction {
            Instruction::Script(script) => {
                scripts.script(script.sha).is_some_and(|cached| cached.traits.uses_only_declared_keys)
            }
            _ => used_keys::finder_name(instruction).is_none(),
        };
        if !request.is_alone && program.instructions.iter().all(names_its_keys) {
            let keys = program.instructions.iter().flat_map(used_keys::named);
            tokens.extend(keys.map(|(key, _)| Token::of(key, hash_seed).0));
            tokens.sort_unstable();
            tokens.dedup();
        }
        let is_mere_deletion =
            program.writes == Writes::OnlyDeletes && program.instructions.iter().all(only_deletes);
        program.any_keys = Some(AnyKeys { level: request.options.write, is_mere_deletion });
        let pass = (is_mere_deletion && tokens.len() > AnyKeys::DELETED_KEYS_MAX)
            .then(|| SplitTransaction::of_deletions(&program, request.options))
            .flatten()
            .map(|split| MultiKey::of_transaction(split, request.options));
        if tokens.len() > CLAIMED_KEYS_MAX {
            tokens = Vec::new();
        }
        request.is_alone = tokens.is_empty();
        AnyKeysCommand {
            request,
            program,
            by_key,
            stage: Stage::Waiting,
            pass,
            first_read: None,
            began: Now::default(),
            awaited: tokens.len(),
            tokens,
            overlap: None,
            awaits_turn: false,
        }
    }

    fn only_reads(&self) -> bool {
        self.program.writes == Writes::Never
    }

    /// Reads that check their results may have the same keys at the same time.
    pub(crate) fn claim(&self) -> Mode {
        let reads_first = self.by_key.is_some_and(|by_key| by_key.first_read.is_some());
        if self.only_reads() && reads_first { Mode::SharedClaim } else { Mode::Claim }
    }

    /// Whether the requests of its pass may start.
    pub(crate) fn has_begun(&self) -> bool {
        self.stage != Stage::Waiting
    }

    pub(crate) fn awaits_transaction(&self) -> bool {
        self.stage == Stage::Transaction && !self.request.is_done()
    }

    /// Takes the next step, now that it has its keys and no request in progress. `recent_reads` counts the reads of the connection
    /// that may have returned recent values.
    pub(crate) fn next(&mut self, recent_reads: &mut u64, moment: &Moment<'_>) -> Next {
        let has_results = self.pass.as_ref().is_some_and(MultiKey::has_succeeded);
        match self.stage {
            Stage::Waiting if self.request.is_alone && !moment.is_oldest => Next::AwaitTurn,
            Stage::Waiting if self.pass.is_some() => {
                self.stage = Stage::KeyByKey;
                Next::Pass
            }
            Stage::Waiting => match self.by_key {
                Some(ByKey { each, first_read: Some(_) }) => {
                    self.began = moment.now;
                    self.begin_read(Stage::Reading, if self.only_reads() { each } else { ForEach::Exists })
                }
                _ => self.begin_transaction(),
            },
            Stage::Reading if !self.only_reads() => self.begin_transaction(),
            // An earlier read of the same key may still return a newer value, which this one must not precede.
            Stage::Reading if self.overlap.is_some() && !moment.is_oldest => Next::AwaitTurn,
            Stage::Reading if has_results => {
                mutant!(transactions::ReadOnce => return Next::Finish);
                self.first_read = self.pass.take();
                if self.overlap.is_some_and(|earlier| earlier != *recent_reads) || !self.is_old(moment) {
                    return self.begin_read(Stage::Checking, ForEach::Exists);
                }
                self.accept_first_read(moment)
            }
            Stage::Checking => {
                let [first, second] =
                    [&self.first_read, &self.pass].map(|it| it.as_ref().map(MultiKey::states));
                if !has_results || first != second {
                    return self.begin_transaction();
                }
                *recent_reads += u64::from(!self.is_old(moment));
                self.accept_first_read(moment)
            }
            Stage::Reading | Stage::Transaction | Stage::KeyByKey => {
                *recent_reads += u64::from(self.claim() == Mode::SharedClaim);
                Next::Finish
            }
        }
    }

    /// Whether every write that the first read has found was complete when the command began. This trusts the clocks.
    fn is_old(&self, moment: &Moment<'_>) -> bool {
        let settled_ms = moment.purge_delay.as_millis() as u64 / 2;
        let states = self.first_read.iter().flat_map(MultiKey::states).flatten();
        let newest = states.filter_map(|state| state.version).max();
        self.by_key.is_some_and(|by_key| by_key.first_read != Some(Level::Linearizable))
            && newest.is_none_or(|newest| newest.timestamp.wall_ms() + settled_ms < self.began.wall_ms)
    }

    fn accept_first_read(&mut self, moment: &Moment<'_>) -> Next {
        // A missing key may have been written, deleted and purged meanwhile.
        let mut states = self.first_read.iter().flat_map(MultiKey::states).flatten();
        if moment.purges.has_passed(self.began.mono, moment.now.mono) && states.any(|it| it.version.is_none())
        {
            return self.begin_transaction();
        }
        self.pass = self.first_read.take();
        Next::Finish
    }

    fn begin_read(&mut self, stage: Stage, each: ForEach) -> Next {
        let mut options = self.request.options;
        options.read = self.by_key.and_then(|by_key| by_key.first_read);
        self.stage = stage;
        self.pass = self.arguments().map(|command| MultiKey::new(each, command, options).keeping_states());
        Next::Pass
    }

    fn arguments(&self) -> Option<OwnedArgs> {
        let [Instruction::Command(buffer, spans)] = &self.program.instructions[..] else { return None };
        Some(OwnedArgs::new(buffer.clone(), spans.clone()))
    }

    fn begin_transaction(&mut self) -> Next {
        (self.stage, self.pass) = (Stage::Transaction, None);
        Next::Send(self.request.options.program(None, self.program.clone()))
    }

    /// Takes the response to its transaction.
    pub(crate) fn on_response(&mut self, body: ResponseBody) {
        let options = self.request.options;
        if self.may_run_key_by_key(&body) {
            self.pass = self.first_read.take().or_else(|| match self.by_key {
                Some(ByKey { each, .. }) => Some(MultiKey::new(each, self.arguments()?, options)),
                None => Some(MultiKey::of_transaction(
                    SplitTransaction::of_deletions(&self.program, options)?,
                    options,
                )),
            });
        }
        if self.pass.is_some() {
            self.stage = Stage::KeyByKey;
        } else {
            self.request.on_response(body);
        }
    }

    fn may_run_key_by_key(&self, response: &ResponseBody) -> bool {
        let is_deletion = self.program.any_keys.is_some_and(|it| it.is_mere_deletion);
        match response {
            ResponseBody::Executed(executed) => {
                is_deletion && matches!(executed.output, Output::Aborted { limit: Some(_), .. })
            }
            ResponseBody::Failed(_, Failure::Refused(refusal)) => match refusal {
                Refusal::NotUpgraded { .. } => is_deletion || self.by_key.is_some(),
                Refusal::Exceeds { .. }
                | Refusal::DiskFull
                | Refusal::MemoryFull
                | Refusal::NeededReplica(_)
                | Refusal::QuotaReached { .. } => is_deletion,
                _ => false,
            },
            _ => false,
        }
    }

    /// The keys that its transaction may have written.
    pub(crate) fn written_keys(&self) -> Vec<&[u8]> {
        if self.only_reads() || !self.request.is_done() || self.request.changed_nothing() {
            return Vec::new();
        }
        let named = self.program.instructions.iter().flat_map(used_keys::named);
        let named = named.filter(|(_, access)| *access == Access::Write).map(|(key, _)| key);
        let reported = self.request.executed().into_iter().flat_map(|executed| &executed.key_versions);
        let mut keys: Vec<&[u8]> = named.chain(reported.map(|(key, _)| &key[..])).collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }
}

/// Whether `instruction` can be a part of a mere deletion. `MULTI` has arguments only if keys are watched.
fn only_deletes(instruction: &Instruction) -> bool {
    match instruction {
        Instruction::Command(buffer, spans) => {
            let args = Args::new(buffer, 0, spans);
            args.is(0, "DEL") || args.is(0, "UNLINK") || args.is(0, "MULTI") && args.len() == 1
        }
        Instruction::Script(_) => false,
        Instruction::Reply(_) => true,
    }
}
