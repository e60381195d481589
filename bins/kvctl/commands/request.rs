//! Requests to a running cluster, from the command line and the shell.

use std::path::Path;

use crate::cli::topology::{Topology, TopologyVerb};
use crate::cli::{Cli, Request, Status};
use crate::cluster::session::{Session, runtime};
use crate::commands::{
    atomic, clients, data, delete_prefix, diff, explain, export, hot_keys, import, nodes, range, repair,
    scan, setup, siblings, status, topology, transaction, truncate, watch,
};
use crate::output::answer::{Ended, Screen};
use crate::output::exit::Exit;

/// Connects to the cluster that `cli` names and runs `request`.
pub fn run(request: &Request, cli: &Cli, here: &Path, screen: &mut Screen<'_>) -> Ended {
    let wait_max = cli.has_timeout.then_some(cli.global.timeout);
    let wait = match request {
        Request::Status(args) => args.wait,
        Request::Topology(Topology { verb: Some(TopologyVerb::Wait { .. }), .. }) => wait_max,
        _ => None,
    };
    runtime()?.block_on(async {
        let session = Session { wait_max, ..Session::open_within(&cli.global, here, wait).await? };
        match request {
            Request::Watch(_) | Request::Status(Status { watch: true, .. }) => {
                perform_until_ctrl_c(&session, request, screen).await
            }
            _ => perform(&session, request, screen).await,
        }
    })
}

/// Runs a request that has no end. The shell must not use this: it listens for Ctrl-C itself, and if the request ended first,
/// the same Ctrl-C would also end the next command.
async fn perform_until_ctrl_c(session: &Session, request: &Request, screen: &mut Screen<'_>) -> Ended {
    tokio::select! {
        // Listen for Ctrl-C before anything is shown.
        biased;
        _ = tokio::signal::ctrl_c() => {}
        ended = perform(session, request, screen) => return ended,
    }
    if screen.terminal().is_some() {
        // The terminal shows `^C`; the next prompt starts on a new line.
        writeln!(screen.out)?;
    }
    Ok(Exit::Interrupted)
}

/// Runs `request`.
pub async fn perform(session: &Session, request: &Request, screen: &mut Screen<'_>) -> Ended {
    let terminal = screen.terminal();
    let answer = match request {
        Request::Get(args) => match args.selection() {
            None => data::get(session, &args.read).await,
            Some(selection) => range::range(session, args, selection, screen).await,
        },
        Request::Ttl(args) => data::ttl(session, args).await,
        Request::Expire(args) => atomic::expire(session, args).await,
        Request::Put(args) => data::put(session, args).await,
        Request::Create(args) => atomic::create(session, args).await,
        Request::Update(args) => atomic::update(session, args).await,
        Request::Incr(args) => atomic::incr(session, args).await,
        Request::Txn(args) => transaction::txn(session, args).await,
        Request::Resolve(args) => siblings::resolve(session, args).await,
        Request::Del(args) => match &args.prefix {
            None => data::del(session, args).await,
            Some(prefix) => return delete_prefix::delete_prefix(session, args, prefix, screen).await,
        },
        Request::Truncate(args) => return truncate::truncate(session, args, screen).await,
        Request::Scan(args) => return scan::scan(session, args, screen).await,
        Request::Watch(args) => return watch::watch(session, args, screen).await,
        Request::Import(args) => return import::import(session, args, screen).await,
        Request::Export(args) => return export::export(session, args, screen).await,
        Request::Status(args) => return status::status(session, args, screen).await,
        Request::Ring(args) => nodes::ring(session, args, terminal).await,
        Request::Nodes => nodes::nodes(session, terminal).await,
        Request::Hints => nodes::hints(session).await,
        Request::Clients(args) => clients::clients(session, args).await,
        Request::HotKeys(args) => hot_keys::hot_keys(session, args).await,
        Request::Repair(args) => repair::repair(session, args).await,
        Request::Diff(args) => diff::diff(session, args).await,
        Request::Topology(args) => {
            screen.err.write_all(setup::warning_of(args, Path::new(&session.endpoints.source)).as_bytes())?;
            return topology::topology(session, args, screen).await;
        }
        Request::Keyspace(args) => return topology::keyspace(session, args, screen).await,
        Request::Upgrade(args) => return topology::upgrade(session, args, screen).await,
        Request::Gossip(args) => return topology::gossip(session, args, screen).await,
        Request::Explain(args) => explain::explain(session, args).await,
    };
    Ok(screen.show(&answer?)?)
}
