//! Planted bugs, to prove that the exploration of the agreement finds bugs. Compiled only for this crate's tests.

/// Plants a bug in one statement of its own, as `quorate_types::mutant!` does.
macro_rules! mutant {
    ($name:ident $(if $condition:expr)? => $bug:expr) => {
        if crate::mutants::planted(crate::mutants::Mutant::$name) $(&& $condition)? {
            $bug;
        }
    };
}
pub(crate) use mutant;

/// A bug that can be planted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mutant {
    /// A promise or an acceptance is sent before it is durable.
    VoteNotPersisted,
    /// Disks that the topology does not contain count in a majority.
    LostDiskVotes,
    /// One member decides, whatever the others vote.
    MinorityDecides,
    /// A proposer takes its own step though another one was accepted.
    AcceptedIgnored,
    /// A new disk of a member does not change its partitions' places.
    AdmittedUnnoticed,
    /// Requests sent by an older topology are served.
    OlderServed,
    /// A damaged node empties itself although another replica is incomplete.
    RefillBesideIncompletePeer,
    /// It does so although the other replicas need not have all acknowledged writes.
    RefillOfOnlyCopy,
    /// It starts again with a topology that is not founded, so that the founding counts its empty disk as complete.
    RefillFounds,
}

/// The simulator plants some of them too.
#[cfg(not(test))]
#[inline]
pub(crate) fn planted(mutant: Mutant) -> bool {
    use quorate_types::mutants::{Mutant as Shared, planted};
    match mutant {
        Mutant::LostDiskVotes => planted(Shared::LostDiskVotes),
        Mutant::AdmittedUnnoticed => planted(Shared::AdmittedUnnoticed),
        Mutant::OlderServed => planted(Shared::OlderServed),
        _ => false,
    }
}

#[cfg(test)]
pub(crate) use switched::{planted, with};

#[cfg(test)]
mod switched {
    use std::cell::Cell;

    use super::Mutant;

    thread_local! {
        static PLANTED: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    pub(crate) fn planted(mutant: Mutant) -> bool {
        PLANTED.get() == Some(mutant)
    }

    /// Calls `body` with this bug active in this thread.
    pub(crate) fn with<R>(mutant: Option<Mutant>, body: impl FnOnce() -> R) -> R {
        let before = PLANTED.replace(mutant);
        let result = body();
        PLANTED.set(before);
        result
    }
}
