//! Hostile bytes cost what they weigh: memory is counted while they are decoded.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use proptest::collection::vec;
use proptest::prelude::*;
use quorate_types::KeyspaceId;
use quorate_wire::{
    Admin, ChainedRecord, Change, ChangeId, Command, FrameWriter, Kind, PROTOCOL_MAX, PROTOCOL_MIN,
    PeerMessage, Proposal, Request, RequestBody, WireError, decode, frame_of,
};

use crate::frames::{framed, message};
use crate::samples;

/// The largest decoded element in relation to its smallest encoding, with the doubling of a growing `Vec`.
const BYTES_PER_INPUT_BYTE: usize = 256;

thread_local! {
    static LIVE: Cell<usize> = const { Cell::new(0) };
    static PEAK: Cell<usize> = const { Cell::new(0) };
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

// SAFETY: every call goes to `System` unchanged; the counters are thread-local cells that never allocate.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        LIVE.set(LIVE.get().saturating_add(layout.size()));
        PEAK.set(PEAK.get().max(LIVE.get()));
        // SAFETY: as the caller promised.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        LIVE.set(LIVE.get().saturating_sub(layout.size()));
        // SAFETY: as the caller promised.
        unsafe { System.dealloc(at, layout) }
    }
}

/// The most bytes that were allocated at once, above those before, while decoding `messages` in a sound frame.
fn peak_of_decoding(messages: &[u8]) -> usize {
    let frame = framed(messages);
    let before = LIVE.get();
    PEAK.set(before);
    decode(frame).for_each(drop);
    PEAK.get() - before
}

fn allowed(input: &[u8]) -> usize {
    input.len() * BYTES_PER_INPUT_BYTE
}

fn kinds() -> impl Strategy<Value = Kind> {
    any::<u8>().prop_filter_map("no such kind", Kind::of_byte)
}

#[test]
fn a_count_of_four_billion_elements_in_a_short_message_allocates_nothing_of_the_kind() {
    let count = [0xff, 0xff, 0xff, 0xff, 0x0f];
    let epoch_batch_ring = [1, 1, 1, 1];
    let cases = [
        (Kind::Writes, [&epoch_batch_ring[..], &count].concat()),
        (Kind::Acks, [&[1, 1][..], &count].concat()),
        (Kind::PageReply, [&[1, 0][..], &count].concat()),
        (Kind::Traced, count.to_vec()),
        (Kind::Gossip, count.to_vec()),
        (Kind::Request, [&[1, 1, 0, 11, 1, 0][..], &count].concat()),
        (Kind::Topology, [&[2, 1, 0, 0, 0, 0][..], &count].concat()),
        (Kind::Topology, [&[2, 1, 0][..], &count].concat()),
        (Kind::Vote, [&[1, 1, 1, 1, 1, 1, 2, 0][..], &count].concat()),
        (Kind::Response, [&[1, 2, 0][..], &count].concat()),
        (Kind::Request, [&[1, 1, 0, 0, 1][..], &count].concat()),
    ];
    for (kind, body) in cases {
        let input = message(kind, &body);
        let peak = peak_of_decoding(&input);
        assert!(peak <= allowed(&input), "{kind}: {peak} bytes for {}", input.len());
    }
}

#[test]
fn an_admin_request_of_a_million_names_is_refused_before_it_is_decoded() {
    let body = RequestBody::Admin(Box::new(Admin::dry_run(Change::Force(vec![String::new(); 1_000_000]))));
    let request = Request { number: 1, time_left_ms: 1, want_receipt: false, body };
    for (protocol, bytes) in [(PROTOCOL_MIN, 1_000_009), (PROTOCOL_MAX, 1_000_011)] {
        let mut writer = FrameWriter::for_protocol(protocol);
        writer.push(&request).unwrap();
        let frame = writer.finish();
        assert!(peak_of_decoding(&frame[9..]) < 1_000);
        let refused = WireError::AdminTooLarge { bytes, bytes_max: 131_072 };
        assert_eq!(decode(frame).next(), Some(Err(refused)));
    }
}

