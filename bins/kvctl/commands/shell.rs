//! The shell of `kvctl shell` and `kvctl demo`: the verbs of `kvctl`, with or without its name, and Redis commands.
//! The demo adds faults.
//!
//! Invariant: every verb acts on the shell's cluster, unless its line has `--endpoints` or `--config`.

mod lines;
mod process;
mod redis;
pub mod signals;
pub mod words;

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;

use clap::error::ErrorKind;
use clap::{FromArgMatches as _, Subcommand as _};
use quorate_http::DemoControls as _;
use quorate_resp::{is_command, split_line};
use serde_json::json;

use self::lines::{Lines, Typed};
use self::redis::Redis;
use self::signals::{Background, CtrlC};
use crate::cli::{self, Cli, CommandLine, Del, Global, Request, Verb};
use crate::cluster::session::Session;
use crate::commands::completion::{Known, with_names};
use crate::commands::demo::cluster::Cluster;
use crate::commands::demo::faults::{Fault, unstarted_members};
use crate::commands::request::perform;
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::terminal::is_dumb;
use crate::output::text::without_password;

const HELP: &str = "  get KEY      put KEY VALUE [--ttl 30s]      del KEY...      scan [--prefix P]
               -r LEVEL, -w LEVEL: one, two, three, quorum, all, linearizable
               --coordinator NODE, -o json
  create KEY VALUE      update KEY VALUE      incr KEY      resolve KEY VALUE
  ttl KEY      expire KEY 7d      watch KEY      watch --prefix P
  explain KEY  where it lives, what each replica has
  status  nodes  ring  hints  repair  top  topology  keyspace  upgrade  gossip
  SET a 1      any Redis command; use capitals if kvctl has a verb of that name
  help VERB    what it takes; `kvctl --help`: all verbs; Tab completes
  quit         ends the shell
";
const DEMO_HELP: &str = "  fault kill NODE      its threads stop, nothing is flushed, its sockets are reset
  fault restart NODE   back from its disk
  fault pause NODE     its threads stop, its sockets stay open;  fault resume NODE
  fault isolate NODE   clients reach it, other nodes don't
  fault recover NODE   ends any fault
  fault start NODE     starts a new node, after `topology add NODE`
";
const LOAD_HELP: &str = "  load off             stops the light load on the sample keys;  load on\n";

const DATACENTER_HELP: &str =
    "  data centres: the levels local_one, local_quorum, each_quorum; --local-datacenter DC\n";
const DATACENTER_DEMO_HELP: &str =
    "  fault cut DC         disconnects a data centre from the others;  fault heal\n";

/// The texts in which the two shells differ.
#[derive(Clone, Copy)]
pub struct Kind {
    prompt: &'static str,
    exit_hint: &'static str,
    history_file: &'static str,
}

impl Kind {
    pub const DEMO: Kind =
        Kind { prompt: "demo> ", exit_hint: "`quit` or Ctrl-D ends the demo", history_file: "demo_history" };
    const CLUSTER: Kind = Kind {
        prompt: "kvctl> ",
        exit_hint: "`quit` or Ctrl-D ends the shell",
        history_file: "shell_history",
    };
}

/// `kvctl shell`: connects to the cluster that `global` names, and runs lines on it.
pub fn run(
    keyspace: Option<&str>,
    resp_addr: Option<&str>,
    global: &Global,
    here: &Path,
    screen: &mut Screen<'_>,
) -> Ended {
    let background = Background::start(Kind::CLUSTER, None)?;
    let ended =
        background.handle.block_on(Session::open(global, here)).map_err(Into::into).and_then(|session| {
            keyspace.into_iter().try_for_each(|name| session.check_keyspace(name))?;
            let mut shell = Shell::open(None, session, global, &background)?;
            shell.redis.keyspace = keyspace.map(str::to_owned);
            shell.redis.addrs.extend(resp_addr.map(without_password));
            if let Some(view) = shell.session.view.as_ref().filter(|_| shell.lines.are_typed()) {
                let name = &view.cluster_name;
                writeln!(screen.err, "connected to cluster {name}; `help` lists the commands")?;
            }
            shell.run(screen)
        });
    background.end();
    ended
}

