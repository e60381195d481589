//! `topology`, `keyspace` and `gossip`: turns their arguments into reports and changes.

mod change;
mod report;
mod tables;

use std::slice::from_ref;

use quorate_status::node_settings;
use quorate_wire::{Change, NodeSettings};

use crate::cli::topology::{AskedNode, Keyspace, KeyspaceVerb, Share, Topology, TopologyVerb};
use crate::cluster::session::{Session, rejected};
use crate::output::answer::{Answer, Ended, Screen};
use report::AdminSession;

/// Shows or changes the members.
pub async fn topology(session: &Session, args: &Topology, screen: &mut Screen<'_>) -> Ended {
    let admin = AdminSession::new(session, "topology", &args.asked)?;
    let Some(verb) = &args.verb else {
        let report = admin.newest().await?;
        return Ok(screen.show(&tables::topology(
            &report,
            &admin.obstacles(&report).await,
            screen.terminal(),
        ))?);
    };
    let (change, how) = match verb {
        TopologyVerb::Wait => {
            let settled = admin.wait(0, screen).await?;
            return Ok(screen.show(&settled)?);
        }
        TopologyVerb::Add { nodes, addr, share, how } => (Change::Add(settings(nodes, addr, share)?), how),
        TopologyVerb::Remove { nodes, lost, how } => {
            (Change::Remove { names: nodes.clone(), is_lost: *lost }, how)
        }
        TopologyVerb::Replace { node, with, addr, lost, share, how } => {
            let with = settings(from_ref(with), addr.as_slice(), share)?.remove(0);
            (Change::Replace { name: node.clone(), with, is_lost: *lost }, how)
        }
        TopologyVerb::Set { nodes, share, how } => (Change::Set(settings(nodes, &[], share)?), how),
        TopologyVerb::Undo(how) => (Change::Undo, how),
        TopologyVerb::Force { lost, how } => (Change::Force(lost.clone()), how),
    };
    admin.change(change, *how, screen).await
}

fn settings(names: &[String], addrs: &[String], share: &Share) -> Result<Vec<NodeSettings>, Answer> {
    node_settings(names, addrs, &share.zone, share.capacity).map_err(|why| rejected(&why))
}

/// Lists or changes the keyspaces.
pub async fn keyspace(session: &Session, args: &Keyspace, screen: &mut Screen<'_>) -> Ended {
    let admin = AdminSession::new(session, "keyspace", &args.asked)?;
    let (change, how) = match args.verb.as_ref().unwrap_or(&KeyspaceVerb::List) {
        KeyspaceVerb::List => return Ok(screen.show(&tables::keyspaces(&admin.newest().await?.topology))?),
        KeyspaceVerb::Create(args) => {
            (Change::CreateKeyspace { name: args.name.clone(), settings: args.settings() }, args.how)
        }
        KeyspaceVerb::Alter(args) => {
            (Change::AlterKeyspace { name: args.name.clone(), settings: args.settings() }, args.how)
        }
        KeyspaceVerb::Drop { name, how } => {
            (Change::DropKeyspace { name: name.clone(), is_forced: how.force }, *how)
        }
    };
    admin.change(change, how, screen).await
}

/// Shows the heartbeat table of one node.
pub async fn gossip(session: &Session, asked: &AskedNode, screen: &mut Screen<'_>) -> Ended {
    let report = AdminSession::new(session, "gossip", asked)?.report().await?;
    Ok(screen.show(&tables::gossip(&report, screen.terminal()))?)
}
