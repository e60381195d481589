//! The table of all features against each other. Many bugs need two features at once, and a check that is turned off for one of
//! them hides these bugs.
//!
//! So each pair must be judged in a large sweep, unless [`EXCEPTIONS`] has the sentence of the manual that refuses it or states its
//! limit. A pair counts only where a check of one of its features has judged a key that had the other.

use std::sync::LazyLock;

use Feature::{
    Eviction, Expiry, Messages, Programs, Ranges, Restores, Rounds, Serial, Sessions, Siblings, Sloppy,
    Watches,
};

macro_rules! features {
    ($($name:ident),*) => {
        /// What can happen to a key.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Feature { $($name),* }
        const FEATURES: [Feature; 18] = [$(Feature::$name),*];
    };
}

features! {
    Rounds, Programs, Expiry, Truncation, Purges, Siblings, Sessions, Sloppy, Datacenters, Moves, Restores, Watches, Messages, Eviction, Serial,
    Bursts, FullDisks, Ranges
}

/// Pairs that no run judges: a feature, those that it is paired with, and a page of the manual with its words about them.
const EXCEPTIONS: &[(Feature, &[Feature], &str, &str)] = &[
    (
        Siblings,
        &[Rounds],
        "concurrency",
        "Compare-and-set, counters, `EXPIRE` and `LINEARIZABLE` are refused.",
    ),
    (Siblings, &[Programs], "redis/types", "Writes are refused in a keyspace with siblings"),
    (Expiry, &[Rounds, Programs], "consistency", "Expiry is not part of the guarantee"),
    (Sessions, &[Rounds, Programs], "concurrency", "so they can miss the session's own write at `ONE`"),
    (
        Messages,
        &[Expiry, Siblings, Sessions, Restores, Eviction, Ranges],
        "redis/pubsub",
        "is delivered at most once and is not stored",
    ),
    (Messages, &[Watches], "watch", "Redis clients have no watches."),
    (
        Eviction,
        &[Siblings, Sloppy, Watches],
        "cache",
        "A cache can't have siblings, be sloppy or be watched.",
    ),
    (Eviction, &[Sessions], "cache", "can find a key missing that it has written"),
    (Serial, &[Siblings, Sloppy, Eviction], "queues", "It can't be a cache, be sloppy or have siblings."),
    (Serial, &[Sessions], "queues", "Writes that bring their own version, id or context are refused"),
];

/// All other pairs, each with the name of its counter.
static JUDGED: LazyLock<Vec<([Feature; 2], String)>> = LazyLock::new(|| {
    let is_excepted = |a, b| EXCEPTIONS.iter().any(|(one, others, ..)| *one == a && others.contains(&b));
    let pairs = FEATURES.into_iter().flat_map(|a| FEATURES.map(|b| [a, b]));
    let judged = pairs.filter(|&[a, b]| a < b && !is_excepted(a, b) && !is_excepted(b, a));
    let name = |[a, b]: [Feature; 2]| format!("{a:?} with {b:?} judged").replace("FullDisks", "full disks");
    judged.map(|pair| (pair, name(pair).to_lowercase())).collect()
});

/// The pairs that a sweep must judge, each with the name of its counter.
pub(crate) fn all() -> impl Iterator<Item = ([Feature; 2], &'static str)> {
    JUDGED.iter().map(|(pair, name)| (*pair, name.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_the_words_for_each_pair_that_is_not_judged() {
        for (_, _, page, words) in EXCEPTIONS {
            let path = format!("{}/../../docs/{page}.md", env!("CARGO_MANIFEST_DIR"));
            let text = std::fs::read_to_string(path).unwrap().replace('\n', " ");
            assert!(text.contains(words), "docs/{page}.md does not say: {words}");
        }
        let excepted: usize = EXCEPTIONS.iter().map(|(_, others, ..)| others.len()).sum();
        assert_eq!((all().count(), excepted), (132, 21));
    }
}
