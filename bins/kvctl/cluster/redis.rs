//! A connection to the Redis port of a node, with the TLS and the user of a session.

use std::io;

use futures_util::FutureExt as _;
use quorate_auth::DEFAULT_USER;
use quorate_client::Options;
use quorate_config::{RespListeners, Setting as _};
use quorate_interchange::redis::write_command;
use quorate_transport::Tcp;
use quorate_transport::tls::Stream;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

use crate::cluster::session::Session;
use crate::output::reply::Reply;

/// A script can return a whole value as a status or an error, which is one line.
const LINE_BYTES_MAX: u64 = 64 << 20;
const NESTING_MAX: usize = 256;

/// The Redis addresses of the session's data centre, those of live nodes first. A user who may not observe the cluster gets
/// those of the configuration file.
pub async fn addresses(session: &Session) -> Vec<String> {
    let (mut nodes, local) = (session.endpoints.redis.clone(), session.client.nodes());
    if let Ok(mut report) = session.client.topology(&Options::default().deadline(session.timeout)).await {
        report.value.gossip.sort_by_key(|row| row.is_suspected);
        let contacts = report.value.gossip.into_iter().filter_map(|row| row.contact);
        nodes = contacts
            .filter_map(|it| Some((it.node, RespListeners::from_text(&it.endpoints.resp_addr)?)))
            .collect();
    }
    let addrs = nodes.into_iter().filter_map(|(node, listeners)| {
        let (_, dialled) = local.iter().find(|(id, _)| *id == Some(node))?;
        let quorate_resp::ClusterEndpoint { host, port, .. } =
            listeners.0.first()?.endpoint(node, dialled)?;
        Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
    });
    addrs.collect()
}

/// After an error or a cancelled call it must be dropped, because a reply may be read in part.
pub struct Connection(BufReader<Stream>);

impl Connection {
    /// Checks the server before it sends the secret: seen from here, a node's loopback address may belong to any Redis.
    pub async fn open(addr: &str, session: &Session) -> io::Result<Connection> {
        let credentials = &session.endpoints.credentials;
        let stream =
            Tcp::default().dial_stream(addr, credentials.tls().as_ref()).await.map_err(io::Error::other)?;
        let is_confidential = match &stream {
            Stream::Plain(plain) => plain.peer_addr()?.ip().to_canonical().is_loopback(),
            Stream::Tls(_) => true,
        };
        let mut connection = Connection(BufReader::new(stream));
        connection.info(session).await?;
        if let Some(login) = credentials.login().filter(|login| login.is_password() || is_confidential) {
            let user = if login.is_password() { DEFAULT_USER } else { &login.user };
            connection.require(&[b"AUTH", user.as_bytes(), &login.secret]).await?;
        }
        Ok(connection)
    }

    /// The text of `INFO`; `None` before a required login. It fails for a server outside the session's cluster.
    pub async fn info(&mut self, session: &Session) -> io::Result<Option<String>> {
        let reply = self.call(&["INFO", "server"]).await?;
        let text = String::from_utf8_lossy(&reply.raw()).into_owned();
        let cluster =
            session.view.as_ref().map(|view| format!("{:016x}", view.cluster.0)).unwrap_or_default();
        match reply.error_code() {
            // Redis rejects a command that it does not know before it asks for a login.
            Some("NOAUTH") if self.call(&["KV.EXPLAIN"]).await?.error_code() == Some("NOAUTH") => Ok(None),
            None if text.contains(&format!("\nrun_id:{cluster}")) && text.contains("\nkv_version:") => {
                Ok(Some(text))
            }
            None | Some("NOAUTH") => Err(io::Error::other("it does not serve the keys of this cluster")),
            Some(_) => Err(io::Error::other(text)),
        }
    }

    /// Whether the node is known to have closed the connection.
    pub fn is_closed(&mut self) -> bool {
        matches!(self.0.fill_buf().now_or_never(), Some(Ok([]) | Err(_)))
    }

    /// Runs `command`, and fails if its reply is an error.
    pub async fn require(&mut self, command: &[impl AsRef<[u8]>]) -> io::Result<Reply> {
        match self.call(command).await? {
            Reply::Error(why) => Err(io::Error::other(why)),
            reply => Ok(reply),
        }
    }

    /// Sends `command`, and returns the next reply.
    pub async fn call(&mut self, command: &[impl AsRef<[u8]>]) -> io::Result<Reply> {
        let mut bytes = Vec::new();
        write_command(&mut bytes, command)?;
        self.0.write_all(&bytes).await?;
        self.0.flush().await?;
        self.receive(0).await
    }

    /// Reads a reply that is within `depth` others.
    pub async fn receive(&mut self, depth: usize) -> io::Result<Reply> {
        let invalid = || io::Error::other("the connection was closed, or the reply is not one of Redis");
        let mut line = Vec::new();
        (&mut self.0).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await?;
        let [kind, ref text @ .., b'\r', b'\n'] = line[..] else { return Err(invalid()) };
        Ok(match (kind, String::from_utf8_lossy(text).parse::<u32>().map(u64::from)) {
            _ if depth > NESTING_MAX => {
                return Err(io::Error::other(format!("the reply has over {NESTING_MAX} levels")));
            }
            (b'-', _) => Reply::Error(String::from_utf8_lossy(text).into_owned()),
            (b'+' | b':' | b',' | b'#' | b'(', _) => Reply::Scalar(kind, text.to_vec()),
            (b'_' | b'$' | b'*', Err(_)) => Reply::Null,
            (b'$' | b'=', Ok(length)) => {
                let mut bytes = Vec::new();
                (&mut self.0).take(length).read_to_end(&mut bytes).await?;
                self.0.read_exact(&mut [0; 2]).await?;
                Reply::Scalar(
                    kind,
                    bytes.strip_prefix(b"txt:").filter(|_| kind == b'=').unwrap_or(&bytes).to_vec(),
                )
            }
            (b'*' | b'~' | b'>' | b'%', Ok(count)) => {
                let mut items = Vec::new();
                for _ in 0..if kind == b'%' { 2 * count } else { count } {
                    items.push(Box::pin(self.receive(depth + 1)).await?);
                }
                Reply::Aggregate(kind, items)
            }
            _ => return Err(invalid()),
        })
    }
}
