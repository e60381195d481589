//! The requests of HTTP clients that a shard has not answered yet.
//!
//! Invariant: every request ends, with its response or with its sender dropped.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;

use quorate_coordinator::{Origin, Tag};
use quorate_node::NumberHasher;
use quorate_types::{Limit, Refusal, SessionId};
use quorate_wire::{Response, ResponseBody};
use tracing::Span;

use crate::connection_id::ConnectionId;
use crate::inbox::message::HttpReply;
use crate::shard::connections::read_bytes;

/// Remembers where to send the response to each HTTP request. Bounded by `http.requests_max`.
#[derive(Debug, Default)]
pub(crate) struct HttpRequests {
    last: u64,
    pending: HashMap<u64, HttpReply, BuildHasherDefault<NumberHasher>>,
    answered: Vec<(HttpReply, Response)>,
}

impl HttpRequests {
    /// Adds a request; returns the origin under which it will be answered.
    pub(crate) fn add(&mut self, shard: usize, reply: HttpReply) -> Origin {
        self.last += 1;
        self.pending.insert(self.last, reply);
        Origin {
            connection: ConnectionId::http(shard).0,
            session: SessionId::NONE,
            number: self.last,
            tag: Tag::default(),
        }
    }

    /// Releases memory that is not needed any more.
    pub(crate) fn shrink(&mut self) {
        self.pending.shrink_to(self.pending.len() * 2);
    }

    /// Adds `response` to those of this tick, or a refusal if it has no room.
    pub(crate) fn respond(&mut self, mut response: Response) {
        let Some(reply) = self.pending.remove(&response.number) else { return };
        if let (Some(claim), Some(bytes)) = (&reply.claim, read_bytes(&response.body))
            && !claim.admit(bytes)
        {
            response.body = ResponseBody::refused(Refusal::overloaded(Limit::HttpUnsentBytes));
        }
        self.answered.push((reply, response));
    }

    /// Passes the responses of this tick to the HTTP thread together, so that one system call wakes it.
    #[inline]
    pub(crate) fn flush(&mut self) {
        let Some(runtime) = self.answered.first().map(|(reply, _)| reply.runtime.clone()) else { return };
        let answered = std::mem::take(&mut self.answered);
        runtime.spawn(async move {
            for (reply, response) in answered {
                // Fails only if the client is gone.
                let _ = reply.response.send(response);
            }
        });
    }

    /// The span of log lines about request `number`.
    pub(crate) fn span(&self, number: u64) -> Span {
        self.pending.get(&number).map_or_else(Span::none, |reply| reply.span.clone())
    }

    pub(crate) fn client(&self, number: u64) -> Option<&(quorate_auth::Principal, std::net::SocketAddr)> {
        self.pending.get(&number)?.client.as_deref()
    }

    /// Removes a request that gets no response.
    pub(crate) fn remove(&mut self, number: u64) {
        self.pending.remove(&number);
    }
}
