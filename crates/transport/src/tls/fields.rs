//! Reads the fields of a certificate. Nothing here checks a signature.

use std::fmt::Write as _;
use std::net::IpAddr;
use std::time::Duration;

use x509_parser::prelude::{ASN1Time, GeneralName};

/// A URI among the subjectAltNames with this prefix names the node that the certificate is for. A host is not enough: nodes on one
/// machine share it, and a node may return at another.
pub const NODE_URI_PREFIX: &str = "urn:quorate:node:";
/// A URI among the subjectAltNames with this prefix names the node's cluster, so that several clusters can share a CA.
pub const CLUSTER_URI_PREFIX: &str = "urn:quorate:cluster:";

/// What a certificate says.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateFields {
    /// The distinguished name, such as `O=Example, CN=n1`.
    pub subject: String,
    /// The subject's common name; empty if it has none.
    pub common_name: String,
    /// The serial number in hexadecimal, as `openssl x509 -serial` prints it.
    pub serial: String,
    /// The node in its URI with [`NODE_URI_PREFIX`].
    pub node: Option<String>,
    /// The cluster in its URI with [`CLUSTER_URI_PREFIX`].
    pub cluster: Option<String>,
    /// The host names and IP addresses that it is valid for.
    pub hosts: Vec<String>,
    /// Whether it may sign other certificates.
    pub is_ca: bool,
    /// Whether its extendedKeyUsage lists `serverAuth`.
    pub has_server_auth: bool,
    /// When it is valid.
    pub validity: Validity,
    /// The public key with its algorithm: a SubjectPublicKeyInfo in DER.
    pub public_key: Vec<u8>,
}

impl CertificateFields {
    /// The fields of a certificate in DER, or `None` if it is malformed.
    pub fn parse(der: &[u8]) -> Option<CertificateFields> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let names = certificate.subject_alternative_name().ok()?;
        let names = names.map_or(&[][..], |names| &names.value.general_names);
        let uri = |prefix| {
            names.iter().find_map(|name| match name {
                GeneralName::URI(uri) => uri.strip_prefix(prefix).map(str::to_owned),
                _ => None,
            })
        };
        let common_name = certificate.subject().iter_common_name().find_map(|name| name.as_str().ok());
        let seconds = |time: ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0);
        Some(CertificateFields {
            subject: certificate.subject().to_string(),
            common_name: common_name.unwrap_or_default().to_owned(),
            serial: hexadecimal(&certificate.serial.to_bytes_be()),
            node: uri(NODE_URI_PREFIX),
            cluster: uri(CLUSTER_URI_PREFIX),
            hosts: names.iter().filter_map(host).collect(),
            is_ca: certificate.is_ca(),
            has_server_auth: certificate
                .extended_key_usage()
                .ok()?
                .is_some_and(|usage| usage.value.server_auth),
            validity: Validity {
                begins_at: seconds(certificate.validity().not_before),
                expires_at: seconds(certificate.validity().not_after),
            },
            public_key: certificate.public_key().raw.to_vec(),
        })
    }
}

/// The time in which a certificate is valid, in seconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Validity {
    /// The first second in which the certificate is valid.
    pub begins_at: u64,
    /// The last second in which the certificate is valid.
    pub expires_at: u64,
}

impl Validity {
    /// When warnings begin: in the last fifth of the lifetime, but no more than `notice_max` before it expires. A certificate that
    /// is renewed automatically after two thirds of its lifetime never gets there, however short it is.
    pub fn warning_at(&self, notice_max: Duration) -> u64 {
        let lifetime = self.expires_at.saturating_sub(self.begins_at);
        self.expires_at - (lifetime / 5).min(notice_max.as_secs())
    }
}

/// When a certificate in DER expires, in seconds since the Unix epoch.
pub(super) fn expires_at(der: &impl AsRef<[u8]>) -> Option<u64> {
    Some(CertificateFields::parse(der.as_ref())?.validity.expires_at)
}

fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02X}");
        text
    })
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            Some(v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?.to_string())
        }
        _ => None,
    }
}
