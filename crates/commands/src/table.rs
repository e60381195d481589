//! The commands of all families.

use std::sync::LazyLock;

use hashbrown::HashTable;
use quorate_wire::Reply;

use crate::args::{Args, wrong_arity};
use crate::collections::{algebra, geo, hashes, lists, pops, sets, sort, sorted_sets};
use crate::error::Error;
use crate::spec::{Access, Group, Spec};
use crate::state::KeyState;
use crate::statement::{Context, Parse, Part, Read, Statement};
use crate::{bits, echo, err, expiry, hyperloglog, keys, numbers, streams, strings, subsequence};

const FAMILIES: &[&[Spec<Parse>]] = &[
    algebra::COMMANDS,
    bits::COMMANDS,
    echo::COMMANDS,
    expiry::COMMANDS,
    geo::COMMANDS,
    hashes::COMMANDS,
    hyperloglog::COMMANDS,
    keys::COMMANDS,
    lists::COMMANDS,
    numbers::COMMANDS,
    pops::COMMANDS,
    sets::COMMANDS,
    sort::COMMANDS,
    sorted_sets::COMMANDS,
    streams::COMMANDS,
    strings::COMMANDS,
    subsequence::COMMANDS,
];

// A write whose row is incomplete does not compile. A constant can use no iterator.
const _: () = {
    let mut families = FAMILIES;
    while let &[mut rows, ref later_families @ ..] = families {
        while let [row, later_rows @ ..] = rows {
            let is_complete = matches!(row.access, Access::Write) == row.event.is_some();
            assert!(is_complete, "every write, and no other row, has `protocol N, event E, import I;`");
            rows = later_rows;
        }
        families = later_families;
    }
};

/// All commands of this crate, sorted by name.
pub static COMMANDS: LazyLock<Vec<Spec<Parse>>> = LazyLock::new(|| {
    let mut all = FAMILIES.concat();
    all.sort_unstable_by_key(|command| command.name);
    all
});

static BY_NAME: LazyLock<ByName<Parse>> = LazyLock::new(|| ByName::new(&COMMANDS));

/// Commands by the hashes of their names. Each request and each call of a script looks one up.
#[derive(Debug)]
pub struct ByName<Verb: 'static>(HashTable<&'static Spec<Verb>>);

impl<Verb> ByName<Verb> {
    /// The table of `commands`, whose names are in lower case.
    pub fn new(commands: &'static [Spec<Verb>]) -> ByName<Verb> {
        let (mut table, hash) =
            (HashTable::new(), |command: &&Spec<Verb>| name_hash(command.name.as_bytes()));
        for command in commands {
            table.insert_unique(hash(&command), command, hash);
        }
        ByName(table)
    }

    /// The command of this name, in any case.
    pub fn find(&self, name: &[u8]) -> Option<&'static Spec<Verb>> {
        let is_it = |command: &&Spec<Verb>| command.name.bytes().eq(name.iter().map(u8::to_ascii_lowercase));
        self.0.find(name_hash(name), is_it).copied()
    }
}

/// FNV-1a, without the bit in which upper and lower case differ.
#[inline]
fn name_hash(name: &[u8]) -> u64 {
    name.iter().take(32).fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte | 0x20)).wrapping_mul(0x100_0000_01b3)
    })
}

/// The command of this name, in any case.
pub fn find(name: &[u8]) -> Option<&'static Spec<Parse>> {
    BY_NAME.find(name)
}

/// Runs a command on `key`. The caller has checked that it has a name, that it names no other key, and that it is permitted.
pub fn call(args: &Args<'_>, key: &mut KeyState) -> Reply {
    let reply = call_in_sequence(args, key);
    key.end_sequence();
    reply
}

/// Like [`call`], but leaves a collection in a form in which the next command is fast. Call [`KeyState::end_sequence`] after
/// the last command, before you read the value.
pub fn call_in_sequence(args: &Args<'_>, key: &mut KeyState) -> Reply {
    command_of(args).and_then(|command| run(command, args, key)).unwrap_or_else(Reply::from)
}

