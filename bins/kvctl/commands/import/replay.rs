//! Runs a log of Redis commands in memory, to find the keys that it leaves.
//!
//! A command runs with the code of a serial keyspace, on the keys that it names. Only those that move whole keys, which may
//! be between databases, are done here. A key that an unknown command writes has an unknown value from then on, and is
//! rejected unless the log replaces or deletes it. So is a key whose value is computed from such a key.
//!
//! As when Redis loads its log, no key expires meanwhile, because a later command may extend its life.

use std::collections::BTreeMap;
use std::io::{self, BufRead};

use bytes::Bytes;
use quorate_commands::{
    Access, Context, Database, Flag, Group, KeyState, Movable, OwnedArgs, Parse, Reply, Spec, find,
};
use quorate_interchange::aof::Commands;
use quorate_interchange::rdb::{self, Item};
use quorate_interchange::{Collections, Event, Sink, Value, is_about_size_or_stream};

/// The most memory that the keys and values of a log may take.
const REPLAY_BYTES_MAX: usize = 2 << 30;
/// About what the map needs for each key.
const KEY_OVERHEAD_BYTES: usize = 300;
/// A smaller collection is encoded after each command, which saves memory and costs little time.
const SMALL_VALUE_BYTES: usize = 4 << 10;
const ADVICE: &str = "load it into Redis, and import that server or its snapshot";

/// Commands that change no key.
const IGNORED: &str =
    "auth client config echo function hello info keys ping publish quit script unwatch wait watch";
/// Commands that may change other keys than their first argument.
const REFUSED: &str = "discard eval evalsha fcall json.mset migrate mset";
/// Commands whose last key gets an element of the first.
const MOVES: [&str; 3] = ["lmove", "rpoplpush", "smove"];

/// A database and a key in it.
type Place = (u64, Bytes);
/// A key with a value, or why it can't be imported. The commands of the whole log are one sequence.
type Stored = Result<KeyState, String>;

pub(super) struct Replay {
    keys: BTreeMap<Place, Stored>,
    bytes: usize,
    selected: u64,
    is_in_transaction: bool,
    notes: Vec<Item>,
    /// The time from which a time to live counts.
    now_ms: u64,
    value_bytes_max: usize,
}

/// Whether a file that begins with `start` has Redis commands, in RESP or as lines of words.
pub(super) fn is_log(start: &[u8]) -> bool {
    let text = String::from_utf8_lossy(start);
    let lines = text.trim_start_matches('\u{feff}').lines();
    let lines: Vec<&str> = lines.filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    let is_command = |line: &str| match line.to_lowercase().split_once(' ') {
        Some(("select", number)) => number.trim().parse::<u64>().is_ok(),
        Some((name, _)) => find(name.as_bytes()).is_some(),
        None => ["multi", "flushdb", "flushall"].iter().any(|name| line.eq_ignore_ascii_case(name)),
    };
    match lines[..] {
        [count, length, ..] if count.starts_with('*') && length.starts_with('$') => true,
        [first, ..] => {
            is_command(first) && lines.iter().filter(|line| is_command(line)).count() * 2 > lines.len()
        }
        [] => false,
    }
}

impl Replay {
    pub(super) fn new(now_ms: u64, value_bytes_max: usize) -> Replay {
        let (keys, notes) = (BTreeMap::new(), Vec::new());
        Replay { keys, bytes: 0, selected: 0, is_in_transaction: false, notes, now_ms, value_bytes_max }
    }

    /// Applies a file that begins with `start`. It has a snapshot, commands, or one after the other.
    pub(super) fn apply(&mut self, start: &[u8], input: &mut dyn BufRead) -> io::Result<()> {
        if rdb::is_snapshot(start) {
            rdb::read_items(input, Collections::Whole, &mut |item| {
                match item {
                    Item::Key(database, key, stored) => {
                        let advised = |why: String| {
                            if is_about_size_or_stream(&why) { format!("{why}; {ADVICE}") } else { why }
                        };
                        self.put((database, key.into()), Some(stored.map(state_of).map_err(advised)));
                    }
                    note => self.add_note(note),
                }
                self.check_memory()
            })?;
        }
        self.selected = 0;
        let mut commands = Commands::new(input);
        while let Some((line, words)) = commands.next_command()? {
            let name = String::from_utf8_lossy(&words[0]).to_lowercase();
            let words: Vec<Bytes> = words.into_iter().map(Bytes::from).collect();
            self.on_command(&name, &words).ok_or_else(|| {
                invalid(format!("the command \"{name:.40}\" in line {line} can't be replayed; {ADVICE}"))
            })?;
            self.check_memory()?;
        }
        if self.is_in_transaction {
            return Err(invalid(
                "it ends inside a transaction; `redis-check-aof --fix` removes that".to_owned(),
            ));
        }
        Ok(())
    }

