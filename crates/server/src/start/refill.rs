//! Treats a damaged data directory as a lost disk, if the other replicas can replace its data.
//!
//! This module checks the directory and asks the members. [`decide_refill`] judges their answers, and [`Refill`] moves the files.
//! They are never deleted, so the last copy survives even if a peer fails just after its answer.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_membership::{CopyState, RefillObstacle, RefillSource, Saved, decide_refill};
use quorate_node::{AgreementStart, Topology};
use quorate_store::disk::{self, Catalog, Identity, Manifest};
use quorate_store::{DiskError, Refill, replaced_dirs};
use quorate_transport::Transport;
use quorate_types::NodeId;
use quorate_wal::Io;
use quorate_wire::{Figure, SeedReport};
use tracing::{debug, error, warn};

use crate::error::{JoinError, StartError};
use crate::report::node_client::{CallError, NodeClient};
use crate::start::setup::NodeSetup;
use crate::state::security::Security;
use crate::state::thread::runtime;
use quorate_config::Config;

/// The pause after all members were asked.
const PAUSE: Duration = Duration::from_millis(500);

/// A condition of a refill that does not hold.
#[derive(Debug, PartialEq, thiserror::Error)]
enum Obstacle {
    #[error("the file identity does not show that this directory belongs to this node")]
    Identity,
    #[error("{0} has the data from before an earlier refill or restore, and must be removed first")]
    Replaced(PathBuf),
    #[error("the disk lacks the room for a second copy of {0} MiB")]
    Room(u64),
    #[error("the other members are connected to a process with the name of this node")]
    Running,
    #[error(transparent)]
    Cluster(#[from] RefillObstacle),
}

/// The damage that has stopped a start. Any other failure is passed on.
pub(super) fn damage_of(failure: StartError, io: &dyn Io) -> Result<DiskError, StartError> {
    let has_image =
        |dir| matches!((Manifest::read(io, dir), Catalog::read(io, dir)), (Ok(Some(_)), Ok(None)));
    match &failure {
        StartError::Disk(damage) if damage.is_damage() => Ok(damage.clone()),
        // Only the release that wrote images stored no topology.
        StartError::Join(JoinError::ListMissing { dir }) if !has_image(dir) => {
            Ok(DiskError::Lost { path: disk::topology_path(dir), proof: Identity::path(dir) })
        }
        _ => Err(failure),
    }
}

/// Moves the data aside and stores the topology of the other members. Returns the report of one of them.
/// Blocks for `join_timeout` at most, and one more question to each member.
pub(super) fn empty_directory(
    config: &Config,
    setup: &NodeSetup,
    io: &dyn Io,
    security: &Security,
    damage: DiskError,
) -> Result<Option<Box<SeedReport>>, StartError> {
    let (dir, described) = (&setup.data_dir, damage.to_string());
    let refuse =
        |why: Obstacle| Err(StartError::NotRefilled { damage: damage.into(), obstacle: why.to_string() });
    let refill = Refill::begin(io, dir)?;
    let has_cluster_name = config.has_member_list() || config.is_set("cluster.name");
    let is_own =
        |it: &Identity| it.node == setup.node && (!has_cluster_name || it.cluster == config.cluster_id());
    let Some(owner) = Identity::read(io, dir).ok().flatten().filter(is_own) else {
        return refuse(Obstacle::Identity);
    };
    // A disk that keeps damaging its files must not fill up with copies.
    if let Some(name) = replaced_dirs(io, dir)?.first() {
        return refuse(Obstacle::Replaced(dir.join(name)));
    }
    if io.check_room(dir, refill.bytes()).is_err() {
        return refuse(Obstacle::Room(refill.bytes().div_ceil(1 << 20)));
    }
    security.set_cluster(&owner.cluster_name)?;
    let saved =
        disk::read_topology(io, dir).ok().flatten().and_then(|payload| Saved::decode(&payload, None).ok());
    let mut survey = Survey::new(config, owner, saved.as_ref(), security.transport());
    let topology = match runtime()?.block_on(survey.run(config.cluster.join_timeout, &described)) {
        Ok(topology) => topology,
        Err(obstacle) => return refuse(obstacle),
    };
    let first =
        AgreementStart::first(setup.node, disk::new_disk_id(io)?, &topology, &config.configured_keyspaces());
    let replaced = refill.finish(&first.in_empty)?;
    error!(
        damage = described,
        moved_to = %replaced.display(),
        "the damaged data was moved aside, and this node copies its data from the other replicas. Check the disk, and remove \
         that directory when the cluster is healthy"
    );
    Ok(survey.report)
}

/// The questions of a damaged node to the other members.
struct Survey {
    owner: Identity,
    lineage: Option<u64>,
    transport: Arc<dyn Transport>,
    /// Every address at which a member may be. The answers add to them.
    addresses: BTreeSet<String>,
    /// The latest answer.
    report: Option<Box<SeedReport>>,
}

impl Survey {
    fn new(config: &Config, owner: Identity, saved: Option<&Saved>, transport: Arc<dyn Transport>) -> Survey {
        let members = saved.iter().flat_map(|saved| saved.topology.members()).map(|it| (it.node, &it.addr));
        let known = config.nodes.iter().map(|node| (node.number(), &node.addr)).chain(members);
        let others = known.filter(|(node, _)| *node != owner.node).map(|(_, addr)| addr);
        let addresses = others.chain(config.seeds()).cloned().collect();
        let lineage = saved.and_then(|saved| saved.topology.lineage());
        Survey { owner, lineage, transport, addresses, report: None }
    }

