//! Frozen bytes: a build that fails here can't talk to, or be talked to by, one of the last version.

use std::fmt::Write;

use bytes::Bytes;
use quorate_types::{DiskId, Level};
use quorate_wire::{
    FrameWriter, HandshakeRefusal, Hello, HelloReply, Kind, Lineage, Message, PROTOCOL_MIN, PeerMessage,
    Purpose, ReadResult, Role, WireError, decode, frame_of, handshake_frame,
};

use crate::samples;

/// The frames of protocol 11.
const GOLDEN: &str = include_str!("golden.txt");
/// Those of protocol 12 that have another body.
const NEWEST: &str = include_str!("golden-12.txt");
const BODY_AT: usize = quorate_wire::FRAME_HEADER_BYTES + quorate_wire::MESSAGE_HEADER_BYTES;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("a String takes everything");
        text
    })
}

fn unhex(text: &str) -> Bytes {
    (0..text.len())
        .step_by(2)
        .map(|i| u8::from_str_radix(&text[i..i + 2], 16).expect("two hex digits"))
        .collect()
}

/// The golden frames: (name, hex).
fn golden() -> Vec<(&'static str, &'static str)> {
    GOLDEN.lines().filter_map(|line| line.split_once(' ')).collect()
}

#[test]
fn every_message_encodes_to_its_frozen_frame_for_the_previous_release() {
    let mut encoded = String::new();
    for (name, message) in samples::all() {
        let mut writer = FrameWriter::for_protocol(PROTOCOL_MIN);
        writer.push(&message).unwrap();
        writeln!(encoded, "{name} {}", hex(&writer.finish())).unwrap();
    }
    assert_eq!(encoded, GOLDEN, "a byte moved; if that is meant, the message's version must rise\n{encoded}");
}

#[test]
fn a_message_whose_body_is_new_in_this_release_has_these_bytes() {
    let mut encoded = String::new();
    let samples = samples::all().into_iter().zip(golden());
    let changed = samples.filter_map(|((name, message), (_, older))| {
        (frame_of(&message).unwrap()[BODY_AT..] != unhex(older)[BODY_AT..]).then_some((name, message))
    });
    for (name, message) in changed.chain(crate::refusals::samples()).chain(crate::transactions::samples()) {
        let frame = frame_of(&message).unwrap();
        writeln!(encoded, "{name} {}", hex(&frame)).unwrap();
        assert_eq!(decode(frame).next(), Some(Ok(message)), "{name}");
    }
    assert!(encoded == NEWEST, "a byte moved; if that is meant, the message's version must rise\n{encoded}");
}

#[test]
fn every_frozen_frame_decodes_to_its_message() {
    let expected = samples::all();
    assert_eq!(expected.len(), golden().len());
    for ((name, frame), (_, message)) in golden().into_iter().zip(expected) {
        let decoded: Result<Vec<Message>, WireError> = decode(unhex(frame)).collect();
        assert_eq!(decoded, Ok(vec![message]), "{name}");
    }
}

#[test]
fn the_pause_of_transactions_and_its_reply_have_these_bytes() {
    use quorate_wire::{IntentCounts, StorageReply, StorageRequest};
    let request = frame_of(&StorageRequest::PauseTransactions { pause_ms: 300 }).unwrap();
    let reply =
        frame_of(&StorageReply::Intents(IntentCounts { unfinished: 1, stuck: 2, applied: 3 })).unwrap();
    assert_eq!([hex(&request[BODY_AT..]), hex(&reply[BODY_AT..])], ["0fac02", "0c010203"]);
}

#[test]
fn the_levels_and_the_purpose_for_data_centres_follow_the_released_ones() {
    use Level::{EachQuorum, LocalOne, LocalQuorum};
    let added = (Level::Linearizable, LocalOne, LocalQuorum, EachQuorum, Purpose::Forward);
    assert_eq!(postcard::to_slice(&added, &mut [0; 8]).unwrap(), [6, 7, 8, 9, 4]);
}

