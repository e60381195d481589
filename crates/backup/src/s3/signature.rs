//! Signs a request in its headers. A signed URL could be used again by anyone who reads it in a log, so bucket policies may forbid it.
//!
//! Source: "Authenticating Requests (AWS Signature Version 4)" in the API reference of Amazon S3.

use std::collections::BTreeMap;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::{digest, hmac};
use time::UtcDateTime;
use ureq::http::Method;

use super::credentials::Credentials;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
pub(super) const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Headers by their names in lower case.
pub(super) type Headers<'a> = BTreeMap<&'a str, String>;

/// What a signature covers. The path and the query are escaped, exactly as they are sent.
pub(super) struct Unsigned<'a> {
    pub(super) method: &'a Method,
    pub(super) path: &'a str,
    pub(super) query: &'a str,
    /// They include `host`.
    pub(super) headers: Headers<'a>,
    pub(super) body: &'a [u8],
}

impl<'a> Unsigned<'a> {
    /// All headers to send.
    pub(super) fn sign(self, credentials: &Credentials, region: &str, now: UtcDateTime) -> Headers<'a> {
        let Unsigned { method, path, query, mut headers, body } = self;
        let (time, body_hash) = (amz_date(now), sha256(body));
        headers.extend([("x-amz-date", time.clone()), ("x-amz-content-sha256", body_hash.clone())]);
        headers.extend(credentials.token.clone().map(|token| ("x-amz-security-token", token)));
        let names = headers.keys().copied().collect::<Vec<_>>().join(";");
        let lines: String = headers.iter().flat_map(|(name, value)| [*name, ":", value, "\n"]).collect();
        let request = [method.as_str(), path, query, &lines, &names, &body_hash].join("\n");
        let scope = format!("{}/{region}/s3/aws4_request", &time[..8]);
        let text = [ALGORITHM, &time, &scope, &sha256(request.as_bytes())].join("\n");
        let secret = format!("AWS4{}", credentials.secret).into_bytes();
        let signature = hex(&mac(&scope.split('/').fold(secret, |key, part| mac(&key, part)), &text));
        let key = &credentials.key;
        let value =
            format!("{ALGORITHM} Credential={key}/{scope}, SignedHeaders={names}, Signature={signature}");
        headers.insert("authorization", value);
        headers
    }
}

/// The `parameters` of a query or a form, in the order and with the escapes that a signature needs.
pub(super) fn encode(parameters: &[(&str, &str)]) -> String {
    let mut sorted = parameters.to_vec();
    sorted.sort_unstable();
    let pairs = sorted.iter().map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, ESCAPED)));
    pairs.collect::<Vec<_>>().join("&")
}

/// The basic format of ISO 8601, such as `20260102T030405Z`.
fn amz_date(time: UtcDateTime) -> String {
    let ((year, month, day), (hour, minute, second)) = (time.to_calendar_date(), time.as_hms());
    format!("{year:04}{:02}{day:02}T{hour:02}{minute:02}{second:02}Z", u8::from(month))
}

fn mac(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

#[cfg(test)]
mod tests {
    use time::format_description::well_known::Rfc3339;

    use super::*;

    #[test]
    fn a_signature_is_the_one_that_botocore_computes() {
        let query = encode(&[("uploadId", "a+b/ ä~="), ("partNumber", "2")]);
        let headers = [("host", "store:9000".to_owned())].into();
        let request =
            Unsigned { method: &Method::PUT, path: "/b/a%20b", query: &query, headers, body: b"part" };
        let credentials =
            Credentials { key: "key".into(), secret: "se/cret".into(), token: Some("token".into()) };
        let now = UtcDateTime::parse("2026-01-02T03:04:05Z", &Rfc3339).unwrap();
        assert_eq!(
            request.sign(&credentials, "eu-west-1", now)["authorization"],
            "AWS4-HMAC-SHA256 Credential=key/20260102/eu-west-1/s3/aws4_request, \
             SignedHeaders=host;x-amz-content-sha256;x-amz-date;x-amz-security-token, \
             Signature=a35ea7b336fe6466ad0ea7a08edd319e17f51db3f7a07d5a045ef8fc7c3dd8b6"
        );
    }
}
