//! Renders a receipt, as text and as JSON.

use quorate_status::answers_by_datacenter;
use quorate_types::{NodeId, NodeTiming, Receipt};
use serde_json::{Value, json};

use crate::output::text::{Names, elapsed};

/// The node lists of a receipt: `n1 0.4ms, n4 1.1ms`; `hinted` has no times.
pub struct Text {
    pub queried: String,
    pub answered: String,
    pub stand_ins: String,
    pub hinted: String,
}

pub fn text(receipt: &Receipt, names: &Names) -> Text {
    let one = |of: &NodeTiming| format!("{} {}", names.name(of.node), elapsed(of.elapsed_us.into()));
    let list = |timings: &[NodeTiming]| timings.iter().map(one).collect::<Vec<_>>().join(", ");
    let hinted = names.list(receipt.hinted.iter().copied());
    let (replicas, stand_ins): (Vec<NodeTiming>, _) =
        receipt.answered.iter().cloned().partition(|timing| receipt.replicas.contains(&timing.node));
    Text { queried: list(&receipt.queried), answered: list(&replicas), stand_ins: list(&stand_ins), hinted }
}

/// `2/3 in eu, 0/3 in us`; empty if the cluster has one data centre.
pub fn by_datacenter(receipt: &Receipt, names: &Names) -> String {
    let counts = answers_by_datacenter(receipt, &names.datacenters).into_iter();
    counts
        .map(|(name, (answered, replicas))| format!("{answered}/{replicas} in {name}"))
        .collect::<Vec<_>>()
        .join(", ")
}

pub fn json(receipt: &Receipt, names: &Names) -> Value {
    let name = |node: &NodeId| json!(names.name(*node));
    let timing = |timing: &NodeTiming| {
        json!({
            "node": names.name(timing.node),
            "elapsed_us": timing.elapsed_us,
            "version": timing.version.map_or(Value::Null, |version| names.version_json(version)),
        })
    };
    let repaired: Vec<Value> = match &receipt.repair {
        quorate_types::ReadRepair::Blocking(nodes) => nodes.iter().map(name).collect(),
        quorate_types::ReadRepair::None => Vec::new(),
    };
    let mut fields = json!({
        "coordinator": names.name(receipt.coordinator),
        "replicas": receipt.replicas.iter().map(name).collect::<Vec<_>>(),
        "queried": receipt.queried.iter().map(timing).collect::<Vec<_>>(),
        "answered": receipt.answered.iter().map(timing).collect::<Vec<_>>(),
        "stand_ins": receipt.stand_ins().map(|node| name(&node)).collect::<Vec<_>>(),
        "hinted": receipt.hinted.iter().map(name).collect::<Vec<_>>(),
        "refused": receipt.refused.iter().map(|(node, why)| json!({ "node": names.name(*node), "reason": why.to_string() })).collect::<Vec<_>>(),
        "repaired": repaired,
    });
    for (name, (answered, replicas)) in answers_by_datacenter(receipt, &names.datacenters) {
        fields["datacenters"][name] = json!({ "answered": answered, "replicas": replicas });
    }
    fields
}
