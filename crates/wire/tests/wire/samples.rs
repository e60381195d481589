//! One message of every kind, and every variant of every enum in one: what the golden file freezes.

use bytes::Bytes;
use quorate_types::{
    ClusterId, Expiry, Generation, KeyspaceId, Level, Limit, NodeId, NodeTiming, PageStart, PartitionId,
    ReadOutcome, ReadRepair, Receipt, Record, Refusal, SessionId, SpanId, Timestamp, Token, Trace, TraceId,
    TruncationMark, Version, WriteOutcome,
};
use quorate_wire::{
    Acks, BatchRange, CopyView, ExpiryRequest, Explanation, FailedIn, Failure, FullIf, HandshakeRefusal,
    Hello, HelloReply, LinkEpoch, MarkArrival, Message, PageOutcome, PageResult, PartialBatch, PeerMessage,
    Purpose, ReadDigest, ReadResult, ReplicaView, ReplicaWrite, Request, RequestBody, Response, ResponseBody,
    Role, Traced, Welcome, WriteBatch,
};

mod admin;
mod broadcast;
mod changed_keys;
mod changes;
mod confirm;
mod delegation;
mod health;
mod placement;
mod ranges;
mod repair;
mod room;
mod scans;
mod security;
mod serial;
mod siblings;
mod storage;
mod topology;
mod undelete;
mod users;
pub mod views;
mod watchers;

const KS: KeyspaceId = KeyspaceId(0x0102_0304);
const N1: NodeId = NodeId(0xa1);
const N2: NodeId = NodeId(0xa2);

pub fn version(wall_ms: u64) -> Version {
    Version::new(Timestamp::from_parts(wall_ms, 8), N1)
}

fn record() -> Record {
    Record::put(version(1000), "value", Some(5000))
}

fn epoch() -> LinkEpoch {
    LinkEpoch { generation: Generation(1700), connection: 3 }
}

/// Every message with its name, in the order of the golden file.
pub fn all() -> Vec<(String, Message)> {
    let mut named = Vec::new();
    let mut add = |name: &str, messages: Vec<Message>| {
        for (i, message) in messages.into_iter().enumerate() {
            named.push((format!("{name}.{i}"), message));
        }
    };
    add("hello", hellos().into_iter().map(Message::Hello).collect());
    add("hello_reply", hello_replies().into_iter().map(Message::HelloReply).collect());
    add("ping", vec![Message::Peer(PeerMessage::Ping { number: 7, wall_ms: 1_795_000_000_000 })]);
    add("pong", vec![Message::Peer(PeerMessage::Pong { number: 7, wall_ms: 1_795_000_000_001 })]);
    add("writes", vec![Message::Peer(PeerMessage::Writes(writes()))]);
    add("acks", vec![Message::Peer(PeerMessage::Acks(acks()))]);
    add("read", reads().into_iter().map(Message::Peer).collect());
    add("read_reply", read_replies().into_iter().map(Message::Peer).collect());
    add("read_page", vec![Message::Peer(read_page(None))]);
    add("page_reply", page_replies().into_iter().map(Message::Peer).collect());
    add("scan", scans::messages());
    add("watcher", watchers::messages());
    add("traced", traced().into_iter().map(Message::Peer).collect());
    add("repair", repair::repairs().into_iter().map(Message::Peer).collect());
    add(
        "topology",
        topology::topologies()
            .into_iter()
            .map(|n| Message::Peer(PeerMessage::Topology(Box::new(n))))
            .collect(),
    );
    add(
        "vote",
        topology::votes().into_iter().map(|vote| Message::Peer(PeerMessage::Vote(Box::new(vote)))).collect(),
    );
    add("request", requests().into_iter().map(Message::Request).collect());
    add("response", responses().into_iter().map(Message::Response).collect());
    add("truncate", truncates().into_iter().map(Message::Peer).collect());
    add("truncate_request", vec![Message::Request(truncate_request())]);
    add("truncate_refused", truncate_refusals().into_iter().map(Message::Response).collect());
    add("repair_request", repair::repair_requests().into_iter().map(Message::Request).collect());
    add("repair_response", repair::repair_responses().into_iter().map(Message::Response).collect());
    add("stand_in", vec![Message::Peer(PeerMessage::Writes(stand_in_write()))]);
    add("gossip", vec![Message::Peer(PeerMessage::Gossip(Box::new(topology::gossip())))]);
    add("admin_request", admin::requests().into_iter().map(Message::Request).collect());
    add("admin_response", admin::responses().into_iter().map(Message::Response).collect());
    add("change", changes::of_clients());
    add("proposal", changes::of_peers().into_iter().map(Message::Peer).collect());
    add("combined", changes::combined());
    add("siblings", siblings::messages());
    add("storage", storage::all());
    add("security", security::all());
    add("order", order().into_iter().map(Message::Peer).collect());
    add("placement", placement::all());
    add("room", room::all());
    add("health", health::all());
    add("tenants", health::quotas_and_clients());
    add("keys_that_fit", vec![Message::Peer(PeerMessage::KeysThatFit(vec![(KS, 300)])), health::expiring()]);
    add("delays", vec![health::delays(), hold()]);
    add("broadcast", broadcast::all());
    add("list_clients", vec![broadcast::list_clients()]);
    add("count_keys", vec![broadcast::count_keys()]);
    add("confirm", confirm::all());
    add("changed_keys", changed_keys::all());
    add("pause", pauses().into_iter().map(Message::Peer).collect());
    add("delegation", delegation::all());
    add("serial", serial::all());
    add("commands", commands());
    add("hot_keys", storage::hot_keys());
    add("range", ranges::all());
    add("undelete", undelete::all());
    add("users", users::all());
    add("without_value", changes::without_value());
    named
}

