//! The file `topology`: frozen bytes, what comes back of it, and what is refused.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_ring::{Member, Ring};
use quorate_store::disk::{publish_topology, read_topology, topology_path};
use quorate_types::{DiskId, Generation, KeyspaceId, KeyspacePolicy, NodeId, PartitionId};
use quorate_wal::StdIo;
use quorate_wire::{Ballot, Contact, DiskMark, Endpoints};

use crate::agreement::Acceptor;
use crate::{KnownContact, PartitionSet, Saved, Step, Topology, TopologyInvalid};

fn keyspaces() -> BTreeMap<KeyspaceId, KeyspacePolicy> {
    [(KeyspaceId(1), KeyspacePolicy { n: 2, ..KeyspacePolicy::default() })].into()
}

fn small(count: usize) -> Arc<Topology> {
    let member = |number: u32, token| Member {
        tokens: vec![PartitionId(token)],
        ..Member::new(NodeId(number), f64::from(number), Some(format!("z{number}")))
    };
    let ring = Ring::build(7, &[member(1, 5), member(2, 4095)][..count], &[(KeyspaceId(1), 2)]).unwrap();
    Arc::new(Topology::unnamed(Arc::new(ring), &keyspaces()))
}

/// Two nodes, founded, with a second keyspace; the first has accepted a new disk of the second.
fn saved() -> Saved {
    let topology = small(2).after(&super::founding(&small(2))).unwrap().then("create a n=1");
    let endpoints = Endpoints { addr: "h:1".to_owned(), ..Endpoints::default() };
    let contact = Contact { node: NodeId(2), incarnation: 3, endpoints };
    let contacts = Arc::new([(NodeId(2), KnownContact { contact, has_moved: true })].into());
    let ballot = Ballot { round: 3, node: NodeId(2), disk: DiskId(14) };
    let accepted = Some((ballot, Step::Admit { node: NodeId(2), disk: DiskId(14) }.into()));
    let acceptor = Acceptor { promised: Some(Ballot { round: 4, ..ballot }), accepted };
    let mut behind = PartitionSet::EMPTY;
    assert_eq!([3, 4_095].map(|number| behind.insert(PartitionId(number))), [true; 2]);
    let marks =
        BTreeMap::from([(NodeId(2), DiskMark { disk: DiskId(12), generation: Generation(3), durable: 900 })]);
    Saved {
        disk: DiskId(11),
        topology: Arc::new(topology),
        acceptor,
        behind: Arc::new(behind),
        marks,
        contacts,
        configured: keyspaces(),
    }
}

#[test]
fn the_file_is_frozen_because_it_is_on_disk() {
    let (io, dir) = (StdIo::shared(), tempfile::tempdir().unwrap());
    assert_eq!(read_topology(&*io, dir.path()).unwrap(), None);
    publish_topology(&*io, dir.path(), &saved().encode().unwrap()).unwrap();
    let bytes = io.read(&topology_path(dir.path()), 1 << 20).unwrap();
    assert_eq!(bytes, include_bytes!("../../tests/golden/topology.bin"));
    let payload = read_topology(&*io, dir.path()).unwrap().unwrap();
    assert_eq!(Saved::decode(&payload, None), Ok(saved()));
}

#[test]
fn the_members_of_a_founded_cluster_are_those_of_the_file_and_before_that_those_of_the_configuration() {
    let edited = small(1);
    let founded = Saved::decode(&saved().encode().unwrap(), Some(&edited)).unwrap();
    assert_eq!(founded, saved());
    let first = Saved::first(DiskId(11), small(2)).encode().unwrap();
    assert_eq!(Saved::decode(&first, Some(&edited)), Ok(Saved::first(DiskId(11), edited)));
}

#[test]
fn a_payload_that_is_cut_or_too_long_is_refused() {
    let payload = saved().encode().unwrap();
    for end in 0..payload.len() {
        assert!(matches!(Saved::decode(&payload[..end], None), Err(TopologyInvalid::Encoding(_))), "{end}");
    }
    let longer = [&payload[..], &[0]].concat();
    assert_eq!(Saved::decode(&longer, None), Err(TopologyInvalid::TrailingBytes { bytes: 1 }));
}

#[test]
fn a_file_beyond_its_limit_is_not_written() {
    let (io, dir) = (StdIo::shared(), tempfile::tempdir().unwrap());
    publish_topology(&*io, dir.path(), b"before").unwrap();
    assert!(publish_topology(&*io, dir.path(), &vec![0; 16 << 20]).is_err());
    assert_eq!(read_topology(&*io, dir.path()).unwrap(), Some(b"before".to_vec()));
}

#[test]
fn a_file_of_protocol_3_keeps_its_disk_and_the_listed_nodes_found_the_cluster_again() {
    let (io, dir) = (StdIo::shared(), tempfile::tempdir().unwrap());
    io.replace(&topology_path(dir.path()), include_bytes!("../../tests/golden/topology_protocol3.bin"))
        .unwrap();
    let payload = read_topology(&*io, dir.path()).unwrap().unwrap();
    assert_eq!(Saved::decode(&payload, Some(&small(2))), Ok(Saved::first(DiskId(11), small(2))));
    assert_eq!(Saved::decode(&payload, None), Err(TopologyInvalid::NotListed));
}
