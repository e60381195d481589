//! TLS and the user of a client.

use std::path::Path;
use std::sync::Arc;

use quorate_transport::tls::{Authority, ClientTls, Identity, TlsFileError, TlsTransport};
use quorate_transport::{Tcp, Transport};
use quorate_wire::Login;

/// How a client proves who it is, and checks the nodes. The default has neither TLS nor a user.
///
/// ```no_run
/// # use quorate_client::{Client, ClientConfig, Credentials};
/// # async fn connect(secret: &str) -> Result<Client, Box<dyn std::error::Error>> {
/// let credentials = Credentials::default().with_ca("certs/ca.crt")?.with_user("shop", secret);
/// Ok(Client::connect_with(ClientConfig::new(["db1:7381"]), &credentials).await?)
/// # }
/// ```
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    authority: Option<Authority>,
    identity: Option<Identity>,
    is_tls_optional: bool,
    login: Option<Login>,
}

impl Credentials {
    /// Uses TLS, and trusts the CAs in this PEM file.
    pub fn with_ca(self, file: impl AsRef<Path>) -> Result<Credentials, TlsFileError> {
        Ok(Credentials { authority: Some(Authority::read(file.as_ref())?), ..self })
    }

    /// Presents the certificate in these PEM files if TLS is used, for nodes with `client_certs = true`.
    pub fn with_certificate(
        self,
        cert: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> Result<Credentials, TlsFileError> {
        Ok(Credentials { identity: Some(Identity::read(cert.as_ref(), key.as_ref())?), ..self })
    }

    /// Connects without TLS if a handshake fails: for the time in which a cluster turns TLS on or off.
    #[must_use]
    pub fn with_optional_tls(self) -> Credentials {
        Credentials { is_tls_optional: true, ..self }
    }

    /// Logs in, on connections with TLS or to loopback. Nodes without users or a password ignore that.
    #[must_use]
    pub fn with_user(self, name: impl Into<String>, secret: impl Into<Vec<u8>>) -> Credentials {
        Credentials { login: Some(Login::new(name, secret)), ..self }
    }

    /// Logs in with the password of `resp.password_file`. As Redis clients do, it sends that also without TLS.
    #[must_use]
    pub fn with_password(self, password: impl Into<Vec<u8>>) -> Credentials {
        Credentials { login: Some(Login::of_password(password)), ..self }
    }

    /// TCP with their TLS.
    pub fn transport(&self) -> Arc<dyn Transport> {
        let tls = self.tls();
        Arc::new(TlsTransport::new(Tcp::default(), move || tls.clone()))
    }

    /// Their settings for TLS, if they use it.
    #[doc(hidden)]
    pub fn tls(&self) -> Option<ClientTls> {
        let tls = self.authority.as_ref().map(|authority| ClientTls::new(authority, self.identity.as_ref()));
        if self.is_tls_optional { tls.map(ClientTls::optional) } else { tls }
    }

    /// Their user and secret.
    pub fn login(&self) -> Option<&Login> {
        self.login.as_ref()
    }
}