    /// Reports the keys that are left. [`Item::event`] says what `database` means.
    pub(super) fn finish(self, database: Option<u64>, sink: Sink<'_>) -> io::Result<()> {
        self.notes.into_iter().filter_map(|note| note.event(database)).try_for_each(|note| sink(0, note))?;
        let items = self
            .keys
            .into_iter()
            .map(|((found, key), stored)| Item::Key(found, key.into(), stored.map(value_of)));
        let mut events = items.filter_map(|item| item.event(database)).zip(1..);
        events.try_for_each(|(event, number): (Event, u64)| sink(number, event))
    }

    fn add_note(&mut self, note: Item) {
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    fn check_memory(&self) -> io::Result<()> {
        if self.bytes <= REPLAY_BYTES_MAX {
            return Ok(());
        }
        Err(invalid(format!(
            "its keys take more than replay_bytes_max = {} GiB; {ADVICE}",
            REPLAY_BYTES_MAX >> 30
        )))
    }

    /// `None` if it is not known which keys the command changes.
    fn on_command(&mut self, name: &str, words: &[Bytes]) -> Option<()> {
        let is_among = |names: &str| names.split(' ').any(|known| known == name);
        match (name, &words[1..]) {
            ("select", [database]) => self.selected = number(database)?,
            ("multi" | "exec", []) => self.is_in_transaction = name == "multi",
            ("flushall", _) => (self.keys, self.bytes) = (BTreeMap::new(), 0),
            ("flushdb", _) => drop(self.take_database(self.selected)),
            ("swapdb", [first, second]) => self.swap(number(first)?, number(second)?),
            ("del" | "unlink", keys) => keys.iter().for_each(|key| self.put(self.place(key), None)),
            ("msetnx", pairs)
                if pairs.iter().step_by(2).any(|key| self.keys.contains_key(&self.place(key))) => {}
            ("mset" | "msetnx", pairs) if pairs.len() % 2 == 0 => {
                // A value that is too large must not keep the others from being set.
                for pair in pairs.chunks(2) {
                    self.on_command("set", &[&[Bytes::from("set")], pair].concat())?;
                }
            }
            ("renamenx", [_, to]) if self.keys.contains_key(&self.place(to)) => {}
            ("rename" | "renamenx", [from, to]) => self.rename(&self.place(from), self.place(to)),
            ("move", [key, database]) => {
                let to = (number(database)?, key.clone());
                if !self.keys.contains_key(&to) {
                    self.rename(&self.place(key), to);
                }
            }
            ("copy", [from, to, options @ ..]) => self.copy(from, to, options)?,
            ("function", _) => self.add_note(Item::Note("a library of functions is not imported")),
            _ if is_among(IGNORED) => {}
            _ if is_among(REFUSED) => return None,
            (_, arguments) => match find(name.as_bytes()) {
                Some(command) if command.access != Access::Write => {}
                Some(command) if command.has(Flag::Blocks) || command.keys.first == 0 => return None,
                Some(command) => self.run(command, words)?,
                None => self.lose(arguments.first()?, name),
            },
        }
        Some(())
    }

    /// Runs a command that writes. If its effect is not known, the key that gets its result is lost. `None`: it has no key.
    fn run(&mut self, command: &Spec<Parse>, words: &[Bytes]) -> Option<()> {
        let (name, args) = (command.name, words.iter().collect::<OwnedArgs>());
        let mut others: Vec<&Bytes> = command.key_positions(&args.args()).map(|at| &words[at]).collect();
        let last = others.len().checked_sub(1)?;
        let has_store_option = matches!(command.keys.movable, Some(Movable::Store(_)));
        let target = others.remove(if MOVES.contains(&name) || has_store_option { last } else { 0 });
        let is_unknown = |key: &&Bytes| self.keys.get(&self.place(key)).is_some_and(Result::is_err);
        if command.group == Group::Stream || others.iter().any(is_unknown) {
            self.lose(target, name);
            return Some(());
        }
        let has = |option: &str| words[2..].iter().any(|word| word.eq_ignore_ascii_case(option.as_bytes()));
        let replaces = match name {
            "set" => words.len() == 3 || !["nx", "xx", "keepttl"].into_iter().any(has),
            "restore" => has("replace"),
            "setex" | "psetex" | "getset" | "getdel" => true,
            "pfmerge" => false,
            _ => !others.is_empty() && !MOVES.contains(&name),
        };
        let counts_from_now = match name {
            "set" | "getex" => has("ex") || has("px"),
            "restore" => !has("absttl"),
            _ => ["expire", "pexpire", "setex", "psetex"].contains(&name),
        };
        // An unknown target counts as absent, so that a move still takes its element from the source.
        let (mut keys, mut lost) = (BTreeMap::new(), None);
        for key in others.into_iter().chain([target]) {
            keys.entry(key.clone()).or_insert_with(|| {
                let stored = self.take(&self.place(key)).unwrap_or_else(|| Ok(KeyState::default()));
                let state = stored.map_err(|why| lost = Some(why).filter(|_| !replaces)).unwrap_or_default();
                Box::new(KeyState { is_validated: true, ..state })
            });
        }
        let wall_ms = if counts_from_now { self.now_ms } else { 0 };
        let result = Database::call_on(
            &mut keys,
            &args.args(),
            Context { wall_ms, value_bytes_max: self.value_bytes_max },
        );
        for (key, mut state) in keys {
            if state.value_bytes() < SMALL_VALUE_BYTES {
                state.end_sequence();
            }
            self.put((self.selected, key), state.value.is_some().then_some(Ok(*state)));
        }
        let failure = match result.unwrap_or_else(Reply::from) {
            Reply::Error(why) => Some(format!("the command \"{name}\" fails on it: {why}")),
            _ => None,
        };
        if let Some(why) = lost.or(failure) {
            self.put(self.place(target), Some(Err(why)));
        }
        Some(())
    }

    fn lose(&mut self, key: &Bytes, command: &str) {
        let reason =
            format!("it was written by \"{command:.40}\", which can't be replayed; import a snapshot");
        self.put(self.place(key), Some(Err(reason)));
    }

    fn rename(&mut self, from: &Place, to: Place) {
        if let Some(stored) = self.take(from) {
            self.put(to, Some(stored));
        }
    }

    fn copy(&mut self, from: &Bytes, to: &Bytes, options: &[Bytes]) -> Option<()> {
        let to = (after(options, "db").map_or(Some(self.selected), |database| number(database))?, to.clone());
        let may_write =
            options.iter().any(|word| word.eq_ignore_ascii_case(b"replace")) || !self.keys.contains_key(&to);
        if let Some(stored) = self.keys.get(&self.place(from)).filter(|_| may_write) {
            self.put(to, Some(stored.clone()));
        }
        Some(())
    }

    fn swap(&mut self, first: u64, second: u64) {
        for (database, keys) in [(second, self.take_database(first)), (first, self.take_database(second))] {
            for (key, stored) in keys {
                self.put((database, key), Some(stored));
            }
        }
    }

    fn take_database(&mut self, database: u64) -> Vec<(Bytes, Stored)> {
        let places = self.keys.range((database, Bytes::new())..).map(|(place, _)| place.clone());
        let places: Vec<Place> = places.take_while(|place| place.0 == database).collect();
        places.into_iter().filter_map(|place| self.take(&place).map(|stored| (place.1, stored))).collect()
    }

    fn place(&self, key: &Bytes) -> Place {
        (self.selected, key.clone())
    }

    fn take(&mut self, place: &Place) -> Option<Stored> {
        self.keys.remove(place).inspect(|stored| self.bytes -= memory(place, stored))
    }

    fn put(&mut self, place: Place, stored: Option<Stored>) {
        self.take(&place);
        if let Some(stored) = stored {
            self.bytes += memory(&place, &stored);
            self.keys.insert(place, stored);
        }
    }
}

fn state_of(value: Value) -> KeyState {
    KeyState { value: Some(value.bytes), expires_at_ms: value.expires_at_ms, ..KeyState::default() }
}

fn value_of(mut state: KeyState) -> Value {
    state.end_sequence();
    Value::new(state.value.unwrap_or_default(), state.expires_at_ms)
}

fn memory((_, key): &Place, stored: &Stored) -> usize {
    KEY_OVERHEAD_BYTES + key.len() + stored.as_ref().map_or_else(String::len, KeyState::memory_bytes)
}

/// The argument that follows `option`.
fn after<'a>(arguments: &'a [Bytes], option: &str) -> Option<&'a Bytes> {
    arguments.windows(2).find(|pair| pair[0].eq_ignore_ascii_case(option.as_bytes())).map(|pair| &pair[1])
}

