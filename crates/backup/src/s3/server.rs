//! One exchange with an HTTP server that answers in XML.

use std::time::Duration;

use roxmltree::{Document, Node};
use ureq::http::{self, HeaderMap, Method, Uri};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{ConnectProxyConnector, Connector as _, TcpConnector};
use ureq::{Agent, Proxy};

use super::failure::Failure;
use super::settings::{Variables, invalid_endpoint};
use super::signature::Headers;
use super::tls::Tls;
use super::{proxy, trust};
use crate::error::Error;

/// An attempt ends when the server has been silent for this long.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The longest attempt, which is also how long its signature is valid.
const ATTEMPT_MAX: Duration = Duration::from_mins(15);
const RESPONSE_BYTES_MAX: u64 = 16 << 20;

/// The connections to one server, for any number of threads.
pub(super) struct Server(Agent);

impl Server {
    /// The server of `url`, with the proxy and the CAs that the variables name.
    pub(super) fn new(url: &str, variable: Variables<'_>) -> Result<Server, Error> {
        let uri = url.parse().ok().filter(|uri: &Uri| matches!(uri.scheme_str(), Some("http" | "https")));
        let uri = uri.ok_or_else(invalid_endpoint)?;
        let proxy = proxy::choose(&uri, variable)?;
        let has_tls = proxy.iter().map(Proxy::uri).chain([&uri]).any(|uri| uri.scheme_str() == Some("https"));
        let config = Agent::config_builder()
            .http_status_as_error(false)
            // A redirect would send data to a server that the user has not named.
            .max_redirects(0)
            .proxy(proxy)
            .user_agent(concat!("kvctl/", env!("CARGO_PKG_VERSION")))
            .max_idle_connections_per_host(10)
            .timeout_global(Some(ATTEMPT_MAX))
            .timeout_resolve(Some(SILENCE_MAX))
            .timeout_connect(Some(SILENCE_MAX))
            .timeout_per_read(Some(SILENCE_MAX))
            .timeout_per_write(Some(SILENCE_MAX))
            .build();
        if !has_tls {
            return Ok(Server(config.into()));
        }
        let plain = ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default());
        let connector = plain.chain(Tls(trust::client_config(variable)?));
        Ok(Server(Agent::with_parts(config, connector, DefaultResolver::default())))
    }

    /// The response, whatever its status.
    pub(super) fn exchange(
        &self,
        method: &Method,
        url: &str,
        headers: &Headers<'_>,
        body: &[u8],
    ) -> Result<Response, Failure> {
        let head = http::Request::builder().method(method).uri(url);
        let head = headers.iter().fold(head, |head, (name, value)| head.header(*name, value));
        self.run(head, matches!(*method, Method::PUT | Method::POST).then_some(body))
            .map_err(|error| Failure::of_transport(&error, self.0.config().proxy()))
    }

    fn run(&self, head: http::request::Builder, body: Option<&[u8]>) -> Result<Response, ureq::Error> {
        let response = match body {
            Some(body) => self.0.run(head.body(body)?),
            None => self.0.run(head.body(())?),
        };
        let (head, mut body) = response?.into_parts();
        let mut bytes =
            Vec::with_capacity(body.content_length().unwrap_or(0).min(RESPONSE_BYTES_MAX) as usize);
        std::io::Read::read_to_end(&mut body.with_config().limit(RESPONSE_BYTES_MAX).reader(), &mut bytes)?;
        Ok(Response { status: head.status.as_u16(), headers: head.headers, body: bytes })
    }
}

/// A response with its whole body.
pub(super) struct Response {
    pub(super) status: u16,
    headers: HeaderMap,
    pub(super) body: Vec<u8>,
}

impl Response {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The body as XML. S3 may send blanks first, to keep the connection alive.
    pub(super) fn xml(&self) -> Option<Document<'_>> {
        Document::parse(str::from_utf8(&self.body).ok()?.trim_start()).ok()
    }

    /// The text of the first element with this name.
    pub(super) fn field(&self, name: &str) -> Option<String> {
        self.xml()?.descendants().find_map(|node| text_of(node, name)).map(str::to_owned)
    }
}

/// The text of the child `name` of `node`.
pub(super) fn text_of<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
    node.children().find(|child| child.tag_name().name() == name)?.text()
}
