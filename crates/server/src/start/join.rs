//! Finds the cluster of a node before its data directory is opened.
//!
//! | the node has | it starts with |
//! |---|---|
//! | the topology of a founded cluster on disk | that topology; it never adds itself |
//! | the list of members | the topology of the list |
//! | a seed that answers | the seed's topology, after it was added to it |
//! | `--bootstrap` | a topology of its own |
//!
//! Invariant: a node adds itself only after its addresses were bound and its directory was locked, so that a mistake in them
//! leaves no member behind.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_node::Topology;
use quorate_store::DiskError;
use quorate_store::disk::{self, Identity};
use quorate_transport::{Transport, handshake};
use quorate_wal::Io;
use quorate_wire::ChangeRefusedKind::{Exists, Invalid, Unavailable};
use quorate_wire::{Admin, AdminReply, Change, ClusterReport, MemberState, NodeSettings, Role, SeedReport};
use tokio::net::TcpListener;
use tracing::{info, warn};

use crate::error::{JoinError, StartError};
use crate::listen::bound::Bound;
use crate::listen::native::secure;
use crate::report::node_client::{CallError, NodeClient};
use crate::start::older_members;
use crate::start::setup::NodeSetup;
use crate::state::data_dir::WENT_BACK;
use crate::state::security::Security;
use crate::state::thread::runtime;
use quorate_config::{Address, Host};
use quorate_config::{Config, NodeConfig};

/// The pause after all seeds were tried.
const PAUSE: Duration = Duration::from_millis(250);
/// Running members dial a member that is down within this time.
const DIALLED_WITHIN: Duration = Duration::from_millis(1_500);
/// The time for each step of such a member's handshake, which may come from another data centre.
const HANDSHAKE_STEP: Duration = Duration::from_millis(600);

/// The cluster of a node.
pub(super) struct Membership {
    pub(super) cluster_name: String,
    /// The topology for a directory that has none.
    pub(super) initial: Option<Arc<Topology>>,
    /// The answer of a seed, with the current addresses.
    pub(super) report: Option<Box<SeedReport>>,
}

/// The cluster by the list or by the data directory. `None`: the node must [`join`].
pub(super) fn known(
    config: &Config,
    setup: &NodeSetup,
    io: &dyn Io,
) -> Result<Option<Membership>, StartError> {
    let (name, dir) = (config.cluster.name.clone(), &setup.data_dir);
    if io.read(&dir.join(WENT_BACK), 0).is_ok() {
        return Err(JoinError::WentBack { dir: dir.clone() }.into());
    }
    if config.has_member_list() {
        return Ok(Some(Membership {
            cluster_name: name,
            initial: Some(config.listed_topology()),
            report: None,
        }));
    }
    let Some(owner) = Identity::read(io, dir)? else { return Ok(None) };
    if disk::read_topology(io, dir)?.is_none() {
        return Err(JoinError::ListMissing { dir: dir.clone() }.into());
    }
    let cluster_name = if config.is_set("cluster.name") { name } else { owner.cluster_name };
    Ok(Some(Membership { cluster_name, initial: None, report: None }))
}

/// Makes a node without data a member. Blocks for `join_timeout` at most, and one more attempt at each seed.
pub(super) fn join(
    config: &Config,
    setup: &NodeSetup,
    io: &dyn Io,
    security: &Security,
) -> Result<Membership, StartError> {
    let dir = &setup.data_dir;
    if config.seeds().is_empty() && !config.may_bootstrap {
        return Err(JoinError::NoSeeds { dir: dir.clone() }.into());
    }
    let lock = io.ensure_dir(dir).and_then(|()| io.lock(&dir.join("lock")));
    let _lock = lock.map_err(|source| match source.kind() {
        std::io::ErrorKind::WouldBlock => DiskError::Locked { dir: dir.clone() },
        _ => DiskError::Io { action: "create", path: dir.clone(), source: source.into() },
    })?;
    let joiner = Joiner {
        config,
        own: config.node(&setup.name).expect("the setup is made from it"),
        security,
        transport: security.transport(),
        change_id: disk::new_disk_id(io)?.0 as u64,
        began: Instant::now(),
    };
    Ok(runtime()?.block_on(joiner.run(&setup.addr))?)
}

/// Why an attempt at one seed failed.
enum Failure {
    /// A later attempt may succeed.
    NotNow(String),
    Final(JoinError),
}