fn number(digits: &[u8]) -> Option<u64> {
    str::from_utf8(digits).ok()?.parse().ok()
}

fn invalid(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::text::plain_value;

    /// The keys of database 0 after `log`, in which `;` separates the commands, at the time 1,000,000.
    fn replayed(log: &str) -> io::Result<String> {
        let (mut replay, mut found) = (Replay::new(1_000_000, 64), Vec::new());
        replay.apply(b"", &mut log.replace(';', "\n").as_bytes())?;
        replay.finish(Some(0), &mut |_, event| {
            found.push(match event {
                Event::Entry(entry) => {
                    let Value { bytes, expires_at_ms, .. } = &entry.values[0];
                    let text = plain_value(bytes);
                    let value = text
                        .split_once("\"elements\":")
                        .map_or(&*text, |(_, elements)| elements.trim_end_matches('}'));
                    let expiry = expires_at_ms.map(|at_ms| format!("@{at_ms}")).unwrap_or_default();
                    format!("{}={value}{expiry}", entry.key.escape_ascii())
                }
                Event::Rejected { text, .. } => format!("{text}?"),
                other => format!("{other:?}"),
            });
            Ok(())
        })?;
        Ok(found.join(" "))
    }

    #[test]
    fn a_log_leaves_the_keys_that_redis_would_have() {
        for (log, keys) in [
            ("MSET a 1 b 2 c 3;DEL b x;INCR a;GET a;PING;msetnx d 1 a 9", "a=2 c=3"),
            ("set a 1 pxat 5;incr a;pexpireat a 2000000;setex b 3 v;append b w", "a=2@2000000 b=vw@1003000"),
            ("set a 1 px 7;rename a b;set c 2;renamenx c b;copy c b;copy c d", "b=1@1000007 c=2 d=2"),
            ("set a 1;select 1;set b 2;set c 3;move b 0;copy c e db 0;flushdb", "a=1 b=2 e=3"),
            ("set a 1;select 1;set b 2;swapdb 0 1", "b=2"),
            ("set a 1;flushall;multi;set b 2;exec", "b=2"),
            (
                "rpush l a b c;lmove l m left right;rpoplpush l m;pexpireat l 9;rpoplpush l l",
                r#"l=["b"]@9 m=["c","a"]"#,
            ),
            ("sadd s a;smove s t a;smove s t b", r#"t=["a"]"#),
            ("vadd h x;expire h 5;rename h i;xadd s * a b;del s;sunionstore u a b;set u 1", "i? u=1"),
            ("set a 1;bitop or b a;sort l store c;lpush a x;setrange d 64 x", "a? b=1 d?"),
            ("sadd s b a;vadd u x;sunionstore u s t;sort u alpha desc store l;del s u", r#"l=["b","a"]"#),
            ("vadd h x;bitop not b h;sunionstore h h;lmove h m left left;xgroup create s g 0", "b? h? m? s?"),
            ("rpush l 1 2;sort l by w* store c;vadd m x;lmove l m left left", r#"c? l=["2"] m?"#),
            (
                "vadd h x;pfadd i x;pfmerge h i;del i;hset j a 1 b 2;hgetdel j fields 1 a",
                r#"h? j=[["b","2"]]"#,
            ),
            ("geoadd g 0 0 m;georadiusbymember g m 1 km storedist d;del g", r#"d=[["m","0"]]"#),
            (&format!("mset a {} b 2", "x".repeat(65)), "a? b=2"),
            (&format!("rpush l {0} b;rpush m {0};lmove l m left left", "x".repeat(40)), r#"l=["b"] m?"#),
        ] {
            assert_eq!(replayed(log).unwrap(), keys, "{log}");
        }
    }

    #[test]
    fn a_log_whose_effect_is_unknown_is_refused() {
        for (log, cause) in [
            ("set a 1;eval x 0", "\"eval\" in line 2"),
            ("msetex 1 a v", "msetex"),
            ("blpop a 0", "blpop"),
            ("multi;set a 1", "transaction"),
            ("set", "line 1"),
        ] {
            assert!(replayed(log).unwrap_err().to_string().contains(cause), "{log}");
        }
    }

    #[test]
    fn commands_are_recognised_and_a_table_is_not() {
        for log in [
            "*2\r\n$6\r\nSELECT\r\n",
            "#TS:1\r\n*1\r\n$5\r\n",
            "\u{feff}SET a 1\nhset h f v",
            "SELECT 1\nFLUSHDB\n",
        ] {
            assert!(is_log(log.as_bytes()), "{log}");
        }
        for table in ["", "Type of item,price\ntea,1\n", "select * from t;", "*a,1\n*b,2"] {
            assert!(!is_log(table.as_bytes()), "{table}");
        }
    }
}
