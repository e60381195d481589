//! The way out of full disks, judged only by the replies that a client gets.
//!
//! After all other checks, a new keyspace fills the disks, and another program takes what is left on the first full one. The
//! operator gives the data up, and then every member must take writes again. No disk grows and no replica restarts meanwhile.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::{KeyspaceId, Level, ReadOutcome, Refusal};
use quorate_wal::testkit::SplitMix;
use quorate_wire::{Admin, Change, FailedIn, Failure, KeyspaceEdit, RequestBody, ResponseBody};

use super::retry::{self, is_applied, is_written};
use crate::cluster::{Cluster, RESERVE_BYTES, Remedy, files, node_id, put_body};

/// The keyspace that fills the disks, and one whose data must stay.
pub(super) const FILLER: &str = "filler";
const KEPT: &str = "beside-the-filler";
const FREE_BYTES: u64 = 2 << 20;
/// The record of such a value needs log segments of 64 KiB.
const VALUE_BYTES: usize = 5_000;
const REPEAT_AFTER: Duration = Duration::from_millis(250);

pub(super) fn fill_and_recover(cluster: &mut Cluster, remedy: Remedy) -> Result<(), String> {
    let mut client = Client::new(cluster);
    client.create_keyspaces()?;
    let (full, keys) = client.fill()?;
    // Only the space of its reserve is left to it, and it may be using that just now.
    let reserve = files(client.cluster.disk(full)).find(|(path, _)| path.ends_with("reserve"));
    let held = reserve.map_or(0, |(_, bytes)| bytes.len() as u64);
    client.cluster.set_free_space(full, Some(RESERVE_BYTES - held));
    client.recover(remedy, full, (0..keys).map(key))
}

/// Repeats requests until they succeed.
pub(super) struct Client<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) members: Vec<usize>,
    changes: u64,
}

impl Client<'_> {
    pub(super) fn new(cluster: &mut Cluster) -> Client<'_> {
        let is_member = |k: &usize| cluster.topology().is_active(node_id(*k));
        Client { members: (1..=cluster.spec().nodes).filter(is_member).collect(), cluster, changes: 0 }
    }

    pub(super) fn create_keyspaces(&mut self) -> Result<(), String> {
        let mut edit = KeyspaceEdit::default();
        edit.n = Some(self.members.len().min(3));
        for name in [FILLER, KEPT] {
            let creation = Change::CreateKeyspace { name: name.to_owned(), edit: edit.clone() };
            self.change(self.members[0], creation)?;
        }
        self.write("a write before the nodes fill", self.members[0], &put(KEPT, 0))
    }

    /// Gives up the filler, which has these `keys`, through the member `full`. Then writes must return.
    pub(super) fn recover(
        &mut self,
        remedy: Remedy,
        full: usize,
        mut keys: impl Iterator<Item = Bytes>,
    ) -> Result<(), String> {
        let (keyspace, level) = (KeyspaceId::of_name(FILLER), Some(Level::All));
        match remedy {
            Remedy::Delete => keys.try_for_each(|key| {
                self.write("a deletion", full, &RequestBody::Delete { keyspace, key, level, version: None })
            }),
            Remedy::Truncate => {
                let body = RequestBody::Truncate { keyspace, level, version: None, force: false };
                self.write("the truncation", full, &body)
            }
            Remedy::Drop => {
                self.change(full, Change::DropKeyspace { name: FILLER.to_owned(), is_forced: false })
            }
        }?;
        for k in self.members.clone() {
            self.write("a write after the data was given up", k, &put(KEPT, k))?;
        }
        let get = RequestBody::Get { keyspace: KeyspaceId::of_name(KEPT), key: key(0), level };
        self.repeat("a read of data that was not given up", full, &get, |reply| {
            matches!(reply, ResponseBody::Read(ReadOutcome::Found { record }) if record.value == Some(value(0)))
        })
    }

    /// Writes until a member says that its disk is full. Returns that member and the number of keys.
    fn fill(&mut self) -> Result<(usize, usize), String> {
        for &k in &self.members {
            self.cluster.set_free_space(k, Some(FREE_BYTES));
        }
        // The disks were unlimited until now, and a fast client would fill them before they are measured again.
        self.cluster.run_for(Duration::from_secs(1));
        // Replicas also give the space of their logs and of dead data to these values.
        let keys_max = 20 * FREE_BYTES as usize / VALUE_BYTES;
        for number in 0..keys_max {
            let k = self.members[number % self.members.len()];
            let reply = self.cluster.call(k, put(FILLER, number));
            if matches!(reply, ResponseBody::Failed(FailedIn::Admission, Failure::Refused(why)) if matches!(why, Refusal::DiskFull))
            {
                return Ok((k, number));
            }
        }
        Err(format!("no member says that its disk is full after {keys_max} writes"))
    }

    fn change(&mut self, k: usize, change: Change) -> Result<(), String> {
        self.changes += 1;
        // These ids are above those of all earlier changes.
        let (what, id) = (format!("{change:?}"), 2_000_000 + self.changes);
        self.repeat(&what, k, &RequestBody::Admin(Box::new(Admin::apply(id, change))), is_applied)
    }

    fn write(&mut self, what: &str, k: usize, body: &RequestBody) -> Result<(), String> {
        self.repeat(what, k, body, is_written)
    }

    pub(super) fn repeat(
        &mut self,
        what: &str,
        k: usize,
        body: &RequestBody,
        is_done: fn(&ResponseBody) -> bool,
    ) -> Result<(), String> {
        let Err(why) = retry::repeat(self.cluster, k, body, REPEAT_AFTER, is_done) else { return Ok(()) };
        let disks: Vec<String> = self.members.iter().map(|k| self.describe_disk(*k)).collect();
        Err(format!("{what} {why}\n{}", disks.join("\n")))
    }

    fn describe_disk(&self, k: usize) -> String {
        let replica = self.cluster.replica(k);
        let room = replica.process().map(|process| process.disk.space.room(process.log.wal()));
        let sizes: Vec<_> = files(replica.machine.disk()).map(|(path, bytes)| (path, bytes.len())).collect();
        format!("  n{k}: {room:?}, {sizes:?}")
    }
}

fn key(number: usize) -> Bytes {
    format!("key-{number}").into()
}

/// Random bytes, which runs can't compress.
fn value(number: usize) -> Bytes {
    let mut random = SplitMix::new(number as u64);
    (0..VALUE_BYTES).map(|_| random.below(256) as u8).collect()
}

fn put(keyspace: &str, number: usize) -> RequestBody {
    put_body(KeyspaceId::of_name(keyspace), key(number), value(number), Level::All)
}