impl From<CallError> for Failure {
    fn from(why: CallError) -> Failure {
        if why.needs_certificate() {
            Failure::Final(JoinError::NeedsTls)
        } else {
            Failure::NotNow(why.to_string())
        }
    }
}

struct Joiner<'a> {
    config: &'a Config,
    own: &'a NodeConfig,
    security: &'a Security,
    transport: Arc<dyn Transport>,
    /// The same in all attempts, so that the node is added once.
    change_id: u64,
    began: Instant,
}

impl Joiner<'_> {
    async fn run(&self, listen_addr: &str) -> Result<Membership, JoinError> {
        let (mut logged, mut has_answer) = (String::new(), false);
        loop {
            let mut reasons = Vec::new();
            for seed in self.config.seeds() {
                let connected = NodeClient::connect(&*self.transport, seed).await;
                has_answer |= connected.as_ref().map_or_else(CallError::is_of_a_node, |_| true);
                match async { self.attempt(seed, connected?).await }.await {
                    Ok(joined) => return Ok(joined),
                    Err(Failure::Final(why)) => return Err(why),
                    Err(Failure::NotNow(why)) => reasons.push(format!("{seed}: {why}")),
                }
            }
            if self.config.may_bootstrap && !has_answer {
                return self.bootstrap(listen_addr).await;
            }
            let (why, join_timeout) = (reasons.join("; "), self.config.cluster.join_timeout);
            if self.began.elapsed() >= join_timeout {
                return Err(JoinError::TimedOut { after: join_timeout, why });
            }
            if why != logged {
                warn!(why, ?join_timeout, "can't join yet, trying again");
                logged = why;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn attempt(&self, addr: &str, mut seed: NodeClient) -> Result<Membership, Failure> {
        let (ours, theirs) = (self.config.cluster.name.clone(), seed.cluster_name().await?);
        if self.config.is_set("cluster.name") && ours != theirs {
            return Err(Failure::Final(JoinError::OtherCluster { seed: addr.to_owned(), ours, theirs }));
        }
        let mut report = seed.report().await?;
        self.check_name(&report.cluster)?;
        self.check_addresses(&report.cluster).map_err(Failure::Final)?;
        let own = report.cluster.topology.members.iter().find(|member| member.name == self.own.id);
        if let Some((own, given)) = own.zip(self.config.given_datacenter(&self.own.id))
            && own.datacenter != given
        {
            let problem = format!("{} is a member in data centre {}, not {given}", own.name, own.datacenter);
            let advice = "correct its datacenter, or give this node another name";
            return Err(Failure::Final(JoinError::Refused(Invalid.because(problem, advice))));
        }
        let mut topology = topology_of(&report)?;
        if older_members::admits_older(&topology) {
            let row = |node| report.cluster.gossip.iter().find(|row| row.node == node);
            let reported = |node| Some(row(node)?.contact.as_ref()?.endpoints.addr.clone());
            let others = older_members::other_members(&topology, self.own.number(), reported);
            older_members::ask_all(&self.transport, self.own.number(), others)
                .await
                .map_err(Failure::Final)?;
        }
        if own.is_none_or(|own| own.state == MemberState::Lost) {
            self.add(&mut seed).await?;
            report = seed.report().await?;
            topology = topology_of(&report)?;
        }
        info!(seed = addr, cluster = theirs, epoch = topology.epoch(), "joined");
        Ok(Membership { cluster_name: theirs, initial: Some(Arc::new(topology)), report: Some(report) })
    }

    async fn add(&self, seed: &mut NodeClient) -> Result<(), Failure> {
        let NodeConfig { id, addr, capacity, zone, .. } = self.own.clone();
        let capacity = self.config.is_set(&format!("node.{id}.capacity")).then(|| capacity.into());
        let settings =
            NodeSettings { name: id, addr: Some(addr), capacity, zone: (!zone.is_empty()).then_some(zone) };
        let change = Change::add(vec![settings], self.config.given_datacenter(&self.own.id));
        match seed.admin(Admin::apply(self.change_id, change)).await? {
            AdminReply::Applied(_) => Ok(()),
            AdminReply::Refused(why) if matches!(why.kind, Unavailable | Exists) => {
                Err(Failure::NotNow(why.to_string()))
            }
            AdminReply::Refused(why) => Err(Failure::Final(JoinError::Refused(why))),
            _ => Err(Failure::NotNow("the change is not decided yet".to_owned())),
        }
    }

    /// This process does not listen yet, so a member of its name that is up is another process, or has just ended.
    fn check_name(&self, report: &ClusterReport) -> Result<(), Failure> {
        let running = report.gossip.iter().find(|row| row.node == self.own.number() && row.is_linked);
        let Some(contact) = running.and_then(|row| row.contact.as_ref()) else { return Ok(()) };
        let why = JoinError::NodeRunning { node: self.own.id.clone(), addr: contact.endpoints.addr.clone() };
        let may_have_ended = self.began.elapsed() < self.config.seen_down_within();
        Err(if may_have_ended { Failure::NotNow(why.to_string()) } else { Failure::Final(why) })
    }

    /// Refuses addresses at which this node and a running member can't reach each other.
    fn check_addresses(&self, report: &ClusterReport) -> Result<(), JoinError> {
        let running = report.topology.members.iter().zip(&report.gossip).filter(|(_, row)| row.is_linked);
        for (member, row) in running {
            let (ours, theirs) =
                (&self.own.addr, row.contact.as_ref().map_or(&member.addr, |at| &at.endpoints.addr));
            if Address::of(ours)
                .zip(Address::of(theirs))
                .is_some_and(|(ours, theirs)| are_incompatible(&ours, &theirs))
            {
                let problem = format!("this node has the address {ours}, and {} has {theirs}", member.name);
                let advice = "start each node with an addr of its own that all other machines can connect to";
                return Err(JoinError::Refused(Invalid.because(problem, advice)));
            }
        }
        Ok(())
    }

    /// Founds a cluster, unless a member dials this node: then it has lost its disk, and `--bootstrap` was left in its command.
    async fn bootstrap(&self, listen_addr: &str) -> Result<Membership, JoinError> {
        if let Ok(Some(cluster)) = tokio::time::timeout(DIALLED_WITHIN, self.dialled_by(listen_addr)).await {
            return Err(JoinError::ClusterExists { cluster });
        }
        let initial = self.config.first_topology(std::slice::from_ref(self.own)).map_err(|_| {
            let problem = format!(
                "a keyspace has no copies in {}, the data centre of the first node",
                self.config.datacenter(&self.own.id)
            );
            JoinError::Refused(Invalid.because(
                problem,
                "correct --datacenter, or create that keyspace after its nodes have joined",
            ))
        })?;
        let cluster_name = self.config.cluster.name.clone();
        info!(cluster = cluster_name, "founding a new cluster");
        Ok(Membership { cluster_name, initial: Some(initial), report: None })
    }

    /// The cluster of the first peer that dials this node.
    async fn dialled_by(&self, listen_addr: &str) -> Option<String> {
        let listener = TcpListener::from_std(Bound::at(listen_addr).ok()?.listener).ok()?;
        let policy = self.security.policy();
        loop {
            let (stream, addr) = listener.accept().await.ok()?;
            if let Ok(Some((mut connection, caller))) =
                tokio::time::timeout(HANDSHAKE_STEP, secure(self.security, stream, addr)).await
                && (!policy.requires_tls() || policy.is_node(&caller))
                && let Ok(hello) = handshake::receive_hello(&mut connection, HANDSHAKE_STEP).await
                && matches!(hello.role, Role::Peer { .. })
                && hello.dialled == Some(self.own.number())
            {
                return Some(hello.cluster_name);
            }
        }
    }
}

fn topology_of(report: &SeedReport) -> Result<Topology, Failure> {
    let topology = Topology::of_view(report.cluster.topology.clone(), None);
    Ok(topology.map_err(|why| Failure::NotNow(why.to_string()))?.with_entries(report.entries.clone()))
}

fn are_incompatible(ours: &Address, theirs: &Address) -> bool {
    match (&ours.host, &theirs.host) {
        _ if ours == theirs || theirs.host.is_unspecified() => true,
        (Host::Ip(ours), Host::Ip(theirs)) => ours.is_loopback() != theirs.is_loopback(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_fits_only_loopback_and_names_fit_all_other_addresses() {
        let refused =
            |(ours, theirs)| are_incompatible(&Address::of(ours).unwrap(), &Address::of(theirs).unwrap());
        let wrong =
            [("localhost:1", "10.0.0.1:1"), ("10.0.0.1:1", "[::1]:1"), ("a:1", "0.0.0.0:1"), ("a:1", "A:1")];
        assert_eq!(wrong.map(refused), [true; 4]);
        assert_eq!(
            [("127.0.0.2:1", "localhost:1"), ("a:1", "10.0.0.1:1"), ("a:1", "a:2")].map(refused),
            [false; 3]
        );
    }
}
