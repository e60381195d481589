//! `redis-server` with `appendfsync always`, over a Unix socket, in pipelines of a batch. It keeps everything in memory.

use std::io::{BufRead, BufReader, BufWriter, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::{Engine, Found, Visit};
use crate::records::{KEY_BYTES, Pair};

pub struct Redis {
    commands: BufWriter<UnixStream>,
    replies: BufReader<UnixStream>,
}

impl Redis {
    pub fn open(dir: &Path) -> Result<Self> {
        let mut server = Command::new("setpriv")
            .args("--pdeathsig KILL redis-server --port 0 --unixsocket socket --appendonly yes".split(' '))
            .args(["--appendfsync", "always", "--save", ""])
            .current_dir(dir)
            .stdout(Stdio::null())
            .spawn()
            .context("can't start setpriv")?;
        crate::usage::count_server(server.id());
        loop {
            ensure!(server.try_wait()?.is_none(), "redis-server has ended, or is not installed");
            if let Ok(socket) = UnixStream::connect(dir.join("socket")) {
                let mut redis =
                    Self { replies: BufReader::new(socket.try_clone()?), commands: BufWriter::new(socket) };
                // Refused while it loads.
                if redis.send(&[b"DBSIZE"]).and_then(|()| redis.line()).is_ok() {
                    return Ok(redis);
                }
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    fn send(&mut self, words: &[&[u8]]) -> Result<()> {
        write!(self.commands, "*{}\r\n", words.len())?;
        for word in words {
            write!(self.commands, "${}\r\n", word.len())?;
            self.commands.write_all(word)?;
            self.commands.write_all(b"\r\n")?;
        }
        Ok(())
    }

    /// The next line of a reply, without its type.
    fn line(&mut self) -> Result<String> {
        self.commands.flush()?;
        let mut line = String::new();
        self.replies.read_line(&mut line)?;
        match line.trim_end().split_at_checked(1) {
            Some((kind, rest)) if kind != "-" => Ok(rest.to_owned()),
            _ => bail!("Redis replies {line:?}"),
        }
    }

    fn bulk(&mut self) -> Result<Option<Vec<u8>>> {
        let Ok(bytes) = self.line()?.parse::<usize>() else { return Ok(None) };
        let mut bulk = vec![0; bytes + 2];
        self.replies.read_exact(&mut bulk)?;
        bulk.truncate(bytes);
        Ok(Some(bulk))
    }

    fn get_all(&mut self, keys: &[impl AsRef<[u8]>], found: &mut Found<'_>) -> Result<()> {
        keys.iter().try_for_each(|key| self.send(&[b"GET", key.as_ref()]))?;
        (0..keys.len()).try_for_each(|at| self.bulk()?.map_or(Ok(()), |value| found(at, &value)))
    }
}

impl Engine for Redis {
    /// One command, so that it is synced once, as the batches of the others are.
    fn write(&mut self, batch: &[Pair]) -> Result<()> {
        let pairs = batch.iter().flat_map(|(key, value)| [&key[..], value]);
        self.send(&[&b"MSET"[..]].into_iter().chain(pairs).collect::<Vec<_>>())?;
        self.line().map(drop)
    }

    fn get(&mut self, keys: &[[u8; KEY_BYTES]], found: &mut Found<'_>) -> Result<()> {
        self.get_all(keys, found)
    }

    fn scan(&mut self, visit: &mut Visit<'_>) -> Result<()> {
        let mut cursor = b"0".to_vec();
        loop {
            self.send(&[b"SCAN", &cursor, b"COUNT", b"1000"])?;
            self.line()?;
            cursor = self.bulk()?.context("no cursor")?;
            let keys = (0..self.line()?.parse()?).map(|_: usize| self.bulk()?.context("no key"));
            let keys: Vec<_> = keys.collect::<Result<_>>()?;
            self.get_all(&keys, &mut |at, value| visit(&keys[at], value))?;
            if cursor == b"0" {
                return Ok(());
            }
        }
    }

    /// Waits for a rewrite of the append-only file, whose CPU time counts when it has ended.
    fn tick(&mut self) -> Result<()> {
        loop {
            self.send(&[b"INFO", b"persistence"])?;
            if String::from_utf8(self.bulk()?.context("no INFO")?)?.contains("aof_rewrite_in_progress:0") {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}
