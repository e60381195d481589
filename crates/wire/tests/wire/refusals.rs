//! Refusals and the limits of programs, as the previous release and journals have them.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::{Generation, KeyspaceId, Limit, Refusal, ReplicaFault};
use quorate_wire::{
    BatchId, BatchReply, Decision, Executed, FrameWriter, Message, Output, PROTOCOL_MAX, PROTOCOL_MIN,
    PeerMessage, Response, ResponseBody, SerialMessage, WorkResult, decode,
};

use crate::samples;

fn frame(message: &Message, protocol: u16) -> Bytes {
    let mut writer = FrameWriter::for_protocol(protocol);
    writer.push(message).expect("it fits");
    writer.finish()
}

fn received(message: &Message, protocol: u16) -> Message {
    decode(frame(message, protocol)).next().expect("it has a message").expect("it is valid")
}

fn response(body: ResponseBody) -> Message {
    Message::Response(Response { number: 1, body, receipt: None })
}

/// Each cause that has no variant in protocol 11, with its form there.
fn causes() -> Vec<(Refusal, Refusal)> {
    let overload = |what: &str| Refusal::Exhausted { what: what.into() };
    let unsupported = |what: &str| Refusal::Unsupported { what: what.into() };
    let siblings = |limit| {
        unsupported(&format!(
            "values of one key beyond {limit} = 64; nothing was written. Write with the context of a read \
             (`kvctl resolve`), or delete the key"
        ))
    };
    let large = "a write of 9 bytes (serial_write_bytes_max, three quarters of value_bytes_max)";
    let stream = "a stream cannot be read as one value. Use XRANGE";
    let wait = Some(Duration::from_millis(12));
    vec![
        (Refusal::overloaded(Limit::Requests), overload("requests_max")),
        (Refusal::Overloaded { limit: Limit::StartedWork, wait }, overload("started_work_max; wait ms: 12")),
        (Refusal::DiskFull, overload("disk_space")),
        (Refusal::DiskStalled, overload("disk_stall")),
        (Refusal::MemoryFull, overload("memory_bytes_max")),
        (Refusal::ValueUnreadable, overload("unreadable_value")),
        (Refusal::Indexing, overload("indexing")),
        (Refusal::RepeatSuperseded, overload("superseded")),
        (Refusal::BehindSession, overload("session")),
        (Refusal::Incomplete, overload("catching_up")),
        (Refusal::Contended, overload("contention")),
        (Refusal::Truncating, overload("truncation")),
        (Refusal::NewerVersion, overload("newer_version")),
        (Refusal::NeededReplica(ReplicaFault::Disk), overload("replica_disk")),
        (
            Refusal::DatacenterUnavailable { name: "eu".into(), advice: "a; b".into() },
            overload("datacenter eu; a; b"),
        ),
        (
            Refusal::TooLate,
            unsupported(
                "repeating a write after its partition was purged (purge_delay): it may have been deleted since; \
                 send it as a new write",
            ),
        ),
        (
            Refusal::QuotaReached { limit: Limit::QuotaKeys, keyspace: "value_bytes_max".into() },
            unsupported("the quota keys_max of keyspace value_bytes_max is reached; delete keys or raise it"),
        ),
        (Refusal::TooManySiblings { limit: Limit::Siblings, max: 64 }, siblings("siblings_max")),
        (Refusal::TooManySiblings { limit: Limit::SegmentBytes, max: 64 }, siblings("half of segment_bytes")),
        (
            Refusal::NotOrdered { keyspace: "jobs".into() },
            unsupported(
                "a range in a keyspace that is not ordered; run `kvctl keyspace alter jobs --ordered`",
            ),
        ),
        (
            Refusal::NotUpgraded { what: "HSET".into(), member: "n2".into() },
            unsupported("HSET until all nodes have run this release together; start or upgrade n2"),
        ),
        (Refusal::NeedsRanges { what: stream.into() }, unsupported(stream)),
        (Refusal::Exceeds { limit: Limit::SerialWriteBytes, what: large.into() }, unsupported(large)),
    ]
}

