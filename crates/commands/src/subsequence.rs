//! `LCS`: the longest common subsequence of two strings, by dynamic programming.

use quorate_wire::{Reply, Writes};

use crate::args::{Args, SYNTAX_ERROR};
use crate::budget::Budget;
use crate::collections::{Outcome, serial};
use crate::database::Database;
use crate::error::Error;
use crate::spec::Spec;
use crate::statement::Parse;

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "lcs" -3 Read READ TWO String "7.0.0" |args, _| serial(args, Writes::Never, compare);
        "LCS key key [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]"
        "Returns the longest common subsequence of two values, whose lengths may have a product of 16 million.";
};

fn compare(args: &Args<'_>, database: &mut Database) -> Outcome {
    let keys = database.keys(args.upto(3).skip(1).iter())?;
    let (Ok(first), Ok(second)) = (keys[0].string(), keys[1].string()) else {
        return Err("The specified keys must contain string values".into());
    };
    let (mut flags, mut len_min, mut rest) = ([false; 3], 0, 3..args.len());
    while let Some(at) = rest.next() {
        match ["LEN", "IDX", "WITHMATCHLEN"].iter().position(|word| args.is(at, word)) {
            Some(flag) => flags[flag] = true,
            None if args.is(at, "MINMATCHLEN") => len_min = args.number(rest.next().ok_or(SYNTAX_ERROR)?)?,
            None => return Err(SYNTAX_ERROR.into()),
        }
    }
    let [wants_len, wants_positions, wants_match_lens] = flags;
    if wants_len && wants_positions {
        return Err("If you want both the length and indexes, please just use IDX.".into());
    }
    let common = common_positions(first, second, Budget::of_memory(keys[0]))?;
    if wants_len {
        return Ok(Reply::count(common.len()));
    }
    if !wants_positions {
        return Ok(Reply::Bulk(common.iter().rev().map(|[at, _]| first[*at]).collect()));
    }
    let describe = |run: &[[usize; 2]]| {
        let range = |last: usize| Reply::Array([last + 1 - run.len(), last].map(Reply::count).into());
        let len = wants_match_lens.then(|| Reply::count(run.len()));
        Reply::Array(run[0].map(range).into_iter().chain(len).collect())
    };
    let runs = common.chunk_by(|later, earlier| *later == earlier.map(|at| at + 1));
    let matches = runs.filter(|run| run.len() >= len_min.max(0) as usize).map(describe).collect();
    Ok(Reply::Map(vec![
        (Reply::Bulk("matches".into()), Reply::Array(matches)),
        (Reply::Bulk("len".into()), Reply::count(common.len())),
    ]))
}

/// The positions in both strings of each byte of a longest common subsequence, from its last byte to its first.
fn common_positions(first: &[u8], second: &[u8], mut budget: Budget) -> Result<Vec<[usize; 2]>, Error> {
    let width = second.len() + 1;
    let cells = width.saturating_mul(first.len() + 1);
    budget.spend(cells.saturating_mul(size_of::<u32>()))?;
    // Row i and column j have the length for the first i bytes of `first` and the first j of `second`.
    let mut lengths = vec![0_u32; cells];
    for (i, byte) in (1..).zip(first) {
        for (at, other) in (i * width + 1..).zip(second) {
            lengths[at] = if byte == other {
                lengths[at - width - 1] + 1
            } else {
                lengths[at - width].max(lengths[at - 1])
            };
        }
    }
    let (mut common, mut i, mut j) = (Vec::new(), first.len(), second.len());
    while i > 0 && j > 0 {
        if first[i - 1] == second[j - 1] {
            (i, j) = (i - 1, j - 1);
            common.push([i, j]);
        } else if lengths[(i - 1) * width + j] > lengths[i * width + j - 1] {
            i -= 1;
        } else {
            j -= 1;
        }
    }
    Ok(common)
}
