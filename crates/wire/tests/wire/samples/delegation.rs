//! Delegated changes and programs, and their outcomes.

use quorate_types::Refusal;
use quorate_wire::{
    ChangeId, Command, Decision, Delegation, Executed, Instruction, Message, Output, PeerMessage, Program,
    Publication, Reply, ResponseBody, Script, Watch, Writes,
};

use super::{KS, record, version};

pub fn all() -> Vec<Message> {
    let mut change = Delegation::new(KS, "k".into());
    (change.commands, change.id, change.local) =
        (vec![Command::Increment(2)], ChangeId::SentOnce, Some(record()));
    (change.wants_record, change.time_left_ms) = (true, 1_800);
    let mut of_program = Delegation::new(KS, "k".into());
    of_program.program = Some(Box::new(program()));
    let publications = vec![Publication { channel: "c".into(), message: "m".into() }];
    let outputs = [
        Output::Finished { replies: vec![reply()], publications, limits: Vec::new() },
        Output::WatchFailed,
        Output::aborted("ERR".into()),
    ];
    let executed = outputs.map(|output| {
        let executed = Executed::new(output, true, Some(version(9)));
        Decision::new(ResponseBody::Executed(Box::new(executed)), None, Some(record()))
    });
    let refused = Decision::new(ResponseBody::refused(Refusal::ShuttingDown), None, None);
    let requests = [change, of_program].map(|it| PeerMessage::Delegate { id: 5, delegation: Box::new(it) });
    let replies = executed
        .into_iter()
        .chain([refused])
        .map(|it| PeerMessage::Decided { id: 5, decision: Box::new(it) });
    requests.into_iter().chain(replies).map(Message::Peer).collect()
}

fn program() -> Program {
    let script = Script {
        source: "return 1".into(),
        sha: [7; 20],
        arguments: vec!["a".into()],
        keys: 1,
        ..Script::default()
    };
    let instructions = vec![
        Instruction::Command("LPOPk".into(), [(0, 4), (4, 5)].into()),
        Instruction::Script(script),
        Instruction::Reply(Reply::Null),
    ];
    let watch = Some(Watch { version: Some(version(8)), exists: true, expires_at_ms: Some(9) });
    Program {
        instructions,
        watch,
        writes: Writes::Usually,
        may_write: true,
        may_publish: false,
        needs_upgrade: true,
        any_keys: None,
    }
}

fn reply() -> Reply {
    Reply::Array(vec![
        Reply::Set(vec![Reply::Null, Reply::NullArray, Reply::Boolean(true)]),
        Reply::Map(vec![(Reply::Status("OK".into()), Reply::Error("ERR".into()))]),
        Reply::Pairs(vec![(Reply::Bulk("a".into()), Reply::Double("1.5".into()))]),
        Reply::Integer(-1),
    ])
}
