//! The kind of channel on which a program publishes.
//!
//! A [`Publication`] is released, and is recorded in journals, so it has no field for the kind. A sharded channel gets a prefix
//! instead, and so does a plain one that would otherwise look like it.

use bytes::Bytes;
use quorate_types::collection::MARK;
use quorate_wire::{ChannelKind, Publication};

const SHARDED: u8 = b's';
const PLAIN: u8 = b'p';

pub(crate) fn publication(kind: ChannelKind, channel: &[u8], message: &[u8]) -> Publication {
    let channel = match kind {
        ChannelKind::Sharded => [&MARK[..], &[SHARDED], channel].concat(),
        _ if channel.starts_with(&MARK) => [&MARK[..], &[PLAIN], channel].concat(),
        _ => channel.to_vec(),
    };
    Publication { channel: channel.into(), message: Bytes::copy_from_slice(message) }
}

/// The channel on which `publication` is to be sent.
pub fn channel_of(publication: &Publication) -> (ChannelKind, Bytes) {
    let channel = &publication.channel;
    match channel.strip_prefix(&MARK) {
        Some([SHARDED, name @ ..]) => (ChannelKind::Sharded, channel.slice_ref(name)),
        Some([PLAIN, name @ ..]) => (ChannelKind::Plain, channel.slice_ref(name)),
        _ => (ChannelKind::Plain, channel.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_channel_keeps_its_kind_and_its_name() {
        for kind in [ChannelKind::Plain, ChannelKind::Sharded] {
            for name in [&b""[..], b"news", &MARK, &[&MARK[..], b"snews"].concat()] {
                assert_eq!(channel_of(&publication(kind, name, b"m")), (kind, Bytes::copy_from_slice(name)));
            }
        }
        assert_eq!(publication(ChannelKind::Plain, b"news", b"m").channel, "news", "older nodes read this");
    }
}
