//! The status of a node in protocol 11.

use crate::decode::Body;
use crate::encode::BoundedBuffer;
use crate::{NodeStatus, WireError};

pub(super) fn write(status: &NodeStatus, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
    out.put(status)
}

pub(super) fn read(body: &mut Body<'_>) -> Result<NodeStatus, WireError> {
    body.take()
}
