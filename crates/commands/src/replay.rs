//! Runs a log of Redis commands in memory, to find the keys that it leaves. `kvctl import` then writes these.
//!
//! A command runs with the code of a serial keyspace, on the keys that it names, and the [`Import`] in its row says what that
//! needs. Only those that move whole keys, which may be between databases, are done here.
//!
//! An unknown command may write any key that its arguments name. Each has an unknown value from then on, and is rejected unless
//! the log replaces or deletes it. So is a key whose value is computed from such a key.
//!
//! Redis logs only commands that have succeeded, so one that fails here leaves its key unknown too. In a file of plain lines it
//! would have failed in Redis as well, and only its line is rejected.
//!
//! As when Redis loads its log, no key expires meanwhile, because a later command may extend its life.

use std::collections::BTreeMap;
use std::io::{self, BufRead};

use bytes::Bytes;
use quorate_interchange::aof::Commands;
use quorate_interchange::rdb::{self, Item};
use quorate_interchange::{Collections, Event, Sink, Value};
use quorate_types::limits::KEY_BYTES_MAX;
use quorate_wire::Reply;

use crate::args::{Args, OwnedArgs, wrong_arity};
use crate::database::Database;
use crate::error::{Code, Error};
use crate::spec::{Flag, Import, Movable, Spec};
use crate::state::KeyState;
use crate::statement::{Context, Parse};
use crate::table::{command_of, find};
use crate::tree::Blank;

/// The most memory that the keys and values of a log may take.
const REPLAY_BYTES_MAX: usize = 2 << 30;
/// About what the map needs for each key.
const KEY_OVERHEAD_BYTES: usize = 300;
/// A smaller collection is encoded after each command, which saves memory and costs little time.
const SMALL_VALUE_BYTES: usize = 4 << 10;
const ADVICE: &str = "load it into Redis, and import that server or its snapshot";

/// Commands that change no key.
const IGNORED: &str = "auth client config echo function hello info keys ping publish quit replconf script spublish unwatch wait watch";
/// Commands that may change keys that they do not name, or undo other commands.
const REFUSED: &str = "discard eval evalsha fcall migrate";
/// Commands of Redis that are not offered, but are known to write only their first argument.
const ON_ONE_KEY: &str =
    "hexpire hexpireat hgetex hpersist hpexpire hpexpireat json.set vadd xcfgset xidmprecord xnack";

/// A database and a key in it.
type Place = (u64, Bytes);
/// A key with a value, or why it can't be imported. The commands of the whole log are one sequence.
type Stored = Result<KeyState, String>;

/// Why a command was not applied.
enum Fault {
    /// It is not known which keys it changes.
    UnknownEffect,
    /// Redis would answer it with this error, and change nothing.
    Invalid(Error),
}

/// The keys of all databases while a log runs on them.
#[derive(Debug, Default)]
pub struct Replay {
    keys: BTreeMap<Place, Stored>,
    bytes: usize,
    selected: u64,
    is_in_transaction: bool,
    /// Whether the current command is a line of words, and not from a log that Redis has written.
    is_plain: bool,
    notes: Vec<Item>,
    rejected_lines: Vec<(u64, Event)>,
    /// Its time is the one from which a time to live counts.
    context: Context,
}

