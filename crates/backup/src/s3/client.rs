//! Signs and sends requests to one bucket, and repeats those that may succeed later.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use md5::{Digest as _, Md5};
use quorate_status::text::counted;
use quorate_wal::{Io as _, StdIo};
use ureq::http::Method;

use super::credentials::{Credentials, Provider};
use super::failure::{Failure, SERVER_ADVICE};
use super::server::{Response, Server};
use super::settings::{ENCRYPTION, Settings, Variables};
use super::signature::{Headers, Unsigned, encode};
use crate::error::{Error, Files};

/// The pause after a failed attempt doubles from the first to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(20);
/// The attempts until the server has answered once. More would only delay the message about a wrong address.
const FIRST_ATTEMPTS: u32 = 3;
const ENCRYPTION_ADVICE: &str =
    "check that the server supports KV_S3_ENCRYPTION and has KV_S3_KMS_KEY, or unset them";

/// One request. All may be sent more than once.
pub(super) struct Request<'a> {
    pub(super) method: Method,
    /// Empty for the bucket itself.
    pub(super) key: &'a str,
    pub(super) query: Vec<(&'a str, &'a str)>,
    /// A range or a condition, with its name in lower case.
    pub(super) header: Option<(&'a str, &'a str)>,
    pub(super) body: &'a [u8],
    /// The statuses of errors that the caller handles.
    pub(super) accepted: &'a [u16],
    /// The root element of a successful response, if that is XML. S3 may send 200 and then an error, or break off.
    pub(super) root: Option<&'a str>,
}

impl<'a> Request<'a> {
    pub(super) fn new(method: Method, key: &'a str) -> Request<'a> {
        Request { method, key, query: Vec::new(), header: None, body: &[], accepted: &[], root: None }
    }

    /// Whether it writes an object or begins an upload. S3 refuses the headers for encryption in all other requests.
    fn creates_object(&self) -> bool {
        matches!((&self.method, &self.query[..]), (&Method::PUT, []) | (&Method::POST, [("uploads", _)]))
    }
}

/// The connections to one bucket, for any number of threads.
pub(super) struct Client {
    settings: Settings,
    credentials: Provider,
    server: Server,
    has_answered: AtomicBool,
    /// Set from when a request has used all its attempts until the next success. Meanwhile no request is repeated, so that
    /// the command does not wait again for each step of its cleanup.
    has_given_up: AtomicBool,
}

impl Client {
    pub(super) fn new(bucket: &str, variable: Variables<'_>) -> Result<Client, Error> {
        let settings = Settings::new(bucket, variable)?;
        Ok(Client {
            credentials: Provider::new(&settings.region, variable)?,
            server: Server::new(&settings.bucket.to_string(), variable)?,
            settings,
            has_answered: AtomicBool::new(false),
            has_given_up: AtomicBool::new(false),
        })
    }

    /// The response, which is a success or has one of the accepted statuses.
    pub(super) fn send(&self, request: &Request<'_>) -> Result<Response, Error> {
        self.send_checked(request, &|| Ok(()))
    }

    /// As [`Client::send`], but `check` must pass before each attempt.
    pub(super) fn send_checked(
        &self,
        request: &Request<'_>,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<Response, Error> {
        let (mut attempts, mut has_renewed) = (0, false);
        loop {
            check()?;
            let sent = self.credentials.current().and_then(|used| Ok((self.exchange(request, &used)?, used)));
            // Temporary credentials may expire during a long backup, and servers have various codes for that.
            if let Ok((Response { status: 400 | 403, .. }, used)) = &sent
                && !has_renewed
                && self.credentials.renew(used)
            {
                has_renewed = true;
                continue;
            }
            attempts += 1;
            let failure = match sent.and_then(|(response, _)| self.accept(request, response)) {
                Ok(response) => {
                    self.has_given_up.store(false, Ordering::Relaxed);
                    return Ok(response);
                }
                Err(failure) => failure,
            };
            if failure.is_transient && attempts < self.attempts_max(&failure) {
                std::thread::sleep(pause(attempts));
                continue;
            }
            self.has_given_up.fetch_or(failure.is_transient, Ordering::Relaxed);
            let (method, key, attempts) = (&request.method, request.key, counted(attempts.into(), "attempt"));
            let why = format!("{method} /{key} failed after {attempts}: {}", failure.why);
            return Err(self.problem(&why, &failure.advice));
        }
    }

