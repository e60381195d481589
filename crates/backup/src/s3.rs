//! A bucket of S3 or of a compatible server as the [`Location`] of backups. It has the same layout as a directory.
//!
//! Invariants:
//! - an object appears whole or not at all, and the server checks each upload against its MD5;
//! - nothing is replaced or removed without a valid [`Lease`]. A run needs none, because its name always stands for the same bytes.
//!
//! Source: the API reference of Amazon S3.

mod address;
mod client;
mod credentials;
mod failure;
mod lease;
mod object;
mod proxy;
mod server;
mod settings;
mod signature;
mod tls;
mod trust;
mod upload;
mod web_identity;

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quorate_store::DiskError;
use quorate_store::disk::RunFile;
use quorate_wal::io::{IoFile, LockGuard, OpenMode};
use quorate_wal::{Io, StdIo};
use ureq::http::Method;

use self::client::{Client, Request};
use self::lease::Lease;
use self::object::Object;
use self::server::text_of;
use self::settings::Variables;
use crate::error::Error;
use crate::location::Location;

/// A listing may have so many pages, each of up to 1,000 keys.
const PAGES_MAX: usize = 1_000;

/// The bucket of the address `s3://{address}`, with the settings that `variable` returns.
pub(crate) fn open(address: &str, variable: Variables<'_>) -> Result<Arc<dyn Location>, Error> {
    let (name, path) = address.split_once('/').unwrap_or((address, ""));
    if !is_plain(path) || path.contains(char::is_control) {
        let error = format!("the path {path:?} has a control character, or `.` or `..` as a part");
        return Err(Error::of_settings(error, "s3://BUCKET/PATH with a plain path"));
    }
    let client = Client::new(name, &|name| variable(name).filter(|value| !value.is_empty()))?;
    Ok(Arc::new(Bucket { client: Arc::new(client), lease: OnceLock::new() }))
}

/// Whether a URL can name `key`. It would resolve the parts `.` and `..`, and so name another object.
fn is_plain(key: &str) -> bool {
    !key.split('/').any(|part| part == "." || part == "..")
}

/// The key of `s3://BUCKET/KEY`, without empty parts.
fn key_of(path: &Path) -> String {
    path.iter().skip(2).map(|part| part.to_string_lossy()).collect::<Vec<_>>().join("/")
}

struct Bucket {
    client: Arc<Client>,
    lease: OnceLock<Arc<Lease>>,
}

impl Bucket {
    /// Sends a request that replaces or removes something.
    fn change(&self, request: &Request<'_>) -> Result<(), Error> {
        let lease = self.lease.get().expect("a backup takes the lock before it changes anything");
        self.client.send_checked(request, &|| lease.confirm()).map(drop)
    }

    /// The keys that begin with `prefix`. With a `delimiter`, each is cut after the first one that follows the prefix.
    fn keys(&self, prefix: &str, delimiter: Option<&str>) -> Result<Vec<String>, Error> {
        let (mut keys, mut token) = (Vec::new(), None::<String>);
        for _ in 0..PAGES_MAX {
            let mut query = vec![("list-type", "2"), ("prefix", prefix)];
            query.extend(delimiter.map(|delimiter| ("delimiter", delimiter)));
            query.extend(token.as_deref().map(|token| ("continuation-token", token)));
            let request = Request { query, root: Some("ListBucketResult"), ..Request::new(Method::GET, "") };
            let response = self.client.send(&request)?;
            let page = response.xml().expect("the client has checked it");
            let page = page.root_element();
            let found = page.children().filter_map(|item| match item.tag_name().name() {
                "Contents" => text_of(item, "Key"),
                "CommonPrefixes" => text_of(item, "Prefix"),
                _ => None,
            });
            keys.extend(found.filter(|key| key.starts_with(prefix) && is_plain(key)).map(str::to_owned));
            // A page may be short or empty although more follow.
            if text_of(page, "IsTruncated") != Some("true") {
                return Ok(keys);
            }
            match text_of(page, "NextContinuationToken") {
                Some(next) if Some(next) != token.as_deref() => token = Some(next.to_owned()),
                _ => break,
            }
        }
        let why = format!("the listing of {prefix:?} does not end within {PAGES_MAX} pages");
        Err(self.client.problem(&why, "a path that has only backups, on a server that has ListObjectsV2"))
    }
}

