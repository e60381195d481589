//! The features of a random plan. A seed draws each by itself, and leaves out those that can't be combined.
//!
//! Source: Groce et al., Swarm Testing (ISSTA 2012): leaving features out finds what their mixture hides.

use std::fmt;
use std::str::FromStr;

use Feature::{
    Absence, Atomic, Backlog, Burst, Cache, Calm, Changes, Conversion, Corruption, Crashes, Datacenters,
    Erasure, Faults, FullDisks, FullMemory, Lasting, LazySync, Linearizable, LostDisks, Notifications, Older,
    Ordinary, Redis, Repair, Restore, Returns, Reuse, RollingRestart, Serial, Sessions, Splits, Truncations,
};

use super::Shape;
use crate::random::{Stream, pick};

/// Declares the features, each with its name, its chance in percent, and whether it makes a run much longer.
macro_rules! features {
    ($($(#[$doc:meta])* $feature:ident $name:literal $percent:literal $is_costly:literal,)*) => {
        /// A feature of a random plan. If two exclude each other, the earlier one stays.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Feature { $($(#[$doc])* $feature),* }

        const FEATURES: &[(Feature, &str, u64, bool)] = &[$((Feature::$feature, $name, $percent, $is_costly)),*];
    };
}

features! {
    /// Nothing fails or changes. Only then do some rules promise anything.
    Calm "calm" 12 false,
    /// Records are applied before they are synced, unless their shard asks for a sync.
    LazySync "lazy-sync" 10 true,
    /// One member is away for so long that the others purge without it.
    Absence "absence" 12 true,
    /// One node or link fails for the whole run, and every keyspace must go on answering.
    Lasting "lasting" 15 false,
    /// The only faults are restarts of one node at a time.
    RollingRestart "rolling-restart" 6 false,
    /// A job queue with a small journal, and workers that fall behind.
    Backlog "backlog" 15 true,
    /// A keyspace becomes serial under load.
    Conversion "conversion" 15 true,
    /// A limited capacity, and more requests than it allows.
    Burst "burst" 15 true,
    Datacenters "datacenters" 22 true,
    Serial "serial" 25 true,
    Notifications "notifications" 40 false,
    /// Keyspaces that are neither serial nor caches, with puts, deletes and gets.
    Ordinary "ordinary" 100 false,
    Cache "cache" 33 true,
    Watchers "watchers" 33 true,
    /// Pipelines and messages of Redis connections.
    Redis "redis" 33 true,
    /// A keyspace is dropped and created again as another kind, and the configurations of the nodes differ.
    Reuse "reuse" 25 true,
    /// Ordered keyspaces, with clients that read ranges.
    Ordered "ordered" 33 true,
    /// Some nodes speak an older protocol, and may be upgraded when they restart.
    Older "older" 30 false,
    Erasure "erasure" 33 true,
    /// Ten times as many puts, deletes and gets.
    Busy "busy" 75 true,
    /// Faults at random times, and small limits. Many rules are judged only without them.
    Faults "faults" 92 false,
    /// Among these, faults after which a node may lose what it has not synced, or refuse writes.
    Crashes "crashes" 75 false,
    /// Among those, disks that are emptied or go back to an older state.
    LostDisks "lost-disks" 25 false,
    /// Among those, disks that return or store wrong data.
    Corruption "corruption" 25 false,
    /// Anti-entropy within the run. It hides bugs of hints and read repair, so it is drawn seldom. Many features need it.
    Repair "repair" 25 false,
    Linearizable "linearizable" 33 false,
    /// Conditional writes, counters and programs.
    Atomic "atomic" 30 false,
    Truncations "truncations" 25 false,
    /// Sessions, and a keyspace with siblings.
    Sessions "sessions" 25 false,
    /// Operators change members and keyspaces.
    Changes "changes" 30 false,
    /// Little memory, many checkpoints and slow reads.
    ColdValues "cold-values" 33 false,
    /// All keys fall into a few partitions.
    FewPartitions "few-partitions" 20 false,
    /// The run ends with a backup and a restore of all nodes.
    Restore "restore" 15 false,
    /// Replicas watch their disk space, and the run ends with full disks.
    FullDisks "full-disks" 15 false,
    /// The run ends with full memory.
    FullMemory "full-memory" 12 false,
    /// The run ends with nodes that come back in an older state.
    Returns "returns" 50 false,
    /// A serial keyspace is flushed regularly, so that the snapshots before a flush are checked.
    Undelete "undelete" 60 false,
    /// Several members are cut off together for longer than `replace_after`.
    Splits "splits" 20 true,
    /// The lasting fault is that one node or all are slow.
    Slow "slow" 40 false,
    /// The serial keyspace has a quota, and evicts the keys that have an expiry.
    Eviction "eviction" 50 true,
    /// The other keyspaces have a default time to live that outlasts the run. It is rare, because the checker allows more of a key
    /// that expires.
    DefaultTtl "default-ttl" 18 true,
    /// Transactions on several keys of an ordinary keyspace.
    Transactions "transactions" 30 true,
    /// Their coordinators stall or die in the middle of them.
    LateCoordinators "late-coordinators" 40 false,
}

/// Features that are of no use without others.
const NEEDS: &[(&[Feature], Feature)] = &[
    (&[LazySync, Backlog, Notifications, Feature::Eviction], Serial),
    (&[Absence, Conversion, Cache, Redis, Feature::Busy, Linearizable, Atomic], Ordinary),
    (&[Truncations, Sessions, Feature::FewPartitions, FullMemory, Reuse, Feature::DefaultTtl], Ordinary),
    (&[Feature::Transactions], Ordinary),
    (&[Feature::LateCoordinators], Feature::Transactions),
    (&[Crashes], Faults),
    (&[Feature::Slow], Lasting),
    (&[LostDisks, Corruption], Crashes),
];

/// These need anti-entropy, because they can leave differences for which no node has a hint.
const WITH_REPAIR: &[Feature] =
    &[Absence, Conversion, Serial, Cache, Erasure, Atomic, Truncations, Feature::Transactions];

/// The combinations that plans leave out, each with its reason.
const CONFLICTS: &[(Feature, &[Feature], &str)] = &[
    (Calm, &[Faults, Lasting, RollingRestart, Absence], "nothing may fail"),
    (Calm, &[Changes, Conversion, Reuse], "the topology must stay the same"),
    (Older, &[Feature::Eviction], "a sender of the previous release does not wait for room"),
    // docs/configs/all-settings.toml: "With the last two, a power loss can lose acknowledged writes."
    (LazySync, &[Ordinary], "an ordinary keyspace survives a power cut only if every write is synced"),
    (Lasting, &[Faults, RollingRestart, Absence, Changes], "all other nodes must be healthy members"),
    (
        Lasting,
        &[Datacenters, Burst],
        "its clients expect a majority of three nearby replicas with time to spare",
    ),
    (Backlog, &[Feature::Slow], "a large run takes many commits, and the clients wait for all of them"),
    (RollingRestart, &[Faults, Absence], "only one node may fail at a time"),
    (Splits, &[Calm, Lasting, RollingRestart, Absence], "its clients expect at most one node to be missing"),
    (Feature::LateCoordinators, &[Calm, Lasting, RollingRestart, Absence], "no other node may fail"),
    (Absence, &[Burst], "purges within seconds need shorter deadlines than a burst has"),
    (Burst, &[Feature::Eviction], "it writes more keys without an expiry than the quota allows"),
    (Conversion, &[Serial], "the invariants follow the journal of only one keyspace"),
    (Reuse, &[Datacenters], "its keyspace names no data centres"),
    (Reuse, &[Lasting], "a lasting fault is judged only while the topology stays the same"),
    (
        Restore,
        &[FullDisks, FullMemory, Lasting],
        "a restore leaves nodes of two lineages, which can't be filled",
    ),
    (Datacenters, &[FullDisks, FullMemory], "the keyspace that fills the nodes names no data centres"),
    (Returns, &[Restore, FullDisks, FullMemory], "each of them ends the run"),
    (FullDisks, &[FullMemory], "both fill the nodes with the same keyspace"),
];

/// A set of features.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Features(u64);

impl Features {
    /// In half of the plans that are not calm, costly features are rarer. Those run faster, and fewer of their rules are excused.
    pub fn draw(draw: &mut Stream, shape: Shape, mut forced: Forced) -> Features {
        if shape.nodes.is_some() {
            forced.without = forced.without.with(Datacenters);
        }
        let (mut features, rarer_by) = (forced.with, pick(draw, &[1, 2]));
        for &(feature, _, percent, is_costly) in FEATURES {
            let is_drawn =
                draw.below(if is_costly && !features.has(Calm) { 100 * rarer_by } else { 100 }) < percent;
            // An earlier feature that is missing was not drawn, so a later one does not bring it back.
            let is_late = needs_of(feature).any(|need| need < feature && !features.has(need));
            let more = features.with_needs(feature);
            if is_drawn && !is_late && !more.has_any(forced.without) && more.conflict().is_none() {
                features = more;
            }
        }
        features
    }

    pub fn has(self, feature: Feature) -> bool {
        self.0 >> feature as u8 & 1 == 1
    }

    pub fn has_one_of(self, features: &[Feature]) -> bool {
        features.iter().any(|feature| self.has(*feature))
    }

    fn has_any(self, others: Features) -> bool {
        self.0 & others.0 != 0
    }

    fn with(self, feature: Feature) -> Features {
        Features(self.0 | 1 << feature as u8)
    }

    fn with_needs(self, feature: Feature) -> Features {
        let repair = WITH_REPAIR.contains(&feature).then_some(Repair);
        needs_of(feature).chain(repair).fold(self.with(feature), Features::with_needs)
    }

    /// The first two that can't be combined, with the reason.
    fn conflict(self) -> Option<(Feature, Feature, &'static str)> {
        let mut present = CONFLICTS.iter().filter(|(one, ..)| self.has(*one));
        present
            .find_map(|&(one, others, why)| Some((one, *others.iter().find(|other| self.has(**other))?, why)))
    }

    fn names(self) -> impl Iterator<Item = &'static str> {
        FEATURES.iter().filter(move |(feature, ..)| self.has(*feature)).map(|(_, name, ..)| *name)
    }
}

fn needs_of(feature: Feature) -> impl Iterator<Item = Feature> {
    NEEDS.iter().filter(move |(those, _)| those.contains(&feature)).map(|(_, need)| *need)
}

/// The features that a random plan must have, and those that it must not have. The seed draws the others.
///
/// As text, it is a list of names such as `serial,burst,no-faults`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Forced {
    with: Features,
    without: Features,
}

