//! Requests that nodes of earlier releases can answer in an older form.

use quorate_wire::{
    Datacenters, PROTOCOL_CHANGES, PROTOCOL_DATACENTERS, PROTOCOL_FORGETTING, PROTOCOL_KEY_SCANS,
    PROTOCOL_ORDER, RequestBody, ResponseBody, ScanContent,
};

/// Replaces `body` by an older request if a node with `protocol` does not know it.
pub(crate) fn downgrade(body: &mut RequestBody, protocol: u16) {
    if protocol < PROTOCOL_FORGETTING {
        body.specify_expiries();
    }
    // A cluster with such a node has no siblings, and one data centre.
    match body {
        RequestBody::CausalGet { keyspace, key, level, context }
            if protocol < PROTOCOL_CHANGES && context.version().is_none() =>
        {
            *body = RequestBody::Get { keyspace: *keyspace, key: key.clone(), level: *level };
        }
        RequestBody::Datacenters if protocol < PROTOCOL_DATACENTERS => *body = RequestBody::Ring,
        RequestBody::Scan { .. } if protocol < PROTOCOL_ORDER => body.drop_scope(),
        RequestBody::Scan { scope, .. } if protocol < PROTOCOL_KEY_SCANS => {
            scope.content = ScanContent::Records;
        }
        _ => {}
    }
}

/// The answer to a request for the data centres, in either form.
pub(crate) fn datacenters_of(body: ResponseBody) -> Option<Datacenters> {
    match body {
        ResponseBody::Datacenters(view) => Some(*view),
        ResponseBody::Ring(ring) => Some(Datacenters::from(*ring)),
        _ => None,
    }
}
