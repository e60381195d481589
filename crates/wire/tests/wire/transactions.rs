//! The transactions of clients as programs.

use quorate_types::{KeyspaceId, Level, NodeId, Timestamp, Version};
use quorate_wire::transaction::{Step, StepReply, StepResult, Transaction};
use quorate_wire::{
    CommandError, Condition, Executed, ExpiryRequest, Instruction, Message, Output, Request, RequestBody,
    Response, ResponseBody,
};

/// A request with each kind of step, and an answer with each kind of reply.
pub fn samples() -> [(String, Message); 2] {
    let (mut transaction, version) = (Transaction::new(), Version::new(Timestamp(9), NodeId(1)));
    transaction.get("a").put_with_expiry("b", "v", ExpiryRequest::TtlMs(5)).delete("c").increment("d", -1);
    transaction.check("e", Condition::Version(version));
    let body = transaction.request(KeyspaceId(1), Some(Level::All)).expect("it is small");
    let request = Request { number: 7, time_left_ms: 100, want_receipt: false, body };

    let mut found = StepResult::default();
    (found.value, found.version, found.expires_at_ms) = (Some("v".into()), Some(version), Some(5));
    let replies = [StepReply::Done(found), StepReply::Unmet(None), StepReply::Failed(CommandError::Overflow)];
    let mut executed = Executed::new(Output::of(replies.map(Into::into).into()), true, None);
    executed.key_versions.push(("b".into(), version));
    let response = Response { number: 7, body: ResponseBody::Executed(executed.into()), receipt: None };
    [
        ("transaction.0".into(), Message::Request(request)),
        ("transaction.1".into(), Message::Response(response)),
    ]
}

#[test]
fn a_step_is_taken_only_under_the_name_by_which_its_permissions_were_checked() {
    let body = Transaction::new().delete("k").request(KeyspaceId(1), None).unwrap();
    let RequestBody::Program { program, .. } = body else { panic!("{body:?}") };
    let Instruction::Command(buffer, spans) = &program.instructions[0] else { panic!("{program:?}") };
    let word = &buffer[spans[2].0 as usize..];
    assert_eq!(Step::parse(b"txn.delete", word), Some(Step::Delete));
    assert_eq!(Step::parse(b"txn.get", word), None);
    assert_eq!(Step::parse(b"txn.delete", &[word, b"\0"].concat()), None);
}
