//! `demo`: a cluster inside this process, with real TCP and disks, a dashboard and a shell.

pub mod cluster;
pub mod faults;
mod folder;
mod samples;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_status::EventKind;
use quorate_types::host_and_port;
use tokio::task::JoinSet;

use crate::cli::security::CredentialArgs;
use crate::cli::{Demo, Global};
use crate::cluster::cluster_status::gather;
use crate::cluster::session::Session;
use crate::commands::dashboard::{Listener, frontend};
use crate::commands::demo::cluster::Cluster;
use crate::commands::demo::faults::{Liveness, seen_as, unstarted_members};
use crate::commands::demo::folder::Folder;
use crate::commands::shell::signals::Background;
use crate::commands::shell::{Kind, Shell};
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;

/// Starts the cluster, runs the shell, stops the cluster.
pub fn run(args: &Demo, global: &Global, screen: &mut Screen<'_>) -> Ended {
    let listener = Listener::bind(args.page)?;
    let folder = Folder::open(args.dir.as_deref())
        .map_err(|error| failed(&format!("can't make a folder for the data: {error}")))?;
    let where_to = if folder.kept {
        folder.path.display().to_string()
    } else {
        "a temporary folder; --dir D keeps it".to_owned()
    };
    writeln!(screen.out, "dashboard       {}", listener.url)?;
    writeln!(screen.out, "starting {} replicas in this process (data: {where_to})", args.node_count())?;
    screen.out.flush()?;
    let background = Background::start(Kind::DEMO, (!folder.kept).then(|| folder.path.clone()))?;
    let exit = match Cluster::start(&folder.path, args).map(Arc::new) {
        Ok(cluster) => {
            let exit = serve(&cluster, listener, &background, global, screen);
            cluster.end();
            exit
        }
        Err(why) => Ok(screen.show(&failed(&format!("{why:#}")))?),
    };
    background.end();
    exit
}

/// Runs the dashboard and the shell, once the nodes see each other.
fn serve(
    cluster: &Arc<Cluster>,
    listener: Listener,
    background: &Background,
    global: &Global,
    screen: &mut Screen<'_>,
) -> Ended {
    let (endpoints, config) = (Vec::new(), Some(cluster.file.clone()));
    let global = &Global {
        endpoints,
        config,
        local_datacenter: None,
        credentials: CredentialArgs::default(),
        ..*global
    };
    let (session, took) = background.handle.block_on(connect(cluster, global))?;
    let status = background.handle.block_on(gather(&session, "demo"))?;
    let frontend = frontend(session.clone(), status, Arc::clone(&cluster.feed))
        .with_faults(Some(Arc::clone(cluster) as _))
        .with_demo(Arc::clone(cluster) as _);
    // Dropping it ends the dashboard and the load.
    let mut tasks = JoinSet::new();
    if let Some(is_on) = &cluster.load {
        // With a client of its own, the load does not delay the requests of the shell.
        let client = background.handle.block_on(session.another_client(|_| {}))?;
        let written = background.handle.block_on(async {
            samples::write(&client).await.map_err(io::Error::other)?;
            samples::write_queues(cluster.redis_addrs().first().map_or("", String::as_str), &session).await
        });
        match written {
            Ok(()) => {
                let text = format!("sample keys were written to keyspace {}", samples::KEYSPACE);
                cluster.log(EventKind::Node, text);
            }
            Err(error) => writeln!(screen.err, "kvctl: some sample keys may be missing: {error}")?,
        }
        tasks.spawn_on(samples::run_load(client, is_on.subscribe()), &background.handle);
    }
    background
        .handle
        .block_on(async { listener.serve(frontend, screen).map(|serving| tasks.spawn(serving)) })?;
    print_banner(cluster, &session, took, screen)?;
    Shell::open(Some(cluster), session, global, background)?.run(screen)
}

fn failed(why: &str) -> Answer {
    let note = format!("error: {why}\n  state: nothing was started\n");
    let fields = serde_json::json!({ "verb": "demo", "result": "failed", "error": why });
    Answer::failure(Exit::Usage, fields, note)
}

/// A session after all nodes see each other, and how long that took.
async fn connect(cluster: &Cluster, global: &Global) -> Result<(Session, Duration), Answer> {
    let started = Instant::now();
    let not_connected = |why: String| failed(&format!("the cluster does not answer: {why}"));
    let restart = Some("`fault restart n1` starts a killed node again");
    let session = Session { restart, ..Session::open(global, Path::new("")).await? };
    for name in unstarted_members(cluster, &session).iter().filter(|name| cluster.was_added(name)) {
        cluster.add(name, &session).map_err(|why| failed(&format!("{why:#}")))?;
    }
    for name in cluster.names().into_iter().filter(|name| session.node(name).is_ok()) {
        if seen_as(cluster, &session, &name, Liveness::Up).await.is_none() {
            return Err(not_connected(format!("{name} is not seen by the others")));
        }
    }
    Ok((session, started.elapsed()))
}

fn print_banner(
    cluster: &Cluster,
    session: &Session,
    took: Duration,
    screen: &mut Screen<'_>,
) -> io::Result<()> {
    let started: Vec<String> =
        cluster.started().iter().map(|(name, took)| format!("{name} ok {}ms", took.as_millis())).collect();
    let n = session.view.iter().flat_map(|view| &view.keyspaces).next().map_or(0, |keyspace| keyspace.n);
    let met = format!("all see each other after {}ms, n = {n}", took.as_millis());
    let met = format!("  {}   {met}\n", started.join("   "));
    let met = screen.wrapped(met, 2);
    write!(screen.out, "{met}")?;
    let first = &cluster.config.nodes[0];
    if let Some((host, port)) = first.resp_addr.0.first().and_then(|listener| host_and_port(&listener.addr)) {
        writeln!(screen.out, "Redis clients   redis-cli -h {host} -p {port}")?;
    }
    let config = &cluster.config;
    let local =
        config.nodes.iter().filter(|node| config.datacenter(&node.id) == config.datacenter(&first.id));
    let sentinels: Vec<&str> = local.filter_map(|node| config.sentinel_addr(&node.id)).take(3).collect();
    if !sentinels.is_empty() {
        writeln!(screen.out, "Sentinel        mymaster at {}", sentinels.join(","))?;
    }
    if let Some(addr) = Some(&first.http_addr).filter(|addr| !addr.is_empty()) {
        writeln!(screen.out, "HTTP            curl -X PUT -d hi http://{addr}/api/v1/store/hello")?;
    }
    writeln!(screen.out, "another shell   kvctl --config {} status", cluster.file.display())?;
    if cluster.load.is_some() {
        let keyspace = samples::KEYSPACE;
        writeln!(screen.out, "sample keys     scan -k {keyspace}; `load off` stops the light load on them")?;
        writeln!(
            screen.out,
            "sample jobs     SELECT 1, then LRANGE jobs:waiting 0 -1 or ZRANGE leaderboard 0 -1"
        )?;
    }
    // Commands to paste. With fewer than three nodes none may fail.
    let own = session.client.datacenter();
    let others = session.names.datacenters.values().filter(|name| own.as_ref() != Some(name));
    let fault = match others.min() {
        Some(far) => Some(format!("cut {far}")),
        None => cluster.names().get(2).map(|name| format!("kill {name}")),
    };
    let fault = fault.map(|fault| format!("                fault {fault}\n"));
    writeln!(screen.out, "try             put hello world")?;
    write!(screen.out, "{}", fault.unwrap_or_default())?;
    writeln!(screen.out, "                get hello\n                explain hello\n                help")?;
    screen.out.flush()
}
