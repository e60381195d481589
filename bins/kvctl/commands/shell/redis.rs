//! The Redis commands of the shell, on one connection that is opened when it is needed.
//!
//! Invariants:
//! - no command is sent twice, except those that give a new connection the user, database and levels of the last one;
//! - a transaction, with its `WATCH`, never continues on another connection.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{Flag, find};
use serde_json::json;
use tokio::time::timeout;

use crate::cluster::redis::{Connection, addresses};
use crate::cluster::session::{Session, rejected};
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::problem::Problem;
use crate::output::reply::Reply;

/// The least wait for the reply to a command that does not block. The node has shorter deadlines of its own.
const REPLY_TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Default)]
pub struct Redis {
    /// Where to connect. If it is empty, the cluster is asked.
    pub addrs: Vec<String>,
    /// The keyspace of `-k` or of the last `SELECT`. The verbs of `kvctl` use it too.
    pub keyspace: Option<String>,
    pub is_in_multi: bool,
    is_watching: bool,
    /// The connection and its address. A command takes it out, so that Ctrl-C or a failure closes it.
    open: Option<(Connection, String)>,
    /// The commands that a new connection begins with.
    setup: Vec<Vec<Bytes>>,
}

impl Redis {
    /// Runs `command` and prints its replies. A subscription ends only when this is cancelled.
    pub async fn run(&mut self, command: &[Bytes], session: &Session, screen: &mut Screen<'_>) -> Ended {
        let word = |at| command.get(at).map(|word: &Bytes| String::from_utf8_lossy(word).to_lowercase());
        let [name, sub] = [0, 1].map(|at| word(at).unwrap_or_default());
        if name == "client" && sub == "reply" {
            return Err(rejected("the shell waits for every reply, so it has no CLIENT REPLY").into());
        }
        // If a SELECT fails, the next lines must not change the keyspace that it was to leave.
        let wanted = (name == "select" && command.len() == 2 && !self.is_in_multi).then(|| sub.clone());
        self.keyspace.take_if(|_| wanted.is_some());
        let opened = self.connection(&name, session).await;
        self.keyspace = wanted.or(self.keyspace.take());
        // This is noted before the reply, so that it holds for the next lines even if none arrives.
        let before = (self.is_in_multi, self.is_watching);
        (self.is_in_multi, self.is_watching) = match &*name {
            "exec" | "discard" if self.is_in_multi || opened.is_err() => (false, false),
            "multi" => (true, self.is_watching),
            "watch" | "unwatch" => (self.is_in_multi, name == "watch"),
            _ => before,
        };
        let (mut connection, addr) = opened?;
        let lost = |error: io::Error| {
            Problem::new(Exit::Unknown, format!("{addr}: {error}"), "read the key; the shell connects again")
                .answer("redis", "unknown: a write may survive")
        };
        let blocks = matches!(&*name, "wait" | "waitaof")
            || find(name.as_bytes()).is_some_and(|it| it.has(Flag::Blocks));
        let patience = if blocks { Duration::MAX } else { REPLY_TIMEOUT.max(session.timeout) };
        let mut reply = within(patience, connection.call(command)).await.map_err(lost)?;
        for count in 1.. {
            let Reply::Aggregate(kind, _) = reply else { break };
            let is_last = match &*name {
                "subscribe" | "psubscribe" | "ssubscribe" => false,
                "unsubscribe" | "punsubscribe" | "sunsubscribe" => count + 1 >= command.len(),
                _ => kind != b'>',
            };
            if is_last {
                break;
            }
            show(&reply, screen)?;
            reply = connection.receive(0).await.map_err(lost)?;
        }
        match (&*name, &*sub, &mut reply) {
            ("exec", "", _) => {}
            (.., Reply::Error(_)) => (self.is_in_multi, self.is_watching) = before,
            ("reset", ..) => {
                *self = Redis { addrs: std::mem::take(&mut self.addrs), ..Redis::default() };
                return Ok(show(&reply, screen)?);
            }
            _ if self.is_in_multi => {}
            ("select", ..) => {
                self.keyspace =
                    within(patience, keyspace_of(&mut connection, session)).await.map_err(lost)?;
            }
            ("auth" | "hello" | "kv.consistency" | "kv.session" | "kv.receipt", ..) => {
                self.setup.push(command.to_vec());
                // The connection may have needed this login to check the cluster and to select the keyspace.
                within(patience, self.select(&mut connection, session)).await.map_err(lost)?;
            }
            ("info", _, Reply::Scalar(kind, _))
            | ("client" | "cluster", "info" | "list" | "nodes", Reply::Scalar(kind, _)) => *kind = b'=',
            _ => {}
        }
        self.open = Some((connection, addr));
        Ok(show(&reply, screen)?)
    }

