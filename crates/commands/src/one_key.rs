//! The commands on one key that HTTP clients and `kvctl` send as a transaction, to any kind of keyspace.
//!
//! These clients have no `WATCH`, which would also fail whenever another element of a busy collection changes. They use:
//!
//! ```text
//! KV.EXPECT key reply command [argument ...]
//! ```
//!
//! It runs `command key argument ...`, and aborts the transaction unless the result has the text `reply`. Null has the empty text.
//! A later command that fails aborts it too. Otherwise a member whose new score is invalid would be lost when it is renamed.

use bytes::Bytes;
use quorate_types::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_wire::{Instruction, Program, Reply, Writes};

use crate::args::{Args, OwnedArgs, wrong_arity};
use crate::err;
use crate::error::{Code, Error};
use crate::spec::{Access, Flag, Keys};
use crate::statement::Context;
use crate::table::command_of;

const UNEXPECTED: Error =
    Error::fixed(Code::ExecAbort, "the key does not have the expected content; nothing was written");

/// The key that all commands of `program` name. It also notes in the program whether they write, which decides the permissions that
/// it needs.
pub fn prepare_for_one_key(program: &mut Program) -> Result<Bytes, Error> {
    let mut key: Option<Bytes> = None;
    for instruction in &program.instructions {
        let Instruction::Command(buffer, spans) = instruction else {
            return Err(err!("a script is no command"));
        };
        let args = Args::new(buffer, 0, spans);
        let read = args.is(0, "KV.EXPECT").then(|| expected_read(&args)).transpose()?;
        let args = read.as_ref().map_or(args, OwnedArgs::args);
        let command = command_of(&args)?;
        let mut keys = command.key_positions(&args).map(|at| args.bytes(at));
        if command.has(Flag::Blocks)
            || command.has(Flag::FindsKeys)
            || keys.any(|named| *key.get_or_insert_with(|| named.clone()) != named)
        {
            return Err(err!("'{}' may wait or use a second key; send it to the Redis port", command.name));
        }
        let statement = (command.verb)(&args, Context { wall_ms: 0, value_bytes_max: VALUE_BYTES_MAX })?;
        if command.access == Access::Write {
            program.writes = program.writes.max(statement.writes()).max(Writes::OnlyDeletes);
        }
    }
    program.may_write = program.writes != Writes::Never;
    key.filter(|key| (1..=KEY_BYTES_MAX).contains(&key.len()))
        .ok_or_else(|| err!("the commands must name one key of 1 to {KEY_BYTES_MAX} bytes"))
}

/// The command within `KV.EXPECT`. It may only read the named key, because permissions and the audit log go by that.
pub(crate) fn expected_read(args: &Args<'_>) -> Result<OwnedArgs, Error> {
    if args.len() < 4 {
        return Err(wrong_arity("kv.expect"));
    }
    let read: OwnedArgs = [args.at(3), args.at(1)].into_iter().chain(args.skip(4).iter()).collect();
    let command = command_of(&read.args())?;
    if command.access != Access::Read || command.keys != Keys::ONE || command.has(Flag::FindsKeys) {
        return Err(err!("KV.EXPECT takes a command that reads one key, unlike '{}'", command.name));
    }
    Ok(read)
}

/// The result of `KV.EXPECT`, whose read has returned `reply`.
pub(crate) fn compare(args: &Args<'_>, reply: Reply) -> Result<Reply, Error> {
    let is_expected = match reply {
        Reply::Null => args.at(2).is_empty(),
        Reply::Bulk(text) | Reply::Double(text) => text == args.at(2),
        Reply::Status(text) => text.as_bytes() == args.at(2),
        Reply::Integer(number) => args.integer(2) == Some(number),
        _ => false,
    };
    if is_expected { Ok(Reply::OK) } else { Err(UNEXPECTED) }
}

#[cfg(test)]
mod tests {
    use quorate_wire::Output;

    use super::*;
    use crate::{Environment, KeyState, instruction, run_program};

    fn program(lines: &str) -> Program {
        Program {
            instructions: lines.split("; ").map(|line| instruction(line.split(' '))).collect(),
            ..Program::default()
        }
    }

    #[test]
    fn only_valid_commands_on_one_key_are_taken_and_any_write_needs_the_permission() {
        let may_write = |lines| {
            let mut program = program(lines);
            prepare_for_one_key(&mut program).ok().map(|_| program.may_write)
        };
        assert_eq!(may_write("KV.EXPECT k 1 HLEN; HGET k f; XINFO GROUPS k"), Some(false));
        assert_eq!(may_write("HDEL k f; HLEN k"), Some(true));
        for refused in [
            "GET a; GET b",
            "KV.EXPECT a 1 HLEN; DEL b",
            "KV.EXPECT k 1 INCR",
            "KV.EXPECT k 1 EXISTS other",
            "KV.EXPECT k",
            "BLPOP k 0",
            "SORT_RO k GET *",
            "KV.LOAD k v 0",
            "GET ",
        ] {
            assert_eq!(may_write(refused), None, "{refused}");
        }
    }

    #[test]
    fn an_unmet_expectation_or_a_later_error_undoes_the_transaction() {
        let mut state = KeyState { value_bytes_max: 1_000, ..KeyState::default() };
        let mut run =
            |lines| run_program(&program(lines), Some(b"k"), &mut state, &mut Environment::default());
        run("KV.EXPECT k none TYPE; RPUSH k a b");
        assert_eq!(run("LPOP k; KV.EXPECT k a LINDEX 0; DEL k"), Output::aborted(UNEXPECTED.to_string()));
        assert!(matches!(run("KV.EXPECT k 0 HLEN; DEL k"), Output::Aborted { .. }));
        assert_eq!(
            run("KV.EXPECT k 2 LLEN; LSET k 9 c; DEL k"),
            Output::aborted("ERR index out of range".into())
        );
        let replies = vec![Reply::OK, Reply::Integer(2)];
        assert_eq!(run("KV.EXPECT k a LINDEX 0; LLEN k"), Output::of(replies));
    }
}
