//! The keys that a program on any keys uses.
//!
//! Some keys are known only when it runs, which may be on another node. If the audit log needs them, the program ends with the
//! command `KV.USED`, whose reply lists them. No client or script can call it.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_wire::{Instruction, Output, Program, Reply};

use crate::args::{Args, instruction};
use crate::builtins::Builtin;
use crate::database::Database;
use crate::spec::{Access, Flag};
use crate::table::find;

const REPORT: &str = "KV.USED";

/// Adds the keys that a command of the table names, or that a script declares.
pub fn add_declared<'a>(instruction: &'a Instruction, keys: &mut Vec<(&'a [u8], Access)>) {
    match instruction {
        Instruction::Command(buffer, spans) => {
            let args = Args::new(buffer, 0, spans);
            if let Some(command) = find(args.at(0)).filter(|command| command.takes(args.len())) {
                keys.extend(command.key_positions(&args).map(|at| (args.at(at), command.access)));
            }
        }
        Instruction::Script(script) => {
            let access = if script.is_read_only { Access::Read } else { Access::Write };
            keys.extend(script.arguments.iter().take(script.keys).map(|key| (&key[..], access)));
        }
        Instruction::Reply(_) => {}
    }
}

/// The declared keys, or those of a [`Builtin`].
pub fn named(instruction: &Instruction) -> Vec<(&[u8], Access)> {
    let mut keys = Vec::new();
    add_declared(instruction, &mut keys);
    if let Instruction::Command(buffer, spans) = instruction {
        let args = Args::new(buffer, 0, spans);
        if let Some(builtin) = Builtin::find(args.at(0)) {
            keys.extend(builtin.keys.positions(&args).map(|at| (args.at(at), builtin.access)));
        }
    }
    keys
}

/// The name of the first command in `program` that may use keys which it does not name.
pub fn finder(program: &Program) -> Option<&'static str> {
    program.instructions.iter().find_map(finder_name)
}

/// The name of `instruction`, if it may use keys which it does not name.
pub fn finder_name(instruction: &Instruction) -> Option<&'static str> {
    match instruction {
        Instruction::Script(script) => (!script.is_compile_only).then_some("eval"),
        Instruction::Command(buffer, spans) => {
            let args = Args::new(buffer, 0, spans);
            let Some(command) = find(args.at(0)) else {
                return Builtin::find(args.at(0)).filter(|it| it.has(Flag::FindsKeys)).map(|it| it.name);
            };
            let has_pattern = || (2..args.len()).any(|at| args.at(at).contains(&b'*'));
            (command.has(Flag::FindsKeys) && has_pattern()).then_some(command.name)
        }
        Instruction::Reply(_) => None,
    }
}

/// Makes `program` report the keys that it writes without naming them, and with [`Access::Read`] also those that it reads.
pub fn request_report(program: &mut Program, least: Access) {
    program.instructions.push(instruction([REPORT, if least == Access::Read { "ALL" } else { "WRITTEN" }]));
}

/// Removes the requested report from `output`. `None`: the program was aborted, or its runner can't report.
pub fn take_report(output: &mut Output) -> Option<Vec<(Bytes, Access)>> {
    let report = match output {
        Output::Finished { replies, .. } => replies.pop()?,
        Output::WatchFailed => return Some(Vec::new()),
        Output::Aborted { .. } => return None,
    };
    let Reply::Array(lists) = report else { return None };
    let mut keys = Vec::new();
    for (list, access) in lists.into_iter().zip([Access::Read, Access::Write]) {
        let Reply::Array(names) = list else { return None };
        for name in names {
            let Reply::Bulk(name) = name else { return None };
            keys.push((name, access));
        }
    }
    Some(keys)
}

/// The reply to `KV.USED`: the keys that were only read, and those that were written.
pub(crate) fn report(args: &Args<'_>, program: &Program, database: &Database) -> Reply {
    let wants_reads = args.len() == 2 && args.is(1, "ALL");
    let mut used: BTreeMap<&[u8], bool> = database.used_keys().collect();
    for (name, access) in program.instructions.iter().flat_map(named) {
        // A key that is named only for reading has no line for its write yet.
        if access == Access::Write || used.get(name) == Some(&false) {
            used.remove(name);
        }
    }
    let (mut read, mut written) = (Vec::new(), Vec::new());
    for (name, is_written) in used.into_iter().filter(|(_, is_written)| *is_written || wants_reads) {
        let list = if is_written { &mut written } else { &mut read };
        list.push(Reply::Bulk(Bytes::copy_from_slice(name)));
    }
    Reply::Array(vec![Reply::Array(read), Reply::Array(written)])
}
