//! The part of S3 that backups use, in memory. It checks no signatures. Its listings have short pages, as S3 allows.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use md5::{Digest as _, Md5};

use super::proxy::{ENCRYPTION, Request, error, response};

const PAGE_KEYS: usize = 2;
const PART_BYTES_MIN: usize = 5 << 20;

#[derive(Default)]
pub struct Memory {
    objects: BTreeMap<String, Vec<u8>>,
    /// The key and the parts of each unfinished upload, by its id.
    uploads: BTreeMap<String, (String, BTreeMap<u32, Vec<u8>>)>,
    uploads_begun: u64,
    /// The header line that confirms the encryption of a key.
    encryption: BTreeMap<String, String>,
}

fn md5(bytes: &[u8]) -> String {
    base64::engine::general_purpose::STANDARD.encode(Md5::digest(bytes))
}

fn etag(bytes: &[u8]) -> String {
    format!("\"{}\"", md5(&bytes[..bytes.len().min(1_024)]))
}

fn xml(root: &str, contents: &str) -> Vec<u8> {
    response(200, "", format!("<{root} xmlns=\"urn:s3\">{contents}</{root}>").as_bytes())
}

impl Memory {
    pub fn execute(&mut self, request: &Request) -> Vec<u8> {
        let Some(key) = request.key() else { return error(404, "NoSuchBucket") };
        if request.headers.get("content-md5").is_some_and(|sum| *sum != md5(&request.body)) {
            return error(400, "BadDigest");
        }
        if let Some(id) = request.parameter("uploadId") {
            return self.continue_upload(request, &id);
        }
        if let Some(kind) = request.headers.get(ENCRYPTION) {
            self.encryption.insert(key.clone(), format!("{ENCRYPTION}: {kind}\r\n"));
        }
        let encryption = self.encryption.get(&key).map_or("", String::as_str);
        let prefix = request.parameter("prefix").unwrap_or_default();
        match (&*request.method, request.parameter("uploads").is_some()) {
            ("GET", true) => {
                let all = self.uploads.iter().filter(|(_, upload)| upload.0.starts_with(&prefix));
                let items: Vec<_> = all
                    .map(|(id, (key, _))| {
                        format!("<Upload><Key>{key}</Key><UploadId>{id}</UploadId></Upload>")
                    })
                    .collect();
                let page = items[..items.len().min(PAGE_KEYS)].concat();
                xml(
                    "ListMultipartUploadsResult",
                    &format!("{page}<IsTruncated>{}</IsTruncated>", items.len() > PAGE_KEYS),
                )
            }
            ("POST", true) => {
                self.uploads_begun += 1;
                let id = format!("id+/={}", self.uploads_begun);
                self.uploads.insert(id.clone(), (key, BTreeMap::new()));
                xml("InitiateMultipartUploadResult", &format!("<UploadId>{id}</UploadId>"))
            }
            ("GET", _) if key.is_empty() => self.list(request, &prefix),
            ("GET", _) => self
                .objects
                .get(&key)
                .map_or_else(|| error(404, "NoSuchKey"), |object| get(request, object, encryption)),
            ("PUT", _) => {
                let (current, condition) =
                    (self.objects.get(&key).map(|object| etag(object)), |name| request.headers.get(name));
                if condition("if-none-match").is_some() && current.is_some()
                    || condition("if-match").is_some_and(|tag| {
                        current.as_ref().is_none_or(|own| own.trim_matches('"') != tag.trim_matches('"'))
                    })
                {
                    return error(412, "PreconditionFailed");
                }
                self.objects.insert(key, request.body.clone());
                response(200, encryption, b"")
            }
            ("DELETE", _) => {
                self.objects.remove(&key);
                response(204, "", b"")
            }
            _ => error(501, "NotImplemented"),
        }
    }

    fn continue_upload(&mut self, request: &Request, id: &str) -> Vec<u8> {
        let Some((key, parts)) = self.uploads.get_mut(id) else { return error(404, "NoSuchUpload") };
        if let Some(number) = request.parameter("partNumber") {
            parts.insert(number.parse().expect("a number"), request.body.clone());
            return response(200, &format!("etag: {}\r\n", etag(&request.body)), b"");
        }
        if request.method == "POST" {
            if parts.values().rev().skip(1).any(|part| part.len() < PART_BYTES_MIN) {
                return error(400, "EntityTooSmall");
            }
            self.objects
                .insert(key.clone(), std::mem::take(parts).into_values().collect::<Vec<_>>().concat());
        }
        self.uploads.remove(id);
        xml("CompleteMultipartUploadResult", "")
    }

    fn list(&self, request: &Request, prefix: &str) -> Vec<u8> {
        let after =
            request.parameter("continuation-token").or(request.parameter("start-after")).unwrap_or_default();
        let has_delimiter = request.parameter("delimiter").is_some();
        let names = self.objects.keys().filter_map(|key| {
            let end = key.strip_prefix(prefix)?.find('/').filter(|_| has_delimiter);
            Some(end.map_or((&**key, false), |end| (&key[..=prefix.len() + end], true)))
        });
        let names: BTreeSet<_> = names.filter(|(name, _)| **name > *after).collect();
        let item = |(name, is_prefix): &(&str, bool)| match is_prefix {
            true => format!("<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>"),
            false => format!("<Contents><Key>{name}</Key></Contents>"),
        };
        let page: String = names.iter().take(PAGE_KEYS).map(item).collect();
        let next = names.iter().nth(PAGE_KEYS - 1).map(|(last, _)| {
            format!("<IsTruncated>true</IsTruncated><NextContinuationToken>{last}</NextContinuationToken>")
        });
        xml("ListBucketResult", &(page + &next.unwrap_or_default()))
    }
}

fn get(request: &Request, object: &[u8], encryption: &str) -> Vec<u8> {
    let headers = format!("{encryption}etag: {}\r\n", etag(object));
    let Some(range) = request.headers.get("range") else { return response(200, &headers, object) };
    let (first, last) = range["bytes=".len()..].split_once('-').expect("a range");
    let [first, last] = [first, last].map(|offset| offset.parse::<usize>().expect("a number"));
    if first >= object.len() {
        return error(416, "InvalidRange");
    }
    let last = last.min(object.len() - 1);
    response(
        206,
        &format!("{headers}content-range: bytes {first}-{last}/{}\r\n", object.len()),
        &object[first..=last],
    )
}
