//! Signs and sends requests to one bucket, and repeats those that may succeed later.
//!
//! Invariant: no message has the URL of a request, which includes its signature and the session token.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use base64::Engine as _;
use md5::{Digest as _, Md5};
use quorate_wal::{Io as _, StdIo};
use roxmltree::{Document, Node};
use rusty_s3::{Credentials, Method};
use ureq::http::{self, HeaderMap};
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Proxy};

use super::settings::Settings;
use crate::commands::storage::Problem;
use crate::output::exit::Exit;
use crate::output::text::counted;

/// An attempt ends when the server has been silent for this long.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The longest attempt, which is also how long its signature is valid.
const ATTEMPT_MAX: Duration = Duration::from_mins(15);
/// The pause after a failed attempt doubles from the first to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(20);
/// The attempts until the server has answered once. More would only delay the message about a wrong address.
const FIRST_ATTEMPTS: u32 = 3;
const RESPONSE_BYTES_MAX: u64 = 16 << 20;
/// Errors with a status below 500 that go away by themselves. `BadDigest` means that the body was damaged on the way.
const TRANSIENT_CODES: [&str; 5] =
    ["RequestTimeout", "IncompleteBody", "BadDigest", "OperationAborted", "ConditionalRequestConflict"];
const SERVER_ADVICE: &str = "check the server, AWS_ENDPOINT_URL and the network, then again";

/// One request. All may be sent more than once.
pub struct Request<'a> {
    pub method: Method,
    /// Empty for the bucket itself.
    pub key: &'a str,
    pub query: Vec<(&'a str, &'a str)>,
    /// A range or a condition, with its name in lower case.
    pub header: Option<(&'a str, &'a str)>,
    pub body: &'a [u8],
    /// The statuses of errors that the caller handles.
    pub accepted: &'a [u16],
    /// The root element of a successful response, if that is XML. S3 may send 200 and then an error, or break off.
    pub root: Option<&'a str>,
}

impl<'a> Request<'a> {
    pub fn new(method: Method, key: &'a str) -> Request<'a> {
        Request { method, key, query: Vec::new(), header: None, body: &[], accepted: &[], root: None }
    }
}

/// A response with its whole body.
pub struct Response {
    pub status: u16,
    headers: HeaderMap,
    pub body: Vec<u8>,
}

impl Response {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The body as XML. S3 may send blanks first, to keep the connection alive.
    pub fn xml(&self) -> Option<Document<'_>> {
        Document::parse(str::from_utf8(&self.body).ok()?.trim_start()).ok()
    }

    /// The text of an element right below the root.
    pub fn field(&self, name: &str) -> Option<String> {
        text_of(self.xml()?.root_element(), name).map(str::to_owned)
    }
}

/// The text of the child `name` of `node`.
pub fn text_of<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
    node.children().find(|child| child.tag_name().name() == name)?.text()
}

/// Why an attempt has failed.
struct Failure {
    why: String,
    advice: String,
    is_transient: bool,
}

/// The connections to one bucket, for any number of threads.
pub struct Client {
    settings: Settings,
    credentials: Mutex<Credentials>,
    agent: Agent,
    has_answered: AtomicBool,
    /// Set from when a request has used all its attempts until the next success. Meanwhile no request is repeated, so that
    /// the command does not wait again for each step of its cleanup.
    has_given_up: AtomicBool,
}

impl Client {
    pub fn new(settings: Settings) -> Result<Client, Problem> {
        let mut config = Agent::config_builder()
            .http_status_as_error(false)
            // A redirect would send data to a server that the user has not named.
            .max_redirects(0)
            .proxy(None)
            .user_agent(concat!("kvctl/", env!("CARGO_PKG_VERSION")))
            .max_idle_connections_per_host(10)
            .timeout_global(Some(ATTEMPT_MAX))
            .timeout_resolve(Some(SILENCE_MAX))
            .timeout_connect(Some(SILENCE_MAX))
            .timeout_per_read(Some(SILENCE_MAX))
            .timeout_per_write(Some(SILENCE_MAX));
        if settings.bucket.base_url().scheme() == "https" {
            config = config.tls_config(tls(settings.ca_bundle.as_deref())?).proxy(Proxy::try_from_env());
        }
        Ok(Client {
            credentials: Mutex::new(settings.credentials.clone()),
            settings,
            agent: config.build().into(),
            has_answered: AtomicBool::new(false),
            has_given_up: AtomicBool::new(false),
        })
    }

