//! `dashboard`: serves the page from this process, so that it outlasts any node.

mod proxy;
pub mod recording;

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use anyhow::Context as _;
use quorate_http::{Feed, Frontend, Hosts, ServerInfo, Stop, Token};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use crate::cli::{Dashboard, Global, PageArgs};
use crate::cluster::cluster_status::gather;
use crate::cluster::session::{Session, runtime};
use crate::commands::user::new_secret;
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::text::{counted, wall_ms};
pub use proxy::frontend;

/// The dashboard has no TLS, so other machines must not reach it.
const HOST: Ipv4Addr = Ipv4Addr::LOCALHOST;

/// Serves a cluster or a recording until Ctrl-C.
pub fn run(args: &Dashboard, global: &Global, here: &Path, screen: &mut Screen<'_>) -> Ended {
    let listener = Listener::bind(args.page)?.with_token()?;
    if let Some(path) = &args.play {
        return recording::play(listener, recording::read(path)?, screen);
    }
    runtime()?.block_on(async {
        let session = Session::open(global, here).await?;
        let cluster = gather(&session, "dashboard").await?;
        let nodes = counted(cluster.view.nodes.len() as u64, "node");
        let what = format!("cluster {}, {nodes}", cluster.view.cluster_name);
        listener.serve_until_interrupted(frontend(session, cluster, new_feed()), &what, screen).await
    })
}

/// An empty list of events. Its generation is the time, so that a page notices a new `kvctl` at the same port.
pub fn new_feed() -> Arc<Feed> {
    Arc::new(Feed::new(wall_ms(), 1))
}

fn server_info() -> ServerInfo {
    ServerInfo { node: "kvctl".to_owned(), hosts: Hosts::new(HOST.into(), []), ..ServerInfo::default() }
}

fn failed(why: &str, advice: &str) -> Answer {
    let fields = json!({ "verb": "dashboard", "result": "failed", "error": why, "try": advice });
    Answer::failure(Exit::Usage, fields, format!("error: {why}\n  try:   {advice}\n"))
}

/// The socket of the dashboard. Connections wait until it is served.
pub struct Listener {
    socket: TcpListener,
    pub url: String,
    /// The address at which a browser is opened, if that was asked for.
    browser_url: Option<String>,
    token: Option<Token>,
}

impl Listener {
    pub fn bind(args: PageArgs) -> Result<Listener, Answer> {
        let port = args.port.unwrap_or(0);
        let bound = TcpListener::bind((HOST, port)).and_then(|socket| {
            socket.set_nonblocking(true)?;
            let url = format!("http://{}/", socket.local_addr()?);
            Ok(Listener { browser_url: args.open.then(|| url.clone()), url, socket, token: None })
        });
        let advice = "another --port, or none for a free one";
        bound.map_err(|error| failed(&format!("can't listen on {HOST}:{port}: {error}"), advice))
    }

    /// Puts a random token into the address. The page acts as the user of `kvctl`, and every process of the machine reaches its port.
    fn with_token(self) -> Result<Listener, Answer> {
        let secret = new_secret()?;
        let single_use = new_secret()?;
        Ok(Listener {
            socket: self.socket,
            url: format!("{}{secret}/", self.url),
            browser_url: self.browser_url.map(|url| url + &single_use),
            token: Some(Token::new(secret, single_use)),
        })
    }

    /// Opens the browser if that was asked for. The result serves `frontend` until it is dropped. Call it within a runtime.
    pub fn serve(
        self,
        frontend: Frontend,
        screen: &mut Screen<'_>,
    ) -> io::Result<impl Future<Output = ()> + use<>> {
        if let Some(url) = &self.browser_url
            && let Err(why) = open_browser(url)
        {
            writeln!(screen.err, "kvctl: {why:#}; open {} in a browser", self.url)?;
        }
        let socket = tokio::net::TcpListener::from_std(self.socket)?;
        let frontend = frontend.with_token(self.token);
        Ok(async {
            let (_running, stop) = watch::channel(Stop::No);
            Arc::new(frontend).serve(socket, stop).await;
        })
    }

    /// Prints the address with `what` it shows, and serves `frontend` until Ctrl-C or SIGTERM.
    async fn serve_until_interrupted(self, frontend: Frontend, what: &str, screen: &mut Screen<'_>) -> Ended {
        let (mut interrupt, mut terminate) =
            (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        let text = format!("{}   {what}; Ctrl-C ends it\n", self.url);
        screen.show(&Answer::new(Exit::Ok, text, json!({ "verb": "dashboard", "url": self.url })))?;
        tokio::select! {
            () = self.serve(frontend, screen)? => {}
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        Ok(Exit::Ok)
    }
}

fn open_browser(url: &str) -> anyhow::Result<()> {
    let named = std::env::var("BROWSER").ok().and_then(|command| shlex::split(&command)).unwrap_or_default();
    let default = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
    let program = named.first().map_or(default, String::as_str);
    let mut command = Command::new(program);
    // In a process group of its own, Ctrl-C does not end the browser.
    command.args(named.iter().skip(1)).arg(url).process_group(0);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut browser = command.spawn().with_context(|| format!("can't run {program}"))?;
    // The command may run as long as the browser does.
    std::thread::spawn(move || browser.wait());
    Ok(())
}
