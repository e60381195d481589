//! The events of a run as JSON Lines: docs/internals/formats.md, "Events of a simulation".

use std::io::{self, Write};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_types::PartitionId;
use serde_json::{Value, json};

use crate::cluster::{KeyspaceSpec, node_id};
use crate::observe::{MessageEvent, Observer, RunEvent};
use crate::plan::Plan;
use crate::run::Report;

/// The version of the format.
pub const FORMAT_VERSION: u32 = 3;

/// Writes the events of a run. After an error it writes nothing more, and [`EventWriter::finish`] returns the error.
pub struct EventWriter<W> {
    to: W,
    failed: Option<io::Error>,
}

impl<W: Write> EventWriter<W> {
    /// Writes the first line.
    pub fn new(to: W, plan: &Plan) -> EventWriter<W> {
        let mut writer = EventWriter { to, failed: None };
        let nodes: Vec<Value> = (1..=plan.cluster.nodes)
            .map(|k| json!({ "number": k, "name": format!("n{k}"), "id": node_id(k).to_string() }))
            .collect();
        let describe =
            |space: &KeyspaceSpec| json!({ "name": space.name, "n": plan.datacenters.total_copies(space.n) });
        let spaces: Vec<Value> = plan.cluster.keyspaces.iter().map(describe).collect();
        writer.line(&json!({ "sim": {
            "version": FORMAT_VERSION, "seed": plan.seed, "about": plan.about, "run_ms": plan.run_ms,
            "nodes": nodes, "keyspaces": spaces, "replicas": replica_table(plan),
        } }));
        writer
    }

    /// Writes the last line.
    ///
    /// # Errors
    /// The first error since the beginning. The file is then incomplete.
    pub fn finish(mut self, report: &Report) -> io::Result<()> {
        let hash = format!("{:016x}", report.trace.hash());
        self.line(&json!({ "end": {
            "simulated_ns": report.simulated.as_nanos() as u64, "trace_hash": hash, "violations": report.violations,
        } }));
        match self.failed {
            Some(error) => Err(error),
            None => self.to.flush(),
        }
    }

    fn line(&mut self, value: &Value) {
        if self.failed.is_none() {
            self.failed = writeln!(self.to, "{value}").err();
        }
    }
}

/// For each partition its replicas at the largest `n`, as indexes into the nodes: one byte each, in base64.
fn replica_table(plan: &Plan) -> String {
    let listed = plan.first_topology().expect("a plan that was checked");
    let widest =
        listed.keyspaces().max_by_key(|keyspace| keyspace.policy().n).expect("a plan has a keyspace");
    let ids: Vec<_> = (1..=plan.cluster.nodes).map(node_id).collect();
    let mut table = Vec::new();
    for partition in PartitionId::all() {
        let index =
            |replica: &_| ids.iter().position(|id| id == replica).expect("a node of the cluster") as u8;
        table.extend(widest.replicas(partition).iter().map(index));
    }
    BASE64_STANDARD.encode(table)
}

impl<W: Write> Observer for EventWriter<W> {
    fn wants_changes(&self) -> bool {
        true
    }

    fn on_event(&mut self, at_ns: u64, event: RunEvent<'_>) {
        let value = match event {
            RunEvent::Text(text) => json!({ "at_ns": at_ns, "say": text }),
            RunEvent::Fault(fault) => {
                json!({ "at_ns": at_ns, "fault": { "name": fault.name(), "plan": fault } })
            }
            RunEvent::FaultEnd(name, nodes) => {
                json!({ "at_ns": at_ns, "over": { "name": name, "nodes": nodes } })
            }
            RunEvent::Links { links, is_cut } => {
                json!({ "at_ns": at_ns, "ways": { "cut": is_cut, "ways": links } })
            }
            RunEvent::Quiescence => json!({ "at_ns": at_ns, "peace": true }),
            RunEvent::History(event) => json!(event),
            RunEvent::Message(MessageEvent { from, to, kind, bytes, arrived, .. }) => {
                json!({ "at_ns": at_ns, "message": {
                "from": from, "to": to, "kind": format!("{kind:?}"),
                "bytes": (!arrived).then_some(bytes), "arrived": arrived,
            } })
            }
            RunEvent::ConditionMet(wanted) => json!({ "at_ns": at_ns, "met": wanted.to_string() }),
            RunEvent::Violation(what) => json!({ "at_ns": at_ns, "wrong": what }),
            RunEvent::Change(change) => {
                let mut line = json!(change);
                line["at_ns"] = at_ns.into();
                line
            }
            // `kvctl sim replay --trace` prints the trace.
            RunEvent::Trace(_) => return,
        };
        self.line(&value);
    }
}
