//! Plain reads give the replies of validated ones, and survive invalid collections.

use std::collections::BTreeSet;

use quorate_types::collection::{Element, Kind, TYPE_BYTES, check, encode};

use super::*;
use crate::{COMMANDS, Context, Group, OwnedArgs, Statement, call, find};

const ID: KeyId = (KeyspaceId(1), 7);
/// Arguments that are tried with each command. `M` is a member, `N` a number and `I` an index.
const ARGUMENTS: &str = "k;k k;1 k;2 k k;1 k WITHSCORES;2 k k WITHSCORES;k M;k M M;k M M M;k I;k I I;k N N;k 0 -1;k I I WITHSCORES;\
    k N N LIMIT 2 5;k N N BYSCORE REV;k - +;k + -;k - + LIMIT 3;k M WITHSCORE;k M RANK -1 COUNT 0;k I WITHVALUES;k I WITHSCORES;\
    k 0 MATCH *1;k ALPHA LIMIT N 5;k BY nosort DESC LIMIT N 5;k M 9000 km ASC WITHDIST;k 0 0 30000 km WITHCOORD WITHHASH;\
    k FROMMEMBER M BYBOX 900 900 km COUNT 3;ENCODING k";

/// Each command that is a plain read with one of [`ARGUMENTS`], for random members and numbers up to about `len`.
fn reads(random: &KeyState, len: u64) -> impl Iterator<Item = (OwnedArgs, Read)> {
    let word = move |word: &str| match word {
        "M" | "N" => (random.random() % (len + 2)).to_string(),
        "I" => ((random.random() % (2 * len + 2)).cast_signed() - len.cast_signed()).to_string(),
        other => other.to_owned(),
    };
    let all =
        COMMANDS.iter().flat_map(|command| ARGUMENTS.split(';').map(move |arguments| (command, arguments)));
    all.filter(|(command, arguments)| command.takes(1 + arguments.split(' ').count())).filter_map(
        move |(command, arguments)| {
            let words: OwnedArgs = [command.name].into_iter().chain(arguments.split(' ')).map(word).collect();
            parse(&words).map(|read| (words, read))
        },
    )
}

fn parse(words: &OwnedArgs) -> Option<Read> {
    let context = Context { wall_ms: 0, value_bytes_max: 1 << 20 };
    let Ok(Statement::Read(read)) = (find(words.args().at(0))?.verb)(&words.args(), context) else {
        return None;
    };
    Some(read)
}

fn collection(kind: Kind, numbers: std::ops::Range<u64>) -> Bytes {
    let names: Vec<_> = numbers.map(|number| (number.to_string(), number as f64)).collect();
    let elements = names.iter().map(|(name, score)| match kind {
        Kind::Hash => Element::field(name.as_bytes(), name.as_bytes()),
        Kind::SortedSet => Element::scored(name.as_bytes(), *score),
        Kind::Set | Kind::List => Element::new(name.as_bytes()),
    });
    encode(kind, elements).unwrap()
}

fn key(value: &Bytes) -> KeyState {
    KeyState { value: Some(value.clone()), ..KeyState::default() }
}

fn cache_of(bytes_max: usize) -> ReadCache {
    let mut cache = ReadCache::default();
    cache.sweep(bytes_max);
    cache
}

#[test]
fn reads_through_chunks_give_the_replies_of_scans_also_after_a_write_of_the_same_size() {
    let (random, mut cache) = (KeyState::default(), cache_of(1 << 20));
    for value in Kind::ALL.into_iter().flat_map(|kind| [100..400, 150..450].map(|it| collection(kind, it))) {
        for (words, read) in reads(&random, 450) {
            let reply = cache.reply(&read, ID, key(&value)).unwrap_or_else(Reply::from);
            assert_eq!(reply, call(&words.args(), &mut key(&value)), "{words:?}");
        }
        assert!(cache.entries[&ID].flat.as_ref().unwrap().is_split());
    }
}