fn hold() -> Message {
    let holder = quorate_wire::Holder { since_ms: 9, node: quorate_types::NodeId(1), number: 7 };
    let hold = quorate_wire::Hold { keyspace: KS, keys: vec!["k".into()], holder, time_ms: 250 };
    Message::Peer(PeerMessage::Hold(Box::new(hold)))
}

fn commands() -> Vec<Message> {
    use quorate_wire::{Executed, Instruction, Output, Program, Reply};
    let get = Instruction::Command("GETk".into(), [(0, 3), (3, 4)].into());
    let program = Box::new(Program { instructions: vec![get], ..Program::default() });
    let body = RequestBody::Program { keyspace: KS, key: None, program };
    let output = Output::of(vec![Reply::Bulk("v".into())]);
    let executed = Box::new(Executed::new(output, false, None));
    vec![
        Message::Request(Request { number: 7, time_left_ms: 100, want_receipt: false, body }),
        Message::Response(Response { number: 7, body: ResponseBody::Executed(executed), receipt: None }),
    ]
}

fn pauses() -> Vec<PeerMessage> {
    vec![
        PeerMessage::Resume { id: 5, keyspace: KS, mark: TruncationMark(Timestamp(77)) },
        PeerMessage::Resumed { id: 5, arrival: MarkArrival::InTime },
        PeerMessage::Resumed { id: 5, arrival: MarkArrival::Late },
    ]
}

fn order() -> Vec<PeerMessage> {
    let partial =
        vec![PartialBatch { batch: 3, refused: vec![(0, Refusal::Superseded { version: version(9) })] }];
    vec![
        PeerMessage::Acks(Acks { epoch: epoch(), ranges: Vec::new(), partial, credit_bytes: 0 }),
        PeerMessage::AskNewest { id: 5, keyspace: KS },
        PeerMessage::Newest { id: 5, newest: Timestamp(77) },
        PeerMessage::LatestSeal { through: Timestamp(77) },
    ]
}

fn request(body: RequestBody) -> Message {
    Message::Request(Request { number: 34, time_left_ms: 1500, want_receipt: false, body })
}

fn response(body: ResponseBody) -> Message {
    Message::Response(Response { number: 34, body, receipt: None })
}

fn hellos() -> Vec<Hello> {
    let peer = Role::Peer {
        node: N1,
        generation: Generation(1700),
        connection: 3,
        from_shard: 0,
        to_shard: 1,
        shards: 2,
        ring_hash: 0x1122_3344_5566_7788,
    };
    let hello = Hello {
        protocol_min: 1,
        protocol_max: 1,
        cluster: Some(ClusterId(0xc1)),
        cluster_name: "demo".to_owned(),
        dialled: Some(N2),
        role: peer,
    };
    let client = Hello { cluster: None, dialled: None, role: Role::Client {}, ..hello.clone() };
    vec![hello, client]
}

