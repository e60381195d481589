//! Connects to the Redis server that a URL names, and reads its keys.

use std::cell::Cell;
use std::io::{self, BufReader, BufWriter};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::Path;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use quorate_interchange::redis::Server;
use quorate_interchange::{Collections, Event, Sink};

use crate::cli::interchange::Import;
use crate::output::text::wall_ms;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REPLY_TIMEOUT: Duration = Duration::from_mins(1);
/// It has the password if the URL has none.
pub const PASSWORD_VARIABLE: &str = "REDISCLI_AUTH";
/// The commands that can move data from a key that `SCAN` has not reached yet to one that it has passed.
const MOVES: [&str; 9] =
    ["rename", "renamenx", "move", "swapdb", "smove", "lmove", "blmove", "rpoplpush", "brpoplpush"];

/// `redis://[[USER:]PASSWORD@]HOST[:PORT][/DATABASE]`
pub struct Url<'a> {
    scheme: &'a str,
    login: Option<&'a str>,
    host: &'a str,
    database: &'a str,
}

impl Url<'_> {
    /// `None` if `source` is the name of a file.
    pub fn of(source: &Path) -> Option<Url<'_>> {
        let (scheme, rest) = source.to_str()?.split_once("://")?;
        let (login, rest) = rest.rsplit_once('@').map_or((None, rest), |(login, rest)| (Some(login), rest));
        let (host, database) = rest.split_once('/').unwrap_or((rest, ""));
        Some(Url { scheme, login, host, database })
    }

    /// The number of its database, which is 0 unless it names one; `None` if that is not a number.
    pub(super) fn database(&self) -> Option<u64> {
        if self.database.is_empty() { Some(0) } else { self.database.parse().ok() }
    }

    /// The same URL without its password, and that password, if it has one.
    pub fn split_password(&self) -> Option<(String, Vec<u8>)> {
        let Url { scheme, login, host, database } = *self;
        let (user, password) = login?.split_once(':').unwrap_or(("", login?));
        let url = format!("{scheme}://{user}:@{host}/{database}");
        (!password.is_empty()).then(|| (url, percent_decode_str(password).collect()))
    }

    /// Reads the database of `args`, or else the one that the URL names. `part` follows how much of it has been read.
    pub(super) fn read(
        &self,
        args: &Import,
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
            // A server that does not know the command quotes its arguments, which must not be shown.
            server.call(&words).map_err(|error| {
                let text = error.to_string();
                io::Error::new(error.kind(), text.split(['\'', '`']).next().unwrap_or_default())
            })?;
        }
        let database = args.db.map_or_else(|| self.database.to_owned(), |number| number.to_string());
        if !["", "0"].contains(&database.as_str()) {
            server.call(&[b"SELECT", database.as_bytes()])?;
        }
        // A server may refuse these three. The first keeps a cache from taking all its keys as recently used.
        let _ = server.call(&[b"CLIENT", b"NO-TOUCH", b"ON"]);
        let info = server.call(&[b"INFO", b"all"]).unwrap_or_default();
        let keys: Option<f64> = server.call(&[b"DBSIZE"]).ok().and_then(|keys| keys.parse().ok());
        server.read(wall_ms, &mut |number, event| {
            part.set(keys.map(|keys| number as f64 / keys));
            sink(number, event)
        })?;
        let after = server.call(&[b"INFO", b"all"]).unwrap_or_default();
        let mut gaps = if database.is_empty() { other_databases(&after) } else { Vec::new() };
        if database.is_empty() && info.lines().any(|line| line == "cluster_enabled:1") {
            let why = "this node of a Redis Cluster has only its own keys";
            gaps.push(format!("{why}; import from each primary, with /0 after its address"));
        }
        if !args.dry_run && moves(&after) > moves(&info) {
            let why = "clients of the source have moved keys or elements meanwhile, and those may be missing";
            gaps.push(format!("{why}; stop them, or import a snapshot"));
        }
        gaps.into_iter().try_for_each(|why| sink(0, Event::Incomplete(why)))?;
        let counts = evicted_keys(&after).zip(evicted_keys(&info));
        let evicted = counts.and_then(|(after, before)| after.checked_sub(before));
        let unknown = "the server's INFO does not tell whether it has evicted keys meanwhile";
        sink(0, evicted.map_or_else(|| Event::Note(unknown.to_owned()), Event::Evicted))
    }

    fn credentials(&self) -> (Vec<u8>, Vec<u8>) {
        let (user, _) = self.login.and_then(|login| login.split_once(':')).unwrap_or_default();
        let of_variable = || std::env::var_os(PASSWORD_VARIABLE).unwrap_or_default().into_encoded_bytes();
        let password = self.split_password().map_or_else(of_variable, |(_, password)| password);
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

/// How often a server has run one of the [`MOVES`] in any database, by its reply to `INFO`.
fn moves(info: &str) -> u64 {
    let calls = |line: &str| {
        let (name, figures) = line.strip_prefix("cmdstat_")?.split_once(":calls=")?;
        figures.split(',').next()?.parse::<u64>().ok().filter(|_| MOVES.contains(&name))
    };
    info.lines().filter_map(calls).sum()
}

/// What an import of database 0 leaves out, by the server's reply to `INFO`.
fn other_databases(info: &str) -> Vec<String> {
    if info.is_empty() {
        let why =
            "the server refuses INFO, so other databases may have keys too; --db 0 asks for this one alone";
        return vec![why.to_owned()];
    }
    let number = |line: &str| line.strip_prefix("db")?.split_once(':')?.0.parse::<u64>().ok();
    let others = info.lines().filter_map(number).filter(|number| *number > 0);
    others
        .map(|other| {
            format!("database {other} is left out; --db {other} imports it, and --db 0 only this one")
        })
        .collect()
}
