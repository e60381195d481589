//! An object as a file that is read in ranges.

use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, PoisonError};

use quorate_wal::io::IoFile;
use ureq::http::Method;

use super::client::{Client, Request};

/// The first range, which is all of most small files.
const FIRST_BYTES: u64 = 64 << 10;
/// A later range is this part of the object, within the bounds below. A restore into a cluster has all runs open at once, so
/// small ones must keep little in memory.
const RANGES: u64 = 32;
const RANGE_BYTES_MIN: u64 = 256 << 10;
const RANGE_BYTES_MAX: u64 = 4 << 20;

/// An object that exists.
pub(super) struct Object {
    client: Arc<Client>,
    key: String,
    bytes: u64,
    /// The one that was used last comes first. There are two because the blocks and the indexes of a run are read in turns.
    ranges: Mutex<[Range; 2]>,
}

#[derive(Default)]
struct Range {
    start: u64,
    bytes: Vec<u8>,
}

impl Range {
    fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }

    fn has(&self, offset: u64) -> bool {
        (self.start..self.end()).contains(&offset)
    }
}

impl Object {
    /// Fails with [`ErrorKind::NotFound`] if there is no such object.
    pub(super) fn open(client: &Arc<Client>, key: String) -> io::Result<Object> {
        let (first, bytes) = fetch(client, &key, 0, FIRST_BYTES)?;
        Ok(Object { client: Arc::clone(client), key, bytes, ranges: Mutex::new([first, Range::default()]) })
    }
}

/// Up to `bytes` from `start` on, and the size of the object.
fn fetch(client: &Client, key: &str, start: u64, bytes: u64) -> io::Result<(Range, u64)> {
    let range = format!("bytes={start}-{}", start + bytes - 1);
    let request =
        Request { header: Some(("range", &range)), accepted: &[404, 416], ..Request::new(Method::GET, key) };
    let response = client.send(&request).map_err(io::Error::other)?;
    let size = match response.status {
        404 => return Err(ErrorKind::NotFound.into()),
        416 => return Ok((Range { start, bytes: Vec::new() }, start)),
        206 => response.header("content-range").filter(|_| !response.body.is_empty()).and_then(|range| {
            range.strip_prefix(&format!("bytes {start}-"))?.split_once('/')?.1.parse().ok()
        }),
        _ => (start == 0).then_some(response.body.len() as u64),
    };
    let size = size.ok_or_else(|| io::Error::other(client.unexpected(&format!("not {range} of {key}"))))?;
    Ok((Range { start, bytes: response.body }, size))
}

impl IoFile for Object {
    fn pread(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        if offset >= self.bytes {
            return Ok(0);
        }
        let mut ranges = self.ranges.lock().unwrap_or_else(PoisonError::into_inner);
        // A read that continues the first range replaces it, so that the second stays.
        if !ranges[0].has(offset) && (ranges[1].has(offset) || ranges[0].end() != offset) {
            ranges.swap(0, 1);
        }
        if !ranges[0].has(offset) {
            let bytes = (self.bytes / RANGES).max(buf.len() as u64).clamp(RANGE_BYTES_MIN, RANGE_BYTES_MAX);
            ranges[0] = Range::default();
            ranges[0] = fetch(&self.client, &self.key, offset, bytes)?.0;
        }
        io::Read::read(&mut &ranges[0].bytes[(offset - ranges[0].start) as usize..], buf)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.bytes)
    }

    fn pwrite(&self, _: &[u8], _: u64) -> io::Result<usize> {
        Err(ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }
}