fn hello_replies() -> Vec<HelloReply> {
    let welcome = Welcome {
        protocol: 1,
        node: N2,
        generation: Generation(1701),
        shards: 2,
        ring_hash: 0x1122_3344_5566_7788,
        session: SessionId(99),
    };
    let refusals = [
        HandshakeRefusal::ProtocolMismatch { ours_min: 1, ours_max: 2, theirs_min: 3, theirs_max: 4 },
        HandshakeRefusal::ClusterMismatch {
            ours: ClusterId(1),
            ours_name: "a".to_owned(),
            theirs: ClusterId(2),
            theirs_name: "b".to_owned(),
        },
        HandshakeRefusal::RingMismatch { ours: 1, theirs: 2 },
        HandshakeRefusal::NodeUnknown { ours: N1, theirs: N2 },
        HandshakeRefusal::WrongNode { dialled: N1, answers: N2 },
        HandshakeRefusal::NoSuchShard { shard: 3, shards: 2 },
        HandshakeRefusal::TooManyConnections { connections_max: 1024 },
        HandshakeRefusal::ShuttingDown,
        HandshakeRefusal::NodeRunning { addr: "h:1".to_owned() },
    ];
    std::iter::once(HelloReply::Welcome(welcome))
        .chain(refusals.into_iter().map(HelloReply::Refused))
        .collect()
}

fn writes() -> WriteBatch {
    let put = ReplicaWrite { time_left_ms: 1998, ..ReplicaWrite::from_record(KS, "k1".into(), record()) };
    let plain = ReplicaWrite::from_record(KS, "k2".into(), Record::put(version(1001), "", None));
    let deleted = Record::tombstone(version(1002));
    let hint = ReplicaWrite { purpose: Purpose::Hint, ..ReplicaWrite::from_record(KS, "k3".into(), deleted) };
    let repair = ReplicaWrite {
        purpose: Purpose::Repair,
        expiry: Expiry { version: version(2000), at_ms: None },
        ..ReplicaWrite::from_record(KS, "k4".into(), record())
    };
    WriteBatch { epoch: epoch(), batch: 1, ring_hash: 0x77, writes: vec![put, plain, hint, repair] }
}

fn stand_in_write() -> WriteBatch {
    let write = ReplicaWrite::from_record(KS.for_stand_ins(), "k1".into(), record());
    WriteBatch { writes: vec![ReplicaWrite { purpose: Purpose::StandIn, ..write }], ..writes() }
}

/// One of each refusal: their numbers are frozen with the messages that carry them.
fn refusals() -> Vec<Refusal> {
    vec![
        Refusal::DeadlinePassed,
        Refusal::overloaded(Limit::Requests),
        Refusal::RingMismatch { theirs: 1, ours: 2 },
        Refusal::NotReplica,
        Refusal::UnknownKeyspace,
        Refusal::ClockSkew { ahead_ms: 6000, skew_max_ms: 5000 },
        Refusal::KeyLength { bytes: 0, bytes_max: 32_768 },
        Refusal::ValueTooLarge { bytes: 2, bytes_max: 1 },
        Refusal::LevelUnmeetable { required: 3, n: 2 },
        Refusal::LogFailed,
        Refusal::ShuttingDown,
        Refusal::Unsupported { what: "x".to_owned() },
    ]
}

/// Those that a coordinator tells a client; no replica says them.
fn refusals_of_a_coordinator() -> [Refusal; 4] {
    [
        Refusal::Unreachable,
        Refusal::NewestUnknown { answered: 1, required: 2 },
        Refusal::ClockBehind { newest_ms: 9000, ours_ms: 3000, skew_max_ms: 5000 },
        Refusal::ClockAhead { ahead_ms: 3_600_000, skew_max_ms: 5000 },
    ]
}

fn acks() -> Acks {
    let refused = refusals().into_iter().enumerate().map(|(i, refusal)| (i as u32, refusal)).collect();
    Acks {
        epoch: epoch(),
        ranges: vec![BatchRange { first: 1, last: 4 }, BatchRange { first: 6, last: u64::MAX }],
        partial: vec![PartialBatch { batch: 5, refused }],
        credit_bytes: 1 << 20,
    }
}

fn reads() -> Vec<PeerMessage> {
    let read = |full| PeerMessage::Read {
        id: 5,
        ring_hash: 0x77,
        keyspace: KS,
        key: "k1".into(),
        full,
        time_left_ms: 1998,
    };
    vec![read(FullIf::Always), read(FullIf::UpTo(4096))]
}