    async fn run(&mut self, timeout: Duration, damage: &str) -> Result<Arc<Topology>, Obstacle> {
        let (began, mut logged) = (Instant::now(), None);
        loop {
            let obstacle = match self.ask_all().await {
                Err(obstacle) if began.elapsed() < timeout && !self.addresses.is_empty() => obstacle,
                result => return result,
            };
            if logged.as_ref() != Some(&obstacle) {
                warn!(damage, why = %obstacle, join_timeout = ?timeout, "can't refill yet, trying again");
                logged = Some(obstacle);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn ask_all(&mut self) -> Result<Arc<Topology>, Obstacle> {
        let (mut asked, mut sources) = (BTreeSet::new(), BTreeMap::new());
        while let Some(addr) = self.addresses.difference(&asked).next().cloned() {
            match self.ask(&addr).await {
                Ok(source) => sources.extend(source),
                Err(why) => debug!(addr, %why, "no answer from a member"),
            }
            asked.insert(addr);
        }
        let topology = decide_refill(self.owner.node, self.lineage, &sources)?;
        let mut rows = self.report.iter().flat_map(|report| &report.cluster.gossip);
        if rows.any(|row| row.node == self.owner.node && row.is_linked) {
            return Err(Obstacle::Running);
        }
        Ok(Arc::clone(topology))
    }

    /// `None` if the node at `addr` is no member of this cluster.
    async fn ask(&mut self, addr: &str) -> Result<Option<(NodeId, RefillSource)>, CallError> {
        let mut client = NodeClient::connect(&*self.transport, addr).await?;
        let (report, status) = (client.report().await?, client.status().await?);
        let topology =
            Topology::of_view(report.cluster.topology.clone(), None).map_err(|_| CallError::Unexpected)?;
        if status.cluster != self.owner.cluster || topology.member(status.node).is_none() {
            return Ok(None);
        }
        let running = topology.members().iter().zip(&report.cluster.gossip).filter(|(_, row)| row.is_linked);
        for (member, row) in running {
            self.addresses.insert(row.contact.as_ref().map_or(&member.addr, |at| &at.endpoints.addr).clone());
        }
        let topology = topology.with_entries(report.entries.clone());
        self.report = Some(report);
        let copies = match Figure::CopiesComplete.of(&status) {
            Some(0) => CopyState::Incomplete,
            Some(_) => CopyState::Complete,
            None => CopyState::Unknown,
        };
        Ok(Some((status.node, RefillSource::new(Arc::new(topology), copies))))
    }
}