    /// The response, which is a success or has one of the accepted statuses.
    pub fn send(&self, request: &Request<'_>) -> Result<Response, Problem> {
        self.send_checked(request, &|| Ok(()))
    }

    /// As [`Client::send`], but `check` must pass before each attempt.
    pub fn send_checked(
        &self,
        request: &Request<'_>,
        check: &dyn Fn() -> Result<(), Problem>,
    ) -> Result<Response, Problem> {
        let mut attempts = 0;
        loop {
            check()?;
            attempts += 1;
            let failure = match self.attempt(request) {
                Ok(response) => {
                    self.has_given_up.store(false, Ordering::Relaxed);
                    return Ok(response);
                }
                Err(failure) => failure,
            };
            if failure.is_transient && attempts < self.attempts_max() {
                std::thread::sleep(pause(attempts));
                continue;
            }
            self.has_given_up.fetch_or(failure.is_transient, Ordering::Relaxed);
            let (method, key, attempts) = (request.method, request.key, counted(attempts.into(), "attempt"));
            let why = format!("{method} /{key} failed after {attempts}: {}", failure.why);
            return Err(self.problem(&why, &failure.advice));
        }
    }

    /// A problem with this bucket.
    pub fn problem(&self, why: &str, advice: &str) -> Problem {
        Problem::new(Exit::Files, format!("{}: {why}", self.settings.bucket.base_url()), advice)
    }

    /// The problem of a response that S3 would not send.
    pub fn unexpected(&self, what: &str) -> Problem {
        self.problem(&format!("invalid response: {what}"), SERVER_ADVICE)
    }

    fn attempts_max(&self) -> u32 {
        match (self.has_given_up.load(Ordering::Relaxed), self.has_answered.load(Ordering::Relaxed)) {
            (true, _) => 1,
            (false, false) => self.settings.attempts.min(FIRST_ATTEMPTS),
            (false, true) => self.settings.attempts,
        }
    }

    fn attempt(&self, request: &Request<'_>) -> Result<Response, Failure> {
        let credentials = self.credentials.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let response = self.exchange(request, &credentials).map_err(|error| of_transport(&error))?;
        self.has_answered.store(true, Ordering::Relaxed);
        let has_root = |root| response.xml().is_some_and(|xml| xml.root_element().tag_name().name() == root);
        if (200..300).contains(&response.status) && request.root.is_none_or(has_root) {
            return Ok(response);
        }
        let code = response.field("Code").unwrap_or_default();
        if request.accepted.contains(&response.status) && code != "NoSuchBucket" {
            return Ok(response);
        }
        let mut failure = of_response(&response, &code);
        failure.is_transient |= matches!(response.status, 400 | 403) && self.renew(&credentials);
        Err(failure)
    }

    /// Reads the credentials file again, because temporary credentials may expire during a long backup. Returns whether it has
    /// others than the `refused` ones.
    fn renew(&self, refused: &Credentials) -> bool {
        let Some(Ok(current)) = self.settings.profile.as_ref().map(super::settings::Profile::read) else {
            return false;
        };
        let is_new = current != *refused;
        *self.credentials.lock().unwrap_or_else(PoisonError::into_inner) = current;
        is_new
    }