/// Reads lines and runs them on one connection to a cluster.
pub struct Shell<'a> {
    kind: Kind,
    demo: Option<&'a Cluster>,
    session: Session,
    /// The flags that `session` was opened with.
    global: &'a Global,
    redis: Redis,
    background: &'a Background,
    lines: Lines,
    has_ended: bool,
}

impl<'a> Shell<'a> {
    pub fn open(
        demo: Option<&'a Cluster>,
        session: Session,
        global: &'a Global,
        background: &'a Background,
    ) -> io::Result<Shell<'a>> {
        let kind = if demo.is_some() { Kind::DEMO } else { Kind::CLUSTER };
        let lines = Lines::open(kind.history_file)?;
        let redis = Redis::default();
        Ok(Shell { kind, demo, session, global, redis, background, lines, has_ended: false })
    }

    /// Runs lines until `quit` or the end of input. A script for a real cluster exits as its first line that failed.
    pub fn run(mut self, screen: &mut Screen<'_>) -> Ended {
        self.update_completion();
        let mut first_failure = None;
        while !self.has_ended {
            // Ctrl-C after a line is sent ends its command; earlier ones are ignored.
            self.background.forget_interrupts();
            self.on_ctrl_c(if is_dumb() { CtrlC::Advises } else { CtrlC::EndsCommand });
            let text = match self.lines.next(&self.prompt()).map_err(|error| unreadable(&error))? {
                Typed::Line(text) => text,
                Typed::CtrlC => {
                    writeln!(screen.err, "{}", self.kind.exit_hint)?;
                    continue;
                }
                Typed::End => break,
            };
            self.on_ctrl_c(CtrlC::EndsCommand);
            // Pasted text arrives as one line.
            for line in words::lines(&text) {
                let bare = line.strip_prefix(&self.prompt()).or(line.strip_prefix(self.kind.prompt));
                let exit = self.run_line(bare.unwrap_or(line), screen)?;
                first_failure = first_failure.or((exit != Exit::Ok).then_some(exit));
                screen.out.flush()?;
                if self.has_ended {
                    break;
                }
            }
        }
        self.on_ctrl_c(CtrlC::EndsShell);
        Ok(first_failure.filter(|_| self.demo.is_none() && !self.lines.are_typed()).unwrap_or(Exit::Ok))
    }

    fn prompt(&self) -> String {
        let keyspace =
            self.redis.keyspace.as_ref().filter(|name| *name != "default").map(|name| format!("[{name}]"));
        let transaction = if self.redis.is_in_multi { "(TX)" } else { "" };
        self.kind.prompt.replace('>', &format!("{}{transaction}>", keyspace.unwrap_or_default()))
    }

    /// The grammar of `kvctl`, and the verbs that only the shell has.
    fn grammar(&self) -> clap::Command {
        let fault = Fault::augment_subcommands(clap::Command::new("fault")).subcommand_required(true);
        let fault = fault.about("Makes a node fail, or brings it back");
        let quit = clap::Command::new("quit").alias("exit").about("Ends the shell");
        let load = clap::Command::new("load").about("Stops or starts the light load on the sample keys");
        let load = load.arg(clap::Arg::new("state").required(true).value_parser(["on", "off"]));
        let of_demo = self.demo.map(|_| fault).into_iter().chain(self.has_samples().then_some(load));
        cli::grammar().subcommands(of_demo).subcommand(quit)
    }

    fn has_samples(&self) -> bool {
        self.demo.is_some_and(|cluster| cluster.load.is_some())
    }

    fn update_completion(&mut self) {
        let known = self.session.view.as_ref().map(Known::of_ring).unwrap_or_default();
        self.lines.complete_by(with_names(self.grammar(), &(Arc::new(move || known.clone()) as _)));
    }

    /// Fetches the names of nodes and keyspaces again.
    fn refresh(&mut self) {
        self.background.handle.block_on(self.session.refresh());
        self.update_completion();
    }

    /// With commands from a file or pipe, Ctrl-C always ends the shell.
    fn on_ctrl_c(&self, then: CtrlC) {
        if self.lines.are_typed() {
            self.background.on_ctrl_c(then);
        }
    }

    fn run_line(&mut self, line: &str, screen: &mut Screen<'_>) -> io::Result<Exit> {
        if line.trim().is_empty() || line.trim_start().starts_with('#') {
            return Ok(Exit::Ok);
        }
        let name = words::first(line);
        if name.eq_ignore_ascii_case("quit") {
            self.has_ended = true;
            return Ok(Exit::Ok);
        }
        // After MULTI, a verb such as `set` must not write at once.
        if is_command(name) && (self.redis.is_in_multi || self.grammar().find_subcommand(name).is_none()) {
            return self.redis_command(line, screen);
        }
        let mut words = match words::split(line) {
            Ok(words) => words,
            Err(why) => return refuse(&why, screen),
        };
        if words.first().is_some_and(|word| words::is_kvctl(word)) {
            words.remove(0);
        }
        if words.is_empty() || words == ["?"] || words == ["help"] {
            write!(screen.out, "{HELP}{}", self.demo.map_or("", |_| DEMO_HELP))?;
            if self.has_samples() {
                write!(screen.out, "{LOAD_HELP}")?;
            }
            if !self.session.names.datacenters.is_empty() {
                write!(screen.out, "{}{DATACENTER_HELP}", self.demo.map_or("", |_| DATACENTER_DEMO_HELP))?;
            }
            return Ok(Exit::Ok);
        }
        // After `SELECT 0`, these two still choose the keyspace by the database, as they do in a new shell.
        let knows_databases = matches!(&*words[0], "import" | "export");
        let keyspace = self.redis.keyspace.as_deref().filter(|name| !knows_databases || *name != "default");
        let words = ["kvctl".to_owned()].into_iter().chain(words).map(OsString::from).collect();
        let parsed = CommandLine::parse(self.grammar(), words, keyspace);
        let exit = match &parsed {
            Ok(line) => self.run_parsed(line, screen)?,
            Err(error) => explained(error, screen).map(|()| Exit::of_code(error.exit_code()))?,
        };
        // `info memory` parses, with the section as the name of a node.
        if exit == Exit::Usage && is_command(name) && (parsed.is_err() || name == "info") {
            let capitals = name.to_uppercase();
            writeln!(screen.err, "  note:  `{name}` is a verb of kvctl; the Redis command is {capitals}")?;
        }
        Ok(exit)
    }

    fn redis_command(&mut self, line: &str, screen: &mut Screen<'_>) -> io::Result<Exit> {
        let Some(command) = split_line(line) else {
            return refuse("a quote is not closed, or no blank follows it; nothing was sent", screen);
        };
        if let Some(cluster) = self.demo {
            self.redis.addrs = cluster.redis_addrs();
        }
        self.session.timeout = self.global.timeout;
        let ended = self.background.unless_interrupted(self.redis.run(&command, &self.session, screen));
        // SELECT may have created its keyspace.
        if self.redis.keyspace.as_ref().is_some_and(|name| self.session.check_keyspace(name).is_err()) {
            self.refresh();
        }
        match ended {
            Some(ended) => screen.finish(ended),
            None => writeln!(screen.err, "\ninterrupted: if it writes, the write may survive")
                .map(|()| Exit::Interrupted),
        }
    }

    fn run_parsed(&mut self, line: &CommandLine, screen: &mut Screen<'_>) -> io::Result<Exit> {
        match (line.matches.subcommand(), self.demo) {
            (Some(("quit", _)), _) => {
                self.has_ended = true;
                return Ok(Exit::Ok);
            }
            (Some(("fault", fault)), Some(cluster)) => {
                let fault = Fault::from_arg_matches(fault).map_err(io::Error::other)?;
                return self.fault(&fault, cluster, screen);
            }
            (Some(("load", load)), Some(cluster)) => {
                let state = load.get_one::<String>("state").expect("the argument is required");
                if state == "on" {
                    cluster.start_load();
                } else {
                    cluster.stop_load();
                }
                return writeln!(screen.out, "the sample load is {state}").map(|()| Exit::Ok);
            }
            _ => {}
        }
        let Cli { global, verb, .. } = Cli::from_arg_matches(&line.matches).map_err(io::Error::other)?;
        let reads_input =
            line.words.iter().any(|word| word == "-") && !matches!(verb, Verb::Request(Request::Export(_)));
        match verb {
            Verb::Demo(_) | Verb::Shell { .. } => {
                refuse("this is a shell already\n  try:   `quit` first", screen)
            }
            // An import reads its source in a thread, which Ctrl-C could not end here. A deletion by prefix handles Ctrl-C itself.
            Verb::Request(request)
                if !process::has_own_connection(line)
                    && !matches!(request, Request::Import(_) | Request::Del(Del { prefix: Some(_), .. })) =>
            {
                self.session.wait_max = line.has("timeout").then_some(global.timeout);
                self.session.timeout = self.session.wait_max.unwrap_or(self.global.timeout);
                let format = if line.has("output") { global.output } else { screen.format };
                self.request(request, &mut screen.with_format(format))
            }
            _ if reads_input && !self.lines.are_typed() => {
                // The lines that follow are its data, and must not be run as commands.
                self.has_ended = true;
                refuse("this command can't read its input from the script; name a file instead of -", screen)
            }
            _ => self.process(line, screen),
        }
    }

    fn fault(&mut self, fault: &Fault, cluster: &Cluster, screen: &mut Screen<'_>) -> io::Result<Exit> {
        self.refresh();
        match fault.inject(cluster, &self.session, self.background) {
            Ok(said) => {
                let said = screen.wrapped(said + "\n", 2);
                write!(screen.out, "{said}").map(|()| Exit::Ok)
            }
            Err(why) => refuse(&why, screen),
        }
    }

    fn request(&mut self, mut request: Request, screen: &mut Screen<'_>) -> io::Result<Exit> {
        if let Some(value) = request.value_mut().filter(|value| *value == "-") {
            if self.lines.are_typed() {
                let Some(text) = self.lines.rest()? else { return Ok(Exit::Interrupted) };
                *value = if text.starts_with('@') { format!("@{text}") } else { text };
            } else {
                // The rest of the input is the value. If that is refused, it must not be run as commands.
                self.has_ended = true;
            }
        }
        // Others may have changed the cluster while the prompt was waiting.
        if self.demo.is_none() && self.lines.are_typed() {
            self.refresh();
        }
        let Some(ended) = self.background.unless_interrupted(perform(&self.session, &request, screen)) else {
            let warning = "\ninterrupted: the write may survive; `explain KEY` shows who has it";
            writeln!(screen.err, "{}", if request.writes_keys() { warning } else { "" })?;
            return Ok(Exit::Interrupted);
        };
        let exit = screen.finish(ended)?;
        if matches!(request, Request::Topology(_) | Request::Keyspace(_)) {
            self.refresh();
            for name in self.demo.iter().flat_map(|cluster| unstarted_members(cluster, &self.session)) {
                writeln!(screen.err, "demo: `fault start {name}` starts the new node")?;
            }
        }
        Ok(exit)
    }

    fn process(&mut self, line: &CommandLine, screen: &mut Screen<'_>) -> io::Result<Exit> {
        screen.out.flush()?;
        let mut kvctl = process::command(line, self.global);
        if self.demo.is_some() && !process::names_cluster(line) {
            kvctl.env_remove("KV_NODE");
        }
        if !self.lines.are_typed() {
            kvctl.stdin(Stdio::null());
        }
        let status = kvctl.status();
        self.refresh();
        match status {
            Ok(status) => Ok(status.code().map_or(Exit::Interrupted, Exit::of_code)),
            Err(error) => refuse(&format!("can't start kvctl: {error}"), screen),
        }
    }
}

fn refuse(why: &str, screen: &mut Screen<'_>) -> io::Result<Exit> {
    writeln!(screen.err, "error: {why}").map(|()| Exit::Usage)
}

fn unreadable(error: &io::Error) -> Answer {
    let why = format!("can't read the next command: {error}");
    let note = format!("error: {why}\n  state: only the lines before it were run\n");
    Answer::failure(Exit::Usage, json!({ "verb": "shell", "result": "rejected", "error": why }), note)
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
