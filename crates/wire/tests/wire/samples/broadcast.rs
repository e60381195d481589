//! Requests to all nodes, and a reply.

use quorate_wire::{Broadcast, BroadcastReply, ChannelKind, ChannelRequest, Message, PeerMessage};

pub fn all() -> Vec<Message> {
    let channels = |request| Broadcast::Channels(super::KS, request);
    let requests = [
        channels(ChannelRequest::Publish {
            kind: ChannelKind::Plain,
            channel: "c".into(),
            message: "m".into(),
        }),
        channels(ChannelRequest::Count(ChannelKind::Sharded, vec!["c".into()])),
        channels(ChannelRequest::List(ChannelKind::Pattern, "*".into())),
        Broadcast::LoadScript("s".into()),
        Broadcast::FlushScripts,
    ];
    let reply = Box::new(BroadcastReply { counts: vec![2], names: vec!["c".into()], is_truncated: true });
    let requests =
        requests.into_iter().map(|request| PeerMessage::Broadcast { id: 7, request: Box::new(request) });
    requests.chain([PeerMessage::BroadcastReply { id: 7, reply }]).map(Message::Peer).collect()
}

pub fn list_clients() -> Message {
    let request = Box::new(Broadcast::ListClients { subscribers: Some(true), ids: Some(vec![5]) });
    Message::Peer(PeerMessage::Broadcast { id: 7, request })
}

pub fn count_keys() -> Message {
    let request = Box::new(Broadcast::CountKeys { keyspaces: vec![super::KS], asks_all: true });
    Message::Peer(PeerMessage::Broadcast { id: 7, request })
}
