//! `restore`: makes the data directories of stopped nodes.

use std::path::{Path, PathBuf};

use quorate_backup::{Archive, Link, RestoreOptions, RestorePlan, Summary};
use quorate_client::Credentials;
use quorate_server::config::{Config, NodeConfig, Origin};
use serde_json::{Value, json};

use super::failed;
use super::warning::notes;
use crate::cli::storage::Restore;
use crate::cli::{self, Global};
use crate::cluster::endpoints::config_file;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::problem::Problem;
use crate::output::table::{Side, Table};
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
    let config = config_file(global, here).map(|file| Config::load(&file)).transpose()?;
    let (config, unchanged) = (config.as_ref(), failed(VERB, UNCHANGED));
    let archive = Archive::open(args.directory(), args.backup).map_err(unchanged)?;
    let data_dir = |node: &str| args.data_dir.clone().or_else(|| Some(config?.node(node)?.data_dir.clone()));
    let plan = RestorePlan::new(&archive, options(args, config), data_dir).map_err(unchanged)?;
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
        .with_note(notes(&archive.rebuilt) + if plan.has_users() { OLD_USERS } else { "" } + &next))
}

fn options(args: &Restore, config: Option<&Config>) -> RestoreOptions {
    let local = config.and_then(|config| config.local_node().ok()).map(|(node, _)| node.id.clone());
    let named =
        config.filter(|config| config.has_member_list() || config.origin("cluster.name") != Origin::Default);
    let list = config.filter(|config| config.has_member_list());
    RestoreOptions {
        nodes: if args.nodes.is_empty() && !args.dry_run {
            Vec::from_iter(local)
        } else {
            args.nodes.clone()
        },
        replace: args.replace,
        cluster: named.map(|config| config.cluster.name.clone()),
        listed: list.iter().flat_map(|config| &config.nodes).map(NodeConfig::number).collect(),
    }
}

fn render(plan: &RestorePlan<'_>, outcomes: &[String], args: &Restore) -> Answer {
    let mut table = Table::new(&[
        ("NODE", Side::Left),
        ("SIZE", Side::Right),
        ("DIRECTORY", Side::Left),
        ("STATE", Side::Left),
    ]);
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
    let up: Vec<&str> = links
        .iter()
        .zip(Link::are_up(&links))
        .filter(|(_, is_up)| *is_up)
        .map(|(link, _)| &*link.node)
        .collect();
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
