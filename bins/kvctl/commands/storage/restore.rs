//! `restore`: makes the data directories of stopped nodes.

use std::path::{Path, PathBuf};

use quorate_backup::{Archive, Link, RestoreOptions, RestorePlan, Summary};
use quorate_client::Credentials;
use quorate_config::{Config, NodeConfig, Overlay};
use quorate_wire::UserRecords;
use serde_json::{Value, json};

use super::failed;
use super::warning::notes;
use crate::cli::storage::Restore;
use crate::cli::{self, Global};
use crate::cluster::endpoints::config_file;
use crate::commands::{setup, user};
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::problem::Problem;
use crate::output::table::Table;
use crate::output::text::{bytes, counted, time};

const VERB: &str = "restore";
const UNCHANGED: &str = "no data was changed";
const INCOMPLETE: &str =
    "the restore is incomplete: start no node until it has succeeded; no old data was deleted";
const OLD_USERS: &str = "WARN  a restore of all nodes brings back the users and secrets of this backup; repeat later removals and rotations\n";
const OTHER_COPIES: &str = "another backup; or restore the other nodes with --node and start this one empty, if they have copies of its \
                            keys; or --into CLUSTER, which uses all copies that are intact";

/// Restores the nodes that `args` select.
pub fn restore(args: &Restore, global: &Global, here: &Path) -> Result<Answer, Answer> {
    let (file, mut overlay) = (config_file(global, here), Overlay::of_process());
    overlay.env.splice(..0, file.as_deref().map(service_variables).unwrap_or_default());
    let config = file.map(|file| Config::load_with(&file, &overlay)).transpose()?;
    let (config, unchanged) = (config.as_ref(), failed(VERB, UNCHANGED));
    let archive = Archive::open(args.directory(), args.backup).map_err(unchanged)?;
    let data_dir = |node: &str| args.data_dir.clone().or_else(|| Some(config?.node(node)?.data_dir.clone()));
    let current = args.keep_secrets.as_ref().map(|names| current_users(config, names)).transpose()?;
    let mut secrets = current.clone().unwrap_or_default();
    secrets.retain(|name, _| args.keep_secrets.iter().flatten().any(|kept| kept == name));
    let options = RestoreOptions { secrets, ..options(args, config, &overlay) };
    let plan = RestorePlan::new(&archive, options, data_dir).map_err(unchanged)?;
    if args.data_dir.is_some() && plan.targets().len() > 1 {
        let nodes: Vec<&str> = plan.targets().iter().map(|target| &*target.node).collect();
        let advice = format!("--node with one of {}", nodes.join(", "));
        return Err(Problem::refused("--data-dir is for one node", advice).answer(VERB, UNCHANGED));
    }
    // A dry run that says nothing about its targets verifies a backup, which must work beside running nodes.
    if !args.dry_run || args.replace || args.data_dir.is_some() || !args.nodes.is_empty() {
        plan.check_all().map_err(unchanged)?;
    }
    let unusable = |error| {
        let mut problem = Problem::from(error);
        if problem.exit == Exit::Corrupt {
            OTHER_COPIES.clone_into(&mut problem.advice);
        }
        problem.answer(VERB, UNCHANGED)
    };
    let (outcomes, next): (Vec<_>, _) = if args.dry_run {
        plan.verify().map_err(unusable)?;
        let planned =
            |target| plan.check(target).map_or_else(|why| format!("not now: {why}"), |()| "ready".to_owned());
        (plan.targets().iter().map(planned).collect(), String::new())
    } else {
        let replaced = plan.prepare().map_err(unusable)?.finish().map_err(failed(VERB, INCOMPLETE))?;
        let outcome = |old: Option<PathBuf>| {
            old.map_or("restored".to_owned(), |old| format!("restored; the old data is in {}", old.display()))
        };
        (replaced.into_iter().map(outcome).collect(), next_steps(&plan, config))
    };
    Ok(render(&plan, &outcomes, args)
        .with_note(notes(&archive.rebuilt) + &old_users(&plan.users(), current.as_ref()) + &next))
}

/// The variables of the package's service, if `config` is its file. They may name its node and move its data directory.
fn service_variables(config: &Path) -> Vec<(String, String)> {
    let etc = config.ancestors().nth(2).filter(|_| config.ends_with("etc/quorate/cluster.toml"));
    let text = etc.and_then(|etc| std::fs::read_to_string(etc.join("default/quorate")).ok());
    setup::variables(&text.unwrap_or_default())
}

