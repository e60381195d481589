//! The shard as the examples of releases use it: a wrapper of `internal::Shard` that takes and returns the released requests and
//! responses.

#![allow(missing_docs, reason = "the items of the same name in `internal` describe the fields and methods")]

use std::mem::swap;
use std::sync::Arc;

use quorate_coordinator::Origin;
use quorate_ring::Ring;
use quorate_store::Store;
use quorate_types::{Mono, Now, Timestamp};
use quorate_wire::{PeerMessage, Request, Response};

use crate::{AgreementStart, Direction, LinkId, LinkPeer, LogBuffer, ShardConfig, internal};

/// A frozen part of [`internal::Event`]: the input of a [`Shard`].
#[derive(Clone, Debug)]
pub enum Event {
    Request { origin: Origin, request: Request },
    LinkUp { link: LinkId, peer: LinkPeer, direction: Direction },
    Peer { link: LinkId, message: PeerMessage },
    Logged { through: u64 },
    Tick,
}

/// A frozen part of [`internal::Effects`]: the output of a [`Shard`].
#[derive(Debug, Default)]
pub struct Effects {
    pub log: LogBuffer,
    pub sends: Vec<(LinkId, PeerMessage)>,
    pub answers: Vec<(Origin, Response)>,
}

impl Effects {
    pub fn new() -> Effects {
        Effects::default()
    }
}

/// A frozen wrapper of [`internal::Shard`]: a shard with its log, its links and its clients.
///
/// It drops all other effects, such as hints.
pub struct Shard {
    shard: internal::Shard,
    /// Those of the current tick.
    effects: internal::Effects,
}

impl Shard {
    pub fn new(config: ShardConfig, ring: Arc<Ring>, store: Store, clock_start: Timestamp) -> Shard {
        let shard = internal::Shard::new(config, ring, store, clock_start);
        Shard { shard, effects: internal::Effects::new() }
    }

    pub fn with_agreement(
        config: ShardConfig,
        start: &AgreementStart,
        store: Store,
        clock_start: Timestamp,
    ) -> Shard {
        let shard = internal::Shard::with_agreement(config, start, store, clock_start);
        Shard { shard, effects: internal::Effects::new() }
    }

    pub fn on_event(&mut self, now: Now, event: Event, out: &mut Effects) {
        let event = match event {
            Event::Request { origin, request } => {
                internal::Event::Request { origin, request: request.into() }
            }
            Event::LinkUp { link, peer, direction } => internal::Event::LinkUp { link, peer, direction },
            Event::Peer { link, message } => internal::Event::Peer { link, message },
            Event::Logged { through } => internal::Event::Logged { through },
            Event::Tick => internal::Event::Tick,
        };
        self.step(out, |shard, effects| shard.on_event(now, event, effects));
    }

    pub fn end_tick(&mut self, now: Now, out: &mut Effects) {
        self.step(out, |shard, effects| shard.end_tick(now, effects));
        out.sends.append(&mut self.effects.sends);
        out.answers
            .extend(self.effects.answers.drain(..).map(|(origin, response)| (origin, response.into())));
        self.effects.clear();
    }

    /// The name of [`Shard::end_tick`] in release 0.1.0.
    #[deprecated(note = "renamed to `end_tick`")]
    pub fn end_turn(&mut self, now: Now, out: &mut Effects) {
        self.end_tick(now, out);
    }

    pub fn next_timer(&self) -> Option<Mono> {
        self.shard.next_timer()
    }

    /// Runs `work` so that it appends to the log of `out`.
    fn step(&mut self, out: &mut Effects, work: impl FnOnce(&mut internal::Shard, &mut internal::Effects)) {
        swap(&mut self.effects.log, &mut out.log);
        work(&mut self.shard, &mut self.effects);
        swap(&mut self.effects.log, &mut out.log);
    }
}
