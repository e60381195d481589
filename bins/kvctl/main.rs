//! `kvctl`: talks to a Quorate cluster, runs one to try, measures it, looks into its files.

mod answer;
mod atomic;
mod bench;
mod bulk;
mod cert;
mod check;
mod cli;
mod cluster_status;
mod completion;
mod config_verbs;
mod confirm;
mod dashboard;
mod data;
mod demo;
mod diff;
mod endpoints;
mod exit;
mod explain;
mod export;
mod failure;
mod files;
mod import;
mod key;
mod man;
mod nodes;
mod progress;
mod receipt;
mod repair;
mod repair_status;
mod scan;
mod session;
mod shell;
mod siblings;
mod sim_verbs;
mod status;
mod storage;
mod table;
mod terminal;
mod text;
mod top;
mod topology;
mod truncate;
mod user;
mod verbs;
mod wal_verbs;

use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

use crate::answer::{Ended, Screen};
use crate::cli::{Cli, Verb};
use crate::exit::Exit;
use crate::terminal::Terminal;

fn main() -> ExitCode {
    completion::answer_scripts();
    let cli = Cli::of(std::env::args_os()).unwrap_or_else(|refused| refused.exit());
    let (mut out, mut err) = (io::BufWriter::new(io::stdout().lock()), io::stderr().lock());
    let look = Terminal::of_output;
    let mut screen = Screen { format: cli.global.output, look, out: &mut out, err: &mut err };
    let ended = run(&cli, &mut screen);
    let ended = screen.finish(ended).and_then(|exit| screen.out.flush().map(|()| exit));
    match ended {
        Ok(exit) => exit.into(),
        // The reader closed the pipe: `kvctl scan | head`.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Exit::Ok.into(),
        Err(error) => {
            let _ = writeln!(io::stderr(), "error: {error}");
            Exit::Bug.into()
        }
    }
}

fn run(cli: &Cli, screen: &mut Screen<'_>) -> Ended {
    let here = Path::new("");
    match &cli.verb {
        Verb::Completions { shell } => {
            screen.out.write_all(&completion::script(*shell)?)?;
            Ok(Exit::Ok)
        }
        Verb::Man { dir } => man::run(dir.as_deref(), screen),
        Verb::Config(verb) => Ok(screen.show(&config_verbs::run(verb, &cli.global, here))?),
        Verb::Cert(args) => Ok(screen.show(&cert::run(args, &cli.global, here)?)?),
        Verb::User(args) => Ok(screen.show(&user::run(args, &cli.global, here)?)?),
        Verb::Wal(verb) => wal_verbs::run(verb, screen),
        Verb::Sim(verb) => sim_verbs::run(verb, screen),
        Verb::Demo(args) => demo::run(args, &cli.global, screen),
        Verb::Shell { keyspace } => shell::run(keyspace.as_deref(), &cli.global, here, screen),
        Verb::Dashboard(args) => dashboard::run(args, &cli.global, here, screen),
        Verb::Top(args) => top::run(args, &cli.global, here, screen),
        Verb::Check(args) => Ok(screen.show(&check::run(args)?)?),
        Verb::Bench(args) => bench::run(args, &cli.global, here, screen),
        Verb::Storage(verb) => storage::run(verb, cli, here, screen),
        Verb::Request(request) => verbs::run(request, cli, here, screen),
    }
}
