//! The names and shapes of earlier releases. Each inline module here is re-exported by the one of the same name.
//!
//! An enum is re-exported, without a warning, because its variants can't be imported through a type alias.

#![allow(missing_docs, deprecated)]

pub mod requests;

use std::ops::Range;

use quorate_types::Mono;

use crate::clocks::WallClock;
use crate::cuts::Cut;
use crate::kernel::{Trace, TraceEvent};
use crate::plan::{Fault, Plan};

macro_rules! renamed_types {
    ($($old:ident = $new:ident;)*) => {
        $(#[deprecated = concat!("renamed to `", stringify!($new), "`")]
        pub type $old = $new;)*
    };
}

pub mod check {
    use crate::check::{SearchBudget, Statistics};

    renamed_types! {
        Effort = SearchBudget;
        Figures = Statistics;
    }
}

pub mod client {
    use crate::cluster::{ClientResponse, WriteResult};

    renamed_types! {
        Heard = ClientResponse;
        Put = WriteResult;
    }
}

pub mod cluster {
    pub use super::client::*;
    pub use crate::cluster::ReadRepairPolicy as Repair;
    use crate::cluster::Timeout;

    renamed_types! {
        Late = Timeout;
    }
}

pub mod history {
    use quorate_checker::history::{
        BucketDigests, CopyEvent, Counter, HintCounts, LineError, NodeState, Observed, ReplicaCopy,
        StoredRecord,
    };
    pub use quorate_checker::history::{
        CopyTime as When, EventRejected as PushRefused, NodeEventKind as What, Request as Ask,
        StateTime as Moment,
    };

    renamed_types! {
        BucketSeen = BucketDigests;
        Copy = ReplicaCopy;
        CopySeen = CopyEvent;
        Fired = Counter;
        Held = StoredRecord;
        HintLedger = HintCounts;
        LineFault = LineError;
        Seen = Observed;
        StateSeen = NodeState;
    }
}

pub mod kernel {
    use crate::kernel::TraceEvent;

    renamed_types! {
        Happening = TraceEvent;
    }
}

#[cfg(feature = "mutants")]
pub mod mutants {
    use crate::mutants::{Mutant, Search, search};

    #[deprecated = "renamed to `search`"]
    pub fn look(mutant: Mutant, range: u64, seeds_max: u64) -> Search {
        search(mutant, range, seeds_max)
    }
}

pub mod observe {
    use crate::history::Event;
    use crate::kernel::TraceEvent;
    use crate::observe::{MessageEvent, RunEvent};
    use crate::plan::{Condition, Fault};

    renamed_types! {
        Passing = MessageEvent;
    }

    #[deprecated = "replaced by `RunEvent`"]
    #[derive(Clone, Copy, Debug)]
    pub enum Sight<'a> {
        Say(&'a str),
        Fault(&'a Fault),
        Over(&'static str, &'a [usize]),
        Ways { ways: &'a [(usize, usize)], cut: bool },
        Peace,
        Event(&'a Event),
        Message(&'a MessageEvent),
        Happening(&'a TraceEvent),
        Met(&'a Condition),
        Wrong(&'a str),
    }

    impl<'a> Sight<'a> {
        /// `None` for an event that 0.1.0 did not have.
        pub(crate) fn of(event: RunEvent<'a>) -> Option<Sight<'a>> {
            Some(match event {
                RunEvent::Text(text) => Sight::Say(text),
                RunEvent::Fault(fault) => Sight::Fault(fault),
                RunEvent::FaultEnd(name, nodes) => Sight::Over(name, nodes),
                RunEvent::Links { links, is_cut } => Sight::Ways { ways: links, cut: is_cut },
                RunEvent::Quiescence => Sight::Peace,
                RunEvent::History(event) => Sight::Event(event),
                RunEvent::Message(message) => Sight::Message(message),
                RunEvent::Trace(event) => Sight::Happening(event),
                RunEvent::ConditionMet(condition) => Sight::Met(condition),
                RunEvent::Violation(text) => Sight::Wrong(text),
                RunEvent::Change(_) => return None,
            })
        }
    }

    impl<'a> From<Sight<'a>> for RunEvent<'a> {
        fn from(sight: Sight<'a>) -> RunEvent<'a> {
            match sight {
                Sight::Say(text) => RunEvent::Text(text),
                Sight::Fault(fault) => RunEvent::Fault(fault),
                Sight::Over(name, nodes) => RunEvent::FaultEnd(name, nodes),
                Sight::Ways { ways, cut } => RunEvent::Links { links: ways, is_cut: cut },
                Sight::Peace => RunEvent::Quiescence,
                Sight::Event(event) => RunEvent::History(event),
                Sight::Message(message) => RunEvent::Message(message),
                Sight::Happening(event) => RunEvent::Trace(event),
                Sight::Met(condition) => RunEvent::ConditionMet(condition),
                Sight::Wrong(text) => RunEvent::Violation(text),
            }
        }
    }
}

pub mod plan {
    pub use crate::plan::{Action as Act, Condition as Wanted, RequestKind as What};
    use crate::plan::{ClientRequest, LinkConditions, Restart};

    renamed_types! {
        Ask = ClientRequest;
        Return = Restart;
        Weather = LinkConditions;
    }
}

macro_rules! renamed_methods {
    ($($old:ident = $new:ident($this:ty $(, $arg:ident: $type:ty)*) $(-> $result:ty)?;)*) => {
        $(#[deprecated = concat!("renamed to `", stringify!($new), "`")]
        pub fn $old(self: $this $(, $arg: $type)*) $(-> $result)? {
            self.$new($($arg),*)
        })*
    };
}
pub(crate) use renamed_methods;

impl Cut {
    renamed_methods! {
        ways = links(&Self, nodes: usize) -> Vec<(usize, usize)>;
    }
}

impl Fault {
    renamed_methods! {
        loses_memory = may_lose_state(&Self) -> bool;
    }
}

impl Plan {
    renamed_methods! {
        has_sane_clocks = has_clocks_within_skew(&Self) -> bool;
        is_gentle = converges_by_hints(&Self) -> bool;
    }
}

impl crate::run::Report {
    renamed_methods! {
        is_well = passed(&Self) -> bool;
    }
}

impl Trace {
    renamed_methods! {
        note = add(&mut Self, event: TraceEvent);
        parts_from = diverges_from(&Self, other: &Trace) -> Option<Range<u64>>;
    }
}

impl WallClock {
    renamed_methods! {
        shows = wall_ms(&Self, now: Mono) -> u64;
    }
}
