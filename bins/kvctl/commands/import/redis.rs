//! Connects to the Redis server that a URL names, and reads its keys.

use std::cell::Cell;
use std::io::{self, BufReader, BufWriter};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::Path;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use quorate_interchange::redis::Server;
use quorate_interchange::{Collections, Event, Sink};

use crate::output::text::wall_ms;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REPLY_TIMEOUT: Duration = Duration::from_mins(1);

/// `redis://[[USER:]PASSWORD@]HOST[:PORT][/DATABASE]`
pub(super) struct Url<'a> {
    scheme: &'a str,
    login: Option<&'a str>,
    host: &'a str,
    database: &'a str,
}

impl Url<'_> {
    /// `None` if `source` is the name of a file.
    pub(super) fn of(source: &Path) -> Option<Url<'_>> {
        let (scheme, rest) = source.to_str()?.split_once("://")?;
        let (login, rest) = rest.rsplit_once('@').map_or((None, rest), |(login, rest)| (Some(login), rest));
        let (host, database) = rest.split_once('/').unwrap_or((rest, ""));
        Some(Url { scheme, login, host, database })
    }

    pub(super) fn without_password(&self) -> String {
        format!("{}://{}", self.scheme, self.host.split('?').next().unwrap_or_default())
    }

    pub(super) fn database(&self) -> Option<u64> {
        self.database.parse().ok()
    }

    /// Reads `database`, or else the one that the URL names. `part` follows how much of it has been read.
    pub(super) fn read(
        &self,
        database: Option<u64>,
        collections: Collections,
        part: &Cell<Option<f64>>,
        sink: Sink<'_>,
    ) -> io::Result<()> {
        let stream = self.connect()?;
        let mut server = Server::new(BufReader::new(&stream), BufWriter::new(&stream), collections);
        let (user, password) = self.credentials();
        if !password.is_empty() {
            let mut words = vec![&b"AUTH"[..], &user, &password];
            words.retain(|word| !word.is_empty());
            server.call(&words)?;
        }
        let database = database.map_or_else(|| self.database.to_owned(), |number| number.to_string());
        if !["", "0"].contains(&database.as_str()) {
            server.call(&[b"SELECT", database.as_bytes()])?;
        }
        // A server may refuse these three. The first keeps a cache from taking all its keys as recently used.
        let _ = server.call(&[b"CLIENT", b"NO-TOUCH", b"ON"]);
        let info = server.call(&[b"INFO"]).unwrap_or_default();
        let keys: Option<f64> = server.call(&[b"DBSIZE"]).ok().and_then(|keys| keys.parse().ok());
        for (name, value) in info.lines().filter_map(|line| line.split_once(':')) {
            if (name, value) == ("cluster_enabled", "1") {
                sink(
                    0,
                    Event::Note("this is a node of a Redis Cluster; import from each primary".to_owned()),
                )?;
            } else if let Some(Ok(other @ 1..)) = name.strip_prefix("db").map(str::parse::<u64>)
                && database.is_empty()
            {
                sink(0, Event::Note(format!("database {other} has keys too, which --db {other} imports")))?;
            }
        }
        server.read(wall_ms, &mut |number, event| {
            part.set(keys.map(|keys| number as f64 / keys));
            sink(number, event)
        })?;
        let after = server.call(&[b"INFO"]).unwrap_or_default();
        match evicted_keys(&after)
            .zip(evicted_keys(&info))
            .and_then(|(after, before)| after.checked_sub(before))
        {
            Some(evicted) => sink(0, Event::Evicted(evicted)),
            None => sink(
                0,
                Event::Note(
                    "the server's INFO does not tell whether it has evicted keys meanwhile".to_owned(),
                ),
            ),
        }
    }

    fn credentials(&self) -> (Vec<u8>, Vec<u8>) {
        let login = self.login.unwrap_or_default();
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        let password = match password {
            "" => std::env::var_os("REDISCLI_AUTH").unwrap_or_default().into_encoded_bytes(),
            given => percent_decode_str(given).collect(),
        };
        (percent_decode_str(user).collect(), password)
    }

    fn connect(&self) -> io::Result<TcpStream> {
        if !["redis", "valkey"].contains(&self.scheme) {
            let why = "only redis:// is supported; with TLS, use `redis-cli --tls --rdb dump.rdb` and import that file";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
        }
        let has_port = self.host.contains(':') && !self.host.ends_with(']');
        let targets = format!("{}{}", self.host, if has_port { "" } else { ":6379" }).to_socket_addrs()?;
        let mut connected = Err(io::ErrorKind::NotFound.into());
        for target in targets {
            connected = connected.or_else(|_| TcpStream::connect_timeout(&target, CONNECT_TIMEOUT));
        }
        let stream = connected?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
        stream.set_write_timeout(Some(REPLY_TIMEOUT))?;
        Ok(stream)
    }
}

/// The number of keys that a server has evicted from all its databases, by its reply to `INFO`.
fn evicted_keys(info: &str) -> Option<u64> {
    info.lines().find_map(|line| line.strip_prefix("evicted_keys:")?.parse().ok())
}
