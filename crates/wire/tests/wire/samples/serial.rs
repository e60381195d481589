//! The batches of serial keyspaces, and their results.

use quorate_types::{Generation, NodeId, ReadOutcome, Refusal, Timestamp, Version};
use quorate_wire::{
    Batch, BatchId, BatchReply, Blocked, Command, Executed, Instruction, Message, Output, PeerMessage, Piece,
    Program, Reply, SerialMessage, Work, WorkResult,
};

use super::KS;

pub fn all() -> Vec<Message> {
    let id = BatchId::new(Generation(3), 4);
    let ping = Instruction::Command("PING".into(), [(0, 4)].into());
    let works = vec![
        Work::Program(Program { instructions: vec![ping.clone()], ..Program::default() }.into()),
        Work::Read("k".into()),
        Work::Change("k".into(), vec![Command::Get]),
        Work::Flush,
        Work::Settle(Some(100)),
    ];
    let mut blocked = Blocked::pop(vec!["k".into()], 500, Reply::NullArray);
    blocked.retry = Some(ping);
    let results = vec![
        WorkResult::Executed(Box::new(Executed {
            key_versions: Vec::new(),
            output: Output::WatchFailed,
            is_written: false,
            version: None,
        })),
        WorkResult::Blocked(Box::new(blocked)),
        WorkResult::Read(Box::new(ReadOutcome::NotFound { expired: None })),
        WorkResult::Changed(Box::default()),
        WorkResult::Settled { written: Timestamp(9), flushed: Timestamp(2) },
        WorkResult::Refused(Refusal::DeadlinePassed),
        WorkResult::Unavailable { required: 2, alive: 1 },
        WorkResult::Forgotten,
    ];
    let replies = [
        BatchReply::Ran(results),
        BatchReply::NotRun(WorkResult::Unknown),
        BatchReply::Unknown,
        BatchReply::UnknownScript,
        BatchReply::Outdated(id),
        BatchReply::Working,
    ];
    let others =
        [SerialMessage::Batch(Batch::new(KS, id, 2_000, works)), SerialMessage::Filled(KS, vec!["k".into()])];
    let messages = others.into_iter().chain(replies.map(|reply| SerialMessage::Reply(KS, id, reply)));
    let version = Version::new(Timestamp(9), NodeId(2));
    let pause = SerialMessage::Batch(Batch::new(KS, id, 2_000, vec![Work::Pause(100)]));
    let of_backlogs = [
        SerialMessage::Batch(Batch::new(KS, id, 2_000, vec![Work::Peek(vec!["k".into()])])),
        SerialMessage::Reply(KS, id, BatchReply::Ran(vec![WorkResult::Peeked(vec![None, Some(version)])])),
        SerialMessage::Reply(KS, id, BatchReply::HandedBack),
        SerialMessage::Piece(KS, id, Piece::of(5, &"abcdef".into(), 1..3)),
        SerialMessage::Received { keyspace: KS, transfer: 5, end: 3 },
    ];
    messages
        .chain([pause])
        .chain(of_backlogs)
        .map(|message| Message::Peer(PeerMessage::Serial { number: 7, message: Box::new(message) }))
        .collect()
}
