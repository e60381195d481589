//! The side of TLS that dials.

use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use rustls::ClientConfig;
use rustls::client::Resumption;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::certificate::server_name;
use super::{Authority, Identity, PROVIDER, RequiredNames, Stream, TlsPeer, explain};
use crate::{Connection, Listener, Tcp, Transport, TransportError};

/// The settings for connections that are dialled. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ClientTls {
    config: Arc<ClientConfig>,
    pub(crate) is_optional: bool,
    names: Option<Arc<RequiredNames>>,
}

impl ClientTls {
    /// Accepts nodes whose certificate is of `authority` and valid for the host that is dialled. Presents `identity` on request.
    pub fn new(authority: &Authority, identity: Option<&Identity>) -> ClientTls {
        // A rustls server that is offered P-384 asks for it instead of X25519, which costs another round trip.
        let mut provider = (**PROVIDER).clone();
        provider.kx_groups.retain(|group| group.name() != rustls::NamedGroup::secp384r1);
        let builder = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .expect("ring supports them")
            .with_root_certificates(Arc::clone(&authority.roots));
        let mut config = match identity {
            Some(identity) => builder.with_client_cert_resolver(identity.resolver()),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        ClientTls { config: Arc::new(config), is_optional: false, names: None }
    }

    /// The same, but a handshake fails unless the node's certificate has these names.
    #[must_use]
    pub fn requiring(self, names: RequiredNames) -> ClientTls {
        ClientTls { names: Some(Arc::new(names)), ..self }
    }

    /// The same, but a failed handshake is followed by a connection without TLS. That protects against nobody: it is for the time
    /// in which a cluster turns TLS on or off.
    #[must_use]
    pub fn optional(self) -> ClientTls {
        ClientTls { is_optional: true, ..self }
    }

    /// Makes the handshake with the node at `addr`.
    pub(crate) async fn connect(&self, addr: &str, stream: TcpStream) -> Result<Stream, TransportError> {
        let failed = |error: io::Error| TransportError::Tls { why: explain(&error) };
        let host =
            server_name(addr).ok_or_else(|| failed(io::Error::other("no certificate can name its host")))?;
        let connected =
            TlsConnector::from(Arc::clone(&self.config)).connect(host, stream).await.map_err(failed)?;
        if let Some(names) = &self.names {
            let checked = names.check(&TlsPeer::of(connected.get_ref().1));
            checked.map_err(|problem| TransportError::Tls { why: format!("its certificate {problem}") })?;
        }
        Ok(Stream::Tls(Box::new(connected.into())))
    }
}

/// TCP whose dials use TLS. Its listeners don't: [`ServerTls`](super::ServerTls) accepts TLS.
pub struct TlsTransport<F> {
    tcp: Tcp,
    current: F,
}

impl<F: Fn() -> Option<ClientTls> + Send + Sync> TlsTransport<F> {
    /// `current` returns the settings for each dial, so that certificates can change; `None`: no TLS.
    pub fn new(tcp: Tcp, current: F) -> TlsTransport<F> {
        TlsTransport { tcp, current }
    }
}

#[async_trait]
impl<F: Fn() -> Option<ClientTls> + Send + Sync> Transport for TlsTransport<F> {
    async fn dial(&self, addr: &str) -> Result<Connection, TransportError> {
        self.tcp.dial_with(addr, (self.current)().as_ref()).await
    }

    async fn look_up(&self, addr: &str) -> Result<(), TransportError> {
        self.tcp.look_up(addr).await
    }

    async fn listen(&self, addr: &str) -> Result<Box<dyn Listener>, TransportError> {
        self.tcp.listen(addr).await
    }
}