    /// A problem with this bucket.
    pub(super) fn problem(&self, why: &str, advice: &str) -> Error {
        let url = self.settings.bucket.to_string();
        Files::Bucket { url, why: why.to_owned(), advice: advice.to_owned() }.into()
    }

    /// The problem of a response that S3 would not send.
    pub(super) fn unexpected(&self, what: &str) -> Error {
        self.problem(&format!("invalid response: {what}"), SERVER_ADVICE)
    }

    fn attempts_max(&self, last: &Failure) -> u32 {
        // STS answers before the bucket is asked for the first time.
        let has_answered = last.is_response || self.has_answered.load(Ordering::Relaxed);
        match (self.has_given_up.load(Ordering::Relaxed), has_answered) {
            (true, _) => 1,
            (false, false) => self.settings.attempts.min(FIRST_ATTEMPTS),
            (false, true) => self.settings.attempts,
        }
    }

    /// Whether the server is asked to encrypt new objects.
    pub(super) fn encrypts(&self) -> bool {
        !self.settings.encryption.is_empty()
    }

    /// Whether the object of `response` is encrypted in the way that the settings ask for, if they do.
    pub(super) fn is_encrypted_as_wanted(&self, response: &Response) -> bool {
        let wanted = self.settings.encryption.get(ENCRYPTION);
        wanted.is_none_or(|wanted| response.header(ENCRYPTION) == Some(wanted))
    }

    /// Returns `response` if the caller can use it.
    fn accept(&self, request: &Request<'_>, response: Response) -> Result<Response, Failure> {
        self.has_answered.store(true, Ordering::Relaxed);
        let encrypts = request.creates_object() && self.encrypts();
        let has_root = |root| response.xml().is_some_and(|xml| xml.root_element().tag_name().name() == root);
        if (200..300).contains(&response.status) && request.root.is_none_or(has_root) {
            // A server may ignore headers that it does not know. The lock is written first, so no data has been sent then.
            if encrypts && request.method == Method::PUT && !self.is_encrypted_as_wanted(&response) {
                let why = "the server does not confirm the encryption";
                return Err(Failure::permanent(why, ENCRYPTION_ADVICE));
            }
            return Ok(response);
        }
        // A caller takes 404 for a missing object, but it may also stand for the bucket or the KMS key.
        let is_of_other = |code: String| code == "NoSuchBucket" || encrypts && code != "NoSuchKey";
        let is_other_missing = response.status == 404 && response.field("Code").is_some_and(is_of_other);
        if request.accepted.contains(&response.status) && !is_other_missing {
            return Ok(response);
        }
        let failure = Failure::of_response(&response);
        if encrypts && !failure.is_transient && matches!(response.status, 400 | 404 | 501) {
            return Err(Failure::permanent(failure.why, ENCRYPTION_ADVICE));
        }
        Err(failure)
    }

    fn exchange(&self, request: &Request<'_>, credentials: &Credentials) -> Result<Response, Failure> {
        let (method, body, bucket) = (&request.method, request.body, &self.settings.bucket);
        let (path, query) = (bucket.path_of(request.key), encode(&request.query));
        let mut headers = Headers::from([("host", bucket.authority())]);
        headers.extend(request.header.map(|(name, value)| (name, value.to_owned())));
        // A bucket with object lock demands this, although the signature covers the body too.
        headers.extend(
            (method == Method::PUT).then(|| ("content-md5", BASE64_STANDARD.encode(Md5::digest(body)))),
        );
        if request.creates_object() {
            headers.extend(self.settings.encryption.clone());
        }
        let unsigned = Unsigned { method, path: &path, query: &query, headers, body };
        let headers = unsigned.sign(credentials, &self.settings.region, time::UtcDateTime::now());
        self.server.exchange(method, &bucket.url(&path, &query), &headers, body)
    }
}

/// The pause after so many failed attempts. Half of it is random, so that clients do not return together.
fn pause(attempts: u32) -> Duration {
    let (longest, mut random) = (FIRST_PAUSE.saturating_mul(1 << (attempts - 1).min(16)).min(PAUSE_MAX), [0]);
    let _ = StdIo.fill_random(&mut random);
    longest / 2 + longest / 512 * u32::from(random[0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest() {
        for (attempts, longest_ms) in [(1, 100), (2, 200), (8, 12_800), (9, 20_000), (u32::MAX, 20_000)] {
            assert!((longest_ms / 2..=longest_ms).contains(&pause(attempts).as_millis()), "{attempts}");
        }
    }
}