#[test]
fn values_are_kept_only_within_the_limit_and_while_they_are_read() {
    let (mut cache, read) = (cache_of(22_000), parse(&["SCARD", "k"].into_iter().collect()).unwrap());
    let values = [(); 3].map(|()| collection(Kind::Set, 0..300));
    let kept = || values.each_ref().map(|value| !value.is_unique());
    let read = |cache: &mut ReadCache, at: usize| {
        assert_eq!(
            cache.reply(&read, (KeyspaceId(at as u32), 7), key(&values[at])).ok(),
            Some(Reply::Integer(300))
        );
    };
    for _ in 0..=READS_WITHOUT_VALUE {
        assert_eq!(kept(), [false; 3]);
        (0..3).for_each(|at| read(&mut cache, at));
    }
    assert_eq!(kept(), [true, true, false]);
    for _ in 0..IDLE_SWEEPS_MAX {
        cache.sweep(22_000);
        for at in [1, 2].repeat(1 + usize::from(READS_WITHOUT_VALUE)) {
            read(&mut cache, at);
        }
    }
    assert_eq!(kept(), [false, true, true]);
    cache.sweep(0);
    assert_eq!(kept(), [false; 3]);
}

/// `valid` after a few random changes behind its mark.
fn damaged(valid: &[u8], random: &KeyState) -> Bytes {
    let (mut bytes, below) = (valid.to_vec(), |end: usize| random.random() as usize % end);
    while check(&bytes).is_ok() || below(2) == 0 {
        let at = TYPE_BYTES + 1 + below(bytes.len() - TYPE_BYTES - 1);
        let part = at..bytes.len().min(at + 1 + below(24));
        match below(7) {
            0 => bytes[TYPE_BYTES - 1] = 1 + below(4) as u8,
            1 => bytes[TYPE_BYTES + 1] ^= 1 << below(7),
            2 => bytes.truncate(at + 1),
            3 => bytes.extend_from_within(part),
            4 => bytes[part].fill([0, 0xff][below(2)]),
            5 => bytes[at] = b'0' + below(10) as u8,
            // This turns scores into NaN and infinity, and digits into repeated members.
            _ => bytes[at..].iter_mut().for_each(|byte| match *byte {
                0x40 => *byte = [0x7f, 0xff][below(2)],
                0x50..0x80 => *byte |= 0xf0,
                b'1' => *byte = b'2',
                _ => {}
            }),
        }
    }
    bytes.into()
}

/// `READ_FUZZ_ROUNDS` makes it longer.
#[test]
fn no_read_of_an_invalid_collection_panics_or_hangs() {
    #[expect(clippy::disallowed_methods, reason = "only the number of rounds")]
    let rounds = std::env::var("READ_FUZZ_ROUNDS").map_or(4, |rounds| rounds.parse().unwrap());
    let (random, mut cache, mut answered) = (KeyState::default(), cache_of(1 << 20), BTreeSet::new());
    for len in [3, 12, 40, 300].repeat(rounds) {
        let reads: Vec<_> = reads(&random, len).collect();
        for kind in Kind::ALL.repeat(2) {
            let value = damaged(&collection(kind, 0..len), &random);
            for (words, read) in &reads {
                if cache.reply(read, ID, KeyState { seed: random.random(), ..key(&value) }).is_ok() {
                    answered.insert(words.args().at(0).to_vec());
                }
            }
        }
    }
    let groups = [Group::Hash, Group::Set, Group::SortedSet, Group::List, Group::Geo];
    let all =
        COMMANDS.iter().filter(|command| command.access == Access::Read && groups.contains(&command.group));
    let missed: Vec<_> =
        all.map(|command| command.name).filter(|name| !answered.contains(name.as_bytes())).collect();
    assert_eq!(
        missed,
        ["sintercard", "zdiff", "zinter", "zintercard", "zunion"],
        "only the commands of serial keyspaces, which validate, may be left out"
    );
}