impl Forced {
    /// Also leaves out the features that make a run much longer, unless they are forced.
    #[must_use]
    pub fn without_costly(mut self) -> Forced {
        for &(feature, .., is_costly) in FEATURES {
            if is_costly && !self.with.has(feature) {
                self.without = self.without.with(feature);
            }
        }
        self
    }

    /// Whether a plan with it can have a given number of nodes.
    pub fn allows_nodes(self) -> bool {
        !self.with.has(Datacenters)
    }
}

impl FromStr for Forced {
    type Err = String;

    fn from_str(text: &str) -> Result<Forced, String> {
        let mut forced = Forced::default();
        for word in text.split(',').map(str::trim).filter(|word| !word.is_empty()) {
            let word = word.to_lowercase().replace('_', "-");
            let name = word.strip_prefix("no-").unwrap_or(&word);
            let Some(&(feature, ..)) = FEATURES.iter().find(|(_, known, ..)| *known == name) else {
                let all: Vec<_> = Features(u64::MAX).names().collect();
                return Err(format!("there is no feature {name:?}; the features are {}", all.join(", ")));
            };
            if name == word {
                forced.with = forced.with.with_needs(feature);
            } else {
                forced.without = forced.without.with(feature);
            }
        }
        if let Some((one, other, why)) = forced.with.conflict() {
            let [one, other] = [one, other].map(|feature| FEATURES[feature as usize].1);
            return Err(format!("no plan has both {one} and {other}: {why}"));
        }
        match Features(forced.with.0 & forced.without.0).names().next() {
            Some(name) => {
                Err(format!("no-{name} leaves out a feature that is forced, or that a forced one needs"))
            }
            None => Ok(forced),
        }
    }
}

