//! A map in memory that survives crashes: each change goes to the log, and a snapshot lets the log forget old changes.
//!
//! ```text
//! cargo run -p quorate-wal --example map -- DIR set KEY VALUE
//! cargo run -p quorate-wal --example map -- DIR get KEY
//! cargo run -p quorate-wal --example map -- DIR remove KEY
//! ```
//!
//! The log does not store its checkpoint. So the snapshot has the LSN of its last change, and the replay begins after that.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use quorate_wal::{Error, Io, Lsn, Options, StdIo, Wal};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;
type Entries = BTreeMap<String, String>;

const SET: u8 = 1;
const REMOVE: u8 = 2;
const CHANGES_PER_SNAPSHOT: u64 = 100;

pub(crate) struct Map {
    io: Arc<dyn Io>,
    wal: Wal,
    snapshot_path: PathBuf,
    snapshot_lsn: Lsn,
    /// The last change in `entries`.
    applied_lsn: Lsn,
    entries: Entries,
}

impl Map {
    /// Keeps the snapshot in the directory of the log.
    pub(crate) fn open(options: Options, io: Arc<dyn Io>) -> Result<Self> {
        let snapshot_path = options.dir().join("snapshot");
        let (snapshot_lsn, mut entries) = load_snapshot(&*io, &snapshot_path)?;
        // A log that ends before the snapshot would give new changes LSNs that the next replay skips.
        let (wal, recovery) = Wal::open(&options.at_least(snapshot_lsn), Arc::clone(&io))?;
        recovery
            .replay(snapshot_lsn.next())?
            .for_each(|record| apply(&mut entries, record.kind, record.payload))?;
        // The last run may have ended between its snapshot and the recycling.
        wal.checkpoint(snapshot_lsn);
        Ok(Self { io, wal, snapshot_path, snapshot_lsn, applied_lsn: recovery.last_lsn(), entries })
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.entries.get(key).map(String::as_str)
    }

    /// Returns when the change is durable. After an error of the disk, the next run may or may not find it.
    pub(crate) fn set(&mut self, key: &str, value: &str) -> Result<()> {
        self.change(SET, &encode_pair(key, value))
    }

    pub(crate) fn remove(&mut self, key: &str) -> Result<()> {
        self.change(REMOVE, &encode_pair(key, ""))
    }

    fn change(&mut self, kind: u8, payload: &[u8]) -> Result<()> {
        if self.applied_lsn.get() - self.snapshot_lsn.get() >= CHANGES_PER_SNAPSHOT {
            self.snapshot()?;
        }
        let append = self.wal.append_blocking(kind, &[payload])?;
        match append.wait() {
            // The record is still staged, and will be written. The map must not go on without it.
            Err(error @ Error::NoRoom { .. }) => {
                eprintln!("{error}");
                self.wal.request_sync();
                self.wal.subscribe().wait_reached(append.lsn())?
            }
            result => result?,
        };
        self.applied_lsn = append.lsn();
        apply(&mut self.entries, kind, payload)
    }

    pub(crate) fn snapshot(&mut self) -> Result<()> {
        // Under a weaker sync policy, a power loss could otherwise leave the log behind the snapshot.
        self.wal.sync_to(self.applied_lsn)?;
        let mut bytes = self.applied_lsn.get().to_le_bytes().to_vec();
        bytes.extend(self.entries.iter().flat_map(|(key, value)| encode_pair(key, value)));
        bytes.extend(checksum(&bytes));
        // The snapshot must be durable before the checkpoint lets its records go.
        self.io.replace(&self.snapshot_path, &bytes)?;
        self.snapshot_lsn = self.applied_lsn;
        self.wal.checkpoint(self.snapshot_lsn);
        Ok(())
    }

    pub(crate) fn close(self) -> Result<()> {
        self.wal.recycle()?;
        Ok(self.wal.close()?)
    }
}

fn apply(entries: &mut Entries, kind: u8, mut payload: &[u8]) -> Result<()> {
    match (kind, take_text(&mut payload), take_text(&mut payload)) {
        (SET, Some(key), Some(value)) => entries.insert(key, value),
        (REMOVE, Some(key), _) => entries.remove(&key),
        _ => return Err("the log has a record of another program: use another directory".into()),
    };
    Ok(())
}

fn load_snapshot(io: &dyn Io, path: &Path) -> Result<(Lsn, Entries)> {
    let name = path.display();
    match io.read(path, u64::MAX) {
        Ok(bytes) => Ok(decode_snapshot(&bytes).ok_or(format!("{name} is damaged: restore a backup"))?),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok((Lsn::ZERO, Entries::new())),
        Err(error) => Err(format!("could not read {name}: {error}").into()),
    }
}

fn decode_snapshot(bytes: &[u8]) -> Option<(Lsn, Entries)> {
    let (body, _) = bytes.split_last_chunk().filter(|(body, sum)| checksum(body) == **sum)?;
    let (lsn, mut rest) = body.split_first_chunk()?;
    let mut entries = Entries::new();
    while !rest.is_empty() {
        entries.insert(take_text(&mut rest)?, take_text(&mut rest)?);
    }
    Some((Lsn::new(u64::from_le_bytes(*lsn)), entries))
}

fn encode_pair(key: &str, value: &str) -> Vec<u8> {
    let length = |text: &str| (text.len() as u64).to_le_bytes();
    [&length(key), key.as_bytes(), &length(value), value.as_bytes()].concat()
}

fn take_text(bytes: &mut &[u8]) -> Option<String> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (text, rest) = rest.split_at_checked(u64::from_le_bytes(*length).try_into().ok()?)?;
    *bytes = rest;
    String::from_utf8(text.to_vec()).ok()
}

/// FNV-1a, which needs no other crate.
fn checksum(bytes: &[u8]) -> [u8; 8] {
    let step = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step).to_le_bytes()
}

fn run(args: &[&str]) -> Result<()> {
    const USAGE: &str = "usage: map DIR set KEY VALUE | get KEY | remove KEY";
    let [dir, command @ ..] = args else { return Err(USAGE.into()) };
    let mut map = Map::open(Options::new(dir).segment_bytes(1 << 20), StdIo::shared())?;
    match command {
        ["set", key, value] => map.set(key, value)?,
        ["get", key] => println!("{}", map.get(key).unwrap_or("(no such key)")),
        ["remove", key] => map.remove(key)?,
        _ => return Err(USAGE.into()),
    }
    map.close()
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let Err(error) = run(&args.iter().map(String::as_str).collect::<Vec<_>>()) else {
        return ExitCode::SUCCESS;
    };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}
