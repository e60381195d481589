//! Checks certificates outside a handshake: whether they are still valid, and of which node they are.

use std::sync::Arc;

use quorate_types::host_and_port;
use rustls::CertificateError;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use webpki::{EndEntityCert, KeyUsage};

use super::error::explain_certificate;
use super::{Authority, CertificateFields, PROVIDER};

/// The other side of a TLS connection.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TlsPeer {
    /// Its certificate and those of intermediate CAs; empty if it presented none.
    pub(super) chain: Arc<[CertificateDer<'static>]>,
}

impl TlsPeer {
    pub(crate) fn of(session: &rustls::CommonState) -> TlsPeer {
        TlsPeer { chain: session.peer_certificates().unwrap_or_default().into() }
    }

    /// Whether it presented a certificate.
    pub fn has_certificate(&self) -> bool {
        !self.chain.is_empty()
    }

    /// Whether a handshake with its certificate would succeed now.
    pub fn is_signed_by(&self, authority: &Authority) -> bool {
        let Some((own, intermediates)) = self.chain.split_first() else { return false };
        let (algorithms, roots) = (PROVIDER.signature_verification_algorithms.all, &authority.roots.roots);
        EndEntityCert::try_from(own).is_ok_and(|own| {
            let (now, usage) = (UnixTime::now(), KeyUsage::client_auth());
            own.verify_for_usage(algorithms, roots, intermediates, now, usage, None, None).is_ok()
        })
    }

    /// Checks that it has the certificate of a node: one with `serverAuth`.
    ///
    /// # Errors
    /// Why not, as the rest of a sentence about the certificate.
    pub fn check_is_node(&self, authority: &Authority) -> Result<(), String> {
        let (algorithms, own) = (PROVIDER.signature_verification_algorithms.all, self.parsed()?);
        verify_server_cert_signed_by_trust_anchor(
            &own,
            &authority.roots,
            &self.chain[1..],
            UnixTime::now(),
            algorithms,
        )
        .map_err(described)?;
        // TLS takes a certificate without extendedKeyUsage for any purpose, and those of clients often have none.
        let is_for_servers = self.fields().is_some_and(|fields| fields.has_server_auth);
        if is_for_servers { Ok(()) } else { Err(explain_certificate(&CertificateError::InvalidPurpose)) }
    }

    /// Checks that its certificate is valid for the host of `addr`.
    ///
    /// # Errors
    /// Why not, as the rest of a sentence about the certificate.
    pub fn check_host(&self, addr: &str) -> Result<(), String> {
        let host = server_name(addr).ok_or_else(|| format!("can't be valid for {addr}"))?;
        verify_server_name(&self.parsed()?, &host).map_err(described)
    }

    /// The node that its certificate names, if it names one.
    pub fn node(&self) -> Option<String> {
        self.fields()?.node
    }

    /// What its certificate says, if it presented one. Parses it at each call.
    pub fn fields(&self) -> Option<CertificateFields> {
        CertificateFields::parse(self.chain.first()?)
    }

    fn parsed(&self) -> Result<ParsedCertificate<'_>, String> {
        ParsedCertificate::try_from(self.chain.first().ok_or("is missing")?).map_err(described)
    }
}

pub(super) fn described(error: rustls::Error) -> String {
    match error {
        rustls::Error::InvalidCertificate(why) => explain_certificate(&why),
        other => format!("is invalid: {other}"),
    }
}

/// The host of `addr`, which is `host:port`.
pub(super) fn server_name(addr: &str) -> Option<ServerName<'static>> {
    // The zone of an IPv6 address, and the final dot of a name, are not in certificates.
    let host = host_and_port(addr)?.0.split('%').next()?.trim_end_matches('.');
    ServerName::try_from(host.to_owned()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_of_an_address_is_found_in_each_notation() {
        let host = |addr| server_name(addr).map(|name| name.to_str().into_owned());
        let hosts =
            ["db1.example.:1", "10.0.0.1:1", "[::1]:1", "[fe80::1%2]:1"].map(|addr| host(addr).unwrap());
        assert_eq!(
            (hosts, host("db1")),
            (["db1.example", "10.0.0.1", "::1", "fe80::1"].map(String::from), None)
        );
    }
}
