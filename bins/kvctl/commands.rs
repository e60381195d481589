//! The commands of `kvctl`, with one module for each command or family of commands.

mod atomic;
mod bench;
mod cert;
mod check;
mod clients;
pub mod completion;
mod config;
mod dashboard;
mod data;
mod databases;
mod delete_prefix;
mod demo;
mod diff;
mod explain;
mod export;
mod hot_keys;
mod import;
mod man;
mod nodes;
mod range;
mod repair;
mod request;
mod scan;
mod setup;
mod shell;
mod siblings;
mod sim;
mod status;
mod storage;
mod top;
mod topology;
mod transaction;
mod truncate;
mod user;
mod wal;
mod watch;

use std::path::Path;

use crate::cli::{Cli, Verb};
use crate::output::answer::{Ended, Screen};
use crate::output::exit::Exit;

/// Runs the command that `cli` names.
pub fn run(cli: &Cli, screen: &mut Screen<'_>) -> Ended {
    let here = Path::new("");
    match &cli.verb {
        Verb::Completions { shell } => {
            screen.out.write_all(&completion::script(*shell)?)?;
            Ok(Exit::Ok)
        }
        Verb::Man { dir } => man::run(dir.as_deref(), screen),
        Verb::Config(verb) => Ok(screen.show(&config::run(verb, &cli.global, here))?),
        Verb::Cert(args) => Ok(screen.show(&cert::run(args, &cli.global, here)?)?),
        Verb::User(args) => Ok(screen.show(&user::run(args, &cli.global, here)?)?),
        Verb::Setup(verb) => setup::run(verb, cli, screen),
        Verb::Wal(verb) => wal::run(verb, screen),
        Verb::Sim(verb) => sim::run(verb, screen),
        Verb::Demo(args) => demo::run(args, &cli.global, screen),
        Verb::Shell { keyspace, resp_addr } => {
            shell::run(keyspace.as_deref(), resp_addr.as_deref(), &cli.global, here, screen)
        }
        Verb::Dashboard(args) => dashboard::run(args, &cli.global, here, screen),
        Verb::Top(args) => top::run(args, &cli.global, here, screen),
        Verb::Check(args) => Ok(screen.show(&check::run(args)?)?),
        Verb::Bench(args) => bench::run(args, &cli.global, here, screen),
        Verb::Storage(verb) => storage::run(verb, cli, here, screen),
        Verb::Request(request) => request::run(request, cli, here, screen),
    }
}
