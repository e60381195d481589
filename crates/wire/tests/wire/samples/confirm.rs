//! The confirmation of direct reads.

use quorate_wire::{ConfirmReads, Message, PeerMessage, ReadResult};

pub fn all() -> Vec<Message> {
    let mut entries = Vec::new();
    ConfirmReads::append(&mut entries, b"a", 0x0102);
    ConfirmReads::append(&mut entries, b"bc", 0);
    let except = vec![(0, Some(ReadResult::Record(None))), (1, None)];
    let request = PeerMessage::ConfirmReads(ConfirmReads::new(7, 0x77, super::KS, entries));
    [request, PeerMessage::ReadsConfirmed { id: 7, except }].map(Message::Peer).into()
}
