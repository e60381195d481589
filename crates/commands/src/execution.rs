//! Runs one command on the keys of a [`Database`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_interchange::Value;
use quorate_types::{NodeId, Timestamp, Version};
use quorate_wire::{ExpiryRequest, Reply};

use crate::allowance::Allowance;
use crate::args::Args;
use crate::database::{Called, Database, STOPPED, check_name};
use crate::error::Error;
use crate::records::{Conditions, NoRecords};
use crate::spec::{Access, Flag, Spec};
use crate::state::KeyState;
use crate::statement::{Context, Parse, Statement};
use crate::table::{command_of, run_statement};
use crate::tree::Blank;

/// The memory for one command of [`Database::call_on`], or for one of its streams together with a copy.
const LENT_BYTES_MAX: usize = u32::MAX as usize;

impl Database {
    /// Runs a command on `keys`, which has an entry for each key that it names, as a part of a sequence like that of
    /// [`call_in_sequence`](crate::call_in_sequence). Other keys are absent. After an error, its earlier writes stay.
    ///
    /// A collection stays one value, whatever its size. A stream keeps its pages in its state, which must not be cloned.
    pub(crate) fn call_on(
        keys: &mut BTreeMap<Bytes, Box<KeyState>>,
        args: &Args<'_>,
        context: Context,
    ) -> Result<Reply, Error> {
        let (command, database) = (command_of(args)?, Database::without_records(context));
        for key in keys.values_mut() {
            (key.wall_ms, key.value_bytes_max) = (context.wall_ms, context.value_bytes_max as u32);
            key.blank = Some(Blank::new(database.run.clone()));
            // A list that only gets elements by `LMOVE` would otherwise be copied whole for each of them.
            key.prepare_for(command.access);
        }
        let result = database.with_keys(keys, |database| {
            let result = database.call(command, args);
            database.check_failure().and(result)
        });
        for key in keys.values_mut() {
            key.blank = None;
        }
        result
    }

    /// A key for [`Database::call_on`] with one value, or with all parts of one. It has the value even if that has expired.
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

    fn without_records(Context { wall_ms, value_bytes_max }: Context) -> Database {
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

    /// Runs a command of a program, and counts what it has written.
    pub(crate) fn call_and_count(&mut self, command: &Spec<Parse>, args: &Args<'_>) -> Result<Reply, Error> {
        self.run.count(|usage| {
            usage.end_command();
            usage.steps = args.len();
        });
        let before = (self.records_events() && command.access == Access::Write)
            .then(|| self.before_write(command.key_positions(args).map(|at| args.at(at))));
        let reply = self.call(command, args);
        if command.access == Access::Write {
            self.check_empty_key()?;
        }
        if let Some(before) = before {
            let last_key = command.key_positions(args).last().unwrap_or_default();
            let called = Called { name: command.name, args, last_key, reply: reply.as_ref().ok() };
            self.record_events(&called, &before);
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
        run_statement(command, statement, self.key(name)?)
    }
}
