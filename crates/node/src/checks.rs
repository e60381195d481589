//! Checks and refusals that apply to the requests of clients and of peers alike.

use quorate_types::limits::KEY_BYTES_MAX;
use quorate_types::{Record, Refusal};

pub(crate) fn check_key(bytes: usize) -> Result<(), Refusal> {
    if bytes == 0 || bytes > KEY_BYTES_MAX {
        return Err(Refusal::KeyLength { bytes: bytes as u64, bytes_max: KEY_BYTES_MAX as u64 });
    }
    Ok(())
}

pub(crate) fn check_value(bytes: usize, bytes_max: u32) -> Result<(), Refusal> {
    if bytes > bytes_max as usize {
        return Err(Refusal::ValueTooLarge { bytes: bytes as u64, bytes_max: u64::from(bytes_max) });
    }
    Ok(())
}

/// The refusal for lack of `what`, which is not the name of a limit that the node counts.
pub(crate) fn exhausted(what: &str) -> Refusal {
    Refusal::Exhausted { what: what.to_owned() }
}

/// The request was sent to the wrong shard. Not `NotReplica`: that would discard a hint.
pub(crate) fn wrong_shard() -> Refusal {
    Refusal::Unsupported { what: "the partition belongs to another shard of this node".to_owned() }
}

/// Whether `record` has a client's value. A deletion of siblings has only its context.
pub(crate) fn has_value(record: &Record) -> bool {
    record.value.is_some() && record.view().siblings().is_none_or(|siblings| !siblings.values.is_empty())
}
