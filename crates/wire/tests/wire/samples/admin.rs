//! Operators' requests about members and keyspaces, and their answers.

use quorate_types::DiskId;
use quorate_wire::ChangeRefusedKind::{Conflict, Exists, Invalid, NotFound, Unavailable};
use quorate_wire::{
    Admin, AdminReply, Change, ChangeReport, ClusterReport, GossipRow, KeyspaceEdit, KeyspaceSpec,
    MemberMoves, Moves, NodeSettings, Request, RequestBody, Response, ResponseBody, TopologyView,
};

use super::N1;
use super::topology::{gossip, policies};

pub fn requests() -> Vec<Request> {
    let name = || "a".to_owned();
    let (addr, zone) = (Some("h:1".to_owned()), Some("z1".to_owned()));
    let node = NodeSettings { name: name(), addr, capacity: Some(1.5.into()), zone };
    let [_, protected, sloppy] = policies();
    let mut created = KeyspaceEdit::creating(&KeyspaceSpec::new("a", protected.clone()));
    created.conflict = None;
    let changes = [
        Change::add(vec![node.clone()], None),
        Change::Remove { names: vec![name()], is_lost: true },
        Change::Replace { name: name(), with: NodeSettings::named("b"), is_lost: true },
        Change::Set(vec![node]),
        Change::Undo,
        Change::Force(vec![name()]),
        Change::MarkAbsent(name()),
        Change::CreateKeyspace { name: name(), edit: created },
        Change::AlterKeyspace { name: name(), edit: KeyspaceEdit::differences(Some(&protected), &sloppy) },
        Change::DropKeyspace { name: name(), is_forced: true },
    ];
    let applied = changes.map(|change| Admin::apply(0x55, change));
    let bodies = [Admin::Show, Admin::dry_run(Change::Undo)]
        .into_iter()
        .chain(applied)
        .map(Box::new)
        .map(RequestBody::Admin);
    bodies.map(|body| Request { number: 34, time_left_ms: 1500, want_receipt: false, body }).collect()
}

pub fn responses() -> Vec<Response> {
    let moves = Moves {
        members: vec![MemberMoves {
            name: "n1".to_owned(),
            copies: 1,
            incoming: 2,
            outgoing: 3,
            needed_by: 4,
        }],
        partitions: 5,
        partitions_moving: 6,
        partitions_at_risk: 7,
        partitions_lost: 8,
        bytes: Some(9),
        bytes_per_second: 10,
        seconds: Some(11),
    };
    let row = GossipRow {
        node: N1,
        heartbeat: gossip().heartbeats.pop(),
        silent_ms: 20,
        phi_milli: 30,
        is_suspected: false,
        is_linked: true,
        has_dialled: false,
        disk: Some(DiskId(7)),
        contact: gossip().contacts.pop(),
    };
    let change = ChangeReport { epoch: 9, description: "add n2".to_owned(), moves: moves.clone() };
    let (topology, gossip) = (TopologyView::default(), vec![row]);
    let cluster = ClusterReport { node: N1, topology, moves, gossip, votes_required: 2, votes_reachable: 3 };
    let replies = [
        AdminReply::Cluster(Box::new(cluster)),
        AdminReply::Planned(change.clone()),
        AdminReply::Applied(change),
        AdminReply::Undecided,
    ];
    let refusals = [Invalid, NotFound, Exists, Conflict, Unavailable]
        .map(|kind| AdminReply::Refused(kind.because("p", "a")));
    let bodies = replies.into_iter().chain(refusals).map(Box::new).map(ResponseBody::Admin);
    bodies.map(|body| Response { number: 34, body, receipt: None }).collect()
}
