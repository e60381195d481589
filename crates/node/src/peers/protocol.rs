//! Decides what a peer of an older release can take. No other part of the node knows the numbers of protocols.
//!
//! Every request and every message to several links passes [`Protocol::adapt`]. A part that must behave differently with an
//! older peer asks for a [`Feature`].

use quorate_types::Refusal;
use quorate_wire::{self as wire, FullIf, PeerMessage};

/// Something that only the nodes of later releases do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feature {
    /// They record the spans of traced requests.
    Traces,
    /// They truncate keyspaces and compare their copies.
    Repair,
    /// They agree on a topology, gossip and move copies.
    Topology,
    /// They take part in rounds, and know siblings and sessions.
    Changes,
    /// They refuse a write that is older than their record, and report their newest timestamp, their seals and their room.
    Order,
    /// They know collections and scripts.
    Programs,
    CombinedProposals,
    ConfirmedReads,
    /// They know data centres, and pass forwarded writes on.
    Datacenters,
    Watches,
    Delegations,
    /// They understand the refusal of a watch's position that a restored disk does not know.
    Starts,
    /// They understand reads whose level counts only their own data centre.
    LocalReads,
    Caches,
    /// They pause a serial keyspace at its runner.
    RunnerPauses,
    /// They rank runners, answer peeks, and commit large runs in parts.
    Backlogs,
    /// They list keys without their values.
    KeyScans,
    /// Their programs can have the Redis commands whose rows name this protocol.
    Commands(u16),
    /// They promise the next ballot that an accept names.
    NextBallots,
    /// Their scans of a serial keyspace take the time of its runner.
    ExactScans,
    /// Their runners take batches in pieces.
    LargeBatches,
    /// They read all that this release stores.
    LatestFormats,
    /// They take snapshots before a truncation or a drop.
    Undelete,
    /// They report slow disks and late peers, and rank runners by the verdict.
    Delays,
    /// They leave the value out of a promise if they are asked to.
    PromisesWithoutValues,
    /// They tell load from slowness.
    Overload,
    /// Their senders hold back the writes for which a runner has no room yet.
    WaitsForRoom,
}

/// Their programs can have every Redis command of this release.
pub(crate) const LATEST_COMMANDS: Feature = Feature::Commands(wire::PROTOCOL_MAX);

/// The protocol that both ends of a link speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Protocol(pub(crate) u16);

impl Protocol {
    /// What a peer is assumed to speak if it has not said so.
    pub(crate) const OLDEST: Protocol = Protocol(wire::PROTOCOL_MIN);
    /// That of this release.
    pub(crate) const NEWEST: Protocol = Protocol(wire::PROTOCOL_MAX);

    #[inline]
    pub(crate) fn has(self, feature: Feature) -> bool {
        let first = match feature {
            Feature::Traces => wire::PROTOCOL_TRACED,
            Feature::Repair => wire::PROTOCOL_REPAIR,
            Feature::Topology => wire::PROTOCOL_TOPOLOGY,
            Feature::Changes => wire::PROTOCOL_CHANGES,
            Feature::Order => wire::PROTOCOL_ORDER,
            Feature::Programs => wire::PROTOCOL_PROGRAMS,
            Feature::CombinedProposals => wire::PROTOCOL_COMBINED,
            Feature::ConfirmedReads => wire::PROTOCOL_CONFIRM,
            Feature::Datacenters => wire::PROTOCOL_DATACENTERS,
            Feature::Watches => wire::PROTOCOL_WATCH,
            Feature::Delegations => wire::PROTOCOL_DELEGATE,
            Feature::Starts => wire::PROTOCOL_STARTS,
            Feature::LocalReads => wire::PROTOCOL_LOCAL_READS,
            Feature::Caches => wire::PROTOCOL_CACHES,
            Feature::RunnerPauses => wire::PROTOCOL_RUNNER_PAUSES,
            Feature::Backlogs => wire::PROTOCOL_BACKLOGS,
            Feature::Commands(protocol) => protocol,
            Feature::NextBallots => wire::PROTOCOL_FEWER_SYNCS,
            Feature::LargeBatches => wire::PROTOCOL_LARGE_BATCHES,
            Feature::ExactScans => wire::PROTOCOL_EXACT_SCANS,
            Feature::LatestFormats => wire::PROTOCOL_STORED,
            Feature::Undelete => wire::PROTOCOL_UNDELETE,
            Feature::Delays => wire::PROTOCOL_DELAYS,
            Feature::PromisesWithoutValues => wire::PROTOCOL_WITHOUT_VALUES,
            Feature::Overload => wire::PROTOCOL_OVERLOAD,
            Feature::WaitsForRoom => wire::PROTOCOL_KNOWN_SIZES,
            Feature::KeyScans => wire::PROTOCOL_KEY_SCANS,
        };
        self.0 >= first
    }

    /// `message` without what the peer does not know, or `None` if the peer could not decode it at all.
    #[inline]
    pub(crate) fn adapt(self, mut message: PeerMessage) -> Option<PeerMessage> {
        match &mut message {
            PeerMessage::Read { full: full @ FullIf::Session, .. } if !self.has(Feature::Changes) => {
                *full = FullIf::Always;
            }
            // The coordinator filters the page by the prefix itself.
            PeerMessage::ReadPage { scope, .. } if !self.has(Feature::Order) => *scope = None,
            PeerMessage::ReadPage { scope: Some(scope), .. } if !self.has(Feature::KeyScans) => {
                scope.content = wire::ScanContent::Records;
            }
            PeerMessage::Propose { proposal, .. } if !self.has(Feature::PromisesWithoutValues) => {
                proposal.omits_value = false;
            }
            _ => {}
        }
        (self.0 >= message.protocol_min()).then_some(message)
    }

    /// `refusal`, or a similar one if the peer could not decode it.
    pub(crate) fn adapt_refusal(self, refusal: Refusal) -> Refusal {
        let feature =
            if matches!(refusal, Refusal::Promised { .. }) { Feature::Changes } else { Feature::Repair };
        if self.has(feature) { refusal } else { refusal.for_older() }
    }
}
