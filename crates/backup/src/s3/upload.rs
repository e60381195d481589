//! Uploads a file as an object, with one part of it in memory at a time.

use std::fmt::Write as _;
use std::io;

use quorate_wal::io::IoFile;
use ureq::http::Method;

use super::client::Request;
use super::object::Object;
use super::server::text_of;
use super::{Bucket, PAGES_MAX, is_plain};
use crate::error::Error;

/// S3 wants at least 5 MiB in each part but the last.
const PART_BYTES_MIN: u64 = 8 << 20;
/// The limit of S3.
const PARTS_MAX: u64 = 10_000;

fn part_bytes(file_bytes: u64) -> u64 {
    file_bytes.div_ceil(PARTS_MAX).max(PART_BYTES_MIN)
}

/// Makes the first `bytes` of `file` the object `key`. After an error the object is as it was, or whole.
pub(super) fn put(bucket: &Bucket, key: &str, file: &dyn IoFile, bytes: u64) -> io::Result<()> {
    let send = |request| bucket.client.send(&request).map_err(io::Error::other);
    if bytes <= PART_BYTES_MIN {
        let mut body = vec![0; bytes as usize];
        file.read_exact_at(&mut body, 0)?;
        let request = Request { body: &body, ..Request::new(Method::PUT, key) };
        return bucket.client.send(&request).map(drop).map_err(io::Error::other);
    }
    let root = Some("InitiateMultipartUploadResult");
    let created = send(Request { query: vec![("uploads", "")], root, ..Request::new(Method::POST, key) })?;
    let id =
        created.field("UploadId").ok_or_else(|| io::Error::other(bucket.client.unexpected("no UploadId")))?;
    let upload = Upload { bucket, key, id: &id };
    let sent = upload.send_parts(file, bytes).and_then(|parts| upload.complete(&parts, bytes));
    // The cleanup of a backup aborts what is left, but MinIO lists unfinished uploads only by their exact key.
    let _ = if sent.is_ok() { abort_all(bucket, key) } else { upload.abort() };
    sent
}

/// Aborts the unfinished uploads of all keys that begin with `prefix`. Their parts cost money, and no listing of objects shows them.
pub(super) fn abort_all(bucket: &Bucket, prefix: &str) -> Result<(), Error> {
    let request = Request {
        query: vec![("uploads", ""), ("prefix", prefix)],
        root: Some("ListMultipartUploadsResult"),
        ..Request::new(Method::GET, "")
    };
    // Aborted uploads leave the list, so its first page is always the next one.
    for _ in 0..PAGES_MAX {
        let response = bucket.client.send(&request)?;
        let page = response.xml().expect("the client has checked it");
        let uploads = page.root_element().children().filter_map(|item| {
            let key = text_of(item, "Key").filter(|key| key.starts_with(prefix) && is_plain(key))?;
            Some(Upload { bucket, key, id: text_of(item, "UploadId")? })
        });
        let aborted = uploads.map(|upload| upload.abort()).collect::<Result<Vec<()>, _>>()?;
        if aborted.is_empty() || text_of(page.root_element(), "IsTruncated") != Some("true") {
            return Ok(());
        }
    }
    Err(bucket.client.unexpected("the list of unfinished uploads does not end"))
}

/// A multipart upload that has begun.
struct Upload<'a> {
    bucket: &'a Bucket,
    key: &'a str,
    id: &'a str,
}

impl Upload<'_> {
    fn request(&self, method: Method) -> Request<'_> {
        Request { query: vec![("uploadId", self.id)], ..Request::new(method, self.key) }
    }

    /// Returns the parts as XML.
    fn send_parts(&self, file: &dyn IoFile, bytes: u64) -> io::Result<String> {
        let (client, mut parts) = (&self.bucket.client, String::new());
        let mut buffer = vec![0; part_bytes(bytes) as usize];
        for (number, offset) in (1..).zip((0..bytes).step_by(buffer.len())) {
            buffer.truncate((bytes - offset) as usize);
            file.read_exact_at(&mut buffer, offset)?;
            let (number, mut request) =
                (format!("{number}"), Request { body: &buffer, ..self.request(Method::PUT) });
            request.query.push(("partNumber", &number));
            let response = client.send(&request).map_err(io::Error::other)?;
            let etag =
                response.header("etag").ok_or_else(|| io::Error::other(client.unexpected("no ETag")))?;
            let _ = write!(parts, "<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
        }
        Ok(parts)
    }

    fn complete(&self, parts: &str, bytes: u64) -> io::Result<()> {
        let body = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        let (client, root) = (&self.bucket.client, Some("CompleteMultipartUploadResult"));
        let request = Request { body: body.as_bytes(), root, accepted: &[404], ..self.request(Method::POST) };
        // The upload is also unknown if an attempt has completed it and its response was lost. So the object decides.
        client.send(&request).map_err(io::Error::other)?;
        match Object::open(client, self.key.to_owned()).and_then(|object| object.len()) {
            Ok(found) if found == bytes => Ok(()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => {
                let why = format!("the server has lost the upload of {}", self.key);
                Err(io::Error::other(client.problem(&why, "again")))
            }
        }
    }

    fn abort(&self) -> Result<(), Error> {
        self.bucket.change(&Request { accepted: &[404], ..self.request(Method::DELETE) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_grow_so_that_the_largest_object_of_s3_has_at_most_ten_thousand() {
        let parts = |bytes: u64| bytes.div_ceil(part_bytes(bytes));
        assert_eq!(
            [(8 << 20) + 1, 80_000 << 20, (80_000 << 20) + 1, 5 << 40].map(parts),
            [2, 10_000, 10_000, 10_000]
        );
    }
}
