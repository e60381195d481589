//! The shell of the demo: the verbs of `kvctl`, with or without its name, and faults.
//!
//! Invariant: every verb acts on the demo's cluster, unless its line has `--endpoints` or `--config`.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, FromArgMatches as _, Subcommand as _, ValueEnum as _};

use crate::answer::{Ended, Screen};
use crate::cli::{self, Cli, Request, Verb};
use crate::completion::{Known, with_names};
use crate::demo::cluster::Cluster;
use crate::demo::faults::Fault;
use crate::demo::lines::{Lines, PROMPT, Typed};
use crate::demo::shell_words;
use crate::demo::signals::{Background, CtrlC, EXIT_HINT};
use crate::exit::Exit;
use crate::session::Session;
use crate::terminal::is_dumb;
use crate::verbs::perform;

const HELP: &str = "  get KEY      put KEY VALUE [--ttl 30s]      del KEY...      scan [--prefix P]
               -r LEVEL, -w LEVEL: one, two, three, quorum, all, linearizable
               --coordinator NODE, -o json
  create KEY VALUE      update KEY VALUE      incr KEY      resolve KEY VALUE
  explain KEY  where it lives, what each replica has
  status  nodes  ring  hints  repair  top  topology  keyspace  gossip
  fault kill NODE      its threads stop, nothing is flushed, its sockets are reset
  fault restart NODE   back from its disk
  fault pause NODE     its threads stop, its sockets stay open;  fault resume NODE
  fault isolate NODE   clients reach it, other nodes don't
  fault recover NODE   ends any fault
  help VERB    what it takes; `kvctl --help`: all verbs; Tab completes
  quit         ends the cluster and the shell
";

/// The variables with a node or with credentials of another cluster than the demo's.
const CLUSTER_VARIABLES: [&str; 6] =
    ["KV_NODE", "KV_CACERT", "KV_CLIENT_CERT", "KV_CLIENT_KEY", "KV_USER", "KV_SECRET_FILE"];

/// The grammar of `kvctl`, and what there is only here.
fn grammar() -> clap::Command {
    let fault = Fault::augment_subcommands(clap::Command::new("fault")).subcommand_required(true);
    let fault = fault.about("Makes a node fail, or brings it back");
    let quit = clap::Command::new("quit").alias("exit").about("Ends the cluster and the shell");
    cli::grammar().subcommand(fault).subcommand(quit)
}

/// See the module's head.
pub struct Shell<'a> {
    cluster: &'a Cluster,
    session: Session,
    /// How long a request may take, if its line does not say.
    timeout: Duration,
    background: &'a Background,
    lines: Lines,
}

#[derive(PartialEq, Eq)]
enum Next {
    Line,
    Quit,
}

