//! Builds programs from commands and scripts, and broadcasts from their messages.

use std::collections::BTreeSet;

use quorate_auth::{Principal, Rights};
use quorate_commands::{Access, Args, Reply, Script, Statement, channel_of, used_keys};
use quorate_types::KeyspaceId;
use quorate_wire::{Broadcast, ChannelRequest, Instruction, Program, Publication, Writes};

use crate::effects::AccessEvent;
use crate::login::Login;
use crate::script_cache::Sha1;

/// An instruction, and what it means for the program that includes it.
#[derive(Debug)]
pub(crate) struct Step {
    instruction: Instruction,
    writes: Writes,
}

impl Step {
    pub(crate) fn reply(reply: Reply) -> Step {
        Step { instruction: Instruction::Reply(reply), writes: Writes::Never }
    }

    /// A command that uses no key.
    pub(crate) fn without_key(args: &Args<'_>) -> Step {
        Step { instruction: args.to_instruction(), writes: Writes::Never }
    }

    /// `FLUSHDB` or `FLUSHALL`.
    pub(crate) fn flush(args: &Args<'_>) -> Step {
        Step { writes: Writes::OnlyDeletes, ..Step::without_key(args) }
    }

    /// The command `args`, which was parsed as `statement`.
    pub(crate) fn command(statement: &Statement, args: &Args<'_>) -> Step {
        Step { writes: statement.writes(), ..Step::without_key(args) }
    }

    pub(crate) fn script(script: Script, writes: Writes) -> Step {
        Step { instruction: Instruction::Script(script), writes }
    }

    /// Its memory in a transaction that has the sources of the scripts `included`, to which it adds its own.
    pub(crate) fn bytes(&self, included: &mut BTreeSet<Sha1>) -> usize {
        match &self.instruction {
            // A script with keys as arguments has a source of its own.
            Instruction::Script(script) if script.keys > 0 && !included.insert(script.sha) => {
                self.instruction.bytes() - script.source.len()
            }
            instruction => instruction.bytes(),
        }
    }

    pub(crate) fn append_to(self, program: &mut Program) {
        program.instructions.push(self.instruction);
        program.writes = program.writes.max(self.writes);
    }
}

impl From<Step> for Program {
    fn from(step: Step) -> Program {
        let mut program = Program { instructions: Vec::with_capacity(1), ..Program::default() };
        step.append_to(&mut program);
        program
    }
}

/// A user of whose program the audit log needs the keys, also those that it finds while it runs.
#[derive(Debug)]
pub(crate) struct KeyAudit {
    pub(crate) user: Principal,
    least: Access,
}

impl KeyAudit {
    pub(crate) fn of(login: &Login, program: &Program) -> Option<KeyAudit> {
        let (user, least) = match [Rights::READ, Rights::WRITE].map(|rights| login.audited_user(rights)) {
            [Some(user), _] => (user, Access::Read),
            [_, Some(user)] if program.may_write => (user, Access::Write),
            _ => return None,
        };
        Some(KeyAudit { user: user.clone(), least })
    }

    /// Has `program`, which runs on any keys as the request `number`, report the keys that it does not name.
    pub(crate) fn request_report(
        &self,
        program: &mut Program,
        number: u64,
        keyspace: KeyspaceId,
    ) -> Option<AccessEvent> {
        let name = used_keys::finder(program)?;
        used_keys::request_report(program, self.least);
        Some(AccessEvent::KeysFollow { number, user: self.user.clone(), name, keyspace })
    }
}

/// The broadcast that delivers the message of a committed program to the channels of `keyspace`.
pub fn broadcast_of(publication: &Publication, keyspace: KeyspaceId) -> Broadcast {
    let ((kind, channel), message) = (channel_of(publication), publication.message.clone());
    Broadcast::Channels(keyspace, ChannelRequest::Publish { kind, channel, message })
}
