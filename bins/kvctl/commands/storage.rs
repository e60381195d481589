//! `info`, `snapshot`, `backup`, `restore`, `lost` and `vacuum`. `quorate_backup` does their work.

mod advice;
mod backup;
mod dump;
mod info;
mod load;
mod lost;
pub mod present;
mod restore;
mod snapshot;
mod undelete;
mod vacuum;
mod warning;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_backup::{Error, Link, Pause, has_data};
use quorate_client::Options;
use tokio::runtime::Runtime;

use crate::cli::Cli;
use crate::cli::storage::{BackupVerb, BackupsVerb, LostVerb, Nodes, PauseArgs, SnapshotVerb, StorageVerb};
use crate::cluster::session::{Session, rejected, runtime};
use crate::output::answer::{Abort, Answer, Ended, Screen};
use crate::output::text::Names;

/// Runs `verb`.
pub fn run(verb: &StorageVerb, cli: &Cli, here: &Path, screen: &mut Screen<'_>) -> Ended {
    let links = |nodes: &Nodes| connect(cli, here, nodes).map(|(links, _)| links);
    let answer = match verb {
        StorageVerb::Info { node } => {
            info::info(&links(&Nodes { only: vec![node.clone()], skip: Vec::new() })?[0])
        }
        StorageVerb::Snapshot(SnapshotVerb::Create(args)) => {
            let Copied { links, pause, left_out } =
                connect_for_snapshots(cli, here, &args.named.nodes, &args.pause)?;
            for (node, why) in left_out {
                writeln!(screen.err, "kvctl: {node} is left out: {why}")?;
            }
            snapshot::create(&links, pause.as_ref(), &args.named.name)
        }
        StorageVerb::Snapshot(SnapshotVerb::List(nodes)) => Ok(snapshot::list(&links(nodes)?)),
        StorageVerb::Snapshot(SnapshotVerb::Verify(args)) => {
            Ok(snapshot::verify(&links(&args.nodes)?, &args.name))
        }
        StorageVerb::Snapshot(SnapshotVerb::Delete(args)) => {
            Ok(snapshot::delete(&links(&args.nodes)?, &args.name))
        }
        StorageVerb::Snapshot(SnapshotVerb::Dump(args)) => {
            let links = if args.from.is_some() { Vec::new() } else { links(&args.nodes)? };
            return dump::dump(&links, args, screen);
        }
        StorageVerb::Backup(BackupVerb { verb: Some(BackupsVerb::List { from }), .. }) => backup::list(from),
        StorageVerb::Backup(BackupVerb { verb: None, to, backup: args }) => {
            let to = to.as_deref().expect("the grammar requires it without a further verb");
            let nodes = Nodes { only: Vec::new(), skip: args.skip.clone() };
            backup::backup(&connect_for_snapshots(cli, here, &nodes, &args.pause)?, to, args)
        }
        StorageVerb::Lost(LostVerb::List(nodes)) => {
            let (links, names) = connect(cli, here, nodes)?;
            lost::list(&links, &names)
        }
        StorageVerb::Lost(LostVerb::GiveUp(args)) => {
            let (links, names) = connect(cli, here, &args.nodes)?;
            Ok(lost::give_up(&links, &names, args, screen)?)
        }
        StorageVerb::Undelete(args) => return undelete::run(args, cli, here, screen),
        StorageVerb::Vacuum(args) => Ok(vacuum::vacuum(&links(&args.nodes)?, args, screen)?),
        StorageVerb::Restore(args) => match &args.into {
            Some(cluster) => return load::load(args, cluster, cli, here, screen),
            None => restore::restore(args, &cli.global, here),
        },
    };
    Ok(screen.show(&answer?)?)
}

/// The selected nodes, by name; at least one. Members that are lost or were never started only if they are named.
/// Also returns the names of nodes and keyspaces.
fn connect(cli: &Cli, here: &Path, nodes: &Nodes) -> Result<(Vec<Arc<Link>>, Names), Abort> {
    connect_on(&runtime()?, cli, here, nodes).map(|(links, session)| (links, session.names))
}