    fn exchange(&self, request: &Request<'_>, credentials: &Credentials) -> Result<Response, ureq::Error> {
        let (bucket, has_body) =
            (&self.settings.bucket, matches!(request.method, Method::Put | Method::Post));
        let md5 = base64::engine::general_purpose::STANDARD.encode(Md5::digest(request.body));
        let mut headers = Vec::from_iter(request.header);
        headers.extend((request.method == Method::Put).then_some(("content-md5", &*md5)));
        headers.sort_unstable();
        let mut query = request.query.clone();
        query.sort_unstable();
        let url = rusty_s3::signing::sign(
            &jiff::Timestamp::now(),
            request.method,
            bucket.object_url(request.key),
            credentials.key(),
            credentials.secret(),
            credentials.token(),
            bucket.region(),
            ATTEMPT_MAX.as_secs(),
            query.iter().copied(),
            headers.iter().copied(),
        );
        let head = http::Request::builder().method(request.method.to_str()).uri(url.as_str());
        let head = headers.iter().fold(head, |head, (name, value)| head.header(*name, *value));
        let response =
            if has_body { self.agent.run(head.body(request.body)?) } else { self.agent.run(head.body(())?) };
        let (head, mut body) = response?.into_parts();
        let mut bytes =
            Vec::with_capacity(body.content_length().unwrap_or(0).min(RESPONSE_BYTES_MAX) as usize);
        std::io::Read::read_to_end(&mut body.with_config().limit(RESPONSE_BYTES_MAX).reader(), &mut bytes)?;
        Ok(Response { status: head.status.as_u16(), headers: head.headers, body: bytes })
    }
}

#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but it is the only provider in the build"
)]
fn tls(ca_bundle: Option<&Path>) -> Result<TlsConfig, Problem> {
    let found = match ca_bundle {
        Some(file) => rustls_native_certs::load_certs_from_paths(Some(file), None),
        None => rustls_native_certs::load_native_certs(),
    };
    if found.certs.is_empty() {
        let place = ca_bundle.map_or("this system".to_owned(), |file| file.display().to_string());
        let advice = "install ca-certificates, or name a PEM file in AWS_CA_BUNDLE";
        return Err(Problem::refused(format!("found no CA certificate in {place}"), advice));
    }
    let roots: Vec<_> = found.certs.iter().map(|der| Certificate::from_der(der).to_owned()).collect();
    Ok(TlsConfig::builder()
        .root_certs(RootCerts::new_with_certs(&roots))
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .build())
}

/// The pause after so many failed attempts. Half of it is random, so that clients do not return together.
fn pause(attempts: u32) -> Duration {
    let (longest, mut random) = (FIRST_PAUSE.saturating_mul(1 << (attempts - 1).min(16)).min(PAUSE_MAX), [0]);
    let _ = StdIo.fill_random(&mut random);
    longest / 2 + longest / 512 * u32::from(random[0])
}

fn of_transport(error: &ureq::Error) -> Failure {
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
    let why = if let ureq::Error::BadUri(_) = error { "invalid URL".to_owned() } else { error.to_string() };
    Failure { why, advice: advice.to_owned(), is_transient: true }
}

fn of_response(response: &Response, code: &str) -> Failure {
    let status = response.status;
    let region =
        response.header("x-amz-bucket-region").map(str::to_owned).or_else(|| response.field("Region"));
    let message = response.field("Message").unwrap_or_else(|| "the response is not that of S3".to_owned());
    let advice = match (status, code) {
        (300..=399, _) | (_, "AuthorizationQueryParametersError" | "AuthorizationHeaderMalformed") => {
            region.map_or("check AWS_REGION and AWS_ENDPOINT_URL".to_owned(), |it| format!("AWS_REGION={it}"))
        }
        (_, "NoSuchBucket") => "create the bucket, or check its name".to_owned(),
        (_, "InvalidObjectState") => "bring the object back from its archive storage class".to_owned(),
        (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken") => {
            "check the credentials, their permissions and the clock of this machine".to_owned()
        }
        _ => SERVER_ADVICE.to_owned(),
    };
    let printable = |text: String| text.chars().filter(|c| !c.is_control()).take(300).collect();
    Failure {
        why: printable(format!("{}: {message}", format!("{status} {code}").trim_end())),
        advice: printable(advice),
        is_transient: matches!(status, 200 | 408 | 429 | 500 | 502..=504) || TRANSIENT_CODES.contains(&code),
    }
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
