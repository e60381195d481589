//! Siblings and sessions.

use quorate_types::{
    Actor, CausalContext, ConflictPolicy, DotRange, KeyspacePolicy, Level, Sibling, Siblings, Timestamp,
    WriteOutcome,
};
use quorate_wire::{
    Admin, ChainedRecord, Change, CopyView, DotRequest, ExpiryRequest, FullIf, Goal, IssuedDot, KeyspaceEdit,
    KeyspaceSpec, Message, PeerMessage, ReadResult, RequestBody, ResponseBody, Step, TopologyMessage,
};

use super::{KS, N2, explanation, record, request, response, version};

const RANGE: DotRange = DotRange {
    actor: Actor { node: N2, incarnation: 7 },
    after: Timestamp(3),
    through: Timestamp(9),
    counter: 2,
};

fn context() -> CausalContext {
    let mut context = CausalContext::from(version(1000));
    context.extend([RANGE]);
    context.set_key(KS, b"k");
    context
}

fn policy() -> KeyspacePolicy {
    KeyspacePolicy { conflict: ConflictPolicy::Siblings, ..KeyspacePolicy::default() }
}

pub fn messages() -> Vec<Message> {
    let (keyspace, level, version) = (KS, Some(Level::One), version(1001));
    let values = vec![Sibling { version, dot: RANGE.last(), value: "v".into(), expires_at_ms: Some(5000) }];
    let outcome = WriteOutcome::Written { version, expires_at_ms: None, acked: 2, required: 1 };
    let create = Change::CreateKeyspace {
        name: "a".into(),
        edit: KeyspaceEdit::creating(&KeyspaceSpec::new("a", policy())),
    };
    let mut explained = explanation();
    explained.replicas[0].copy =
        CopyView::Siblings { version, values: vec![(version, 1)], clock: context().clock() };
    let of_clients = [
        request(RequestBody::CausalGet { keyspace, key: "k".into(), level, context: context().into() }),
        request(RequestBody::CausalWrite {
            keyspace,
            key: "k".into(),
            value: Some(Box::new("v".into())),
            level,
            expiry: ExpiryRequest::AtMs(5000),
            version: Some(version),
            context: context().into(),
        }),
        request(RequestBody::Admin(Box::new(Admin::dry_run(create)))),
        response(ResponseBody::Siblings(Box::new(Siblings { values, context: context() }))),
        response(ResponseBody::SiblingWritten { outcome, context: context().into() }),
        response(ResponseBody::Explain(Box::new(explained))),
    ];
    of_clients.into_iter().chain(of_peers().map(Message::Peer)).collect()
}

fn of_peers() -> [PeerMessage; 5] {
    let (id, keyspace, full, version) = (5, KS, FullIf::Session, Some(version(1001)));
    let request = DotRequest { keyspace, key: "k".into(), context: context(), value_bytes: Some(4), version };
    let held = ChainedRecord { record: Some(record()), chain: None };
    let step = Step::Found(Box::new(Goal {
        members: Vec::new(),
        keyspaces: vec![KeyspaceSpec::new("a", policy())],
    }));
    [
        PeerMessage::IssueDot { id, request: Box::new(request) },
        PeerMessage::DotIssued {
            id,
            result: Box::new(Ok(IssuedDot { dot: RANGE.last(), context: context() })),
        },
        PeerMessage::Read { id, ring_hash: 0x77, keyspace, key: "k".into(), full, time_left_ms: 900 },
        PeerMessage::ReadReply { id, result: ReadResult::Purged(Box::new((held, Timestamp(2)))) },
        PeerMessage::Topology(Box::new(TopologyMessage::Decided { epoch: 2, parent: 1, step: step.into() })),
    ]
}
