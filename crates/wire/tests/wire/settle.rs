//! The request with which a backup pauses a serial keyspace.

use bytes::Bytes;
use quorate_types::KeyspaceId;
use quorate_wire::{Instruction, Program, Request, RequestBody, decode, frame_of};

#[test]
fn a_request_to_settle_travels_as_the_command_kv_settle() {
    let keyspace = KeyspaceId(1);
    let command = |words: &'static str| {
        let spans = [(0, 9), (9, words.len() as u32)];
        let instructions = vec![Instruction::Command(Bytes::from(words), spans.into())];
        let program = Box::new(Program { instructions, ..Program::default() });
        let body = RequestBody::Program { keyspace, key: None, program };
        Request { number: 7, time_left_ms: 100, want_receipt: false, body }
    };
    let received =
        |request: &Request| Request::try_from(decode(frame_of(request).unwrap()).next().unwrap().unwrap());
    let body = RequestBody::Settle { keyspace, journal: None, pause_ms: 300 };
    let settle = Request { body, ..command("KV.SETTLE300") };

    assert_eq!(frame_of(&settle), frame_of(&command("KV.SETTLE300")));
    assert_eq!(received(&command("KV.SETTLE300")), Ok(settle));
    for other in [command("KV.SETTLEx"), command("RANDOMKEY300")] {
        assert_eq!(received(&other), Ok(other));
    }
}