/// The responses that protocol 11 has only in another form.
pub fn samples() -> impl Iterator<Item = (String, Message)> {
    let limit = Limit::ValueBytes;
    let outputs = [
        Output::Finished { replies: Vec::new(), publications: Vec::new(), limits: vec![limit] },
        Output::Aborted { error: "E".into(), limit: Some(limit) },
    ];
    let executed = |output| ResponseBody::Executed(Box::new(Executed::new(output, false, None)));
    let bodies =
        causes().into_iter().map(|(cause, _)| ResponseBody::refused(cause)).chain(outputs.map(executed));
    bodies.enumerate().map(|(index, body)| (format!("failure.{index}"), response(body)))
}

#[test]
fn each_cause_has_the_text_that_the_previous_release_knows_and_is_read_back() {
    for (cause, older) in causes() {
        let [message, expected] = [&cause, &older].map(|it| response(ResponseBody::refused(it.clone())));
        assert_eq!(frame(&message, PROTOCOL_MIN), frame(&expected, PROTOCOL_MIN), "{cause}");
        assert_eq!(received(&message, PROTOCOL_MIN), message);
        assert_eq!(received(&message, PROTOCOL_MAX), message);
        assert_eq!(received(&expected, PROTOCOL_MAX), expected, "today, no text has a meaning");
        let result = WorkResult::Refused(cause);
        assert_eq!(*result.to_stored(), WorkResult::Refused(older));
        assert_eq!(result.to_stored().into_owned().loaded(), result);
    }
}

/// The byte of each refusal without fields is replaced, so that the samples say where a message can have one.
#[test]
fn every_refusal_in_any_message_is_converted() {
    const DISK_FULL: u8 = 27;
    let mut kinds = Vec::new();
    for (name, message) in samples::all() {
        let bytes = frame(&message, PROTOCOL_MAX);
        for at in (15..bytes.len()).filter(|at| bytes[*at] <= 12) {
            let mut changed = bytes[9..].to_vec();
            changed[at - 9] = DISK_FULL;
            let Some(Ok(changed)) = decode(crate::frames::framed(&changed)).next() else { continue };
            if format!("{changed:?}").matches("DiskFull").count()
                > format!("{message:?}").matches("DiskFull").count()
            {
                let older = frame(&changed, PROTOCOL_MIN);
                assert!(older.windows(10).any(|text| text == b"disk_space"), "{name}");
                assert_eq!(received(&changed, PROTOCOL_MIN), changed, "{name}");
                kinds.push(changed.kind().to_string());
            }
        }
    }
    for kind in [
        "Acks",
        "ReadReply",
        "PageReply",
        "Truncated",
        "Compared",
        "Outlined",
        "Decided",
        "Serial",
        "Response",
    ] {
        assert!(kinds.iter().any(|found| found == kind), "{kind}");
    }
}

#[test]
fn the_limits_of_a_program_reach_only_this_release_and_no_journal() {
    let finished = |limits| Output::Finished { replies: Vec::new(), publications: Vec::new(), limits };
    let aborted = |limit| Output::Aborted { error: "UNSUPPORTED".into(), limit };
    let executed = |output| Box::new(Executed::new(output, false, None));
    let messages = |output: &Output| {
        let body = ResponseBody::Executed(executed(output.clone()));
        let reply = BatchReply::Ran(vec![WorkResult::Executed(executed(output.clone()))]);
        let serial = SerialMessage::Reply(KeyspaceId(1), BatchId::new(Generation(1), 1), reply);
        [
            Message::Peer(PeerMessage::Decided {
                id: 1,
                decision: Decision::new(body.clone(), None, None).into(),
            }),
            Message::Peer(PeerMessage::Serial { number: 1, message: serial.into() }),
            response(body),
        ]
    };
    for (with, without) in [
        (finished(vec![Limit::ValueBytes]), finished(Vec::new())),
        (aborted(Some(Limit::SerialTime)), aborted(None)),
    ] {
        assert_eq!(messages(&with).map(|it| received(&it, PROTOCOL_MAX)), messages(&with));
        assert_eq!(messages(&with).map(|it| received(&it, PROTOCOL_MIN)), messages(&without));
        assert_eq!(
            *WorkResult::Executed(executed(with)).to_stored(),
            WorkResult::Executed(executed(without))
        );
    }
}
