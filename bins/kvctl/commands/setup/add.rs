//! `setup add`: lists a further machine in the directory, or one that replaces a member.

use std::slice::from_ref;

use quorate_config::{Config, NodeConfig};
use quorate_wire::{MemberState, TopologyMember};
use serde_json::json;
use toml_edit::{Table, value};

use super::members::{self, NodeList};
use super::{CONFIG, describe, next_steps, read_text};
use crate::cli::Cli;
use crate::cli::setup::Add;
use crate::cli::topology::{ChangeArgs, Share, TopologyVerb};
use crate::commands::cert;
use crate::output::answer::{Abort, Answer, Screen};
use crate::output::exit::Exit;
use crate::output::files::refused;

pub(super) fn run(args: &Add, cli: &Cli, screen: &mut Screen<'_>) -> Result<Answer, Abort> {
    let Add { dir, machine, replace, .. } = args;
    let old = read_text(&dir.join(CONFIG))?;
    let text = with_machine(&old, args)?;
    let config = Config::parse(&text, dir)?;
    let issue = cert::prepare_further(&config, &machine.id, cert::shared_hosts(&Config::parse(&old, dir)?))?;
    let new = config.node(&machine.id).expect("it was just listed");
    let report = members::change_cluster(dir, cli, screen, |members| change(args, new, members))?;
    issue()?;
    members::save(dir, &text, replace.as_deref())?;
    let text = report + &next_steps(dir, from_ref(machine));
    Ok(Answer::new(Exit::Ok, text, json!({ "verb": "setup add", "node": machine.id, "replaces": replace })))
}

/// The configuration `text` with the new machine. A replacement inherits the position and the other settings of the old entry.
fn with_machine(text: &str, Add { dir, machine, replace, zone, .. }: &Add) -> Result<String, Answer> {
    let (old, mut list) = (Config::parse(text, dir)?, NodeList::parse(text)?);
    if old.nodes.iter().any(|node| node.id.eq_ignore_ascii_case(&machine.id)) {
        let advice =
            "a machine that keeps its name needs only `kvctl setup bundle` and `kvctl setup install`";
        return Err(refused(&format!("{} is listed already", machine.id), advice));
    }
    let entries = list.entries();
    let at = if let Some(name) = replace {
        members::position(&old, name)?
    } else {
        entries.push(Table::new());
        old.nodes.len()
    };
    let entry = entries.get_mut(at).expect("each node has an entry");
    describe(machine, entry);
    if let Some(zone) = zone {
        entry["zone"] = value(zone);
    }
    let only_member = old.nodes.first().filter(|_| entries.len() == 1).map(|node| node.addr.as_str());
    Ok(list.with_seeds(only_member))
}

/// Names a replacement to the cluster. Any other node adds itself when it starts, so this only checks that it can.
fn change(args: &Add, new: &NodeConfig, members: &[TopologyMember]) -> Result<Option<TopologyVerb>, Answer> {
    let is_member = members.iter().any(|member| member.name == new.id);
    let Some(old) = &args.replace else {
        if is_member || members.iter().any(|member| member.zone.is_none() == new.zone.is_empty()) {
            return Ok(None);
        }
        return Err(if new.zone.is_empty() {
            refused(&format!("all members have a zone, and {} has none", new.id), "--zone ZONE")
        } else {
            refused(
                "the members have no zones",
                "first give them zones with `kvctl topology set`, or leave out --zone",
            )
        });
    };
    let is_active = members.iter().any(|it| it.name == *old && it.state == MemberState::Active);
    Ok((!is_member || is_active).then(|| TopologyVerb::Replace {
        node: old.clone(),
        with: new.id.clone(),
        addr: Some(new.addr.clone()),
        lost: args.lost,
        share: Share { capacity: None, zone: Vec::from_iter(args.zone.clone()) },
        how: ChangeArgs { dry_run: false, wait: false, yes: args.yes, force: false },
    }))
}
