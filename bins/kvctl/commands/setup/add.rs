//! `setup add`: lists a further machine in the directory, or one that replaces a member.
//!
//! The cluster changes first and `cluster.toml` last, so a command that has failed in between can be repeated.

use std::path::Path;
use std::slice::from_ref;

use quorate_client::Options;
use quorate_server::config::Config;
use quorate_wire::MemberState;
use serde_json::json;
use toml_edit::{DocumentMut, Table, value};

use super::{CONFIG, describe, next_steps, read_text, write_targets};
use crate::cli::setup::Add;
use crate::cli::topology::{AskedNode, ChangeArgs, Share, Topology, TopologyVerb};
use crate::cli::{Format, Global};
use crate::cluster::session::{Session, runtime};
use crate::commands::{cert, topology};
use crate::output::answer::{Abort, Answer, Screen};
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::files::{self, Readers, refused};

pub(super) fn run(args: &Add, global: &Global, screen: &mut Screen<'_>) -> Result<Answer, Abort> {
    let Add { dir, machine, replace, .. } = args;
    let text = with_machine(&read_text(&dir.join(CONFIG))?, args)?;
    let config = Config::parse(&text, dir)?;
    let issue = cert::prepare_further(&config, &machine.id)?;
    // The variables of the shell may be those of another cluster.
    let mut global = Global { endpoints: Vec::new(), config: Some(dir.join(CONFIG)), ..global.clone() };
    let login = &mut global.credentials;
    (login.ca, login.user, login.secret_file) =
        (None, Some("admin".to_owned()), Some(dir.join("admin.secret")));
    let mut report = Vec::new();
    let mut captured =
        Screen { format: Format::Table, look: screen.look, out: &mut report, err: &mut *screen.err };
    runtime()?.block_on(Box::pin(prepare_cluster(args, &config, &global, &mut captured)))?;
    issue()?;
    write_targets(dir, &config)?;
    files::replace(&dir.join(CONFIG), &text, Readers::Owner)?;
    let text = format!("{}{}", String::from_utf8_lossy(&report), next_steps(dir, from_ref(machine)));
    Ok(Answer::new(Exit::Ok, text, json!({ "verb": "setup add", "node": machine.id, "replaces": replace })))
}

/// The configuration `text` with the new machine. A replacement inherits the position and the other settings of the old entry.
fn with_machine(text: &str, Add { dir, machine, replace, .. }: &Add) -> Result<String, Answer> {
    let old = Config::parse(text, dir)?;
    if old.nodes.iter().any(|node| node.id.eq_ignore_ascii_case(&machine.id)) {
        let advice =
            "a machine that keeps its name needs only `kvctl setup bundle` and `kvctl setup install`";
        return Err(refused(&format!("{} is listed already", machine.id), advice));
    }
    let unusual = || refused("cluster.toml has no [[node]] entries", "write each node as such an entry");
    let mut document: DocumentMut = text.parse().map_err(|_| unusual())?;
    let entries = document["node"].as_array_of_tables_mut().ok_or_else(unusual)?;
    let at = if let Some(name) = replace {
        let unknown = || refused(&format!("cluster.toml does not list {name}"), "the id of one of its nodes");
        old.nodes.iter().position(|node| node.id == *name).ok_or_else(unknown)?
    } else {
        entries.push(Table::new());
        old.nodes.len()
    };
    describe(machine, entries.get_mut(at).ok_or_else(unusual)?);
    // With seeds, a node with an empty disk joins. With only a list, it would try to found a second cluster.
    let listed = entries.iter().filter_map(|entry| entry.get("addr")?.as_str());
    let only_member = old.nodes.first().filter(|_| entries.len() == 1).map(|node| node.addr.as_str());
    let seeds = listed.chain(only_member).collect::<Vec<_>>().join(", ");
    document["cluster"]["seeds"] = value(seeds);
    Ok(document.to_string())
}

/// Checks that the cluster can be joined, and names a replacement to it. Any other node adds itself when it starts.
async fn prepare_cluster(
    args: &Add,
    config: &Config,
    global: &Global,
    screen: &mut Screen<'_>,
) -> Result<(), Abort> {
    let session = Session::open(global, Path::new("")).await?;
    let request = RequestInfo { verb: "setup add", key: None, level: None };
    let view = session.call(request, session.client.topology(&Options::default())).await?.value.topology;
    if view.lineage.is_empty() {
        return Err(refused("the cluster is not founded yet", "install all its first machines").into());
    }
    let with = args.machine.id.clone();
    let is_member = view.members.iter().any(|member| member.name == with);
    let is_active =
        |name: &String| view.members.iter().any(|it| it.name == *name && it.state == MemberState::Active);
    let Some(node) = args.replace.clone().filter(|old| !is_member || is_active(old)) else { return Ok(()) };
    let addr = config.node(&with).map(|node| node.addr.clone());
    let how = ChangeArgs { dry_run: false, wait: false, yes: args.yes, force: false };
    let share = Share { capacity: None, zone: Vec::new() };
    let verb = Some(TopologyVerb::Replace { node, with, addr, lost: args.lost, share, how });
    topology::topology(&session, &Topology { verb, asked: AskedNode::default() }, screen).await.map(drop)
}
