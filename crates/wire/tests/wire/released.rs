//! The released requests, responses and kinds say the same as those that a node uses.

use bytes::Bytes;
use quorate_types::KeyspaceId;
use quorate_wire::{
    Instruction, Kind, Message, Program, Request, RequestBody, WireError, decode, frame_of, internal,
};

use crate::samples;

/// Without the requests that were added after the released enum was frozen.
fn released_samples() -> impl Iterator<Item = (String, internal::Message)> {
    let is_later = |name: &str| ["range.", "users.", "without_value."].iter().any(|it| name.starts_with(it));
    samples::all().into_iter().filter(move |(name, _)| !is_later(name))
}

fn requests() -> impl Iterator<Item = (internal::RequestBody, RequestBody)> {
    released_samples().filter_map(|(_, message)| {
        let request = internal::Request::try_from(message).ok()?;
        Some((
            request.body.clone(),
            Request::try_from(request).expect("the samples are released requests").body,
        ))
    })
}

#[test]
fn a_released_request_or_response_has_the_frozen_bytes() {
    for (name, message) in released_samples() {
        let frame = frame_of(&message).unwrap();
        let again = match decode(frame.clone()).next().unwrap().unwrap() {
            Message::Request(request) => frame_of(&request),
            Message::Response(response) => frame_of(&response),
            _ => continue,
        };
        assert_eq!(again, Ok(frame), "{name}");
    }
}

#[test]
fn a_released_request_is_serialized_and_described_as_the_one_that_it_becomes() {
    for (mut current, mut released) in requests() {
        assert_eq!(
            postcard::to_slice(&released, &mut [0; 4096]),
            postcard::to_slice(&current, &mut [0; 4096])
        );
        assert_eq!((released.target(), released.value()), (current.target(), current.value()));
        assert_eq!(released.version_mut(), current.version_mut());
        released.set_first_attempt(samples::version(7), Some(9));
        current.set_first_attempt(samples::version(7), Some(9));
        released.drop_scope();
        current.drop_scope();
        assert_eq!(released.first_attempt(), current.first_attempt());
        assert_eq!(internal::RequestBody::from(released), current);
    }
}

#[test]
fn a_kind_that_the_releases_lack_is_shown_as_a_related_one() {
    assert_eq!(Kind::from(internal::Kind::Serial), Kind::Propose);
    assert_eq!([36, 85, 96].map(Kind::of_byte), [Some(Kind::Propose), None, None]);
    assert_eq!([Kind::Request, Kind::Ping].map(Kind::version), [2, 1]);
}

#[test]
fn a_request_to_settle_has_the_bytes_of_the_command_of_release_0_4() {
    let keyspace = KeyspaceId(1);
    let command = |words: &'static str| {
        let spans = [(0, 9), (9, words.len() as u32)];
        let instructions = vec![Instruction::Command(Bytes::from(words), spans.into())];
        let program = Box::new(Program { instructions, ..Program::default() });
        let body = internal::RequestBody::Program { keyspace, key: None, program };
        internal::Request { number: 7, time_left_ms: 100, want_receipt: false, body }
    };
    let received = |request: &internal::Request| {
        internal::Request::try_from(internal::decode(frame_of(request).unwrap()).next().unwrap().unwrap())
    };
    let body = internal::RequestBody::Settle { keyspace, journal: None, pause_ms: 300 };
    let settle = internal::Request { body, ..command("KV.SETTLE300") };

    assert_eq!(frame_of(&settle), frame_of(&command("KV.SETTLE300")));
    assert_eq!(received(&command("KV.SETTLE300")), Ok(settle.clone()));
    for other in [command("KV.SETTLEx"), command("RANDOMKEY300")] {
        assert_eq!(received(&other), Ok(other));
    }
    assert!(matches!(Request::try_from(settle), Err(WireError::Unexpected { kind: Kind::Request, .. })));
}
