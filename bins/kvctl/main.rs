//! `kvctl`: talks to a Quorate cluster, runs one to try, measures it, looks into its files.

mod cli;
mod cluster;
mod commands;
mod output;

use std::io::{self, Write};
use std::process::ExitCode;

use crate::cli::Cli;
use crate::output::answer::Screen;
use crate::output::exit::Exit;
use crate::output::terminal::Terminal;

/// An import frees on one thread what it allocates on another, which is slow with the system's allocator.
#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    commands::completion::answer_scripts();
    let cli = Cli::of(std::env::args_os()).unwrap_or_else(|refused| refused.exit());
    let (mut out, mut err) = (io::BufWriter::new(io::stdout().lock()), io::stderr().lock());
    let look = Terminal::of_output;
    let mut screen = Screen { format: cli.global.output, look, out: &mut out, err: &mut err };
    let ended = commands::run(&cli, &mut screen);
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
