//! `upgrade`: the release of each member, and the finish.

use quorate_status::ClusterStatus;
use quorate_wire::{Change, Figure, PROTOCOL_STORED, release_of};
use serde_json::json;

use super::report::AdminSession;
use crate::cli::topology::{ChangeArgs, Upgrade, UpgradeVerb};
use crate::cluster::cluster_status::gather;
use crate::cluster::session::Session;
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::problem::Problem;
use crate::output::table::Table;

/// What waits at a node whose floor is below [`PROTOCOL_STORED`].
const STORED: &str = "transactions on several keys in ordinary keyspaces";

/// Shows or finishes the upgrade.
pub async fn upgrade(session: &Session, args: &Upgrade, screen: &mut Screen<'_>) -> Ended {
    let (mut admin, cluster) =
        (AdminSession::new(session, "upgrade", &args.asked)?, gather(session, "upgrade").await?);
    let (Some(UpgradeVerb::Finish { yes }), false) = (&args.verb, is_finished(&cluster)) else {
        return Ok(screen.show(&render(&cluster))?);
    };
    // A node of the previous release would finish only the upgrade to its own formats.
    let unfinished = cluster.answering().filter(|node| Figure::UpgradeUnfinishedSeconds.of(node).is_some());
    let best = unfinished.clone().max_by_key(|node| {
        let has_this_release = node.version.as_deref() == Some(env!("CARGO_PKG_VERSION"));
        (has_this_release, node.peers.iter().filter(|peer| peer.alive).count())
    });
    admin.coordinator = admin.coordinator.or(best.map(|node| node.node));
    let has_effect = unfinished.clone().any(|node| Some(node.node) == admin.coordinator);
    if !has_effect {
        let problem = Problem::refused(
            "only a running node of this release can finish the upgrade",
            "start or upgrade all nodes",
        );
        return Err(problem.answer("upgrade", "nothing was changed").into());
    }
    let how = ChangeArgs { dry_run: false, wait: false, yes: *yes, force: true };
    admin.change(Change::FinishUpgrade, how, screen).await
}

fn is_finished(cluster: &ClusterStatus) -> bool {
    cluster.floor() >= Some(PROTOCOL_STORED.into()) && cluster.upgrade_seconds().is_none()
}

fn render(cluster: &ClusterStatus) -> Answer {
    let (mut table, mut rows) = (Table::default().left(&["NODE", "STATE", "RELEASE"]), Vec::new());
    for line in cluster.lines() {
        let (node, state, release) = (line.node.name.as_str(), line.health.name(), cluster.release(&line));
        table.row([node, state, release.unwrap_or("unknown")].map(str::to_owned));
        rows.push(json!({ "node": node, "state": state, "release": release }));
    }
    // The floor of the cluster is the highest that a node reports, so it would hide the nodes that hold something back.
    let mut floors = cluster.figures(Figure::ProtocolFloor);
    let is_held_back = floors.any(|floor| floor < PROTOCOL_STORED.into());
    let oldest = release_of(cluster.floor().unwrap_or_default());
    let state = match cluster.upgrade_note() {
        Some(note) if is_held_back => format!("{note}\nthese wait for `kvctl upgrade finish`: {STORED}"),
        Some(note) => note,
        None if is_finished(cluster) => {
            format!("the upgrade is finished, so nodes must run {oldest} or later")
        }
        None => "there is nothing to finish until all members run this release".to_owned(),
    };
    let fields = json!({ "verb": "upgrade", "finished": is_finished(cluster), "floor": cluster.floor(), "nodes": rows });
    Answer::new(Exit::Ok, format!("{}{state}\n", table.render()), fields).with_rows(rows)
}