impl<'a> Shell<'a> {
    pub fn open(cluster: &'a Cluster, session: Session, background: &'a Background) -> io::Result<Shell<'a>> {
        let known = Known::of(&cluster.config);
        let lines = Lines::open(with_names(grammar(), &(Arc::new(move || known.clone()) as _)))?;
        Ok(Shell { cluster, timeout: session.timeout, session, background, lines })
    }

    /// Runs lines until `quit` or the end of input.
    pub fn run(mut self, screen: &mut Screen<'_>) -> Ended {
        'input: loop {
            // Ctrl-C after a line is sent ends its command; earlier ones are ignored.
            self.background.forget_interrupts();
            self.on_ctrl_c(if is_dumb() { CtrlC::Advises } else { CtrlC::EndsCommand });
            let line = match self.lines.next()? {
                Typed::Line(line) => line,
                Typed::CtrlC => {
                    writeln!(screen.err, "{EXIT_HINT}")?;
                    continue;
                }
                Typed::End => break,
            };
            self.on_ctrl_c(CtrlC::EndsCommand);
            // Pasted text arrives as one line.
            for line in shell_words::lines(&line) {
                let next = self.run_line(line.strip_prefix(PROMPT).unwrap_or(line), screen)?;
                screen.out.flush()?;
                if next == Next::Quit {
                    break 'input;
                }
            }
        }
        self.on_ctrl_c(CtrlC::EndsDemo);
        Ok(Exit::Ok)
    }

    /// With commands from a file or pipe, Ctrl-C always ends the demo.
    fn on_ctrl_c(&self, then: CtrlC) {
        if self.lines.are_typed() {
            self.background.on_ctrl_c(then);
        }
    }

    fn run_line(&mut self, line: &str, screen: &mut Screen<'_>) -> io::Result<Next> {
        let mut words = match shell_words::split(line) {
            Ok(words) if words.first().is_some_and(|word| word.starts_with('#')) => return Ok(Next::Line),
            Ok(words) => words,
            Err(why) => {
                writeln!(screen.err, "error: {why}")?;
                return Ok(Next::Line);
            }
        };
        let is_named = words.first().is_some_and(|word| shell_words::is_kvctl(word));
        if is_named {
            words.remove(0);
        }
        match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            [] if !is_named => return Ok(Next::Line),
            [] | ["?" | "help"] => {
                write!(screen.out, "{HELP}")?;
                return Ok(Next::Line);
            }
            _ => {}
        }
        let words = || words.iter().map(OsString::from);
        match cli::matches(grammar(), std::iter::once("kvctl".into()).chain(words())) {
            Ok(typed) => self.run_typed(&typed, words().collect(), screen),
            Err(error) => explained(&error, screen).map(|()| Next::Line),
        }
    }

    fn run_typed(
        &mut self,
        typed: &ArgMatches,
        words: Vec<OsString>,
        screen: &mut Screen<'_>,
    ) -> io::Result<Next> {
        match typed.subcommand() {
            Some(("quit", _)) => return Ok(Next::Quit),
            Some(("fault", fault)) => {
                let fault = Fault::from_arg_matches(fault).map_err(io::Error::other)?;
                match fault.inject(self.cluster, &self.session, self.background) {
                    Ok(said) => {
                        let said = screen.wrapped(said + "\n", 2);
                        write!(screen.out, "{said}")?;
                    }
                    Err(why) => writeln!(screen.err, "error: {why}")?,
                }
                return Ok(Next::Line);
            }
            _ => {}
        }
        let is_given = |flag| typed.value_source(flag) == Some(ValueSource::CommandLine);
        let is_elsewhere = is_given("endpoints") || is_given("config");
        let Cli { global, verb, .. } = Cli::from_arg_matches(typed).map_err(io::Error::other)?;
        match verb {
            Verb::Demo(_) => writeln!(screen.err, "error: this is the shell of a demo\n  try:   help")?,
            Verb::Request(request) if !is_elsewhere => {
                self.session.timeout = if is_given("timeout") { global.timeout } else { self.timeout };
                self.session.wait_max = is_given("timeout").then_some(global.timeout);
                let format = if is_given("output") { global.output } else { screen.format };
                self.request(request, &mut screen.with_format(format))?;
            }
            _ => self.process(words, (!is_elsewhere).then_some(&*self.cluster.file), screen)?,
        }
        Ok(Next::Line)
    }

    fn request(&mut self, mut request: Request, screen: &mut Screen<'_>) -> io::Result<()> {
        if let Some(value) = request.value_mut()
            && value == "-"
            && self.lines.are_typed()
        {
            let Some(text) = self.lines.rest()? else { return Ok(()) };
            *value = if text.starts_with('@') { format!("@{text}") } else { text };
        }
        let ended = self.background.unless_interrupted(async {
            let ended = perform(&self.session, &request, screen).await;
            if matches!(request, Request::Topology(_) | Request::Keyspace(_)) {
                self.session.refresh().await;
            }
            ended
        });
        match ended.map(|ended| screen.finish(ended)).transpose()? {
            Some(_) => Ok(()),
            None if request.writes_keys() => {
                writeln!(screen.err, "\ninterrupted: the write may survive; `explain KEY` shows who has it")
            }
            None => writeln!(screen.err),
        }
    }

    /// Runs a verb that blocks as a process of its own, so that Ctrl-C ends it alone. `config` replaces the cluster of the environment.
    fn process(
        &self,
        words: Vec<OsString>,
        config: Option<&Path>,
        screen: &mut Screen<'_>,
    ) -> io::Result<()> {
        screen.out.flush()?;
        let mut kvctl = Command::new("/proc/self/exe");
        kvctl.arg0(std::env::args_os().next().unwrap_or_else(|| "kvctl".into()));
        if let Some(config) = config {
            kvctl.arg("--config").arg(config);
            for variable in CLUSTER_VARIABLES {
                kvctl.env_remove(variable);
            }
        }
        let format = screen.format.to_possible_value().expect("no format is hidden");
        kvctl.args(words).env("KV_OUTPUT", format.get_name()).env_remove("KV_ENDPOINTS");
        if !self.lines.are_typed() {
            kvctl.stdin(Stdio::null());
        }
        if let Err(error) = kvctl.status() {
            writeln!(screen.err, "error: can't start kvctl: {error}")?;
        }
        Ok(())
    }
}

/// Help that was asked for, or why a line means nothing.
fn explained(error: &clap::Error, screen: &mut Screen<'_>) -> io::Result<()> {
    let text = error.render().to_string();
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => write!(screen.out, "{text}"),
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => write!(screen.err, "{text}"),
        _ => {
            let said = text.split("\n\nUsage:").next().unwrap_or(&text).trim_end();
            writeln!(screen.err, "{said}\n  try:   help")
        }
    }
}
