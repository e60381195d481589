//! How fast each log is: `speed --help`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use clap::{Parser, ValueEnum};
use quorate_peers::contender::Contender;
use quorate_peers::contenders::{self, Contenders};
use quorate_peers::speed::{
    Appends, Plan, Replays, Results, Workload, appends_table, describe, load, replay_here, replays_table,
    settings_table,
};

/// Measures all logs in turn, round by round, and prints Markdown: durable appends of 256 B by 1, 8 and 64 threads, a
/// thousand tasks that await, buffered appends of 128 B, and the replay of 1 GiB.
///
/// Ratios are taken within a round.
#[derive(Parser)]
#[command(version)]
struct Arguments {
    /// Work in folders below this one, on the file system to be measured; removed afterwards [default: the system's
    /// folder for temporary files]
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Only these
    #[arg(long, value_enum, value_delimiter = ',', value_name = "PART,...", default_values_t = Part::ALL)]
    only: Vec<Part>,
    /// Only this contender; may be given more than once [default: all]
    #[arg(long, value_name = "NAME")]
    contender: Vec<String>,
    /// Threads that append durably
    #[arg(long, value_delimiter = ',', value_name = "COUNT,...", default_values_t = [1, 8, 64])]
    writers: Vec<u64>,
    /// Rounds; replays take at most three
    #[arg(long)]
    rounds: Option<usize>,
    /// Short and small: to see that everything works
    #[arg(long)]
    quick: bool,
    /// Replay the log of this contender in `--dir`, and print what it took: the child of the replays
    #[arg(long, hide = true, value_name = "NAME", requires = "dir")]
    replay: Option<String>,
    #[arg(long, hide = true, default_value_t = 0)]
    replay_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    Durable,
    Async,
    Buffered,
    Replay,
}

impl Part {
    const ALL: [Self; 4] = [Self::Durable, Self::Async, Self::Buffered, Self::Replay];

    fn of(workload: Workload) -> Self {
        match workload {
            Workload::Durable { .. } => Self::Durable,
            Workload::Async => Self::Async,
            Workload::Buffered => Self::Buffered,
        }
    }
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("speed: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Result<()> {
    let dir = arguments.dir.clone().unwrap_or_else(std::env::temp_dir);
    if let Some(name) = &arguments.replay {
        let contender = contenders::replayed().into_iter().find(|contender| contender.name() == name);
        let contender = contender.with_context(|| format!("no contender `{name}`"))?;
        let replayed = replay_here(&*contender, &dir, arguments.replay_bytes)?;
        println!("{}", serde_json::to_string(&replayed)?);
        return Ok(());
    }
    let mut plan = if arguments.quick { Plan::QUICK } else { Plan::FULL };
    if let Some(rounds) = arguments.rounds {
        (plan.rounds, plan.replay_rounds) = (rounds, rounds.min(plan.replay_rounds));
    }
    check_names(&arguments.contender)?;
    println!("{}\n", describe(&dir));
    append(arguments, &dir, plan)?;
    replay(arguments, &dir, plan)?;
    println!("Load afterwards: {}.", load());
    Ok(())
}

fn append(arguments: &Arguments, dir: &Path, plan: Plan) -> Result<()> {
    let (mut results, appends) = (Results::default(), Appends { dir: dir.to_owned(), plan });
    let mut workloads = Workload::all(&arguments.writers);
    workloads.retain(|workload| arguments.only.contains(&Part::of(*workload)));
    for round in 0..plan.rounds {
        for workload in &workloads {
            eprintln!("round {} of {}: {}", round + 1, plan.rounds, workload.name());
            let field = chosen(arguments, field(*workload));
            appends.round(*workload, &field, round, |contender, measured| {
                results.enter(*workload, contender, measured);
            })?;
        }
    }
    if !workloads.is_empty() {
        println!("{}", settings_table(&borrowed(&chosen(arguments, contenders::durable()))));
        println!("Median of {} rounds; percentiles of all rounds together.\n", plan.rounds);
    }
    for workload in workloads {
        let field = chosen(arguments, field(workload));
        println!("{}", appends_table(&results, workload, &borrowed(&field)));
    }
    Ok(())
}

fn replay(arguments: &Arguments, dir: &Path, plan: Plan) -> Result<()> {
    if !arguments.only.contains(&Part::Replay) {
        return Ok(());
    }
    let field = chosen(arguments, contenders::replayed());
    eprintln!("filling the logs to be replayed");
    let mut replays = Replays::prepare(dir, field, plan.replayed_bytes)?;
    for round in 0..plan.replay_rounds {
        eprintln!("round {} of {}: replay", round + 1, plan.replay_rounds);
        replays.round(round)?;
    }
    println!("{}", replays_table(&replays));
    println!("Median of {} rounds.\n", plan.replay_rounds);
    Ok(())
}

fn field(workload: Workload) -> Contenders {
    if workload == Workload::Buffered { contenders::buffered() } else { contenders::durable() }
}

fn borrowed(field: &Contenders) -> Vec<&dyn Contender> {
    field.iter().map(|contender| &**contender).collect()
}

fn check_names(names: &[String]) -> Result<()> {
    let field: Contenders = contenders::durable().into_iter().chain(contenders::replayed()).collect();
    for name in names {
        if !field.iter().any(|contender| contender.name() == name) {
            let all: Vec<_> = contenders::all_contenders().iter().map(|contender| contender.name()).collect();
            bail!("no contender `{name}`: there are {}", all.join("; "));
        }
    }
    Ok(())
}

fn chosen(arguments: &Arguments, mut field: Contenders) -> Contenders {
    if !arguments.contender.is_empty() {
        field.retain(|contender| arguments.contender.iter().any(|name| name == contender.name()));
    }
    field
}
