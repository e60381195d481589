//! `bench`: measures a cluster under load.

mod draw;
mod events;
mod load;
mod mixed;
mod pace;
mod placements;
mod record;
mod report;
mod tally;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_client::Options;
use quorate_config::{Config, SyncPolicy};
use tokio::task::JoinSet;

use crate::cli::{Bench, Global, Preset};
use crate::cluster::endpoints::config_file;
use crate::cluster::session::{Session, runtime};
use crate::commands::bench::events::Events;
use crate::commands::bench::load::{Plan, Work, WorkerGroup};
use crate::commands::bench::pace::Pace;
use crate::commands::bench::placements::Placements;
use crate::commands::bench::record::{Recorder, UNIQUE_BYTES};
use crate::commands::bench::report::{ReadBack, Run, cpu_time};
use crate::commands::bench::tally::Tally;
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::progress::Bar;
use crate::output::text::count;

/// Time between two progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout of reading all written keys back.
const READ_BACK_MAX: Duration = Duration::from_mins(1);

/// Timeout for answers after the end of the run, which no longer count.
const LAST_ANSWERS_MAX: Duration = Duration::from_secs(1);

/// Runs the bench and prints its report.
pub fn run(args: &Bench, global: &Global, here: &Path, screen: &mut Screen<'_>) -> Ended {
    let mut answer = runtime()?.block_on(measure(args, global, here))?;
    answer.text = screen.wrapped(answer.text, 2);
    Ok(screen.show(&answer)?)
}

/// The progress line.
fn progress(what: &str, elapsed: Duration, tally: &Tally) -> String {
    let ops = tally.ops();
    format!(
        "{what}  {} ops  {:.1} k/s  p50 {:.2} ms  p99 {:.2} ms  failed {}",
        count(ops),
        ops as f64 / elapsed.as_secs_f64().max(0.001) / 1e3,
        tally.quantile_us(0.5) as f64 / 1e3,
        tally.quantile_us(0.99) as f64 / 1e3,
        count(tally.failed())
    )
}

/// The report, or why nothing was measured, with a note about keys that could not be deleted.
async fn measure(args: &Bench, global: &Global, here: &Path) -> Result<Answer, Answer> {
    let first = Session::open(global, here).await?;
    // The header of a recording takes some settings from the configuration.
    let config = config_file(global, here).filter(|_| first.endpoints.cluster.is_some());
    let config = config.and_then(|file| Config::load(&file).ok());
    let (recorder, placements) = recorder(args, config.as_ref(), &first).await?.unzip();
    let groups = groups(args, &first).await?;
    let input = || io::BufReader::new(io::stdin());
    let events =
        recorder.as_ref().filter(|_| args.events).map(|recorder| Events::read(recorder, input(), &first));
    let plan = Arc::new(Plan::new(args, recorder, events));
    let run = load_and_run(args, &groups, &plan, placements).await;
    let mut answer = run.map_or_else(|answer| answer, |run| report::render(args, &run));
    // With --events, the caller reads the keys after the run.
    if !(args.keep || args.no_load || args.events) {
        answer.note.extend(clean_up(args, &groups, &plan).await);
    }
    Ok(answer)
}

async fn load_and_run(
    args: &Bench,
    groups: &[WorkerGroup],
    plan: &Arc<Plan>,
    placements: Option<Placements>,
) -> Result<Run, Answer> {
    let watch =
        placements.zip(plan.recorder.clone()).map(|(placements, recorder)| placements.watch(recorder));
    if !args.no_load && !matches!(args.preset, Preset::Write | Preset::Mixed) {
        let work = Work::Load { keys: args.keys };
        let (tally, ..) = drive(groups, plan, work, "loading", None).await;
        if tally.failed() > 0 {
            return Err(report::load_failed(&tally));
        }
        if tally.ops() < args.keys {
            return Err(report::interrupted());
        }
    }
    let pace = args.rate.map(Pace::start);
    let work = Work::Preset { preset: args.preset, pace: pace.clone() };
    let cpu = cpu_time();
    let (tally, elapsed) = drive(groups, plan, work, "running", Some(args.duration)).await;
    if let Some(pace) = pace {
        pace.end();
    }
    let workers = groups.iter().map(|group| group.workers).sum();
    let cpu = cpu_time().zip(cpu).map(|(after, before)| after.saturating_sub(before));
    let read_back = read_back(args, groups, plan).await;
    if let Some(watch) = watch {
        watch.await;
    }
    let history = plan.recorder.as_deref().map(Recorder::finish).transpose();
    if let Some(why) = plan.events.as_ref().and_then(Events::error) {
        return Err(report::not_an_event(&why));
    }
    let history = history.map_err(|error| report::not_recorded(args, &error))?;
    Ok(Run { tally, elapsed, cpu, clients: groups.len(), workers, history, read_back })
}

/// Deletes the keys of the run. Returns a note if some could not be deleted.
async fn clean_up(args: &Bench, groups: &[WorkerGroup], plan: &Arc<Plan>) -> Option<String> {
    let keys = plan.written();
    let all = keys.len() as u64;
    let (tally, _) = drive(groups, plan, Work::CleanUp { keys }, "deleting the keys", None).await;
    let why = tally.last_failure.as_deref().unwrap_or("interrupted");
    (tally.ops() < all).then(|| report::leftover_keys(args, all - tally.ops(), why))
}

