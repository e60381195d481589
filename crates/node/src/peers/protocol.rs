//! Decides what a peer of the previous release can take. No other part of the node knows the numbers of protocols.
//!
//! Every request and every message to several links passes [`Protocol::adapt`]. A part that must behave differently with an
//! older peer asks for a [`Feature`].

use quorate_wire::{self as wire, PeerMessage};

/// Something that a node of the previous release may lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feature {
    /// Their programs can have the Redis commands whose rows name this protocol.
    Commands(u16),
    /// They read all that this release stores.
    LatestFormats,
    /// Their senders hold back the writes for which a runner has no room yet.
    WaitsForRoom,
    /// They prefer the node that has the Sentinel clients as the runner.
    RunsAtClients,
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
            Feature::Commands(protocol) => protocol,
            Feature::LatestFormats => wire::PROTOCOL_STORED,
            Feature::WaitsForRoom | Feature::RunsAtClients => wire::PROTOCOL_KNOWN_SIZES,
        };
        self.0 >= first
    }

    /// `message`, or `None` if the peer could not decode it.
    #[inline]
    pub(crate) fn adapt(self, message: PeerMessage) -> Option<PeerMessage> {
        (self.0 >= message.protocol_min()).then_some(message)
    }
}