/// The users in the file that `config` names, among which must be all `names`.
fn current_users(config: Option<&Config>, names: &[String]) -> Result<UserRecords, Answer> {
    let refused = |why: String| {
        Problem::refused(why, "--config with the users file of the nodes").answer(VERB, UNCHANGED)
    };
    let file = config.filter(|config| config.has_users()).map(|config| &config.auth.users_file);
    let file = file.ok_or_else(|| refused("--keep-secrets needs a users file".to_owned()))?;
    let users = user::read_file(file)?;
    match names.iter().find(|name| !name.is_empty() && !users.contains_key(*name)) {
        Some(name) => Err(refused(format!("{} has no user {name}", file.display()))),
        None => Ok(users),
    }
}

/// The warning about the `restored` users. If the `current` ones are known, it names those that differ.
fn old_users(restored: &UserRecords, current: Option<&UserRecords>) -> String {
    let Some(current) = current else { return if restored.is_empty() { "" } else { OLD_USERS }.to_owned() };
    let differing = restored
        .iter()
        .filter(|(name, user)| current.get(*name) != Some(*user).filter(|it| !it.secrets.is_empty()));
    let line = |(name, _)| {
        format!(
            "WARN  the user {name} differs between the backup and the users file; repeat any later change or removal\n"
        )
    };
    differing.map(line).collect::<Vec<_>>().concat()
}

fn options(args: &Restore, config: Option<&Config>, overlay: &Overlay) -> RestoreOptions {
    let of_service = setup::last_value(&overlay.env, "KV_NODE").and_then(|id| config?.node(id));
    let local = of_service.or_else(|| Some(config?.local_node().ok()?.0)).map(|node| node.id.clone());
    RestoreOptions {
        nodes: if args.nodes.is_empty() && !args.dry_run {
            Vec::from_iter(local)
        } else {
            args.nodes.clone()
        },
        replace: args.replace,
        cluster: config.and_then(Config::stated_cluster_name).map(str::to_owned),
        listed: config.iter().flat_map(|config| &config.nodes).map(NodeConfig::number).collect(),
        ..RestoreOptions::default()
    }
}

fn render(plan: &RestorePlan<'_>, outcomes: &[String], args: &Restore) -> Answer {
    let mut table = Table::default().left(&["NODE"]).right(&["SIZE"]).left(&["DIRECTORY", "STATE"]);
    let mut rows: Vec<Value> = Vec::new();
    for (target, outcome) in plan.targets().iter().zip(outcomes) {
        let dir = target.dir.as_ref().map(|dir| dir.display().to_string());
        let size = target.bytes.map_or("skipped".to_owned(), bytes);
        table.row([target.node.clone(), size, dir.clone().unwrap_or("-".to_owned()), outcome.clone()]);
        rows.push(json!({ "node": target.node, "bytes": target.bytes, "data_dir": dir, "detail": outcome }));
    }
    let Summary { cluster, created_ms, bytes: size, .. } = plan.summary();
    let (result, end) =
        if args.dry_run { ("verified", ", nothing written") } else { ("restored", " and restored") };
    let (nodes, created) = (counted(rows.len() as u64, "node"), time(created_ms));
    let text =
        format!("{}cluster {cluster}, {nodes}, {created}: {} verified{end}\n", table.render(), bytes(size));
    let fields = json!({ "verb": VERB, "result": result, "cluster": cluster, "created": created, "bytes": size, "nodes": rows });
    Answer::new(Exit::Ok, text, fields)
}

/// Whether the cluster goes back in time depends on the other members of the backup: on whether they are restored too.
fn next_steps(plan: &RestorePlan<'_>, config: Option<&Config>) -> String {
    let others = plan.other_voters();
    if others.is_empty() {
        return "next:  start the nodes; they begin a new lineage, and refuse any other node until its data directory is emptied\n".to_owned();
    }
    let listed =
        config.iter().flat_map(|config| &config.nodes).filter(|node| others.contains(&node.number()));
    let links: Vec<Link> = listed
        .map(|node| Link::new(&node.id, &node.addr, &Credentials::default(), Some(cli::TIMEOUT)))
        .collect();
    let states = links.iter().zip(Link::are_up(&links));
    let up: Vec<&str> = states.filter_map(|(link, is_up)| is_up.then_some(&*link.node)).collect();
    if up.is_empty() {
        "next:  start it; to go back to the backup, first restore all other nodes that the backup has\n"
            .to_owned()
    } else {
        format!(
            "next:  start it; it takes all later writes and deletions from the running nodes ({})\n",
            up.join(", ")
        )
    }
}