impl fmt::Display for Forced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let without = self.without.names().map(|name| format!("no-{name}"));
        f.write_str(&self.with.names().map(str::to_owned).chain(without).collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drawn(forced: &str) -> impl Iterator<Item = Features> {
        let forced: Forced = forced.parse().unwrap();
        (0..20_000).map(move |seed| Features::draw(&mut Stream::new(seed), Shape::default(), forced))
    }

    #[test]
    fn any_two_features_meet_unless_the_table_gives_a_reason() {
        let all: Vec<Features> = drawn("").collect();
        for &(one, ..) in FEATURES {
            for &(other, ..) in FEATURES {
                let both = Features::default().with_needs(one).with_needs(other);
                let meet = all.iter().any(|features| features.has(one) && features.has(other));
                assert_eq!(meet, both.conflict().is_none(), "{one:?} and {other:?}");
            }
        }
    }

    #[test]
    fn forced_features_come_with_what_they_need_and_keep_out_what_needs_the_others() {
        assert!(drawn("Lost_Disks, no-repair").all(|features| {
            features.has(Faults) && features.has(LostDisks) && !features.has_one_of(WITH_REPAIR)
        }));
        let forced: Forced = "backlog,no-faults".parse().unwrap();
        assert_eq!(forced.to_string(), "backlog,serial,repair,no-faults");
        assert_eq!(forced.to_string().parse(), Ok(forced));
    }

    #[test]
    fn features_that_are_unknown_or_exclude_each_other_are_refused_with_the_reason() {
        let error = |text: &str| text.parse::<Forced>().unwrap_err();
        assert!(error("seriel").starts_with("there is no feature \"seriel\"; the features are calm, "));
        assert_eq!(
            error("rolling-restart,crashes"),
            "no plan has both rolling-restart and faults: only one node may fail at a time"
        );
        assert!(error("cache,no-repair").starts_with("no-repair leaves out a feature"));
    }
}
