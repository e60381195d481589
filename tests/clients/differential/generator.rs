//! Random sequences of the supported commands, valid and invalid.
//!
//! No key expires while a sequence runs: each expiry is at least 1,000 s away, or in the past.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::strategy::Union;

use super::connection::Command;
use super::peer::Peer;
use super::several_keys;
use super::templates::{
    ANY_TYPE, FAMILIES, FIXED, FORWARDERS, HYPERLOGLOGS, SCRIPTS, SERIES, STRINGS, Weighted,
};

/// Few keys, so that commands use the same ones.
pub const KEYS: [&[u8]; 6] = [b"a", b"b", b"key:1", b"key:2", b"k\x00\xff\r\n", b"KEY:1"];

/// Valid and invalid numbers. As an expiry each is far away, in the past, or invalid.
const NUMBERS: &[&str] = &[
    "0",
    "-1",
    "1000000",
    "2000000000",
    "2000000000000",
    "9223372036854775807",
    "9223372036854775806",
    "-9223372036854775808",
    "9223372036854775808",
    "9223372036854775",
    "abc",
    "1.5",
    "+1000000",
    "01000000",
    " 1000000",
];

/// Options of all commands, in several cases.
const OPTIONS: &[&str] = &[
    "EX", "px", "EXAT", "PXAT", "KEEPTTL", "keepttl", "PERSIST", "NX", "xx", "GET", "GT", "LT", "MATCH",
    "COUNT", "TYPE", "BOGUS", "SAMPLES",
];

/// Some commands at once, and how many of the last ones are replied to.
#[derive(Clone, Debug)]
pub struct Step {
    pub commands: Vec<Command>,
    pub replies: usize,
}

impl Step {
    fn of(commands: impl IntoIterator<Item = Words>) -> Step {
        let commands: Vec<_> = commands.into_iter().map(Command).collect();
        Step { replies: commands.len(), commands }
    }
}

/// The commands of one test case, for both servers.
#[derive(Clone, Debug)]
pub struct Sequence {
    pub steps: Vec<Step>,
    /// Whether all is sent before a reply is read.
    pub pipelined: bool,
    /// The options of the `SCAN` for the remaining keys.
    pub scan: Option<Vec<String>>,
    /// Whether the client ends with `QUIT`.
    pub quits: bool,
}

/// The kind of keyspace for which a sequence is generated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keyspace {
    /// Each transaction and script uses one key.
    Ordinary,
    Serial,
}

/// The templates from which the steps of a sequence come.
#[derive(Clone, Copy)]
struct Source<'a> {
    peer: &'a Peer,
    keyspace: Keyspace,
    family: &'static [Weighted],
}

type Words = Vec<Vec<u8>>;

/// Names of the generated commands, in capitals, with subcommands after a space.
pub fn generated() -> Vec<String> {
    let fixed = fixed().into_iter().map(|command| command.name());
    let families =
        FAMILIES.into_iter().chain(several_keys::FAMILIES).chain([ANY_TYPE, several_keys::ANY_TYPE]);
    let weighted = families.flatten().map(|(_, line)| *line);
    let names = weighted.chain(SERIES.iter().flat_map(|series| series.split("; "))).flat_map(|line| {
        let mut words = line.split(' ');
        let (names, second) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
        names.split('/').map(move |name| Command::of(&[name, second]).name())
    });
    fixed.chain(names).chain(["QUIT".to_owned()]).collect()
}

/// The command that `command` passes to one of the [`FORWARDERS`], or else `command` itself.
pub fn called_by(command: &Command) -> Command {
    let forwards = FORWARDERS.iter().any(|script| command.word(1).eq_ignore_ascii_case(script));
    Command(command.0[if forwards { 4 } else { 0 }..].to_vec())
}

fn fixed() -> Vec<Command> {
    // ¦ stands for a bar within a word, ¤ for a blank.
    let words = |line: &str| line.split(' ').map(|word| word.replace('¦', "|").replace('¤', " ")).collect();
    let command = |words: Vec<String>| Command::of(&words.iter().map(String::as_str).collect::<Vec<_>>());
    FIXED.split('|').map(words).map(command).collect()
}