/// Release 0.1.0 sends the value's whole xxh3-128.
#[test]
fn of_a_hash_of_128_bits_the_low_64_are_read() {
    let digest_of = |frame: &str| match decode(unhex(frame)).next() {
        Some(Ok(Message::Peer(PeerMessage::ReadReply { result: ReadResult::Digest(digest), .. }))) => digest,
        other => panic!("{other:?}"),
    };
    // The hash is 5 << 100 | 7 << 60.
    let old = digest_of(
        "2a0000006950612d0115012300000005018880a01fa1018880a01fa1010188278827008080808080808080f0808080808014",
    );
    assert_eq!(old.hash, 7 << 60);
}

#[test]
fn every_kind_is_frozen() {
    let frozen: Vec<Kind> = samples::all().iter().map(|(_, message)| message.kind()).collect();
    // The test of the handshake has the bytes of a lineage.
    for kind in (0..=u8::MAX).filter_map(Kind::of_byte).filter(|kind| *kind != Kind::Lineage) {
        assert!(frozen.contains(&kind), "{kind:?}");
    }
}

#[test]
fn a_frame_of_two_pings_is_these_bytes() {
    let mut writer = FrameWriter::default();
    for number in [1, 2] {
        writer.push(&PeerMessage::Ping { number, wall_ms: 3 }).unwrap();
    }
    assert_eq!(writer.bytes_len(), 25);
    let expected = concat!(
        "11000000", // 17 bytes after the checksum
        "72e48f1a", // the checksum
        "01",       // frame version
        "10010200", "0000", "0103", // ping, version 1, 2 bytes: number, wall clock
        "10010200", "0000", "0203",
    );
    assert_eq!(hex(&writer.finish()), expected);
    assert!(writer.is_empty());
}

#[test]
fn a_connection_begins_with_the_magic_and_a_small_frame() {
    let hello = Hello {
        protocol_min: 1,
        protocol_max: 1,
        cluster: None,
        cluster_name: String::new(),
        dialled: None,
        role: Role::Client {},
    };
    let bytes = handshake_frame(&hello, None).unwrap();
    assert_eq!(&bytes[..8], b"QUORATE\n");
    assert_eq!(bytes.slice(8..), frame_of(&hello).unwrap());
}

#[test]
fn a_lineage_follows_the_handshake_message_as_these_bytes() {
    let reply = HelloReply::Refused(HandshakeRefusal::OtherLineage { node: "n2".to_owned() });
    let mut lineage = Lineage::default();
    (lineage.node_name, lineage.id, lineage.restored_from) = ("n1".to_owned(), Some(5), Some(4));
    lineage.receiver_disk = Some(DiskId(7));
    let frame = handshake_frame(&reply, Some(Message::Lineage(lineage.clone()))).unwrap().slice(8..);
    assert_eq!(
        hex(&frame[9..]),
        concat!("020105000000", "010d026e32", "2b010a000000", "026e3101050104000107")
    );
    let mut messages = decode(frame);
    assert_eq!(messages.next(), Some(Ok(Message::HelloReply(reply))));
    assert_eq!(messages.next(), Some(Ok(Message::Lineage(lineage))));
}

#[test]
fn no_message_holds_bytes_that_are_read_one_by_one() {
    let sources = [
        include_str!("../../src/admin.rs"),
        include_str!("../../src/admin_reply.rs"),
        include_str!("../../src/change.rs"),
        include_str!("../../src/dots.rs"),
        include_str!("../../src/proposal.rs"),
        include_str!("../../src/explain.rs"),
        include_str!("../../src/gossip.rs"),
        include_str!("../../src/handshake.rs"),
        include_str!("../../src/peer.rs"),
        include_str!("../../src/reading.rs"),
        include_str!("../../src/replication.rs"),
        include_str!("../../src/request.rs"),
        include_str!("../../src/response.rs"),
        include_str!("../../src/ring_view.rs"),
        include_str!("../../src/status.rs"),
        include_str!("../../src/topology.rs"),
        include_str!("../../src/topology_view.rs"),
        include_str!("../../src/traced.rs"),
    ];
    for source in sources {
        assert!(!source.contains("Vec<u8>"), "use Bytes: a Vec<u8> is decoded element by element\n{source}");
    }
}
