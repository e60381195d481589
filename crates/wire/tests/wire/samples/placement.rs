//! A topology with data centres, and the changes that need protocol 6.

use quorate_types::DatacenterId;
use quorate_wire::{
    Admin, Change, KeyspaceEdit, Message, NodeSettings, PeerMessage, RequestBody, TopologyMessage,
};

use super::request;

pub fn all() -> Vec<Message> {
    let (name, mut edit) = (|| "eu".to_owned(), KeyspaceEdit::default());
    for (key, text) in [
        ("copies", "eu=3,us=2"),
        ("home", "eu"),
        ("read", "local_one"),
        ("write", "each_quorum"),
        ("memory_compression", "lz4"),
    ] {
        edit.set(key, text).expect("it is valid");
    }
    let mut view = super::topology::view();
    (view.members[0].datacenter, view.keyspaces[0].spec, view.undo) = (name(), edit.new_keyspace("ks"), None);
    for place in view.layouts[0].places.values_mut() {
        match &mut place.exchange {
            Some(exchange) => exchange.home = Some(DatacenterId(6)),
            None => place.home = Some(DatacenterId(5)),
        }
    }
    let requests = [
        Admin::dry_run(Change::add(vec![NodeSettings::named("a")], Some("eu"))),
        Admin::apply(0x55, Change::RenameDatacenter { name: name(), to: "b".to_owned() }),
        Admin::dry_run(Change::RemoveDatacenter { name: name(), is_lost: true }).forced(),
        Admin::dry_run(Change::CreateKeyspace { name: "ks".to_owned(), edit: edit.clone() }),
        Admin::dry_run(Change::AlterKeyspace { name: "ks".to_owned(), edit }),
    ];
    let whole = PeerMessage::Topology(Box::new(TopologyMessage::Whole(Box::new(view))));
    requests
        .into_iter()
        .map(|admin| request(RequestBody::Admin(Box::new(admin))))
        .chain([Message::Peer(whole)])
        .chain(of_option("cache_bytes_max", "256MiB"))
        .chain(of_option("serial", "true"))
        .collect()
}

fn of_option(key: &str, value: &str) -> [Message; 2] {
    let (mut edit, mut view) = (KeyspaceEdit::default(), super::topology::view());
    edit.set(key, value).expect("it is valid");
    (view.keyspaces[0].spec, view.undo) = (edit.new_keyspace("ks"), None);
    let create = Admin::dry_run(Change::CreateKeyspace { name: "ks".to_owned(), edit });
    let whole = PeerMessage::Topology(Box::new(TopologyMessage::Whole(Box::new(view))));
    [request(RequestBody::Admin(Box::new(create))), Message::Peer(whole)]
}
