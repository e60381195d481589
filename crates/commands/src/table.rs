//! The commands of all families.

use std::sync::LazyLock;

use quorate_wire::Reply;

use crate::args::{Args, wrong_arity};
use crate::collections::{hashes, lists, sets, sort, sorted_sets};
use crate::spec::Spec;
use crate::state::KeyState;
use crate::statement::{Context, Parse};
use crate::{bits, echo, expiry, keys, numbers, strings};

const FAMILIES: &[&[Spec<Parse>]] = &[
    bits::COMMANDS,
    echo::COMMANDS,
    expiry::COMMANDS,
    hashes::COMMANDS,
    keys::COMMANDS,
    lists::COMMANDS,
    numbers::COMMANDS,
    sets::COMMANDS,
    sort::COMMANDS,
    sorted_sets::COMMANDS,
    strings::COMMANDS,
];

/// All commands of this crate, sorted by name.
pub static COMMANDS: LazyLock<Vec<Spec<Parse>>> = LazyLock::new(|| {
    let mut all = FAMILIES.concat();
    all.sort_unstable_by_key(|command| command.name);
    all
});

/// The command of this name, in any case.
pub fn find(name: &[u8]) -> Option<&'static Spec<Parse>> {
    Spec::find(&COMMANDS, name)
}

/// Runs a command on `key`. The caller has checked that it has a name, that it names no other key, and that it is permitted.
pub fn call(args: &Args<'_>, key: &mut KeyState) -> Reply {
    let context = Context { wall_ms: key.wall_ms, value_bytes_max: key.value_bytes_max as usize };
    let parsed = match find(args.at(0)) {
        Some(command) if command.takes(args.len()) => (command.verb)(args, context),
        Some(command) => Err(wrong_arity(command.name)),
        None => Err(format!("ERR unknown command '{:.128}'", args.text(0))),
    };
    parsed.map_or_else(Reply::Error, |statement| statement.run(key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::OwnedArgs;

    #[test]
    fn commands_run_from_their_words() {
        let mut key = KeyState { wall_ms: 1_000, value_bytes_max: 64, ..KeyState::default() };
        let bulk = |text: &'static str| Reply::Bulk(text.into());
        for (line, reply) in [
            ("GETRANGE k 0 -1", bulk("")),
            ("setex k 5 12344", Reply::OK),
            ("INCR k", Reply::Integer(12_345)),
            ("PEXPIRETIME k", Reply::Integer(6_000)),
            ("GETRANGE k 0 1", bulk("12")),
            ("GETRANGE k -3 -1", bulk("345")),
            ("GETRANGE k 3 100", bulk("45")),
            ("GETRANGE k 3 2", bulk("")),
            ("GETRANGE k -10 -50", bulk("")),
            ("GETRANGE k 100 200", bulk("")),
            ("GETRANGE k -9223372036854775808 9223372036854775807", bulk("12345")),
            ("GETRANGE k", Reply::Error(wrong_arity("getrange"))),
            ("NOPE k", Reply::Error("ERR unknown command 'NOPE'".into())),
            ("DEL k k", Reply::Integer(1)),
            ("MGET k", Reply::Array(vec![Reply::Null])),
        ] {
            assert_eq!(call(&line.split(' ').collect::<OwnedArgs>().args(), &mut key), reply, "{line}");
        }
    }
}
