//! The body of a response in protocol 11, where a failure is a variant of each kind of outcome.

use quorate_types::WriteOutcome;

use super::status;
use crate::decode::Body;
use crate::encode::BoundedBuffer;
use crate::{FailedIn, Failure, PageOutcome, ResponseBody, RingView, WireError};

/// The numbers of variants: that of the body, and that of its outcome.
const STATUS: u8 = 4;
const RING: u8 = 5;
const REFUSED: u8 = 6;
const INDETERMINATE: [u8; 2] = [0, 2];
const WITH_FURTHER: [u8; 2] = [2, 4];
const REJECTED: [(FailedIn, [u8; 2]); 3] =
    [(FailedIn::Write, [0, 3]), (FailedIn::Read, [1, 5]), (FailedIn::Scan, [2, 3])];
const UNAVAILABLE: [(FailedIn, [u8; 2]); 3] =
    [(FailedIn::Write, [0, 1]), (FailedIn::Read, [1, 3]), (FailedIn::Scan, [2, 1])];
const TIMED_OUT: [(FailedIn, [u8; 2]); 2] = [(FailedIn::Read, [1, 4]), (FailedIn::Scan, [2, 2])];

pub(super) fn write(body: &ResponseBody, out: &mut BoundedBuffer<'_>) -> postcard::Result<()> {
    let numbers =
        |table: &[(FailedIn, [u8; 2])], step| table.iter().find(|row| row.0 == step).unwrap_or(&table[0]).1;
    match *body {
        ResponseBody::Failed(FailedIn::Admission, Failure::Refused(ref why)) => out.put(&(REFUSED, why)),
        ResponseBody::Failed(step, Failure::Refused(ref why)) => out.put(&(numbers(&REJECTED, step), why)),
        ResponseBody::Failed(step, Failure::Unavailable { required, alive }) => {
            out.put(&(numbers(&UNAVAILABLE, step), required, alive))
        }
        ResponseBody::Failed(step, Failure::TimedOut { answered, required }) => {
            out.put(&(numbers(&TIMED_OUT, step), answered, required))
        }
        ResponseBody::Write(WriteOutcome::Indeterminate { acked, required, version, expires_at_ms }) => {
            out.put(&(INDETERMINATE, acked, required, version, expires_at_ms))
        }
        ResponseBody::Page(PageOutcome::WithFurther { ref entries, ref further, is_cut }) => {
            out.put(&(WITH_FURTHER, entries, further, is_cut))
        }
        ResponseBody::Status(ref status) => out.put(&STATUS).and_then(|()| status::write(status, out)),
        ResponseBody::Ring(ref ring) => {
            let mut ring = ring.clone();
            lower_levels(&mut ring);
            out.put(&(RING, ring))
        }
        ResponseBody::Datacenters(ref datacenters) => {
            let mut datacenters = datacenters.clone();
            lower_levels(&mut datacenters.all);
            out.put(&ResponseBody::Datacenters(datacenters))
        }
        _ => out.put(body),
    }
}

/// A ring of protocol 11 has no level that refers to data centres.
fn lower_levels(ring: &mut RingView) {
    for keyspace in &mut ring.keyspaces {
        keyspace.read = keyspace.read.in_one_datacenter();
        keyspace.write = keyspace.write.in_one_datacenter();
    }
}

pub(crate) fn read(body: &mut Body<'_>) -> Result<ResponseBody, WireError> {
    let mut step =
        |table: &[(FailedIn, [u8; 2])]| table.iter().find(|row| body.skip(&row.1)).map(|row| row.0);
    Ok(if let Some(step) = step(&REJECTED) {
        ResponseBody::Failed(step, Failure::Refused(body.take()?))
    } else if let Some(step) = step(&UNAVAILABLE) {
        ResponseBody::Failed(step, Failure::Unavailable { required: body.take()?, alive: body.take()? })
    } else if let Some(step) = step(&TIMED_OUT) {
        ResponseBody::Failed(step, Failure::TimedOut { answered: body.take()?, required: body.take()? })
    } else if body.skip(&[REFUSED]) {
        ResponseBody::refused(body.take()?)
    } else if body.skip(&INDETERMINATE) {
        let (acked, required, version, expires_at_ms) = body.take()?;
        ResponseBody::Write(WriteOutcome::Indeterminate { acked, required, version, expires_at_ms })
    } else if body.skip(&WITH_FURTHER) {
        let (entries, further, is_cut) = body.take()?;
        ResponseBody::Page(PageOutcome::WithFurther { entries, further, is_cut })
    } else if body.skip(&[STATUS]) {
        ResponseBody::Status(Box::new(status::read(body)?))
    } else {
        body.take()?
    })
}