/// The nodes of which snapshots are taken.
struct Copied {
    links: Vec<Arc<Link>>,
    pause: Option<Pause>,
    /// The members that are left out because they may still have deleted keys, each with the reason.
    left_out: Vec<(String, &'static str)>,
}

/// The same nodes, with the means to pause serial keyspaces unless `args` forbid that.
fn connect_for_snapshots(cli: &Cli, here: &Path, nodes: &Nodes, args: &PauseArgs) -> Result<Copied, Abort> {
    let runtime = runtime()?;
    let (links, session) = connect_on(&runtime, cli, here, nodes)?;
    select_for_snapshots(runtime, session, links, nodes, args)
}

/// Those of the `links` whose data is current. `session` was connected on `runtime`.
fn select_for_snapshots(
    runtime: Runtime,
    session: Session,
    mut links: Vec<Arc<Link>>,
    nodes: &Nodes,
    args: &PauseArgs,
) -> Result<Copied, Abort> {
    let topology = runtime.block_on(session.topology(&Options::default().deadline(session.timeout)));
    let aside = topology.and_then(|topology| Some(topology.member(topology.aside()?.node())?.name.clone()));
    let is_left_out = |name: &String| {
        nodes.only.is_empty() && links.len() > 1 && links.iter().any(|link| link.node == *name)
    };
    let mut left_out = Vec::from_iter(aside.filter(is_left_out).map(|name| (name, "it is set aside")));
    links.retain(|link| left_out.iter().all(|(name, _)| *name != link.node));
    if nodes.only.is_empty() {
        let old = quorate_backup::snapshot::old_copies(&links);
        links.retain(|link| !old.contains(&link.node));
        left_out
            .extend(old.into_iter().map(|name| (name, "it may have older data, and has not caught up yet")));
    }
    let pause = (!args.no_pause).then(|| Pause::new(runtime, session.client, session.timeout)).transpose();
    Ok(Copied { links, pause: pause.map_err(failed("connect", "nothing was changed"))?, left_out })
}

fn connect_on(
    runtime: &Runtime,
    cli: &Cli,
    here: &Path,
    nodes: &Nodes,
) -> Result<(Vec<Arc<Link>>, Session), Abort> {
    runtime.block_on(async {
        let session = Session::open(&cli.global, here).await?;
        let links = links_to(&session, nodes, cli.has_timeout.then_some(cli.global.timeout)).await?;
        Ok((links, session))
    })
}

async fn links_to(
    session: &Session,
    nodes: &Nodes,
    timeout: Option<Duration>,
) -> Result<Vec<Arc<Link>>, Answer> {
    let options = Options::default().deadline(session.timeout);
    let view = session.members("connect").await?.all;
    for name in nodes.only.iter().chain(&nodes.skip) {
        session.node(name)?;
    }
    let (topology, dialled) = (session.topology(&options).await, session.client.nodes());
    let has_data = |node| topology.as_deref().is_none_or(|topology| has_data(topology, node));
    let mut links = Vec::new();
    for node in &view.nodes {
        let by_default = nodes.only.is_empty() && !nodes.skip.contains(&node.name) && has_data(node.node);
        if by_default || nodes.only.contains(&node.name) {
            let addr =
                dialled.iter().find(|(id, _)| *id == Some(node.node)).map_or(&node.addr, |(_, addr)| addr);
            let link = Link::new(&node.name, addr, &session.endpoints.credentials, timeout);
            links.push(Arc::new(link.within(session.client.lineage())));
        }
    }
    links.sort_by(|a, b| a.node.cmp(&b.node));
    if links.is_empty() { Err(rejected("--skip leaves no node")) } else { Ok(links) }
}

/// Makes the answer of `verb` for an error; `state` says what became of the data.
fn failed<'a>(verb: &'a str, state: &'a str) -> impl Fn(Error) -> Answer + Copy + 'a {
    move |error| advice::problem_of(verb, error).answer(verb, state)
}