fn word(template: &'static str) -> BoxedStrategy<Vec<u8>> {
    match template {
        "K" => select(&KEYS[..]).prop_map(<[u8]>::to_vec).boxed(),
        "V" => prop_oneof![
            8 => vec(any::<u8>(), 0..12),
            1 => Just(Vec::new()),
            1 => (0..70_000_usize).prop_map(|len| vec![b'v'; len]),
        ]
        .boxed(),
        "P" => word("V").prop_map(|value| quorate_interchange::rdb::to_payload(&value).unwrap()).boxed(),
        "N" => number().boxed(),
        "I" => (-14_i64..14).prop_map(|number| number.to_string().into_bytes()).boxed(),
        "B" => word("u1/u5/u8/u16/u63/i1/i4/i8/i33/i63/i64/u64/i0"),
        "O" => word("0/0/1/7/8/13/100/#0/#2/-1"),
        "C" => prop_oneof![6 => word("a"), 1 => word("K")].boxed(),
        "D" => word("a/b/key:1"),
        "W" => (0..60_u32).prop_map(|number| (1_000_000_000 + number).to_string().into_bytes()).boxed(),
        "T" => word("/a/ab/abcabc/cbacab/xaxbxcx/~~~~~~~~~~~"),
        "U" => word("0.001/0.001/0.001/1e-3/.002/-1/x/"),
        "X" => degrees(&[13.0, 13.0, 13.0, 13.0, 179.5, -179.5]),
        "Y" => degrees(&[38.0, 38.0, 38.0, 38.0, 0.0, -60.0]),
        "Z" => word("0/20/50/50/100/100/300/2000/-1/x"),
        "E" => word("p/q/r/s/t/u/v/w"),
        "M" => word("x/y/xy/X/1/10/-2.5/\u{e9}\r\n/"),
        "G" => word("*/x*/?/[0-9]*/[^x]/nope"),
        "J" => word("0/0/0/1/1/2/3/7/-1/-1/-1/-2/-3/-7/9223372036854775807/-9223372036854775807"),
        "S" => word("0/1/1/2/2/3/-1/2.5/.1/1e3/1e-7/1e30/1700000000.123456/+inf/-inf/nan"),
        "R" => word("-inf/-inf/+inf/inf/(inf/0/1/(1/2/(2/2.5/1e3/1e999/(/x"),
        "L" => word("-/-/+/+/[x/(x/[xy/(y/[1/[/(/x"),
        choice if choice.contains('/') => {
            select(choice.split('/').map(Vec::from).collect::<Vec<_>>()).boxed()
        }
        name => any::<bool>()
            .prop_map(move |lower| {
                if lower { name.to_ascii_lowercase() } else { name.to_owned() }.replace('¤', " ").into_bytes()
            })
            .boxed(),
    }
}

fn number() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        2 => select(NUMBERS).prop_map(|text| text.as_bytes().to_vec()),
        3 => (1_000_000_u64..4_000_000_000_000).prop_map(|number| number.to_string().into_bytes()),
    ]
}

/// A coordinate within half a degree of one of `middles`.
fn degrees(middles: &'static [f64]) -> BoxedStrategy<Vec<u8>> {
    (select(middles), -0.499..0.499)
        .prop_map(|(middle, offset): (f64, f64)| format!("{:.6}", middle + offset).into_bytes())
        .boxed()
}

fn words(template: &'static str) -> BoxedStrategy<Words> {
    if let Some(start) = template.strip_suffix(" ...") {
        let numbers =
            |first: u32, count| (first..first + count).map(|number| number.to_string().into_bytes());
        let parts = (words(start), 0..5_000_u32, select(vec![20, 200, 4_000]));
        return parts
            .prop_map(move |(start, first, count)| start.into_iter().chain(numbers(first, count)).collect())
            .boxed();
    }
    template.split(' ').map(word).collect::<Vec<_>>().boxed()
}