#[test]
fn a_change_of_very_many_commands_is_refused_before_it_is_decoded() {
    let commands = vec![Command::Get; 200_000];
    let body = RequestBody::Change { keyspace: KeyspaceId(1), key: "k".into(), commands, id: ChangeId::New };
    let frame = frame_of(&Request { number: 1, time_left_ms: 1, want_receipt: false, body }).unwrap();
    assert!(peak_of_decoding(&frame[9..]) < 1_000);
    assert!(matches!(decode(frame).next(), Some(Err(WireError::Body { .. }))));
}

/// An element of three bytes may decode to 256 at most. If this fails after a field was added, box that field.
#[test]
fn a_status_with_lists_of_empty_objects_costs_at_most_its_weight() {
    for list in ["peers", "keyspaces", "hints", "snapshots"] {
        for count in [1, 4_097] {
            let json = format!(r#"{{"{list}":[{}]}}"#, vec!["{}"; count].join(","));
            let input = crate::status::message_of(&json);
            assert!(decode(framed(&input)).all(|message| message.is_ok()));
            let peak = peak_of_decoding(&input);
            assert!(peak <= allowed(&input), "{list}: {peak} bytes for {}", input.len());
        }
    }
}

/// A replica promises the next ballot without a check of its own.
#[test]
fn a_next_ballot_is_refused_unless_it_follows_an_accepted_one() {
    let accept = Some(ChainedRecord::default());
    for (accept, next_ms, is_valid) in [(accept.clone(), 6, true), (accept, 5, false), (None, 6, false)] {
        let (ballot, next) = (samples::version(5), Some(samples::version(next_ms)));
        let proposal = Box::new(Proposal {
            keyspace: KeyspaceId(1),
            key: "k".into(),
            ballot,
            accept,
            next,
            omits_value: false,
        });
        let frame = frame_of(&PeerMessage::Propose { id: 1, tag: 1, proposal, time_left_ms: 1 }).unwrap();
        assert_eq!(decode(frame).next().unwrap().is_ok(), is_valid);
    }
}

/// A shard trusts the permissions in a program, so no client may be able to send those.
#[test]
fn an_ordinary_request_cannot_carry_a_program() {
    let decoded = |body: &[u8]| {
        let mut request = message(Kind::Request, body);
        request[1] = Kind::Request.version();
        decode(framed(&request)).next().unwrap()
    };
    // Request 6 asks for the ring, and 22 would be a program.
    assert!(decoded(&[1, 1, 0, 6]).is_ok());
    assert!(matches!(decoded(&[1, 1, 0, 22, 1, 0, 0, 0, 0, 1, 1, 0]), Err(WireError::Body { .. })));
}

#[test]
fn a_scan_is_refused_if_its_further_partitions_are_too_many_repeated_or_unknown() {
    use quorate_types::{PageStart, PartitionId};
    let is_decoded = |further: Vec<u16>| {
        let scope =
            Box::new(quorate_wire::ScanScope::new("".into(), further.into_iter().map(PartitionId).collect()));
        let (keyspace, partition, start) = (KeyspaceId(1), PartitionId(0), PageStart::First);
        let body = RequestBody::Scan { keyspace, partition, start, limit: 1, level: None, scope };
        let frame = frame_of(&Request { number: 1, time_left_ms: 1, want_receipt: false, body }).unwrap();
        decode(frame).next().unwrap().is_ok()
    };
    assert!(is_decoded((1..=255).collect()));
    assert_eq!([(1..=256).collect(), vec![1, 1], vec![4_096], vec![u16::MAX, 1]].map(is_decoded), [false; 4]);
}

proptest! {
    #[test]
    fn any_body_costs_at_most_its_weight(kind in kinds(), body in vec(any::<u8>(), 0..2000)) {
        let input = message(kind, &body);
        prop_assert!(peak_of_decoding(&input) <= allowed(&input));
    }

    #[test]
    fn any_damaged_message_costs_at_most_its_weight(
        pick in any::<prop::sample::Index>(),
        damage in vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let samples = samples::all();
        let mut input = frame_of(&samples[pick.index(samples.len())].1).unwrap()[9..].to_vec();
        for (at, byte) in damage {
            let at = at.index(input.len());
            input[at] = byte;
        }
        prop_assert!(peak_of_decoding(&input) <= allowed(&input));
    }
}
