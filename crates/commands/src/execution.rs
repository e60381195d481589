//! Runs one command on the keys of a [`Database`].

use std::sync::Arc;
use std::time::Duration;

use quorate_interchange::Value;
use quorate_types::{NodeId, Timestamp, Version};
use quorate_wire::{Changed, Command, ExpiryRequest, Reply};

use crate::allowance::Allowance;
use crate::apply::need_of;
use crate::args::{Args, OwnedArgs};
use crate::database::{Database, STOPPED, check_name, redis_words};
use crate::error::Error;
use crate::records::{Conditions, NoRecords};
use crate::spec::{Access, Called, Flag, Spec};
use crate::state::KeyState;
use crate::statement::{Context, Parse, Statement};
use crate::table::{find, run_statement};
use crate::tree::Blank;

/// The memory for one command of a [`Replay`](crate::Replay), or for one of its streams together with a copy.
const LENT_BYTES_MAX: usize = u32::MAX as usize;

impl Database {
    /// A key of a [`Replay`](crate::Replay) with one value, or with all parts of one. It has the value even if that has expired.
    pub(crate) fn key_of(parts: &[Value], context: Context) -> Result<KeyState, Error> {
        let mut key = KeyState::default();
        if let [Value { bytes, part: None, .. }] = parts {
            key.value = Some(bytes.clone());
        } else {
            key.blank = Some(Blank::new(Database::without_records(context).run));
            key.write_parts(parts, ExpiryRequest::Never)?;
        }
        Ok(KeyState { blank: None, expires_at_ms: parts.last().and_then(|last| last.expires_at_ms), ..key })
    }

    /// A keyspace that has only the keys which are [lent](Database::with_keys) to it.
    pub(crate) fn without_records(Context { wall_ms, value_bytes_max }: Context) -> Database {
        let conditions = Conditions {
            wall_ms,
            value_bytes_max: value_bytes_max as u32,
            page_bytes: 1 << 10,
            version: Version::new(Timestamp(0), NodeId(0)),
            flushed: Timestamp(0),
            allowance: Some(Allowance {
                bytes: LENT_BYTES_MAX,
                time_max: Duration::MAX,
                time_used: Duration::ZERO,
            }),
        };
        Database::new(Arc::new(NoRecords), conditions)
    }

    /// Runs commands of the native protocol on the key `name`.
    pub fn run_commands(&mut self, name: &[u8], commands: &[Command]) -> Result<Changed, Error> {
        self.check_name(name)?;
        let written = self.run.conditions.version;
        if !commands.iter().all(|command| matches!(command, Command::Delete(_))) {
            self.note_growth();
        }
        let words = commands.iter().filter(|_| self.records_events()).find_map(redis_words);
        let before = self.before_write(words.map(|_| name).into_iter());
        let key = self.open(name, need_of(commands))?;
        let based_on = key.versions.map(|(_, last)| last);
        let results = key.run_all(commands);
        let version = if key.is_written { Some(written) } else { based_on.filter(|_| key.value.is_some()) };
        let (is_written, expires_at_ms) = (key.is_written, key.expires_at_ms);
        if let Some(words) = words {
            let event =
                find(words[0].as_bytes()).and_then(|row| row.event).expect("the words are those of a write");
            let args = words.iter().copied().collect::<OwnedArgs>();
            let command = Called { event, args: &args.args(), last_key: 1, reply: None };
            self.record_events(&command, &before);
        }
        Ok(Changed { results, is_written, version, based_on, expires_at_ms, ..Changed::default() })
    }

    /// Runs a command of a program, and counts what it has written.
    pub(crate) fn call_and_count(&mut self, command: &Spec<Parse>, args: &Args<'_>) -> Result<Reply, Error> {
        self.run.count(|usage| {
            usage.end_command();
            usage.steps = args.len();
        });
        let event = command.event.filter(|_| self.records_events());
        let before = event.map(|_| self.before_write(command.key_positions(args).map(|at| args.at(at))));
        let reply = self.call(command, args);
        if command.access == Access::Write {
            self.check_empty_key()?;
        }
        if let (Some(event), Some(before)) = (event, before) {
            let last_key = command.key_positions(args).last().unwrap_or_default();
            self.record_events(&Called { event, args, last_key, reply: reply.as_ref().ok() }, &before);
        }
        if command.access == Access::Write || self.run.is_large() {
            command.key_positions(args).for_each(|at| self.count_key(args.at(at)));
        }
        reply
    }

    /// Runs a command whose arity and permissions have been checked.
    pub(crate) fn call(&mut self, command: &Spec<Parse>, args: &Args<'_>) -> Result<Reply, Error> {
        let Conditions { wall_ms, value_bytes_max, .. } = self.run.conditions;
        if self.run.progress().is_stopped() {
            return Err(STOPPED);
        }
        if command.access == Access::Write && !command.has(Flag::Drains) {
            self.note_growth();
        }
        let statement = (command.verb)(args, Context { wall_ms, value_bytes_max: value_bytes_max as usize })?;
        let mut names = command.key_positions(args).map(|at| (at, args.at(at)));
        match statement {
            Statement::Reply(reply) => Ok(reply),
            Statement::Across(across) if self.is_flat() && across.needs_serial(command) => {
                Err(across.refusal())
            }
            Statement::Across(across) => {
                assert!(
                    !across.may_block || command.has(Flag::Blocks),
                    "{} lacks the flag Blocks",
                    command.name
                );
                // A wait reads the records of its keys, and the empty key has none.
                if across.may_block {
                    names.try_for_each(|(_, name)| check_name(name))?;
                }
                across.run(self)
            }
            Statement::GetEach(_) => {
                let value = |key: &mut KeyState| key.value.clone().filter(|_| key.string().is_ok()).into();
                names.map(|(_, name)| self.key(name).map(value)).collect::<Result<_, _>>().map(Reply::Array)
            }
            Statement::PutEach(_) => names.try_fold(Reply::OK, |_, (at, name)| {
                self.run(command, Statement::PutEach(args.bytes(at + 1)), name)
            }),
            Statement::CountExisting(_) => self.count(command, names, || Statement::CountExisting(1)),
            Statement::Delete | Statement::Unlink => self.count(command, names, || Statement::Delete),
            _ => self.run(command, statement, names.next().expect("the other statements have a key").1),
        }
    }

    /// Runs a statement on each key, and adds up the replies.
    fn count<'n>(
        &mut self,
        command: &Spec<Parse>,
        names: impl Iterator<Item = (usize, &'n [u8])>,
        statement: fn() -> Statement,
    ) -> Result<Reply, Error> {
        let mut count = 0;
        for (_, name) in names {
            count += i64::from(self.run(command, statement(), name)? == Reply::Integer(1));
        }
        Ok(Reply::Integer(count))
    }

    fn run(&mut self, command: &Spec<Parse>, statement: Statement, name: &[u8]) -> Result<Reply, Error> {
        let key = self.open(name, statement.need())?;
        run_statement(command, statement, key)
    }
}