/// A command on data that Redis knows, mostly of the family of `source`.
fn data(source: Source<'_>, is_wanted: impl Fn(&str) -> bool) -> BoxedStrategy<Words> {
    // These would read or damage the count that only Redis stores in a HyperLogLog.
    let has_counts = [HYPERLOGLOGS, several_keys::HYPERLOGLOGS].contains(&source.family);
    let uses_count = |line: &str| {
        has_counts && ["RANGE", "SUBSTR", "BIT", "APPEND"].iter().any(|word| line.contains(word))
    };
    let one_of = |templates: &[Weighted]| {
        let wanted = templates
            .iter()
            .filter(|(_, line)| source.peer.knows(line) && is_wanted(line) && !uses_count(line));
        Union::new_weighted(wanted.map(|(weight, line)| (*weight, words(line))).collect())
    };
    let mut choices = vec![(12, one_of(source.family)), (1, one_of(ANY_TYPE)), (1, one_of(STRINGS))];
    choices.extend((source.keyspace == Keyspace::Serial).then(|| (1, one_of(several_keys::ANY_TYPE))));
    Union::new_weighted(choices).boxed()
}

/// A command on data with something wrong: an argument less or more, or another one.
fn mutated(source: Source<'_>) -> impl Strategy<Value = Words> + use<> {
    // The result would depend on Redis' limits, rounding or version, on chance, on a second key, on unequal scores, or on
    // fields that expire.
    const EXCLUDED: [&str; 19] = [
        "BIT", "FLOAT", "DELEX", " IF", "ZRANK", "LSET", "SCAN", "RAND", "SPOP", "SUNION", "SORT", "MPOP",
        " a a", "ZADD C 0", "ZADD K 0", "PFCOUNT", "PFMERGE", "STORE a", "HSETEX",
    ];
    // These could get a long timeout, or another database.
    let is_unsafe =
        |line: &str| line.contains("BLOCK") || line.contains("DB") || line.split(' ').any(|word| word == "U");
    let other = prop_oneof![
        select(OPTIONS).prop_map(|option| option.as_bytes().to_vec()),
        number(),
        select(&KEYS[..]).prop_map(<[u8]>::to_vec),
    ];
    let valid = data(source, |line| !is_unsafe(line) && !EXCLUDED.iter().any(|word| line.contains(word)));
    (valid, any::<Index>(), 0..3_u8, other).prop_map(|(mut words, at, how, other)| {
        match how {
            0 => drop(words.pop()),
            1 => words.push(other),
            _ => {
                let at = 1 + at.index(words.len() - 1);
                words[at] = other;
            }
        }
        words
    })
}

/// Replaces each key in `words` by `key`, unless `keyspace` allows several.
fn with_key(keyspace: Keyspace, key: &[u8], words: Words) -> Words {
    let is_replaced = |word: &[u8]| keyspace == Keyspace::Ordinary && KEYS.contains(&word);
    words.into_iter().map(|word| if is_replaced(&word) { key.to_vec() } else { word }).collect()
}

/// `EVAL` of a fixed script, or of one that runs one of `commands`. In a serial keyspace, those use keys that are not declared.
fn script(Source { peer, keyspace, .. }: Source<'_>, commands: BoxedStrategy<Words>) -> BoxedStrategy<Words> {
    let call = prop_oneof![(select(&FORWARDERS[..]), commands), (select(SCRIPTS), words("M I"))];
    let eval = move |(name, key, (source, arguments)): (_, Vec<u8>, (&str, Words))| {
        [vec![name, source.into(), "1".into(), key.clone()], with_key(keyspace, &key, arguments)].concat()
    };
    let on_one_key = (word("EVAL/EVAL/EVAL/EVAL_RO"), word("C"), call).prop_map(eval).boxed();
    if keyspace == Keyspace::Ordinary {
        return on_one_key;
    }
    let allowed = several_keys::SCRIPTS.iter().copied().filter(|source| peer.allows_in_script(source));
    let on_two_keys = (select(allowed.collect::<Vec<_>>()), words("2 D D M I"))
        .prop_map(|(source, rest)| [vec!["EVAL".into(), source.into()], rest].concat());
    prop_oneof![4 => on_one_key, 1 => on_two_keys].boxed()
}

