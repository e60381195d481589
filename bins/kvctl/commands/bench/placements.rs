//! Records in the history when copies move or the keyspace changes: both change what `kvctl check` may expect.

use std::sync::Arc;
use std::time::Duration;

use quorate_checker::history::{DatacentersEvent, NodeLocation};
use quorate_client::{Client, Options};
use quorate_types::KeyspacePolicy;
use quorate_wire::{KeyspaceSpec, TopologyMember};
use tokio::sync::oneshot;

use crate::cluster::session::Session;
use crate::commands::bench::record::Recorder;

/// Settings that last for a shorter time are missed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Polls the topology.
pub struct Placements {
    client: Client,
    keyspace: String,
    /// The epoch of the last change that was seen, and the copies moved until then.
    last: Option<(Option<u64>, u64)>,
    /// What is not recorded yet.
    pending: Vec<KeyspacePolicy>,
    /// The data centres at first and after each change. They are recorded once the cluster has had more than one.
    layouts: Vec<DatacentersEvent>,
    has_datacenters: bool,
}

impl Placements {
    pub fn new(session: &Session, keyspace: &str) -> Placements {
        Placements {
            client: session.client.clone(),
            keyspace: keyspace.to_owned(),
            last: None,
            pending: Vec::new(),
            layouts: Vec::new(),
            has_datacenters: false,
        }
    }

    /// The settings of the keyspace; `None` without an answer.
    pub async fn poll(&mut self) -> Option<KeyspacePolicy> {
        let topology = self.client.topology(&Options::default()).await.ok()?.value.topology;
        let entry = topology.keyspaces.iter().find(|entry| entry.spec.name == self.keyspace)?;
        let (policy, places) = (&entry.spec.policy, &topology.layouts.get(usize::from(entry.layout))?.places);
        let now = (topology.history.last().map(|change| change.epoch), topology.copies_moved);
        self.has_datacenters |= topology.members.windows(2).any(|two| two[0].datacenter != two[1].datacenter);
        if self.last != Some(now) {
            let layout = layout(&topology.members, &entry.spec);
            if self.last.is_none() && !places.is_empty() {
                // Copies are moving from places that are not known, so no data centre is sure to have any.
                self.layouts.push(DatacentersEvent {
                    copies: [(String::new(), 1)].into(),
                    home: None,
                    ..layout.clone()
                });
            }
            self.layouts.push(layout);
        }
        if self.last.replace(now).map_or(policy.sloppy || !places.is_empty(), |last| last != now) {
            let other_n =
                places.values().map(|place| place.replicas.len()).max_by_key(|n| n.abs_diff(policy.n));
            self.pending
                .extend(other_n.filter(|n| *n != policy.n).map(|n| KeyspacePolicy { n, ..policy.clone() }));
            self.pending.push(policy.clone());
        }
        Some(policy.clone())
    }

    /// Records in the background until the result is dropped or awaited, and once more then.
    pub fn watch(mut self, recorder: Arc<Recorder>) -> impl Future<Output = ()> {
        let (stop, mut stopped) = oneshot::channel::<()>();
        let task = tokio::spawn(async move {
            let mut is_last = false;
            while !is_last {
                is_last = tokio::time::timeout(POLL_INTERVAL, &mut stopped).await.is_ok();
                self.poll().await;
                self.pending.drain(..).for_each(|policy| recorder.placement(&policy));
                if self.has_datacenters {
                    self.layouts.drain(..).for_each(|layout| recorder.datacenters(layout));
                }
            }
        });
        async {
            drop(stop);
            task.await.expect("it is not aborted and does not panic");
        }
    }
}

fn layout(members: &[TopologyMember], spec: &KeyspaceSpec) -> DatacentersEvent {
    let locate =
        |member: &TopologyMember| NodeLocation { node: member.node, datacenter: member.datacenter.clone() };
    let (members, home) = (members.iter().map(locate).collect(), spec.policy.home.0.clone());
    DatacentersEvent { at_ns: 0, keyspace: None, members, copies: spec.copies().0, home }
}
