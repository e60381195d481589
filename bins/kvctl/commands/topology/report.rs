//! Requests the topology, once or until it is settled.

use std::time::{Duration, Instant};

use quorate_client::{Client, Options, RangeOptions};
use quorate_status::{admin_json, moves};
use quorate_types::{NodeId, Refusal};
use quorate_wire::ClusterReport;
use serde_json::json;

use crate::cli::topology::AskedNode;
use crate::cluster::cluster_status::ask_each;
use crate::cluster::session::Session;
use crate::output::answer::{Abort, Answer, Screen};
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::progress::Bar;
use crate::output::text::{counted, elapsed, micros};

/// Time between two polls while waiting.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How often a wait looks for obstacles, and how often it repeats those that it has printed.
const NOTE_DELAY: Duration = Duration::from_secs(3);
const NOTE_INTERVAL: Duration = Duration::from_mins(1);

/// A session for one of the verbs about the topology.
pub(super) struct AdminSession<'a> {
    pub(super) session: &'a Session,
    pub(super) request: RequestInfo<'static>,
    pub(super) coordinator: Option<NodeId>,
}

impl<'a> AdminSession<'a> {
    pub(super) fn new(session: &'a Session, verb: &'static str, asked: &AskedNode) -> Result<Self, Answer> {
        let coordinator = asked.coordinator.as_deref().map(|name| session.node(name)).transpose()?;
        Ok(AdminSession { session, request: RequestInfo::of(verb), coordinator })
    }

    pub(super) fn options(&self, timeout: Duration) -> Options {
        self.coordinator.into_iter().fold(Options::default().deadline(timeout), Options::coordinator)
    }

    /// The report of the coordinator, or of any node.
    pub(super) async fn report(&self) -> Result<ClusterReport, Answer> {
        let options = self.options(self.session.timeout);
        Ok(self.session.call(self.request, self.session.client.topology(&options)).await?.value)
    }

    /// The report of the coordinator, or else the newest of all: any one node may be cut off.
    pub(super) async fn newest(&self) -> Result<ClusterReport, Answer> {
        let mut reports = Vec::new();
        if self.coordinator.is_none()
            && let Ok(members) = self.session.client.datacenters(&self.options(self.session.timeout)).await
        {
            let ask = |client: Client, _, options| async move { Ok(client.topology(&options).await?.value) };
            reports =
                self.session.call(self.request, ask_each(self.session, &members.value.all, ask)).await?;
        }
        match reports
            .into_iter()
            .flatten()
            .max_by_key(|one| (one.topology.epoch, one.votes_reachable, one.moves.bytes))
        {
            Some(report) => Ok(report),
            None => self.report().await,
        }
    }

    /// Why changes or moves can't go on. Only each node itself knows whether it has room, so all are asked while copies move.
    pub(super) async fn obstacles(&self, report: &ClusterReport) -> Vec<String> {
        let mut obstacles = moves::obstacles(report);
        if report.moves.partitions > 0
            && let Ok(members) = self.session.client.datacenters(&self.options(self.session.timeout)).await
        {
            let ask = |client: Client, _, options| async move { Ok(client.status(&options).await?.value) };
            let statuses = ask_each(self.session, &members.value.all, ask).await.unwrap_or_default();
            obstacles
                .extend(statuses.iter().flatten().flat_map(|node| moves::obstacles_of(node, &report.moves)));
        }
        obstacles
    }