/// Reads every written key once, so that the history has its last state. `None` without a history.
async fn read_back(args: &Bench, groups: &[WorkerGroup], plan: &Arc<Plan>) -> Option<ReadBack> {
    plan.recorder.as_deref()?;
    if args.events {
        return Some(ReadBack::LeftOut);
    }
    let keys = plan.written();
    let all = keys.len() as u64;
    let work = Work::ReadBack { keys };
    let (tally, _) = drive(groups, plan, work, "reading back", Some(READ_BACK_MAX)).await;
    let why = tally.last_failure.clone();
    Some(ReadBack::Done { keys: all, unread: all - tally.ops(), why })
}

/// The recorder of `--history`, if that is given.
async fn recorder(
    args: &Bench,
    config: Option<&Config>,
    session: &Session,
) -> Result<Option<(Arc<Recorder>, Placements)>, Answer> {
    let Some(file) = &args.history else { return Ok(None) };
    if (args.value_size as usize) < UNIQUE_BYTES {
        return Err(report::too_small(UNIQUE_BYTES));
    }
    let topology = session.topology(&Options::default()).await;
    let header =
        session.view.as_ref().and_then(|view| record::header(args, view, topology.as_deref(), config));
    let Some((mut header, levels)) = header else { return Err(report::no_ring()) };
    let promise = &mut header.keyspaces[0];
    let mut placements = Placements::new(session, &promise.name);
    let policy = placements.poll().await;
    promise.read_repair = policy.map(|policy| policy.read_repair).or(promise.read_repair);
    let status = session.client.status(&Options::default()).await;
    if status.is_ok_and(|status| status.value.wal.sync != SyncPolicy::Always.to_string()) {
        promise.sync = quorate_checker::history::Sync::Later;
    }
    let recorder =
        Recorder::create(file, &header, levels).map_err(|error| report::not_recorded(args, &error))?;
    Ok(Some((Arc::new(recorder), placements)))
}

/// Clients with one connection to each node. With fewer connections than nodes: one client per connection, each for one
/// node.
async fn groups(args: &Bench, first: &Session) -> Result<Vec<WorkerGroup>, Answer> {
    let options = |level| first.options(&args.request, level);
    let (read, write) = (options(args.request.read_level())?, options(args.request.write_level())?);
    let nodes = first.client.nodes();
    let connections = args.connections as usize;
    let mut groups = Vec::new();
    let clients = if connections < nodes.len() { connections } else { connections / nodes.len() };
    for at in 0..clients {
        let client = first
            .another_client(|config| config.in_flight_max = (args.in_flight as usize * 4).max(64))
            .await?;
        let node = nodes[at % nodes.len()].0.filter(|_| connections < nodes.len());
        let pinned = |options: &Options| node.into_iter().fold(options.clone(), Options::coordinator);
        let width = if node.is_some() { 1 } else { nodes.len() };
        let workers = args.in_flight as usize * width;
        groups.push(WorkerGroup {
            client,
            read: pinned(&read),
            write: pinned(&write),
            unpinned: node.map(|_| (read.clone(), write.clone())),
            workers,
        });
    }
    Ok(groups)
}

/// Runs all workers until they are done, the time is over, or Ctrl-C.
async fn drive(
    groups: &[WorkerGroup],
    plan: &Arc<Plan>,
    work: Work,
    what: &str,
    duration: Option<Duration>,
) -> (Tally, Duration) {
    let (work, bar) = (Arc::new(work), Bar::new());
    let shared = Arc::new(load::Shared::default());
    let started = Instant::now();
    let mut workers = JoinSet::new();
    let all: usize = groups.iter().map(|group| group.workers).sum();
    let members = groups.iter().flat_map(|group| std::iter::repeat_n(group, group.workers));
    for (number, group) in members.enumerate() {
        workers.spawn(load::Worker::new(group, plan, &shared, number, all).run(Arc::clone(&work)));
    }
    let end = tokio::time::Instant::now() + duration.unwrap_or(Duration::from_hours(24));
    let mut ticks = tokio::time::interval(PROGRESS_INTERVAL);
    let mut interrupt = std::pin::pin!(tokio::signal::ctrl_c());
    loop {
        tokio::select! {
            () = tokio::time::sleep_until(end) => shared.stop(),
            () = events_over(plan) => shared.stop(),
            _ = &mut interrupt => shared.stop(),
            _ = ticks.tick() => {
                let (elapsed, tally) = (started.elapsed(), shared.tally());
                let of_all = |all| (tally.ops() + tally.failed()) as f64 / all as f64;
                let of_time = || elapsed.as_secs_f64() / duration.unwrap_or(Duration::MAX).as_secs_f64();
                bar.show(work.operations().map_or_else(of_time, of_all), &progress(what, elapsed, &tally));
                let is_denied = tally.denial.is_some();
                drop(tally);
                if is_denied || plan.recorder.as_deref().is_some_and(Recorder::has_failed) {
                    shared.stop();
                }
            }
            done = workers.join_next() => if done.is_none() { break },
        }
        if shared.is_stopped() {
            break;
        }
    }
    // Requests in flight at the end don't count, nor does the wait for them.
    let elapsed = started.elapsed();
    let tally = std::mem::take(&mut *shared.tally());
    // A write in flight could arrive after the deletion of its key.
    let last_answers = async { while workers.join_next().await.is_some() {} };
    let _ = tokio::time::timeout(LAST_ANSWERS_MAX, last_answers).await;
    workers.shutdown().await;
    (tally, elapsed)
}

/// Returns at the end of the node events; never without `--events`.
async fn events_over(plan: &Plan) {
    match plan.events.as_ref() {
        Some(events) => events.over().await,
        None => std::future::pending().await,
    }
}
