//! Runs one command on the keys of a [`Database`].

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_types::{NodeId, Timestamp, Version};
use quorate_wire::Reply;

use crate::args::Args;
use crate::database::{Called, Database, STOPPED};
use crate::error::Error;
use crate::records::Conditions;
use crate::spec::{Access, Flag, Spec};
use crate::state::KeyState;
use crate::statement::{Context, Parse, Statement};
use crate::table::{command_of, run_statement};

impl Database {
    /// Runs a command on `keys`, which has an entry for each key that it names, as a part of a sequence like that of
    /// [`call_in_sequence`](crate::call_in_sequence). It can't use streams. After an error, its earlier writes stay.
    pub fn call_on(
        keys: &mut BTreeMap<Bytes, Box<KeyState>>,
        args: &Args<'_>,
        context: Context,
    ) -> Result<Reply, Error> {
        let (command, Context { wall_ms, value_bytes_max }) = (command_of(args)?, context);
        let value_bytes_max = value_bytes_max as u32;
        for key in keys.values_mut() {
            (key.wall_ms, key.value_bytes_max) = (wall_ms, value_bytes_max);
            // A list that only gets elements by `LMOVE` would otherwise be copied whole for each of them.
            key.prepare_for(command.access);
        }
        let (version, flushed) = (Version::new(Timestamp(0), NodeId(0)), Timestamp(0));
        let conditions = Conditions {
            wall_ms,
            value_bytes_max,
            page_bytes: usize::MAX,
            version,
            flushed,
            allowance: None,
        };
        Database::with_keys(keys, conditions, |database| database.call(command, args))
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