fn read_replies() -> Vec<PeerMessage> {
    let digest = ReadDigest {
        version: version(1000),
        expiry: record().expiry,
        value_bytes: 5000,
        tombstone: false,
        hash: 7 << 60,
    };
    [
        ReadResult::Record(None),
        ReadResult::Record(Some(record())),
        ReadResult::Record(Some(Record::tombstone(version(1)))),
        ReadResult::Digest(digest),
        ReadResult::Refused(Refusal::NotReplica),
    ]
    .into_iter()
    .map(|result| PeerMessage::ReadReply { id: 5, result })
    .collect()
}

fn read_page(scope: Option<Box<quorate_wire::ScanScope>>) -> PeerMessage {
    PeerMessage::ReadPage {
        id: 6,
        ring_hash: 0x77,
        keyspace: KS,
        partition: PartitionId(4095),
        start: PageStart::After("k0".into()),
        limit: 100,
        bytes_max: 1 << 20,
        time_left_ms: 1998,
        scope,
    }
}

fn page_replies() -> Vec<PeerMessage> {
    let entries = vec![("k1".into(), record()), ("k2".into(), Record::tombstone(version(1)))];
    [PageResult::Page { entries, done: true }, PageResult::Refused(Refusal::NotReplica)]
        .into_iter()
        .map(|result| PeerMessage::PageReply { id: 6, result })
        .collect()
}

pub fn trace(parent: u8) -> Trace {
    let id = TraceId::from_hex("4bf92f3577b34da6a3ce929d0e0e4736").expect("one");
    Trace { id, parent: SpanId::new([parent; 8]).expect("not zero"), flags: Trace::SAMPLED }
}

fn traced() -> Vec<PeerMessage> {
    let of = |traces, request| PeerMessage::Traced(Box::new(Traced { traces, request }));
    let [read, _] = <[PeerMessage; 2]>::try_from(reads()).expect("two");
    vec![
        of(vec![(1, trace(0xb1)), (3, Trace { flags: 0, ..trace(0xb2) })], PeerMessage::Writes(writes())),
        of(vec![(0, trace(0xb1))], read),
        of(vec![(0, trace(0xb1))], read_page(None)),
    ]
}

fn truncates() -> Vec<PeerMessage> {
    let (keyspace, mark) = (KS, TruncationMark(version(1000).timestamp));
    vec![
        PeerMessage::Truncate { keyspace, mark, time_left_ms: 2000 },
        PeerMessage::Truncated { keyspace, mark, refused: None, epoch: None },
        PeerMessage::Truncated { keyspace, mark, refused: Some(Refusal::LogFailed), epoch: None },
        PeerMessage::Truncated { keyspace, mark, refused: None, epoch: Some(3) },
    ]
}

fn truncate_request() -> Request {
    let (level, version) = (Some(Level::All), Some(version(1000)));
    let body = RequestBody::Truncate { keyspace: KS, level, version, force: true };
    Request { number: 30, time_left_ms: 1500, want_receipt: false, body }
}

fn truncate_refusals() -> Vec<Response> {
    let of = |(number, refusal)| Response { number, body: ResponseBody::refused(refusal), receipt: None };
    [(31, Refusal::Protected), (32, Refusal::PeerTooOld { node: "n2".to_owned() })].map(of).into()
}

fn requests() -> Vec<Request> {
    let key = || Bytes::from("k1");
    let levels = [Level::One, Level::Two, Level::Three, Level::Quorum, Level::All, Level::Exactly(5)];
    let get = |level| RequestBody::Get { keyspace: KS, key: key(), level: Some(level) };
    let gets = levels.map(get);
    let expiries =
        [ExpiryRequest::Never, ExpiryRequest::TtlMs(60_000), ExpiryRequest::AtMs(1_795_000_000_000)];
    let puts = expiries.map(|expiry| RequestBody::Put {
        keyspace: KS,
        key: key(),
        value: "value".into(),
        level: None,
        expiry,
        version: Some(version(1000)),
    });
    let others = [
        RequestBody::Delete { keyspace: KS, key: key(), level: None, version: None },
        RequestBody::Page {
            keyspace: KS,
            partition: PartitionId(9),
            start: PageStart::First,
            limit: 10,
            level: None,
        },
        RequestBody::Explain { keyspace: KS, key: key() },
        RequestBody::Status,
        RequestBody::Ring,
        get(Level::Linearizable),
        RequestBody::Put {
            keyspace: KS,
            key: key(),
            value: "value".into(),
            level: None,
            expiry: ExpiryRequest::Keep,
            version: None,
        },
        RequestBody::Expire {
            keyspace: KS,
            key: key(),
            expiry: ExpiryRequest::TtlMs(60_000),
            read: Some(Level::One),
            write: Some(Level::Two),
            version: Some(version(1000)),
        },
        RequestBody::Page {
            keyspace: KS,
            partition: PartitionId(9),
            start: PageStart::At(Token(0x0090_0000_0000_0001)),
            limit: 10,
            level: None,
        },
    ];
    let bodies = gets.into_iter().chain(puts).chain(others).enumerate();
    bodies
        .map(|(i, body)| Request { number: i as u64, time_left_ms: 2000, want_receipt: i % 2 == 1, body })
        .collect()
}

