//! TLS 1.2 and 1.3 with the certificates of a private CA, by rustls.
//!
//! Invariants:
//! - a caller that presents a certificate is accepted only if the CA has signed it. Whether it must present one is up to the
//!   listener, which can then refuse it in its own protocol;
//! - sessions are not resumed: that would skip the check of a certificate that has expired or whose CA was removed;
//! - the certificate of a node is valid for servers and clients, that of a client for clients only.

mod certificate;
mod client;
mod error;
mod fields;
mod files;
mod key;
mod names;
mod server;
mod stream;

pub use certificate::TlsPeer;
pub use client::{ClientTls, TlsTransport};
pub use error::{TlsFileError, explain};
pub use fields::{CLUSTER_URI_PREFIX, CertificateFields, NODE_URI_PREFIX, Validity};
pub use files::{Authority, Identity, read_certificates, read_key};
pub use names::RequiredNames;
pub use server::{ClientCertificate, ServerTls, begins_with_tls};
pub use stream::Stream;

use std::sync::{Arc, LazyLock};

use rustls::crypto::CryptoProvider;

pub(crate) use error::is_of_tls;

/// The algorithms, with AES-128-GCM and X25519 first: they are the fastest.
static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    #[allow(
        deprecated,
        reason = "ring has no post-quantum key exchange, but builds in a tenth of the time of aws-lc"
    )]
    let mut provider = rustls::crypto::ring::default_provider();
    let is_preferred = |name: &str| name.contains("AES_128_GCM");
    provider.cipher_suites.sort_by_key(|suite| !suite.suite().as_str().is_some_and(is_preferred));
    provider.kx_groups.sort_by_key(|group| group.name() != rustls::NamedGroup::X25519);
    Arc::new(provider)
});
