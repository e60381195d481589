//! The bytes of the request for the data centres, and of its answer.

use quorate_types::{ClusterId, KeyspaceId, Level, NodeId};
use quorate_wire::{
    DatacenterView, Datacenters, FrameWriter, Message, PROTOCOL_MIN, Request, RequestBody, Response,
    ResponseBody, RingView, decode, frame_of,
};

#[test]
fn the_request_for_the_data_centres_and_its_answer_end_with_these_bytes() {
    let (nodes, keyspaces) = Default::default();
    let all = RingView {
        cluster: ClusterId(7),
        cluster_name: "c".into(),
        ring_hash: 8,
        hash_seed: 9,
        nodes,
        keyspaces,
    };
    let mut eu = DatacenterView::default();
    (eu.nodes, eu.copies) = ([NodeId(5)].into(), [(KeyspaceId(6), 3)].into());
    let view = Datacenters::new(all, "eu".into(), [("eu".into(), eu)].into());
    let request = Request { number: 1, time_left_ms: 2, want_receipt: false, body: RequestBody::Datacenters };
    let response = Response { number: 1, body: ResponseBody::Datacenters(view.into()), receipt: None };
    for (message, bytes) in [
        (Message::Request(request), &b"\x01\x02\0\x10"[..]),
        (Message::Response(response), b"\x01\x0d\x07\x01c\x08\x09\0\0\x02eu\x01\x02eu\x01\x05\x01\x06\x03\0"),
    ] {
        let frame = frame_of(&message).unwrap();
        assert!(frame.ends_with(bytes), "{frame:?}");
        assert_eq!(decode(frame).collect::<Vec<_>>(), [Ok(message)]);
    }
}

#[test]
fn the_previous_release_gets_no_level_of_data_centres_in_a_ring() {
    let answers = |read, write| {
        let mut ring = crate::samples::views::ring();
        ring.keyspaces[0].read = read;
        ring.keyspaces[0].write = write;
        let mut writer = FrameWriter::for_protocol(PROTOCOL_MIN);
        for body in
            [ResponseBody::Ring(ring.clone().into()), ResponseBody::Datacenters(Box::new(ring.into()))]
        {
            writer.push(&Response { number: 1, body, receipt: None }).unwrap();
        }
        writer.finish()
    };
    assert_eq!(answers(Level::LocalOne, Level::EachQuorum), answers(Level::One, Level::Quorum));
}