impl Location for Bucket {
    fn is_local(&self) -> bool {
        false
    }

    fn put_run(&self, from: (&dyn Io, &Path), dir: &Path, run: &RunFile) -> Result<(), DiskError> {
        let path = run.path(from.1);
        let put = || {
            let file = from.0.open(&path, OpenMode::Read)?;
            upload::put(self, &key_of(&run.path(dir)), &*file, run.bytes)
        };
        // Failures of the server are inside the error, and are reported as such.
        put().map_err(|error| DiskError::Io { action: "read", path: path.clone(), source: error.into() })
    }

    // Otherwise the runs from before encryption was turned on would stay plain in all later backups.
    fn may_share(&self, path: &Path) -> Result<bool, Error> {
        if !self.client.encrypts() {
            return Ok(true);
        }
        let (key, header) = (key_of(path), Some(("range", "bytes=0-0")));
        let response = self.client.send(&Request { header, ..Request::new(Method::GET, &key) })?;
        Ok(self.client.is_encrypted_as_wanted(&response))
    }

    fn remove_all(&self, path: &Path) -> Result<(), DiskError> {
        let top = key_of(path);
        let is_inside = |key: &&String| key[top.len()..].starts_with('/') || **key == top;
        let remove =
            |key: &String| self.change(&Request { accepted: &[404], ..Request::new(Method::DELETE, key) });
        let removed =
            self.keys(&top, None).and_then(|keys| keys.iter().filter(is_inside).try_for_each(remove));
        let source = |problem| io::Error::other(problem).into();
        removed.map_err(|why| DiskError::Io { action: "remove", path: path.into(), source: source(why) })
    }

    fn abort_uploads(&self, start: &Path) -> Result<(), Error> {
        upload::abort_all(self, &key_of(start))
    }
}

impl Io for Bucket {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn IoFile>> {
        if mode != OpenMode::Read {
            return Err(ErrorKind::Unsupported.into());
        }
        Ok(Arc::new(Object::open(&self.client, key_of(path))?))
    }

    fn replace(&self, path: &Path, contents: &[u8]) -> io::Result<()> {
        self.change(&Request { body: contents, ..Request::new(Method::PUT, &key_of(path)) })
            .map_err(io::Error::other)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let key = key_of(dir);
        let prefix = if key.is_empty() { key } else { key + "/" };
        let keys = self.keys(&prefix, Some("/")).map_err(io::Error::other)?;
        // Consoles create an empty object with the name of a folder.
        let names = keys.iter().map(|key| key[prefix.len()..].trim_end_matches('/'));
        let mut names: Vec<String> = names.filter(|name| !name.is_empty()).map(str::to_owned).collect();
        names.sort_unstable();
        Ok(names)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn LockGuard>> {
        let lease = Lease::take(&self.client, key_of(path)).map_err(io::Error::other)?;
        let lease = Arc::new(lease.ok_or(ErrorKind::WouldBlock)?);
        self.lease.set(Arc::clone(&lease)).map_err(|_| ErrorKind::AlreadyExists)?;
        Ok(Box::new(lease::keep_renewed(lease)))
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    // A bucket has no directories, and what it has acknowledged is durable.
    fn ensure_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn create_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn fill_random(&self, bytes: &mut [u8]) -> io::Result<()> {
        StdIo.fill_random(bytes)
    }

    fn monotonic(&self) -> Duration {
        StdIo.monotonic()
    }

    fn unix_ms(&self) -> u64 {
        StdIo.unix_ms()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_no_empty_parts() {
        let paths = ["s3://b", "s3://b/", "s3://b/a b/c+d/", "s3://b//a//lock"];
        assert_eq!(paths.map(|path| key_of(Path::new(path))), ["", "", "a b/c+d", "a/lock"]);
    }
}
