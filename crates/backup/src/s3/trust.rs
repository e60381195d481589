//! Which certificates of servers are trusted.

use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use rustls_native_certs::{load_certs_from_paths, load_native_certs};

use super::settings::Variables;

/// Those of boto3, and that of curl. Without them, `SSL_CERT_FILE`, `SSL_CERT_DIR` or else the system has the CAs.
const BUNDLE_VARIABLES: [&str; 3] = ["AWS_CA_BUNDLE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"];

/// The configuration of a client that trusts the certificates which the variables name.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but it is the only provider in the build"
)]
pub(super) fn client_config(variable: Variables<'_>) -> Result<Arc<ClientConfig>, crate::Error> {
    let bundle = BUNDLE_VARIABLES.iter().find_map(|name| Some((name, variable(name)?)));
    let trusted = match bundle.as_ref().map(|(_, path)| Path::new(path)) {
        Some(dir) if dir.is_dir() => load_certs_from_paths(None, Some(dir)).certs,
        Some(file) => load_certs_from_paths(Some(file), None).certs,
        None => load_native_certs().certs,
    };
    let (mut roots, provider) = (RootCertStore::empty(), Arc::new(rustls::crypto::ring::default_provider()));
    roots.add_parsable_certificates(trusted.iter().cloned());
    let Ok(chains) = WebPkiServerVerifier::builder_with_provider(roots.into(), provider.clone()).build()
    else {
        let place = bundle.map_or("this system".to_owned(), |(name, path)| format!("{path} ({name})"));
        let advice = "install ca-certificates, or name a PEM file in AWS_CA_BUNDLE";
        return Err(crate::Error::of_settings(format!("found no CA certificate in {place}"), advice));
    };
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("ring supports them")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Verifier { chains, trusted }));
    Ok(Arc::new(config.with_no_client_auth()))
}

/// Accepts a chain to a trusted certificate, and also such a certificate itself, as curl does. `openssl req -x509` marks the
/// certificate of a server as a CA, which rustls alone refuses.
#[derive(Debug)]
struct Verifier {
    chains: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !self.trusted.iter().any(|trusted| trusted[..] == own[..]) {
            return self.chains.verify_server_cert(own, intermediates, name, ocsp, now);
        }
        // It needs no issuer. The signature of the handshake still proves that the server has its key.
        verify_server_name(&own.try_into()?, name)?;
        let (_, parsed) =
            x509_parser::parse_x509_certificate(own).map_err(|_| CertificateError::BadEncoding)?;
        match now.as_secs().cast_signed() {
            now if now < parsed.validity().not_before.timestamp() => {
                Err(CertificateError::NotValidYet.into())
            }
            now if now > parsed.validity().not_after.timestamp() => Err(CertificateError::Expired.into()),
            _ => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
