//! The lock of the backups in a bucket: an object that its owner keeps rewriting.
//!
//! Without it, one backup's cleanup would remove the runs that another has just uploaded. A process that sees the object change
//! gives up. One that sees no change for the time that the object names takes it over, so a killed backup blocks no later one,
//! and no two clocks are compared.
//!
//! Invariant: the owner begins to replace or remove something only within [`TRUSTED`] after a renewal.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};

use quorate_wal::io::LockGuard;
use quorate_wal::{Io as _, StdIo};
use serde::{Deserialize, Serialize};
use ureq::http::Method;

use super::client::{Client, Request};
use crate::error::Error;

const LEASE: Duration = Duration::from_mins(1);
/// The rest of the lease is the time in which a request must arrive.
const TRUSTED: Duration = Duration::from_secs(20);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often the owner tries to renew a lease that it no longer trusts.
const RENEWALS_MAX: usize = 5;
const PRECONDITION_FAILED: u16 = 412;
const NOT_IMPLEMENTED: u16 = 501;

/// The contents of the object. Anything else, such as the empty `lock` of a directory that was copied, counts as free.
#[derive(Default, Serialize, Deserialize)]
struct Contents {
    owner: u64,
    /// It makes each version differ from the last.
    writes: u64,
    /// 0: the lock is free.
    lease_ms: u64,
}

/// The object as it was read.
struct Found {
    contents: Contents,
    etag: String,
}

/// A lock that this process has taken.
pub(super) struct Lease {
    client: Arc<Client>,
    key: String,
    owner: u64,
    /// When the last successful write began. Unlike the monotonic clock, this one runs while the machine is suspended.
    renewed: Mutex<SystemTime>,
}

impl Lease {
    /// `None`: a running process has the lock.
    pub(super) fn take(client: &Arc<Client>, key: String) -> Result<Option<Lease>, Error> {
        let mut owner = [0; 8];
        StdIo.fill_random(&mut owner).map_err(|error| client.problem(&error.to_string(), "again"))?;
        let (owner, renewed) = (u64::from_le_bytes(owner), Mutex::new(SystemTime::UNIX_EPOCH));
        let lease = Lease { client: Arc::clone(client), key, owner, renewed };
        let (mut last, since) = (lease.read()?, Instant::now());
        while let Some(held) = &last
            && since.elapsed() < Duration::from_millis(held.contents.lease_ms).min(LEASE)
        {
            std::thread::sleep(POLL_INTERVAL);
            let now = lease.read()?;
            if now.as_ref().is_some_and(|now| now.etag != held.etag && now.contents.lease_ms > 0) {
                return Ok(None);
            }
            last = now;
        }
        let began = SystemTime::now();
        lease.write(last.as_ref(), LEASE)?;
        // A refused write may be the repetition of one that has succeeded, and some servers ignore conditions.
        Ok(lease.read_own()?.map(|_| Lease { renewed: Mutex::new(began), ..lease }))
    }

    /// Succeeds if no other process can take the lock before a request that is sent now arrives.
    pub(super) fn confirm(&self) -> Result<(), Error> {
        let is_trusted = || self.renewed().elapsed().is_ok_and(|elapsed| elapsed < TRUSTED);
        // A renewal that has waited for the server may be too old when it ends.
        for _ in 0..RENEWALS_MAX {
            if is_trusted() {
                return Ok(());
            }
            self.renew()?;
        }
        let what = format!("{} can't be renewed in time", self.key);
        Err(self.client.problem(&what, "check the server, then again"))
    }

    fn renewed(&self) -> MutexGuard<'_, SystemTime> {
        self.renewed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn renew(&self) -> Result<(), Error> {
        let mut renewed = self.renewed();
        let Some(found) = self.read_own()? else {
            *renewed = SystemTime::UNIX_EPOCH;
            let why = format!("another process has taken or removed {}", self.key);
            return Err(self.client.problem(&why, "run one backup at a time for each path"));
        };
        let began = SystemTime::now();
        // After a refusal, the next renewal finds out whether the lock was lost, or only a response.
        if self.write(Some(&found), LEASE)? {
            *renewed = began;
        }
        Ok(())
    }

    fn read(&self) -> Result<Option<Found>, Error> {
        let response =
            self.client.send(&Request { accepted: &[404], ..Request::new(Method::GET, &self.key) })?;
        if response.status == 404 {
            return Ok(None);
        }
        let etag = response.header("etag").ok_or_else(|| self.client.unexpected("no ETag"))?.to_owned();
        Ok(Some(Found { contents: serde_json::from_slice(&response.body).unwrap_or_default(), etag }))
    }

    fn read_own(&self) -> Result<Option<Found>, Error> {
        Ok(self.read()?.filter(|found| found.contents.owner == self.owner))
    }

    fn is_unchanged(&self, last: &Found) -> Result<bool, Error> {
        Ok(self.read()?.is_some_and(|now| now.etag == last.etag))
    }

    /// Replaces the object if it is still as `last`. Returns whether the server has accepted that.
    fn write(&self, last: Option<&Found>, lease: Duration) -> Result<bool, Error> {
        let writes = last.map_or(0, |last| last.contents.writes.wrapping_add(1));
        let contents = Contents { owner: self.owner, writes, lease_ms: lease.as_millis() as u64 };
        let body = serde_json::json!(contents).to_string();
        let plain = || Request { body: body.as_bytes(), ..Request::new(Method::PUT, &self.key) };
        let accepted = &[PRECONDITION_FAILED, NOT_IMPLEMENTED, 404];
        let put = |condition| self.client.send(&Request { header: Some(condition), accepted, ..plain() });
        let mut response = put(last.map_or(("if-none-match", "*"), |last| ("if-match", &*last.etag)))?;
        // Some providers match an ETag only without its quotes. The second write has the same condition, so it is as safe.
        if let (PRECONDITION_FAILED, Some(last)) = (response.status, last)
            && self.is_unchanged(last)?
        {
            response = put(("if-match", last.etag.trim_matches('"')))?;
            if response.status == PRECONDITION_FAILED && self.is_unchanged(last)? {
                let what = format!("If-Match fails with the current ETag of {}", self.key);
                return Err(self.client.unexpected(&what));
            }
        }
        match response.status {
            NOT_IMPLEMENTED => self.client.send(&plain()).map(|_| true),
            status => Ok(status < 300),
        }
    }
}

/// Renews a lease until it is dropped, and then frees the lock.
pub(super) struct Renewal(Option<(mpsc::Sender<()>, JoinHandle<()>)>);

pub(super) fn keep_renewed(lease: Arc<Lease>) -> Renewal {
    let (running, ended) = mpsc::channel();
    // Failures need no report here: the next `confirm` meets them, and a lock that is not freed expires.
    let thread = std::thread::spawn(move || {
        while ended.recv_timeout(RENEWAL_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
            let _ = lease.renew();
        }
        // The object stays, as the file of a directory does: it marks the runs of an interrupted first backup as ours.
        if let Ok(Some(found)) = lease.read_own() {
            let _ = lease.write(Some(&found), Duration::ZERO);
        }
    });
    Renewal(Some((running, thread)))
}

impl LockGuard for Renewal {}

impl Drop for Renewal {
    fn drop(&mut self) {
        if let Some((running, thread)) = self.0.take() {
            drop(running);
            let _ = thread.join();
        }
    }
}
