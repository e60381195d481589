//! Why an attempt has failed, and whether another may succeed.

use std::io::ErrorKind;

use ureq::Proxy;

use super::server::Response;

/// Errors with a status below 500 that go away by themselves.
const TRANSIENT_CODES: [&str; 10] = [
    "RequestTimeout",
    "IncompleteBody",
    "OperationAborted",
    "ConditionalRequestConflict",
    // The body was damaged on the way.
    "BadDigest",
    "XAmzContentSHA256Mismatch",
    // These are from STS and KMS.
    "IDPCommunicationError",
    "Throttling",
    "ThrottlingException",
    // STS also sends this for a valid token, if it could not fetch the keys of the identity provider.
    "InvalidIdentityToken",
];
pub(super) const SERVER_ADVICE: &str = "check the server, AWS_ENDPOINT_URL and the network, then again";

/// A failed attempt. It has no credentials.
pub(super) struct Failure {
    pub(super) why: String,
    pub(super) advice: String,
    pub(super) is_transient: bool,
    /// Whether it is an error that a server has sent, so that the address is right.
    pub(super) is_response: bool,
}

impl Failure {
    pub(super) fn permanent(why: impl Into<String>, advice: &str) -> Failure {
        Failure { why: why.into(), advice: advice.to_owned(), is_transient: false, is_response: false }
    }

    pub(super) fn of_transport(error: &ureq::Error, proxy: Option<&Proxy>) -> Failure {
        let is_tls = match error {
            ureq::Error::Io(error) if error.kind() == ErrorKind::InvalidData => {
                matches!(error.get_ref(), Some(inner) if inner.is::<rustls::Error>())
            }
            other => matches!(other, ureq::Error::Rustls(_)),
        };
        let advice = if is_tls {
            "check the scheme and host of AWS_ENDPOINT_URL; name a private CA in AWS_CA_BUNDLE"
        } else {
            SERVER_ADVICE
        };
        let route = proxy.map(|proxy| format!(" (through the proxy {}:{})", proxy.host(), proxy.port()));
        let why = format!("{error}{}", route.unwrap_or_default());
        Failure { why, advice: advice.to_owned(), is_transient: true, is_response: false }
    }

    pub(super) fn of_response(response: &Response) -> Failure {
        let (status, code) = (response.status, &*response.field("Code").unwrap_or_default());
        let region =
            response.header("x-amz-bucket-region").map(str::to_owned).or_else(|| response.field("Region"));
        let message =
            response.field("Message").unwrap_or_else(|| "the response is not that of S3".to_owned());
        let advice = match (status, code) {
        (300..=399, _) | (_, "AuthorizationHeaderMalformed") => {
            region.map_or("check AWS_REGION and AWS_ENDPOINT_URL".to_owned(), |it| format!("AWS_REGION={it}"))
        }
        (_, "NoSuchBucket") => "create the bucket, or check its name".to_owned(),
        (_, "InvalidObjectState") => "bring the object back from its archive storage class".to_owned(),
        (407, _) => "check the user and the password in the URL of the proxy".to_owned(),
        (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken") => {
            "check the credentials, their permissions, the clock of this machine, and whether the bucket demands KV_S3_ENCRYPTION".to_owned()
        }
        _ => SERVER_ADVICE.to_owned(),
    };
        let printable = |text: String| text.chars().filter(|c| !c.is_control()).take(300).collect();
        Failure {
            why: printable(format!("{}: {message}", format!("{status} {code}").trim_end())),
            advice: printable(advice),
            is_transient: matches!(status, 200 | 408 | 429 | 500 | 502..=504)
                || TRANSIENT_CODES.contains(&code),
            is_response: true,
        }
    }
}
