//! `SORT`, without the options that read or write other keys.

use quorate_types::collection::{Element, Kind, type_name};
use quorate_wire::Reply;

use super::ranges::{lenient_float, page};
use super::{End, Outcome, check_reply_size, member};
use crate::args::{Args, SYNTAX_ERROR, unsupported};
use crate::spec::Spec;
use crate::state::KeyState;
use crate::statement::{Context, Parse, Parsed, Part, Statement};

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "sort" -2 Write READ_WRITE ONE Generic "1.0.0" parse;
        "SORT key [BY nosort] [LIMIT offset count] [GET #] [ASC | DESC] [ALPHA]"
        "Returns the elements of a list, set or sorted set, ordered as numbers or, with ALPHA, by their bytes.";
    "sort_ro" -2 Read READ ONE Generic "7.0.0" parse;
        "SORT_RO key [BY nosort] [LIMIT offset count] [GET #] [ASC | DESC] [ALPHA]"
        "SORT, for users and scripts that may only read.";
};

struct Sort {
    keeps_order: bool,
    is_numeric: bool,
    from: End,
    offset: i64,
    count: i64,
    /// How often `GET #` asks for each element.
    gets: usize,
}

fn parse(args: &Args<'_>, _: Context) -> Parsed {
    let mut sort =
        Sort { keeps_order: false, is_numeric: true, from: End::Front, offset: 0, count: -1, gets: 0 };
    let mut at = 2;
    while at < args.len() {
        let (word, length) =
            [("ASC", 1), ("DESC", 1), ("ALPHA", 1), ("LIMIT", 3), ("BY", 2), ("GET", 2), ("STORE", 2)]
                .into_iter()
                .find(|(word, length)| args.is(at, word) && at + length <= args.len())
                .ok_or(SYNTAX_ERROR)?;
        match word {
            "ASC" => sort.from = End::Front,
            "DESC" => sort.from = End::Back,
            "ALPHA" => sort.is_numeric = false,
            "LIMIT" => (sort.offset, sort.count) = (args.number(at + 1)?.max(0), args.number(at + 2)?),
            "BY" if !args.at(at + 1).contains(&b'*') => sort.keeps_order = true,
            "GET" if args.is(at + 1, "#") => sort.gets += 1,
            _ => {
                let why =
                    "it uses other keys, and each key has its own replicas. Read or write them in the client";
                return Err(unsupported(&format!("SORT with {word}"), why));
            }
        }
        at += length;
    }
    Ok(Statement::read(Part::Value, move |key| sort.run(key)))
}

impl Sort {
    fn run(&self, key: &KeyState) -> Outcome {
        // A string or a hash fails as a list.
        let kind = Kind::from_name(type_name(key.bytes())).filter(|kind| *kind != Kind::Hash);
        let mut elements: Vec<_> = key.collection(kind.unwrap_or(Kind::List))?.iter().collect();
        if !self.keeps_order {
            for element in &mut elements {
                let score = if self.is_numeric { lenient_float(element.member) } else { Some(0.0) };
                element.score = score.ok_or("ERR One or more scores can't be converted into double")?;
            }
            elements.sort_unstable_by(Element::order);
        }
        if self.from == End::Back {
            elements.reverse();
        }
        let selected = elements[page(self.offset, self.count, elements.len())].iter();
        let repeated = selected.flat_map(|element| std::iter::repeat_n(*element, self.gets.max(1)));
        check_reply_size(repeated.clone().map(|element| element.member.len()))?;
        Ok(Reply::Array(repeated.map(member).collect()))
    }
}
