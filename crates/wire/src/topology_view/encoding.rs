//! The encodings of members and places.
//!
//! The hash of a topology is that of its bytes, and nodes of all releases must compute the same one. So whatever uses nothing of
//! protocol 6 keeps its older bytes. Members and places add a third variant to what was an `Option`.

use quorate_types::{DEFAULT_DATACENTER, DatacenterId, DiskId, NodeId, PartitionId};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Exchange, MemberState, Place, TopologyMember};
use crate::Capacity;

#[derive(Serialize, Deserialize)]
enum Location<Text> {
    None,
    Zone(Text),
    Datacenter { name: Text, zone: Option<Text> },
}

impl Serialize for TopologyMember {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let TopologyMember { node, name, addr, state, disk, since, capacity, datacenter, zone, vnodes } =
            self;
        let location = if datacenter == DEFAULT_DATACENTER {
            zone.as_ref().map_or(Location::None, Location::Zone)
        } else {
            Location::Datacenter { name: datacenter, zone: zone.as_ref() }
        };
        (node, name, addr, state, disk, since, capacity, location, vnodes).serialize(serializer)
    }
}

type EncodedMember =
    (NodeId, String, String, MemberState, Option<DiskId>, u64, Capacity, Location<String>, Vec<PartitionId>);

impl<'de> Deserialize<'de> for TopologyMember {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<TopologyMember, D::Error> {
        let (node, name, addr, state, disk, since, capacity, location, vnodes) =
            EncodedMember::deserialize(deserializer)?;
        let (datacenter, zone) = match location {
            Location::None => (DEFAULT_DATACENTER.to_owned(), None),
            Location::Zone(zone) => (DEFAULT_DATACENTER.to_owned(), Some(zone)),
            Location::Datacenter { name, zone } => (name, zone),
        };
        Ok(TopologyMember { node, name, addr, state, disk, since, capacity, datacenter, zone, vnodes })
    }
}

#[derive(Serialize, Deserialize)]
enum PlaceState<Nodes, Change> {
    Settled,
    Joint { next: Nodes, pulling: Nodes },
    WithHome { home: Option<DatacenterId>, exchange: Option<Change> },
}

impl Serialize for Place {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let state = match (self.home, self.exchange.as_ref()) {
            (None, None) => PlaceState::Settled,
            (None, Some(Exchange { next, pulling, home: None })) => PlaceState::Joint { next, pulling },
            (home, exchange) => PlaceState::WithHome { home, exchange },
        };
        (&self.replicas, state).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Place {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Place, D::Error> {
        let (replicas, state) = Deserialize::deserialize(deserializer)?;
        let (home, exchange) = match state {
            PlaceState::Settled => (None, None),
            PlaceState::Joint { next, pulling } => (None, Some(Exchange { next, pulling, home: None })),
            PlaceState::WithHome { home, exchange } => (home, exchange),
        };
        Ok(Place { replicas, home, exchange })
    }
}