    /// Waits until enough nodes have indexed `keyspace` to answer a range. Returns `false` if the time is over before that.
    pub(super) async fn wait_for_index(&self, keyspace: &str) -> bool {
        let (started, options) = (Instant::now(), self.options(self.session.timeout).keyspace(keyspace));
        loop {
            // A range of one key needs the whole index, but finds its end at once.
            let probe = RangeOptions::default().from("0").to("0").keys_only();
            let first = self.session.client.range(probe, &options).next().await;
            let refusal = first.and_then(|first| first.err()?.refusal().cloned());
            if refusal != Some(Refusal::Indexing) {
                return true;
            }
            if self.session.wait_max.is_some_and(|max| started.elapsed() >= max) {
                return false;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until a topology from `epoch` on is settled, with the `joining` nodes as members. Nodes may restart meanwhile.
    pub(super) async fn wait(
        &self,
        epoch: u64,
        joining: &[String],
        screen: &mut Screen<'_>,
    ) -> Result<Answer, Abort> {
        let (started, mut next_note, mut bar) = (Instant::now(), NOTE_DELAY, Bar::new());
        let missing = |one: &ClusterReport| -> Vec<String> {
            let is_member = |name: &String| one.topology.members.iter().any(|member| member.name == *name);
            let awaited = joining.iter().filter(|name| !is_member(name));
            awaited.map(|name| format!("{name} has not joined yet")).collect()
        };
        let obstacles = async |one: &ClusterReport| [missing(one), self.obstacles(one).await].concat();
        let is_done = |one: &ClusterReport| {
            let is_current = one.topology.epoch >= epoch && one.votes_reachable >= one.votes_required;
            let has_members = !one.topology.lineage.is_empty() && missing(one).is_empty();
            is_current && has_members && moves::is_settled(&one.topology)
        };
        loop {
            let mut report = self.report().await;
            if report.as_ref().is_ok_and(is_done) {
                report = self.newest().await;
            }
            let is_over = self.session.wait_max.is_some_and(|max| started.elapsed() >= max);
            let obstacles = match report {
                Ok(report) if is_done(&report) => return Ok(settled(&report, started.elapsed())),
                Ok(report) if is_over => {
                    return Ok(unsettled(&report, &obstacles(&report).await, started.elapsed()));
                }
                Err(failure) if failure.exit == Exit::Usage || failure.json["denied"] == true => {
                    return Ok(failure);
                }
                Err(failure) if is_over => return Ok(Answer { exit: Exit::Unknown, ..failure }),
                Err(_) => vec!["no answer from the cluster; still waiting".to_owned()],
                Ok(report) => {
                    let moved = moves::copies_moved(&report.topology);
                    let part = moved as f64 / (moved + report.moves.copies()).max(1) as f64;
                    bar.show(part, &moves::progress(&report.topology, &report.moves).unwrap_or_default());
                    if started.elapsed() >= next_note { obstacles(&report).await } else { Vec::new() }
                }
            };
            if started.elapsed() >= next_note && obstacles.is_empty() {
                next_note = started.elapsed() + NOTE_DELAY;
            } else if started.elapsed() >= next_note {
                (next_note, bar) = (started.elapsed() + NOTE_INTERVAL, Bar::new());
                obstacles.iter().try_for_each(|obstacle| writeln!(screen.err, "kvctl: {obstacle}"))?;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn waited(exit: Exit, text: String, report: &ClusterReport, took: Duration) -> Answer {
    let mut fields = admin_json::topology(report);
    fields["verb"] = json!("topology");
    fields["elapsed_us"] = json!(micros(took));
    Answer::new(exit, text, fields)
}

fn settled(report: &ClusterReport, took: Duration) -> Answer {
    let (epoch, members) = (report.topology.epoch, counted(report.topology.members.len() as u64, "member"));
    let text = format!("settled after {}: epoch {epoch}, {members}\n", elapsed(micros(took)));
    waited(Exit::Ok, text, report, took)
}

fn unsettled(report: &ClusterReport, obstacles: &[String], took: Duration) -> Answer {
    let mut note = format!("error: not settled after {}\n", elapsed(micros(took)));
    for line in moves::progress(&report.topology, &report.moves).iter().chain(obstacles) {
        note.extend(["  state: ", line, "\n"]);
    }
    note.push_str("  try:   `kvctl topology wait`; the moves go on without kvctl\n");
    let mut answer = waited(Exit::Unknown, String::new(), report, took);
    answer.json["obstacles"] = json!(obstacles);
    answer.with_note(note)
}
