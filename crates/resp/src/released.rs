//! The connection as the examples of releases use it: a wrapper of `internal::Connection` with the released requests and responses.

#![allow(missing_docs, reason = "the items of the same name in `internal` describe the fields and methods")]

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate_types::Now;
use quorate_wire::{Request, Response};

use crate::{Peer, Settings, internal};

/// A frozen part of [`internal::Effects`]: the requests of a [`Connection`] to its node.
#[derive(Debug, Default)]
pub struct Effects {
    pub asks: Vec<Request>,
}

/// A frozen wrapper of [`internal::Connection`], for the commands that need nothing but requests to the node.
pub struct Connection(internal::Connection);

impl Connection {
    pub fn new(settings: Arc<Settings>, peer: Peer, now: Now) -> Connection {
        Connection(internal::Connection::new(settings, peer, now))
    }

    pub fn on_bytes(&mut self, now: Now, bytes: Bytes, out: &mut Effects) {
        out.collect(|effects| self.0.on_bytes(now, bytes, effects));
    }

    pub fn on_response(&mut self, now: Now, response: Response, out: &mut Effects) {
        out.collect(|effects| self.0.on_response(now, response.into(), effects));
    }

    pub fn output(&mut self) -> &mut BytesMut {
        self.0.output()
    }
}

impl Effects {
    fn collect(&mut self, work: impl FnOnce(&mut internal::Effects)) {
        let mut effects = internal::Effects::default();
        work(&mut effects);
        effects.asks.iter_mut().for_each(|request| request.body.specify_expiries());
        self.asks.extend(effects.asks.into_iter().filter_map(|request| request.try_into().ok()));
    }
}
