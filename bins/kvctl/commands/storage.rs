//! `info`, `snapshot`, `backup`, `restore` and `lost`. They block: each node has a thread with its own connection.

mod archive;
mod backup;
mod cleanup;
mod coverage;
mod damage;
mod destination;
mod dump;
mod index;
mod info;
mod inventory;
mod link;
mod load;
mod location;
mod lost;
mod next_backup;
mod pages;
mod pause;
mod problem;
mod rate;
mod records;
mod restore;
#[cfg(feature = "s3")]
mod s3;
mod snapshot;
mod source;
mod vacuum;

use std::path::Path;
use std::sync::Arc;

use quorate_client::Options;
use tokio::runtime::Runtime;

use self::link::Link;
use self::pause::Pause;
pub use self::problem::Problem;
pub use self::rate::RateLimit;
use crate::cli::Cli;
use crate::cli::storage::{BackupVerb, BackupsVerb, LostVerb, Nodes, PauseArgs, SnapshotVerb, StorageVerb};
use crate::cluster::session::{Session, rejected, runtime};
use crate::output::answer::{Abort, Ended, Screen};
use crate::output::text::Names;

/// Runs `verb`.
pub fn run(verb: &StorageVerb, cli: &Cli, here: &Path, screen: &mut Screen<'_>) -> Ended {
    let links = |nodes: &Nodes| connect(cli, here, nodes).map(|(links, _)| links);
    let answer = match verb {
        StorageVerb::Info { node } => {
            info::info(&links(&Nodes { only: vec![node.clone()], skip: Vec::new() })?[0])
        }
        StorageVerb::Snapshot(SnapshotVerb::Create(args)) => {
            let (links, pause) = connect_pausing(cli, here, &args.named.nodes, &args.pause)?;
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
        StorageVerb::Backup(BackupVerb { verb: Some(BackupsVerb::List { from }), .. }) => index::list(from),
        StorageVerb::Backup(BackupVerb { verb: None, to, backup: args }) => {
            let to = to.as_deref().expect("the grammar requires it without a further verb");
            let nodes = Nodes { only: Vec::new(), skip: args.skip.clone() };
            let (links, pause) = connect_pausing(cli, here, &nodes, &args.pause)?;
            backup::backup(&links, pause.as_ref(), to, args)
        }
        StorageVerb::Lost(LostVerb::List(nodes)) => {
            let (links, names) = connect(cli, here, nodes)?;
            lost::list(&links, &names)
        }
        StorageVerb::Lost(LostVerb::GiveUp(args)) => {
            let (links, names) = connect(cli, here, &args.nodes)?;
            Ok(lost::give_up(&links, &names, args, screen)?)
        }
        StorageVerb::Vacuum(args) => Ok(vacuum::vacuum(&links(&args.nodes)?, args, screen)?),
        StorageVerb::Restore(args) => match &args.into {
            Some(cluster) => return load::load(args, cluster, &cli.global, here, screen),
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

/// The same nodes, with the means to pause serial keyspaces unless `args` forbid that.
fn connect_pausing(
    cli: &Cli,
    here: &Path,
    nodes: &Nodes,
    args: &PauseArgs,
) -> Result<(Vec<Arc<Link>>, Option<Pause>), Abort> {
    let runtime = runtime()?;
    let (links, session) = connect_on(&runtime, cli, here, nodes)?;
    let pause = (!args.no_pause).then(|| Pause::new(runtime, session)).transpose();
    Ok((links, pause.map_err(|problem| problem.answer("connect", "nothing was changed"))?))
}

fn connect_on(
    runtime: &Runtime,
    cli: &Cli,
    here: &Path,
    nodes: &Nodes,
) -> Result<(Vec<Arc<Link>>, Session), Abort> {
    let timeout = cli.global.timeout;
    runtime.block_on(async {
        let session = Session::open(&cli.global, here).await?;
        let options = Options::default().deadline(timeout);
        let request = crate::output::failure::RequestInfo { verb: "connect", key: None, level: None };
        let view = session.call(request, session.client.datacenters(&options)).await?.value.all;
        for name in nodes.only.iter().chain(&nodes.skip) {
            session.node(name)?;
        }
        let (topology, dialled) = (session.topology(&options).await, session.client.nodes());
        let has_data = |node| topology.as_deref().is_none_or(|topology| source::has_data(topology, node));
        let mut links = Vec::new();
        for node in &view.nodes {
            let by_default = nodes.only.is_empty() && !nodes.skip.contains(&node.name) && has_data(node.node);
            if by_default || nodes.only.contains(&node.name) {
                let addr = dialled
                    .iter()
                    .find(|(id, _)| *id == Some(node.node))
                    .map_or(&node.addr, |(_, addr)| addr);
                let link = Link::new(
                    &node.name,
                    addr,
                    &session.endpoints.credentials,
                    cli.has_timeout.then_some(timeout),
                );
                links.push(Arc::new(link.within(session.client.lineage())));
            }
        }
        links.sort_by(|a, b| a.node.cmp(&b.node));
        if links.is_empty() { Err(rejected("--skip leaves no node").into()) } else { Ok((links, session)) }
    })
}

/// The results of `work` for all items, which run in parallel.
fn each<I: Sync, T: Send>(items: &[I], work: impl Fn(&I) -> T + Sync) -> Vec<T> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = items.iter().map(|item| scope.spawn(|| work(item))).collect();
        let join = |thread: std::thread::ScopedJoinHandle<'_, T>| {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        threads.into_iter().map(join).collect()
    })
}

/// As [`each`]; fails with all problems if there is one.
fn all<I: Sync, T: Send>(
    items: &[I],
    work: impl Fn(&I) -> Result<T, Problem> + Sync,
) -> Result<Vec<T>, Problem> {
    let (done, problem) = problem::partition(each(items, work));
    problem.map_or(Ok(done), Err)
}