fn responses() -> Vec<Response> {
    let bodies = write_outcomes()
        .into_iter()
        .chain(read_outcomes())
        .chain(page_outcomes())
        .chain([
            ResponseBody::Explain(Box::new(explanation())),
            ResponseBody::Status(Box::new(views::status())),
            ResponseBody::Ring(Box::new(views::ring())),
            ResponseBody::refused(Refusal::ShuttingDown),
        ])
        .chain(
            refusals_of_a_coordinator()
                .map(|reason| ResponseBody::Failed(FailedIn::Write, Failure::Refused(reason))),
        );
    let mut responses: Vec<_> =
        bodies.enumerate().map(|(i, body)| Response { number: i as u64, body, receipt: None }).collect();
    responses[0].receipt = Some(Box::new(receipt(ReadRepair::None)));
    responses[4].receipt = Some(Box::new(receipt(ReadRepair::Blocking(vec![N2]))));
    responses
}

fn write_outcomes() -> Vec<ResponseBody> {
    vec![
        ResponseBody::Write(WriteOutcome::Written {
            version: version(1000),
            expires_at_ms: None,
            acked: 2,
            required: 2,
        }),
        ResponseBody::Failed(FailedIn::Write, Failure::Unavailable { required: 2, alive: 1 }),
        ResponseBody::Write(WriteOutcome::Indeterminate {
            acked: 1,
            required: 2,
            version: Some(version(1000)),
            expires_at_ms: Some(5000),
        }),
        ResponseBody::Failed(FailedIn::Write, Failure::Refused(Refusal::UnknownKeyspace)),
    ]
}

fn read_outcomes() -> Vec<ResponseBody> {
    vec![
        ResponseBody::Read(ReadOutcome::Found { record: record() }),
        ResponseBody::Read(ReadOutcome::Deleted { version: version(1) }),
        ResponseBody::Read(ReadOutcome::NotFound { expired: Some(version(2)) }),
        ResponseBody::Failed(FailedIn::Read, Failure::Unavailable { required: 2, alive: 1 }),
        ResponseBody::Failed(FailedIn::Read, Failure::TimedOut { answered: 1, required: 2 }),
        ResponseBody::Failed(FailedIn::Read, Failure::Refused(Refusal::UnknownKeyspace)),
    ]
}

fn page_outcomes() -> Vec<ResponseBody> {
    vec![
        ResponseBody::Page(PageOutcome::Page {
            entries: vec![("k1".into(), record())],
            next: Some("k1".into()),
        }),
        ResponseBody::Failed(FailedIn::Scan, Failure::Unavailable { required: 2, alive: 1 }),
        ResponseBody::Failed(FailedIn::Scan, Failure::TimedOut { answered: 1, required: 2 }),
        ResponseBody::Failed(FailedIn::Scan, Failure::Refused(Refusal::UnknownKeyspace)),
    ]
}

fn receipt(repair: ReadRepair) -> Receipt {
    Receipt {
        coordinator: N1,
        replicas: vec![N1, N2],
        queried: vec![NodeTiming { node: N2, elapsed_us: 70, version: Some(version(999)) }],
        answered: vec![NodeTiming { node: N1, elapsed_us: 90, version: Some(version(1000)) }],
        hinted: vec![N2],
        refused: vec![(N2, Refusal::LogFailed)],
        repair,
    }
}

fn explanation() -> Explanation {
    let copies = [
        CopyView::Present { version: version(1000), expiry: record().expiry, value_bytes: 5 },
        CopyView::Tombstone { version: version(1) },
        CopyView::Absent,
        CopyView::Refused(Refusal::NotReplica),
        CopyView::Silent,
    ];
    let view = |copy| ReplicaView { node: N1, alive: true, elapsed_us: 90, copy, hints_here: 4 };
    Explanation {
        token: Token(0x1234_5678_9abc_def0),
        partition: PartitionId(0x123),
        n: 3,
        replicas: copies.map(view).into(),
        winner: Some(version(1000)),
    }
}