/// Whether a file that begins with `start` has Redis commands, in RESP or as lines of words.
pub fn is_log(start: &[u8]) -> bool {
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
    /// Begins without keys.
    pub fn new(context: Context) -> Replay {
        Replay { context, ..Replay::default() }
    }

    /// Applies a file that begins with `start`. It has a snapshot, commands, or one after the other.
    pub fn apply(&mut self, start: &[u8], input: &mut dyn BufRead) -> io::Result<()> {
        if rdb::is_snapshot(start) {
            self.load_snapshot(input)?;
        }
        self.selected = 0;
        let mut commands = Commands::new(input);
        loop {
            let fault = match commands.next_command() {
                Ok(None) => break,
                Ok(Some((line, words))) => {
                    self.is_plain = commands.plain_line().is_some();
                    self.on_line(line, words)?.map(|error| invalid(format!("its command fails: {error}")))
                }
                Err(error) => Some(error),
            };
            if let Some(error) = fault {
                let Some((line, text)) = commands.plain_line() else { return Err(error) };
                let (reason, text) = (error.to_string(), String::from_utf8_lossy(text).into_owned());
                self.bytes += KEY_OVERHEAD_BYTES + text.len();
                self.rejected_lines.push((line, Event::Rejected { key: None, reason, text }));
            }
            self.check_memory(0)?;
        }
        if self.is_in_transaction {
            return Err(invalid(
                "it ends inside a transaction; `redis-check-aof --fix` removes that".to_owned(),
            ));
        }
        Ok(())
    }

    /// Reports the keys that are left. [`Item::event`] says what `database` means.
    pub fn finish(self, database: Option<u64>, sink: Sink<'_>) -> io::Result<()> {
        self.notes.into_iter().filter_map(|note| note.event(database)).try_for_each(|note| sink(0, note))?;
        self.rejected_lines.into_iter().try_for_each(|(line, event)| sink(line, event))?;
        let wanted = self.keys.into_iter().filter(|((found, _), _)| database.is_none_or(|it| it == *found));
        for (((found, key), mut stored), number) in wanted.zip(1..) {
            let values = parts_of(&mut stored)
                .map_or_else(|why| vec![Err(why)], |parts| parts.into_iter().map(Ok).collect());
            let items = values.into_iter().map(|value| Item::Key(found, key.to_vec(), value));
            items.filter_map(|item| item.event(database)).try_for_each(|event| sink(number, event))?;
        }
        Ok(())
    }

    fn load_snapshot(&mut self, input: &mut dyn BufRead) -> io::Result<()> {
        let (mut parts, mut bytes) = (Vec::new(), 0);
        rdb::read_items(input, Collections::InParts, &mut |item| {
            match item {
                Item::Key(.., Ok(part)) if part.is_continued() => {
                    bytes += part.bytes.len();
                    parts.push(part);
                }
                Item::Key(database, key, last) => {
                    let stored = last.map(|last| parts.push(last)).and_then(|()| self.state_of(&parts));
                    self.put((database, key.into()), Some(stored));
                    (parts, bytes) = (Vec::new(), 0);
                }
                note => self.add_note(note),
            }
            self.check_memory(bytes)
        })
    }

    fn state_of(&self, parts: &[Value]) -> Stored {
        Database::key_of(parts, self.context).map_err(|error| error.reason.to_string())
    }

    /// Returns the error for which only this line is rejected, if there is one.
    fn on_line(&mut self, line: u64, words: Vec<Vec<u8>>) -> io::Result<Option<Error>> {
        let name = String::from_utf8_lossy(&words[0]).to_lowercase();
        match self.on_command(&name, &words.into_iter().map(Bytes::from).collect::<Vec<_>>()) {
            Ok(()) => Ok(None),
            Err(Fault::Invalid(error)) if self.is_plain => Ok(Some(error)),
            Err(_) => {
                Err(invalid(format!("the command \"{name:.40}\" in line {line} can't be replayed; {ADVICE}")))
            }
        }
    }

    fn add_note(&mut self, note: Item) {
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    fn check_memory(&self, further_bytes: usize) -> io::Result<()> {
        if self.bytes + further_bytes <= REPLAY_BYTES_MAX {
            return Ok(());
        }
        Err(invalid(format!(
            "its keys take more than replay_bytes_max = {} GiB; {ADVICE}",
            REPLAY_BYTES_MAX >> 30
        )))
    }

    fn on_command(&mut self, name: &str, words: &[Bytes]) -> Result<(), Fault> {
        let is_among = |names: &str| names.split(' ').any(|known| known == name);
        match (name, &words[1..]) {
            ("select", [database]) => self.selected = number(database)?,
            ("multi" | "exec", []) => self.is_in_transaction = name == "multi",
            ("flushall", _) => {
                let keys = std::mem::take(&mut self.keys);
                self.bytes -= keys.iter().map(|(place, stored)| memory(place, stored)).sum::<usize>();
            }
            ("flushdb", _) => drop(self.take_database(self.selected)),
            ("swapdb", [first, second]) => self.swap(number(first)?, number(second)?),
            ("del" | "unlink", keys) => keys.iter().for_each(|key| self.put(self.place(key), None)),
            ("mset", pairs) => self.set_all(name, pairs, &[])?,
            ("msetnx", pairs) => self.set_all(name, pairs, &["nx".into()])?,
            ("msetex", [count, rest @ ..]) => {
                let split = rest.split_at_checked((number(count)? as usize).saturating_mul(2));
                let (pairs, options) = split.unwrap_or_default();
                self.set_all(name, pairs, options)?;
            }
            ("renamenx", [from, to]) if self.is_unknown(to) => self.lose([from], name),
            ("renamenx", [_, to]) if self.keys.contains_key(&self.place(to)) => {}
            ("rename" | "renamenx", [from, to]) => self.rename(&self.place(from), self.place(to)),
            ("move", [key, database]) => {
                let to = (number(database)?, key.clone());
                match self.keys.get(&to) {
                    None => self.rename(&self.place(key), to),
                    Some(Err(_)) => self.lose([key], name),
                    Some(Ok(_)) => {}
                }
            }
            ("copy", [from, to, options @ ..]) => self.copy(from, to, options)?,
            ("function", _) => self.add_note(Item::Note("a library of functions is not imported")),
            _ if is_among(IGNORED) => {}
            _ if is_among(REFUSED) => return Err(Fault::UnknownEffect),
            (_, arguments) => match find(name.as_bytes()) {
                None if arguments.is_empty() => return Err(Fault::Invalid("unknown command".into())),
                None if is_among(ON_ONE_KEY) => self.lose(&arguments[..1], name),
                None => self.lose(arguments, name),
                Some(Spec { import: None, .. }) => {}
                Some(command) if !command.takes(words.len()) && self.is_plain => {
                    return Err(Fault::Invalid(wrong_arity(name)));
                }
                Some(command) if command.has(Flag::Blocks) || command.keys.first == 0 => {
                    return Err(Fault::UnknownEffect);
                }
                Some(command @ Spec { import: Some(import), .. }) => self.run(command, import, words)?,
            },
        }
        Ok(())
    }

    /// `MSET` and its variants. Each key is set by itself, because a value that is too large must not keep the others from being set.
    fn set_all(&mut self, name: &str, pairs: &[Bytes], options: &[Bytes]) -> Result<(), Fault> {
        if pairs.is_empty() || !pairs.len().is_multiple_of(2) {
            return Err(Fault::Invalid(wrong_arity(name)));
        }
        let is_condition =
            |word: &Bytes| word.eq_ignore_ascii_case(b"nx") || word.eq_ignore_ascii_case(b"xx");
        let (conditions, expiry): (Vec<_>, Vec<_>) = options.iter().cloned().partition(is_condition);
        let keys = || pairs.iter().step_by(2);
        if let Some(must_exist) = conditions.first().map(|word| word.eq_ignore_ascii_case(b"xx")) {
            if keys().any(|key| self.is_unknown(key)) {
                self.lose(keys(), name);
                return Ok(());
            } else if keys().any(|key| self.keys.contains_key(&self.place(key)) != must_exist) {
                return Ok(());
            }
        }
        pairs
            .chunks(2)
            .try_for_each(|pair| self.on_command("set", &[&[Bytes::from("set")], pair, &expiry].concat()))
    }

    /// The keys that the patterns of a `SORT` may read.
    fn keys_of_patterns(&self, words: &[Bytes]) -> Vec<Bytes> {
        let prefixes = words
            .iter()
            .skip(2)
            .filter_map(|word| Some(word.slice(..word.iter().position(|it| *it == b'*')?)));
        let with_prefix = |prefix: Bytes| {
            let places = self.keys.range(self.place(&prefix)..).map(|(place, _)| place);
            places.take_while(move |(database, key)| *database == self.selected && key.starts_with(&prefix))
        };
        prefixes.flat_map(with_prefix).map(|(_, key)| key.clone()).collect()
    }

    /// Runs a command that writes. If its effect is not known, the key that gets its result is lost.
    fn run(&mut self, command: &Spec<Parse>, import: &Import, words: &[Bytes]) -> Result<(), Fault> {
        let owned: OwnedArgs = words.iter().collect();
        let (name, args) = (command.name, owned.args());
        let mut others: Vec<&Bytes> = command.key_positions(&args).map(|at| &words[at]).collect();
        let last = others.len().checked_sub(1).ok_or(Fault::UnknownEffect)?;
        let has_store_option = matches!(command.keys.movable, Some(Movable::Store(_)));
        let target = others.remove(if import.moves || has_store_option { last } else { 0 });
        let stores_nothing = has_store_option && last == 0;
        let finds_keys = command.has(Flag::FindsKeys) && !stores_nothing;
        let unnamed = if finds_keys { self.keys_of_patterns(words) } else { Vec::new() };
        others.extend(&unnamed);
        if others.iter().any(|key| self.is_unknown(key)) {
            self.lose([target], name);
            return Ok(());
        }
        let replaces = (import.replaces)(&args) && !stores_nothing;
        let wall_ms = if (import.uses_time)(&args) { self.context.wall_ms } else { 0 };
        let lost = self.keys.get(&self.place(target)).and_then(|stored| stored.as_ref().err().cloned());
        let result = self.call(&args, &[others, vec![target]].concat(), wall_ms);
        let why = match (lost, result) {
            (Some(why), result) if !replaces || result.is_err() => why,
            (_, Err(error)) if self.is_plain && error.code != Code::Unsupported => {
                return Err(Fault::Invalid(error));
            }
            (_, result) => match result.unwrap_or_else(Reply::from) {
                Reply::Error(why) => format!("the command \"{name}\" fails on it: {why}"),
                _ => return Ok(()),
            },
        };
        self.put(self.place(target), Some(Err(why)));
        Ok(())
    }

    /// Runs a command on the keys `names` at the time `wall_ms`. Other keys are absent. After an error, its earlier writes stay.
    ///
    /// A collection stays one value, whatever its size. A stream keeps its pages in its state, which must not be cloned.
    fn call(&mut self, args: &Args<'_>, names: &[&Bytes], wall_ms: u64) -> Result<Reply, Error> {
        let command = command_of(args)?;
        let database = Database::without_records(Context { wall_ms, ..self.context });
        let mut keys = BTreeMap::new();
        for &name in names {
            keys.entry(name.clone()).or_insert_with(|| {
                // An unknown target counts as absent, so that a move still takes its element from the source.
                let mut key = self.take(&self.place(name)).and_then(Result::ok).unwrap_or_default();
                (key.wall_ms, key.value_bytes_max) = (wall_ms, self.context.value_bytes_max as u32);
                (key.is_validated, key.blank) = (true, Some(Blank::new(database.run.clone())));
                // A list that only gets elements by `LMOVE` would otherwise be copied whole for each of them.
                key.prepare_for(command.access);
                Box::new(key)
            });
        }
        let result = database.with_keys(&mut keys, |database| {
            let result = database.call(command, args);
            database.check_failure().and(result)
        });
        for (name, mut key) in keys {
            key.blank = None;
            if key.value_bytes() < SMALL_VALUE_BYTES {
                key.end_sequence();
            }
            self.put((self.selected, name), key.value.is_some().then_some(Ok(*key)));
        }
        result
    }

    fn is_unknown(&self, key: &Bytes) -> bool {
        self.keys.get(&self.place(key)).is_some_and(Result::is_err)
    }

    /// Makes the values of `keys` unknown. That includes absent ones, which `command` may have created.
    fn lose<'k>(&mut self, keys: impl IntoIterator<Item = &'k Bytes>, command: &str) {
        let reason = format!(
            "it may have been written by \"{command:.40}\", which can't be replayed; import a snapshot"
        );
        for key in keys {
            // A longer argument can't be imported in any case, and its beginning is enough to report it.
            let key = Bytes::copy_from_slice(&key[..key.len().min(KEY_BYTES_MAX + 1)]);
            self.put((self.selected, key), Some(Err(reason.clone())));
        }
    }

    fn rename(&mut self, from: &Place, to: Place) {
        if let Some(stored) = self.take(from) {
            self.put(to, Some(stored));
        }
    }

    fn copy(&mut self, from: &Bytes, to: &Bytes, options: &[Bytes]) -> Result<(), Fault> {
        let to = (after(options, "db").map_or(Ok(self.selected), |database| number(database))?, to.clone());
        let may_write =
            options.iter().any(|word| word.eq_ignore_ascii_case(b"replace")) || !self.keys.contains_key(&to);
        if may_write && let Some(mut stored) = self.take(&self.place(from)) {
            let copy = parts_of(&mut stored).and_then(|parts| self.state_of(&parts));
            self.put(self.place(from), Some(stored));
            self.put(to, Some(copy));
        }
        Ok(())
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

fn parts_of(stored: &mut Stored) -> Result<Vec<Value>, String> {
    stored.as_mut().map_err(|why| why.clone())?.parts().map_err(|error| error.reason.to_string())
}

fn memory((_, key): &Place, stored: &Stored) -> usize {
    KEY_OVERHEAD_BYTES
        + key.len()
        + stored.as_ref().map_or_else(String::len, KeyState::memory_bytes_with_pages)
}

/// The argument that follows `option`.
fn after<'a>(arguments: &'a [Bytes], option: &str) -> Option<&'a Bytes> {
    arguments.windows(2).find(|pair| pair[0].eq_ignore_ascii_case(option.as_bytes())).map(|pair| &pair[1])
}

