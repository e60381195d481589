//! Writes that wait for evictions.

use super::*;

#[test]
fn while_a_write_waits_for_room_its_connection_keeps_its_order_and_the_others_go_on() {
    let no_room = || BatchReply::Ran(vec![crate::access::NO_ROOM.clone()]);
    let mut node = Node::new();
    for (connection, line) in [(1, "RPUSH a x"), (1, "LLEN a"), (2, "LLEN a"), (3, "LPOP b")] {
        node.submit(connection, line);
    }
    let batch = node.sent_to(A, 0);
    node.reply(A, &batch, no_room());
    node.settle();
    let answered = |node: &Node| node.answers.iter().map(|(ticket, _)| *ticket).collect::<Vec<_>>();
    assert_eq!(answered(&node), [2, 3]);

    let attempt = node.sent_to(A, 1);
    assert_eq!(attempt.works, [program("RPUSH a x")]);
    node.reply(A, &attempt, no_room());
    node.call(1, "LLEN a");
    node.call(2, "LLEN a");
    assert_eq!(answered(&node), [2, 3, 2]);

    node.now_ms += 1;
    node.settle();
    let replies = node.answers[3..].iter().map(|(ticket, result)| match result {
        WorkResult::Executed(executed) => (*ticket, executed.replies()[0].clone()),
        other => panic!("{other:?}"),
    });
    assert_eq!(replies.collect::<Vec<_>>(), vec![(1, Reply::Integer(1)); 3]);
}
