//! The requests of operators in protocol 11.

use crate::decode::Body;
use crate::encode::BoundedBuffer;
use crate::{Admin, WireError};

pub(super) fn write(admin: &Admin, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
    out.put(admin)
}

pub(super) fn read(body: &mut Body<'_>) -> Result<Admin, WireError> {
    body.take()
}