fn number(digits: &[u8]) -> Result<u64, Fault> {
    str::from_utf8(digits).ok().and_then(|text| text.parse().ok()).ok_or(Fault::UnknownEffect)
}

fn invalid(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

#[cfg(test)]
mod tests {
    use quorate_interchange::json::JsonCollection;
    use quorate_interchange::stream;

    use super::*;

    /// The keys of database 0 after `log`, in which `;` separates the commands, at the time 1,000,000.
    fn replayed(log: &str) -> io::Result<String> {
        let (mut replay, mut found) =
            (Replay::new(Context { wall_ms: 1_000_000, value_bytes_max: 64 }), Vec::new());
        replay.apply(b"", &mut log.replace(';', "\n").as_bytes())?;
        replay.finish(Some(0), &mut |_, event| {
            found.push(match event {
                Event::Entry(entry) if entry.values[0].part.is_some() => {
                    let rows = entry.values[0].elements().map(|row| stream::decode(row.member).join(&b' '));
                    format!(
                        "{}=<{}>",
                        entry.key.escape_ascii(),
                        rows.collect::<Vec<_>>().join(&b',').escape_ascii()
                    )
                }
                Event::Entry(entry) => {
                    let Value { bytes, expires_at_ms, .. } = &entry.values[0];
                    let text = JsonCollection::of(bytes)
                        .map_or_else(|| bytes.escape_ascii().to_string(), |it| it.to_string());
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
            ("set a px pxat 5", "a=px@5"),
            ("set a 1 px 7;rename a b;set c 2;renamenx c b;copy c b;copy c d", "b=1@1000007 c=2 d=2"),
            ("set a 1;select 1;set b 2;set c 3;move b 0;copy c e db 0;flushdb", "a=1 b=2 e=3"),
            ("set a 1;select 1;set b 2;swapdb 0 1", "b=2"),
            ("set a 1;flushall;multi;set b 2;exec", "b=2"),
            (
                "rpush l a b c;lmove l m left right;rpoplpush l m;pexpireat l 9;rpoplpush l l",
                r#"l=["b"]@9 m=["c","a"]"#,
            ),
            ("vadd l x;sort l;vadd m x;rpush n 1;sort n store m", r#"l? m=["1"] n=["1"]"#),
            ("vadd a x;set a 1 nx;vadd b x;set b 2 px 5;set c 3;getex c ex 1", "a? b=2@1000005 c=3@1001000"),
            ("sadd s a;smove s t a;smove s t b", r#"t=["a"]"#),
            ("vadd h x;expire h 5;rename h i;xadd s * a b;del s;sunionstore u a b;set u 1", "i? u=1"),
            ("set a 1;bitop or b a;sort l store c;lpush a x;setrange d 64 x", "lpush a x? a=1 b=1 d?"),
            ("sadd s b a;vadd u x;sunionstore u s t;sort u alpha desc store l;del s u", r#"l=["b","a"]"#),
            ("vadd h x;bitop not b h;sunionstore h h;lmove h m left left", "b? h? m?"),
            (
                "rpush l 1 2;vadd w1 x;sort l by w* store c;del w1;vadd m x;lmove l m left left",
                r#"c? l=["2"] m?"#,
            ),
            (
                "vadd h x;pfadd i x;pfmerge h i;del i;hset j a 1 b 2;hgetdel j fields 1 a",
                r#"h? j=[["b","2"]]"#,
            ),
            ("geoadd g 0 0 m;georadiusbymember g m 1 km storedist d;del g", r#"d=[["m","0"]]"#),
            (&format!("mset a {} b 2", "x".repeat(65)), "a? b=2"),
            (&format!("rpush l {0} {0} b;lpop l 2", "x".repeat(40)), r#"l=["b"]"#),
            ("rpush l 1 2;mset w1 9 w2 8;sort l by w* get w* store l;del w1 w2", r#"l=["8","9"]"#),
            (
                "msetex 2 a 1 b 2 nx pxat 5;msetex 2 a 3 c 4 xx;hsetex h keepttl fields 1 f 1.5",
                r#"a=1@5 b=2@5 h=[["f","1.5"]]"#,
            ),
            ("rpush a 1;rpush b 2;set k 1;newmove a b c;del a;rpush c 3;msetnx c 1 d 2", "b? c? d? k=1"),
            ("set a 1;set a \"2\"x;set;oops;mset a;set b 2", "set a \"2\"x? set? oops? mset a? a=1 b=2"),
            (
                "xadd s 1-1 a b;xadd s maxlen = 1 limit 9 1-2 c d;xgroup create s g 0;xclaim s g c 0 1-2 time 7 force justid;copy s t;del s",
                "t=<1-2 c d,state 1-2 2 0-0,group g 0-0 -1,consumer g c,pending g c 1-2 7 1>",
            ),
        ] {
            assert_eq!(replayed(log).unwrap(), keys, "{log}");
        }
    }

    #[test]
    fn a_log_whose_effect_is_unknown_is_refused() {
        for (log, cause) in [
            ("set a 1;eval x 0", "\"eval\" in line 2"),
            ("blpop a 0", "blpop"),
            ("multi;set a 1", "transaction"),
            ("*1;$3;set", "line 1"),
            ("*1;$4;ping;set a \"b", "line 4"),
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
