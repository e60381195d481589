//! Tells a client in which data centre its request has found too few replicas.
//!
//! Outcomes have only numbers, and released clients can decode no others. So the name is an entry of the receipt.

use quorate_membership::Topology;
use quorate_types::{NodeId, ReadRepair, Receipt, Refusal};

use crate::quorum::Quorum;
use crate::replicas::ReplicaMask;

const LOCAL_ADVICE: &str = "start the nodes that `kvctl status` shows as down, or use a lower level";
const FAR_ADVICE: &str = "check its nodes and the link to it with `kvctl status`. A data centre with copies can read and write \
                          at LOCAL_QUORUM without the others, but compare-and-set needs its majority";

/// A receipt with only that entry, if the cluster has several data centres and `members` don't meet the quorum.
#[cold]
pub(crate) fn shortage(
    topology: &Topology,
    coordinator: NodeId,
    quorum: &Quorum,
    members: ReplicaMask,
) -> Option<Box<Receipt>> {
    let missing = topology.member(quorum.missing_replica(members)?)?;
    let is_local = topology.datacenter_of(missing.node) == topology.datacenter_of(coordinator);
    let advice = if is_local { LOCAL_ADVICE } else { FAR_ADVICE };
    let why = Refusal::DatacenterUnavailable { name: missing.datacenter.clone(), advice: advice.to_owned() };
    Some(Box::new(Receipt {
        coordinator,
        replicas: quorum.replicas.as_slice().to_vec(),
        queried: Vec::new(),
        answered: Vec::new(),
        hinted: Vec::new(),
        refused: vec![(coordinator, why)],
        repair: ReadRepair::None,
    }))
}
