//! `topology`, `keyspace` and `gossip`: turns their arguments into reports and changes.

#[cfg(test)]
mod advice;
pub mod change;
mod oversized;
mod report;
mod scale;
mod tables;
mod upgrade;

use std::slice::from_ref;

use quorate_status::node_settings;
use quorate_wire::{Change, NodeSettings};

use crate::cli::topology::{AskedNode, ChangeArgs, Keyspace, KeyspaceVerb, Share, Topology, TopologyVerb};
use crate::cluster::session::{Session, rejected};
use crate::commands::databases;
use crate::output::answer::{Answer, Ended, Screen};
use report::AdminSession;
pub use upgrade::upgrade;

/// Shows or changes the members.
pub async fn topology(session: &Session, args: &Topology, screen: &mut Screen<'_>) -> Ended {
    let admin = AdminSession::new(session, "topology", &args.asked)?;
    let Some(verb) = &args.verb else {
        let report = admin.newest().await?;
        let obstacles = admin.obstacles(&report).await;
        return Ok(screen.show(&tables::topology(&report, &obstacles, screen.terminal()))?);
    };
    if let TopologyVerb::Scale(args) = verb {
        return admin.scale(args, screen).await;
    }
    let Some((mut change, how)) = change_of(verb)? else {
        let joining = if let TopologyVerb::Wait { nodes } = verb { &nodes[..] } else { &[] };
        let settled = admin.wait(0, joining, screen).await?;
        return Ok(screen.show(&settled)?);
    };
    if let (TopologyVerb::Force { datacenter, .. }, Change::Force(names)) = (verb, &mut change) {
        for datacenter in datacenter {
            names.extend(members_of(&admin, datacenter).await?);
        }
    }
    admin.change(change, *how, screen).await
}

/// The change that `verb` asks for, if any. A forced one still lacks the members of its data centres.
fn change_of(verb: &TopologyVerb) -> Result<Option<(Change, &ChangeArgs)>, Answer> {
    Ok(Some(match verb {
        TopologyVerb::Wait { .. } | TopologyVerb::Scale(_) => return Ok(None),
        TopologyVerb::Add { nodes, addr, datacenter, share, how } => {
            (Change::add(settings(nodes, addr, share)?, datacenter.as_deref()), how)
        }
        TopologyVerb::RenameDatacenter { name, to, how } => {
            (Change::RenameDatacenter { name: name.clone(), to: to.clone() }, how)
        }
        TopologyVerb::Remove { datacenter: Some(name), lost, how, .. } => {
            (Change::RemoveDatacenter { name: name.clone(), is_lost: *lost }, how)
        }
        TopologyVerb::Remove { nodes, lost, how, .. } => {
            (Change::Remove { names: nodes.clone(), is_lost: *lost }, how)
        }
        TopologyVerb::Replace { node, with, addr, lost, share, how } => {
            let with = settings(from_ref(with), addr.as_slice(), share)?.remove(0);
            (Change::Replace { name: node.clone(), with, is_lost: *lost }, how)
        }
        TopologyVerb::Set { nodes, share, how } => (Change::Set(settings(nodes, &[], share)?), how),
        TopologyVerb::Undo(how) => (Change::Undo, how),
        TopologyVerb::AcceptLoss(how) => (Change::AcceptLoss, how),
        TopologyVerb::Force { lost, how, .. } => (Change::Force(lost.clone()), how),
    }))
}

/// The sorted names of the members in `datacenter`.
async fn members_of(admin: &AdminSession<'_>, datacenter: &str) -> Result<Vec<String>, Answer> {
    let members = admin.report().await?.topology.members.into_iter();
    let mut names: Vec<String> =
        members.filter(|member| member.datacenter == datacenter).map(|member| member.name).collect();
    if names.is_empty() {
        return Err(rejected(&format!("there is no data centre {datacenter}; `kvctl topology` lists them")));
    }
    names.sort();
    Ok(names)
}

fn settings(names: &[String], addrs: &[String], share: &Share) -> Result<Vec<NodeSettings>, Answer> {
    node_settings(names, addrs, &share.zone, share.capacity).map_err(|why| rejected(&why))
}

/// Lists or changes the keyspaces.
pub async fn keyspace(session: &Session, args: &Keyspace, screen: &mut Screen<'_>) -> Ended {
    let admin = AdminSession::new(session, "keyspace", &args.asked)?;
    let (change, how) = match args.verb.as_ref().unwrap_or(&KeyspaceVerb::List) {
        KeyspaceVerb::List => {
            let (report, databases) =
                (admin.newest().await?, databases::keyspaces(session, "keyspace").await?);
            return Ok(screen.show(&tables::keyspaces(&report.topology, &databases))?);
        }
        KeyspaceVerb::Create(args) => {
            (Change::CreateKeyspace { name: args.name.clone(), edit: args.settings.0.clone() }, args.how)
        }
        KeyspaceVerb::Alter(args) => {
            (Change::AlterKeyspace { name: args.name.clone(), edit: args.settings.0.clone() }, args.how)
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
