//! Compare-and-set: the commands of clients, and the messages of a round.

use quorate_types::{Refusal, Timestamp};
use quorate_wire::{
    Base, Bases, BitField, Chain, ChainedRecord, ChangeId, Changed, CombinedProposal, Command, CommandError,
    CommandResult, Condition, ExpiryCondition, ExpiryRequest, MadeChange, Message, Outlined, Overflow,
    PageResult, PeerMessage, Promise, Proposal, ReadResult, RequestBody, ResponseBody,
};

use super::{KS, record, request, response, version};

fn commands() -> Vec<Command> {
    use ExpiryCondition::{Absent, Earlier, Exists, ExistsAndEarlier, Later};
    let (expiry, field) = (ExpiryRequest::TtlMs(9), BitField { offset: 3, bits: 5, is_signed: true });
    let mut commands = vec![
        Command::Get,
        Command::Set { value: "v".into(), expiry, condition: Condition::Always },
        Command::Increment(-2),
        Command::Expire(expiry),
        Command::ExpiresAt,
        Command::IncrementFloat("1.5".into()),
        Command::Append("a".into()),
        Command::SetRange(4, "b".into()),
        Command::GetBits(field),
        Command::SetBits(field, 1, Overflow::Wrap),
        Command::IncrementBits(field, 2, Overflow::Saturate),
        Command::IncrementBits(field, 3, Overflow::Fail),
    ];
    commands
        .extend([Condition::Absent, Condition::Exists, Condition::Version(version(7))].map(Command::Delete));
    commands.extend([Condition::Equals("c".into()), Condition::Differs("d".into())].map(Command::Delete));
    commands
        .extend([Absent, Exists, Later, Earlier, ExistsAndEarlier].map(|it| Command::ExpireIf(expiry, it)));
    commands
}

pub fn of_clients() -> Vec<Message> {
    use CommandError::{InvalidBitField, NotAFloat, NotAnInteger, NotFinite, ResultsTooLarge, TooLarge};
    use CommandResult::{Done, Failed, Integer, Unmet, Value};
    let errors = [
        NotAnInteger,
        CommandError::Overflow,
        TooLarge(8),
        NotAFloat,
        NotFinite,
        InvalidBitField,
        ResultsTooLarge,
    ];
    let changed = Changed {
        results: [Done, Unmet, Integer(-3), Value(Some("v".into()))]
            .into_iter()
            .chain(errors.map(Failed))
            .collect(),
        is_written: true,
        is_repeated: false,
        version: Some(version(9)),
        based_on: Some(version(7)),
        expires_at_ms: Some(5000),
        round_trips: 3,
    };
    vec![
        request(RequestBody::Change {
            keyspace: KS,
            key: "k".into(),
            commands: commands(),
            id: ChangeId::Retry(version(8)),
        }),
        response(ResponseBody::Changed(Box::new(changed))),
    ]
}

pub fn of_peers() -> Vec<PeerMessage> {
    let (ballot, purged) = (version(1000), Timestamp(2));
    let chain = Chain {
        changes: vec![MadeChange { id: version(8), version: Some(version(9)), number: Some(4) }],
        horizon: Timestamp(3),
        rounds: vec![ballot],
        last_put: Some(version(5)),
        purged,
        written: Some(version(6)),
        bases: Bases::unlisted(Some(version(5))),
    };
    let held = ChainedRecord { record: Some(record()), chain: Some(chain.encode(ballot)) };
    let propose = |accept, next| {
        let proposal =
            Box::new(Proposal { keyspace: KS, key: "k".into(), ballot, accept, next, omits_value: false });
        PeerMessage::Propose { id: 5, tag: 0x77, proposal, time_left_ms: 900 }
    };
    let page =
        PageResult::WithChanges { entries: vec![("k".into(), record())], done: true, changed: [0].into() };
    vec![
        propose(None, None),
        propose(Some(held.clone()), None),
        PeerMessage::ProposeReply { id: 5, result: Box::new(Ok(Promise { held: held.clone(), purged })) },
        PeerMessage::ProposeReply { id: 5, result: Box::new(Err(Refusal::Promised { version: ballot })) },
        PeerMessage::ReadReply { id: 5, result: ReadResult::Chained(Box::new(held)) },
        PeerMessage::PageReply { id: 6, result: page },
        PeerMessage::Outlined {
            id: 8,
            result: Outlined::RangesWithVotes { digests: vec![1], sealed: purged },
        },
        propose(Some(ChainedRecord::default()), Some(version(1001))),
    ]
}

pub fn combined() -> Vec<Message> {
    let proposal = |base| CombinedProposal {
        keyspace: KS,
        key: "k".into(),
        ballot: version(1000),
        base,
        value: Some("v".into()),
        expires_at_ms: Some(5000),
        chain: "c".into(),
    };
    let other = Base::Other { versions: Some((version(7), version(8))), chain: Timestamp(2) };
    let proposals = vec![(5, proposal(Base::Change(version(9)))), (6, proposal(other))];
    [PeerMessage::ProposeCombined { tag: 0x77, proposals }, PeerMessage::Accepted(vec![5, 6])]
        .map(Message::Peer)
        .into()
}

/// A read and a prepare that need no value.
pub fn without_value() -> Vec<Message> {
    let body = RequestBody::Exists { keyspace: KS, key: "k".into(), level: None };
    let proposal = Proposal {
        keyspace: KS,
        key: "k".into(),
        ballot: version(1000),
        accept: None,
        next: None,
        omits_value: true,
    };
    vec![
        request(body),
        Message::Peer(PeerMessage::Propose {
            id: 5,
            tag: 0x77,
            proposal: Box::new(proposal),
            time_left_ms: 900,
        }),
    ]
}
