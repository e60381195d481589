//! The side of TLS that accepts connections.

use std::io;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use super::certificate::described;
use super::{Authority, Identity, PROVIDER, Stream, TlsFileError, TlsPeer};
use crate::Socket;

/// The type of a TLS record with a handshake. No other protocol of ours begins with it.
const HANDSHAKE_RECORD: u8 = 0x16;

/// Waits for the first byte of `stream`, without consuming it, and returns whether it is that of TLS.
///
/// # Errors
/// The connection ended before.
pub async fn begins_with_tls(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    match stream.peek(&mut first).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(first == [HANDSHAKE_RECORD]),
    }
}

/// Whether a caller is asked for a certificate. Browsers would ask their user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientCertificate {
    /// It is, and may present none.
    Requested,
    /// The client is not asked for a certificate.
    NotRequested,
}

/// The settings of a node for connections that it accepts. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ServerTls {
    requesting: Arc<ServerConfig>,
    not_requesting: Arc<ServerConfig>,
}

impl ServerTls {
    /// Checks that `authority` accepts `identity` as that of node `name`, at `addr` if others dial it.
    pub fn new(
        authority: &Authority,
        identity: &Identity,
        name: &str,
        addr: Option<&str>,
    ) -> Result<ServerTls, TlsFileError> {
        let invalid = |why| TlsFileError::new(&identity.path, format!("the certificate {why}"));
        let verifier = verifier(authority);
        let own = TlsPeer { chain: identity.certified.cert.clone().into() };
        own.check_is_node(authority).map_err(invalid)?;
        let as_client = verifier.verify_client_cert(&own.chain[0], &own.chain[1..], UnixTime::now());
        as_client.map_err(described).map_err(invalid)?;
        if let Some(other) = own.node().filter(|named| named != name) {
            return Err(invalid(format!("is that of node {other}, and this is {name}")));
        }
        addr.map_or(Ok(()), |addr| own.check_host(addr)).map_err(invalid)?;
        Ok(ServerTls {
            requesting: config(identity.resolver(), verifier),
            not_requesting: config(identity.resolver(), WebPkiClientVerifier::no_client_auth()),
        })
    }

    /// The same, but the certificates of callers must be signed by `callers` instead.
    #[must_use]
    pub fn trusting(self, callers: &Authority) -> ServerTls {
        ServerTls {
            requesting: config(Arc::clone(&self.requesting.cert_resolver), verifier(callers)),
            ..self
        }
    }

    /// Makes the handshake. It has no deadline; [`explain`](super::explain) describes its errors.
    pub async fn accept(&self, stream: TcpStream, certificate: ClientCertificate) -> io::Result<Stream> {
        let config = match certificate {
            ClientCertificate::Requested => &self.requesting,
            ClientCertificate::NotRequested => &self.not_requesting,
        };
        match TlsAcceptor::from(Arc::clone(config)).accept(stream).into_fallible().await {
            Ok(accepted) => {
                // No session ticket acknowledges the client's last message. With Nagle's algorithm, its first request would wait 40 ms.
                #[cfg(target_os = "linux")]
                let _ = accepted.get_ref().0.set_quickack(true);
                Ok(Stream::Tls(Box::new(accepted.into())))
            }
            Err((failure, stream)) => {
                // The alert says why.
                Socket::from(Stream::Plain(stream)).linger().await;
                Err(failure)
            }
        }
    }
}

fn verifier(authority: &Authority) -> Arc<dyn ClientCertVerifier> {
    WebPkiClientVerifier::builder_with_provider(Arc::clone(&authority.roots), Arc::clone(&PROVIDER))
        .allow_unauthenticated()
        // Clients that get names of CAs withhold a certificate of another one, and the refusal could not say so.
        .clear_root_hint_subjects()
        .build()
        .expect("an authority has a certificate")
}

fn config(own: Arc<dyn ResolvesServerCert>, verifier: Arc<dyn ClientCertVerifier>) -> Arc<ServerConfig> {
    let mut config = ServerConfig::builder_with_provider(Arc::clone(&PROVIDER))
        .with_safe_default_protocol_versions()
        .expect("ring supports them")
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(own);
    config.ignore_client_order = true;
    (config.session_storage, config.send_tls13_tickets) = (Arc::new(NoServerSessionStorage {}), 0);
    Arc::new(config)
}