    /// Takes the connection for the command `name`, or opens one.
    async fn connection(&mut self, name: &str, session: &Session) -> Result<(Connection, String), Answer> {
        if let Some((mut connection, addr)) = self.open.take()
            && !connection.is_closed()
            && (self.addrs.is_empty() || self.addrs.contains(&addr))
        {
            return Ok((connection, addr));
        }
        let failed = |why: &str, advice: &str| {
            Problem::new(Exit::NotConnected, why, advice).answer("redis", "nothing was sent")
        };
        if name == "reset" {
            (self.setup, self.keyspace) = (Vec::new(), None);
        } else if self.is_in_multi || self.is_watching {
            let has_ended = matches!(name, "exec" | "discard");
            let advice =
                if has_ended { "the whole transaction again" } else { "DISCARD, then all of it again" };
            return Err(failed("the connection of this transaction was lost", advice));
        }
        let mut why =
            "no resp_addr is known: no node has one, or this user lacks the `observe` permission".to_owned();
        for addr in if self.addrs.is_empty() { addresses(session).await } else { self.addrs.clone() } {
            let opening = async {
                let mut connection = Connection::open(&addr, session).await?;
                for command in &self.setup {
                    connection.require(command).await?;
                }
                self.select(&mut connection, session).await.map(|()| connection)
            };
            match within(session.timeout, opening).await {
                Ok(connection) => return Ok((connection, addr)),
                Err(error) => why = format!("can't use the Redis port {addr}: {error}"),
            }
        }
        Err(failed(
            &why,
            "`kvctl shell --resp-addr HOST:PORT` with the resp_addr of a running node; RESET forgets an earlier AUTH or SELECT",
        ))
    }

    /// Selects the shell's keyspace, unless the connection still needs a login.
    async fn select(&self, connection: &mut Connection, session: &Session) -> io::Result<()> {
        match (keyspace_of(connection, session).await?, &self.keyspace) {
            (Some(current), Some(wanted)) if current != *wanted => {
                connection.require(&["SELECT", wanted]).await.map(drop)
            }
            _ => Ok(()),
        }
    }
}

/// The selected keyspace; `None` before a required login.
async fn keyspace_of(connection: &mut Connection, session: &Session) -> io::Result<Option<String>> {
    let Some(info) = connection.info(session).await? else { return Ok(None) };
    let keyspace = info.lines().find_map(|line| line.strip_prefix("kv_selected:"));
    Ok(Some(keyspace.ok_or_else(|| io::Error::other("it does not name the selected keyspace"))?.to_owned()))
}

async fn within<T>(time: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(time, work).await.map_err(|_| io::Error::other(format!("no reply within {time:?}")))?
}

fn show(reply: &Reply, screen: &mut Screen<'_>) -> io::Result<Exit> {
    let exit = reply.error_code().map_or(Exit::Ok, |code| match code {
        "WRITETIMEOUT" | "READTIMEOUT" | "NORESULT" => Exit::Unknown,
        "NOREPLICAS" | "TRYAGAIN" | "LOADING" | "MISCONF" => Exit::Unavailable,
        "PARTIAL" => Exit::Partial,
        _ => Exit::Usage,
    });
    let answer = Answer::new(exit, reply.text() + "\n", json!({ "verb": "redis", "reply": reply.json() }));
    screen.show(&answer.with_raw([reply.raw(), vec![b'\n']].concat()))?;
    screen.out.flush().map(|()| exit)
}