/// The result of a command whose keys are all empty, unless it would store a value. The empty key never exists, so no replica has
/// to be asked.
#[cold]
pub fn call_on_empty_key(args: &Args<'_>, context: Context) -> Option<Result<Reply, Error>> {
    let command = command_of(args).ok()?;
    if command.key_positions(args).map(|at| args.at(at).len()).max() != Some(0) {
        return None;
    }
    let (wall_ms, value_bytes_max) = (context.wall_ms, context.value_bytes_max as u32);
    let mut key = KeyState { wall_ms, value_bytes_max, ..KeyState::default() };
    let result = run(command, args, &mut key);
    key.end_sequence();
    (key.value.is_none() && !key.is_oversized).then_some(result)
}

/// The command that `args` name, if it takes that many arguments.
pub(crate) fn command_of(args: &Args<'_>) -> Result<&'static Spec<Parse>, Error> {
    match find(args.at(0)) {
        Some(command) if command.takes(args.len()) => Ok(command),
        Some(command) => Err(wrong_arity(command.name)),
        None => Err(unknown_command(args)),
    }
}

pub(crate) fn unknown_command(args: &Args<'_>) -> Error {
    err!("unknown command '{:.128}'", args.text(0))
}

/// [`call_in_sequence`] for a `command` that takes `args`.
pub(crate) fn run(command: &Spec<Parse>, args: &Args<'_>, key: &mut KeyState) -> Result<Reply, Error> {
    let context = Context { wall_ms: key.wall_ms, value_bytes_max: key.value_bytes_max as usize };
    run_statement(command, (command.verb)(args, context)?, key)
}

/// Runs a `statement` that `command` has parsed.
#[inline]
pub(crate) fn run_statement(
    command: &Spec<Parse>,
    statement: Statement,
    key: &mut KeyState,
) -> Result<Reply, Error> {
    if matches!(command.group, Group::Hash | Group::Set | Group::SortedSet | Group::List | Group::Geo) {
        key.prepare_for(command.access);
    } else if matches!(statement, Statement::Read(Read { part: Part::Value, .. })) {
        // A command such as `DUMP` reads the encoded value.
        key.end_sequence();
    }
    statement.run(key)
}

#[cfg(test)]
mod tests {
    use quorate_types::Notifications;
    use quorate_wire::{PROTOCOL_MAX, PROTOCOL_MIN};

    use super::*;
    use crate::builtins::BUILTINS;
    use crate::{Event, OwnedArgs};

    const RELEASED: &str = include_str!("../../../tests/released/0.8.0/redis-commands.txt");

    #[test]
    fn a_released_command_keeps_its_protocol_and_a_new_one_claims_no_released_protocol() {
        for command in COMMANDS.iter() {
            assert_protocol(command.name, command.protocol, RELEASED);
        }
    }

    #[test]
    fn a_released_builtin_keeps_its_protocol_and_a_new_one_claims_no_released_protocol() {
        let released = "cluster command dbsize flushall flushdb info keys kv.expect kv.load kv.slice kv.used memory multi publish \
                        pubsub randomkey readonly readwrite scan select slowlog spublish time wait waitaof watch";
        for builtin in BUILTINS {
            assert_protocol(builtin.name, builtin.protocol, released);
        }
    }

    /// Fails unless `protocol` keeps `name` from the members of the previous release exactly if they lack it.
    fn assert_protocol(name: &str, protocol: u16, released: &str) {
        let is_new = !released.split_whitespace().any(|it| it == name);
        assert_eq!(protocol > PROTOCOL_MIN, is_new, "only the row of a new command names a protocol: {name}");
        assert!(protocol <= PROTOCOL_MAX, "{name} needs protocol {protocol}: raise PROTOCOL_MAX");
    }

    #[test]
    fn every_event_is_in_a_class_that_clients_can_select() {
        let all: Notifications = "A".parse().unwrap();
        for command in COMMANDS.iter() {
            if let Some(Event::Named(class, _) | Event::FromTo(class, ..) | Event::Chosen(class, _)) =
                command.event
            {
                assert!(all.has(class), "{} has an event of the unknown class {class}", command.name);
            }
        }
    }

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
            ("GETRANGE k", wrong_arity("getrange").into()),
            ("NOPE k", Reply::Error("ERR unknown command 'NOPE'".into())),
            ("DEL k k", Reply::Integer(1)),
            ("MGET k", Reply::Array(vec![Reply::Null])),
        ] {
            assert_eq!(call(&line.split(' ').collect::<OwnedArgs>().args(), &mut key), reply, "{line}");
        }
    }
}