/// `MULTI`, some of `commands`, and `EXEC` or `DISCARD`. Sometimes `WATCH` and some of `watched` come first.
fn transaction(
    source: Source<'_>,
    commands: BoxedStrategy<Words>,
    watched: BoxedStrategy<Words>,
) -> impl Strategy<Value = Step> + use<> {
    let keyspace = source.keyspace;
    let commands = prop_oneof![
        2 => script(source, commands.clone()),
        15 => commands,
        1 => select(vec!["PING", "ECHO V", "SELECT 0", "NOSUCH", "INCR", "UNWATCH"]).prop_flat_map(words),
    ];
    let watch = words(if keyspace == Keyspace::Serial { "WATCH D K" } else { "WATCH K" });
    let watch = (watch, vec(watched, 0..3)).prop_map(|(watch, then)| [vec![watch], then].concat());
    let parts =
        (word("C"), proptest::option::of(watch), vec(commands, 0..6), words("EXEC/EXEC/EXEC/DISCARD"));
    parts.prop_map(move |(key, watch, queued, end)| {
        let all = watch.into_iter().flatten().chain([vec!["MULTI".into()]]).chain(queued).chain([end]);
        Step::of(all.map(|words| with_key(keyspace, &key, words)))
    })
}

fn step(source: Source<'_>) -> impl Strategy<Value = Step> + use<> {
    let one = |commands: BoxedStrategy<Words>| commands.prop_map(|words| Step::of([words]));
    let fixed = select(fixed()).prop_map(|command| command.0).boxed();
    // Commands without a reply are still executed.
    let plain = || select(vec!["SET K V", "GET K", "DEL K", "NOSUCH K"]).prop_flat_map(words);
    let silent = (select(vec!["OFF", "SKIP"]), plain(), plain()).prop_map(|(mode, first, second)| {
        let begin = Command::of(&["CLIENT", "REPLY", mode]);
        let end = if mode == "OFF" { Command::of(&["CLIENT", "REPLY", "ON"]) } else { Command(second) };
        Step { commands: vec![begin, Command(first), end], replies: 1 }
    });
    let series = Union::new(SERIES.iter().map(|series| series.split("; ").map(words).collect::<Vec<_>>()));
    let in_program = data(source, |line| !line.starts_with("MEMORY") && source.peer.allows_in_script(line));
    // These can write without changing the key, or change only its consumer groups. Redis does not abort a transaction for
    // that, and Quorate does. With `PFCOUNT`, it is the other way round.
    let rewrites = [
        "SETBIT", "BITFIELD", "UNLINK", "XAT", "ABSTTL", "GROUP", "XACK", "CLAIM", "XSETID", "XDELEX",
        "PFCOUNT",
    ];
    let watched = data(source, |line| !rewrites.iter().any(|word| line.contains(word)));
    prop_oneof![
        20 => one(data(source, |_| true)),
        4 => one(mutated(source).boxed()),
        5 => one(fixed),
        1 => silent,
        1 => series.prop_map(Step::of),
        4 => one(script(source, in_program.clone())),
        3 => transaction(source, in_program, watched),
    ]
}

/// Generates a sequence of commands to send to both servers.
pub fn sequence(peer: &Peer, keyspace: Keyspace) -> impl Strategy<Value = Sequence> + use<> {
    let patterns = vec!["*", "key:*", "KEY:?", "[a-b]", "[^a]*", "k*\\\n", "?", "key:[2-9]", "nope", ""];
    let scan = (
        select(patterns),
        select(vec!["1", "3", "10", "1000"]),
        select(vec!["", "string", "hash", "set", "ZSET", "list"]),
    );
    let scan = scan.prop_map(|(pattern, count, kind)| {
        let mut options = vec!["COUNT", count, "MATCH", pattern];
        options.extend(if kind.is_empty() { vec![] } else { vec!["TYPE", kind] });
        options.into_iter().map(str::to_owned).collect()
    });
    let mut families = FAMILIES.map(|family| (1, family)).to_vec();
    if keyspace == Keyspace::Serial {
        families.extend(several_keys::FAMILIES.map(|family| (3, family)));
    }
    let steps_of = |(weight, family)| (weight, vec(step(Source { peer, keyspace, family }), 1..40));
    let steps = Union::new_weighted(families.into_iter().map(steps_of).collect());
    (words("HELLO 2/3"), steps, any::<bool>(), proptest::option::weighted(0.1, scan), any::<bool>()).prop_map(
        |(hello, mut steps, pipelined, scan, quits)| {
            steps.insert(0, Step::of([hello]));
            // Redis 8 omits the reply to a failed authentication while earlier replies are unsent.
            let authenticates =
                steps.iter().any(|step| step.commands[0].0.iter().any(|word| word == b"AUTH"));
            Sequence { steps, pipelined: pipelined && !authenticates, scan, quits }
        },
    )
}
