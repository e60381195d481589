//! `setup remove`: takes a machine out of the cluster, and then out of the directory.

use quorate_config::Config;
use quorate_types::host_and_port;
use quorate_wire::{MemberState, TopologyMember};
use serde_json::json;

use super::members::{self, NodeList};
use super::{BACKUP_ENV, CONFIG, copy_to_prometheus, quoted, read_text};
use crate::cli::Cli;
use crate::cli::setup::Remove;
use crate::cli::topology::{ChangeArgs, TopologyVerb};
use crate::output::answer::{Abort, Answer, Screen};
use crate::output::exit::Exit;
use crate::output::files::refused;

pub(super) fn run(args: &Remove, cli: &Cli, screen: &mut Screen<'_>) -> Result<Answer, Abort> {
    let Remove { dir, node, .. } = args;
    let text = read_text(&dir.join(CONFIG))?;
    let (old, mut list) = (Config::parse(&text, dir)?, NodeList::parse(&text)?);
    let at = members::position(&old, node)?;
    let only = || refused(&format!("{node} is the only node"), "`kvctl setup add` with --replace");
    let second = old.nodes.get(1).ok_or_else(only)?;
    list.entries().remove(at);
    let text = list.with_seeds(None);
    Config::parse(&text, dir)?;
    let report = members::change_cluster(dir, cli, screen, |members| Ok(change(args, members)))?;
    members::save(dir, &text, Some(node))?;

    let backs_up = (at == 0 && dir.join(BACKUP_ENV).exists()).then_some(&second.id);
    let host = host_and_port(&second.addr).map_or("", |(host, _)| host);
    let install = backs_up.map(|id| {
        format!("  kvctl setup bundle {} {id} | ssh {host} sudo kvctl setup install\n", quoted(dir))
    });
    let text = format!(
        "{report}Shut {node} down, and run:\n{}{}",
        install.unwrap_or_default(),
        copy_to_prometheus(dir)
    );
    let note = backs_up.map(|id| {
        format!("WARN  {node} made the nightly backup; {id} takes it over only with its new bundle\n")
    });
    let fields = json!({ "verb": "setup remove", "node": node, "backup_moves_to": backs_up });
    Ok(Answer::new(Exit::Ok, text, fields).with_note(note.unwrap_or_default()))
}

/// What is left to do in the cluster. The removal may have begun earlier, or be complete.
fn change(Remove { node, lost, yes, .. }: &Remove, members: &[TopologyMember]) -> Option<TopologyVerb> {
    let state = members.iter().find(|member| member.name == *node)?.state;
    if state == MemberState::Lost || state == MemberState::Leaving && !lost {
        return Some(TopologyVerb::Wait { nodes: Vec::new() });
    }
    let how = ChangeArgs { dry_run: false, wait: true, yes: *yes, force: false };
    Some(TopologyVerb::Remove { nodes: vec![node.clone()], datacenter: None, lost: *lost, how })
}
