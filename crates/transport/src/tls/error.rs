//! Errors of TLS, in words that say what to correct.

use std::io;
use std::path::{Path, PathBuf};

use rustls::{AlertDescription, CertificateError};
use thiserror::Error;

/// A file with certificates or a key can't be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{}: {problem}", path.display())]
pub struct TlsFileError {
    /// The file.
    pub path: PathBuf,
    /// What is wrong with it.
    pub problem: String,
}

impl TlsFileError {
    pub(super) fn new(path: &Path, problem: impl Into<String>) -> TlsFileError {
        TlsFileError { path: path.to_owned(), problem: problem.into() }
    }
}

/// Whether `error` is one of TLS and not of the socket.
pub(crate) fn is_of_tls(error: &io::Error) -> bool {
    of_tls(error).is_some()
}

fn of_tls(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// Why a TLS connection failed; "it" is the other side.
pub fn explain(error: &io::Error) -> String {
    use AlertDescription as Alert;
    let Some(error) = of_tls(error) else {
        return match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                "it closed the connection during the handshake; it may not use TLS".to_owned()
            }
            io::ErrorKind::TimedOut => "it did not complete the handshake in time".to_owned(),
            _ => error.to_string(),
        };
    };
    match error {
        rustls::Error::InvalidCertificate(why) => format!("its certificate {}", explain_certificate(why)),
        rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType) => {
            "it does not use TLS".to_owned()
        }
        rustls::Error::PeerIncompatible(why) => {
            format!("it has no version or algorithm in common with TLS 1.2 or 1.3 here ({why:?})")
        }
        rustls::Error::AlertReceived(Alert::CertificateExpired) => {
            "it refused our certificate as expired or not yet valid".to_owned()
        }
        rustls::Error::AlertReceived(
            alert @ (Alert::UnknownCA
            | Alert::DecryptError
            | Alert::BadCertificate
            | Alert::UnsupportedCertificate
            | Alert::CertificateUnknown),
        ) => format!("it refused our certificate ({alert:?}): check its CA and the host name"),
        other => other.to_string(),
    }
}

/// What is wrong with a certificate, as the rest of a sentence about it.
pub(super) fn explain_certificate(error: &CertificateError) -> String {
    use CertificateError as E;
    match error {
        E::UnknownIssuer | E::BadSignature => "is not signed by a trusted CA".to_owned(),
        E::ExpiredContext { time, not_after } => {
            format!("has expired {} s ago", time.as_secs().saturating_sub(not_after.as_secs()))
        }
        E::NotValidYetContext { time, not_before } => {
            let seconds = not_before.as_secs().saturating_sub(time.as_secs());
            format!("is valid only in {seconds} s: check the clocks")
        }
        E::NotValidForNameContext { expected, presented } if presented.is_empty() => {
            format!(
                "is not valid for {}: it has no subjectAltName, and its CN does not count",
                expected.to_str()
            )
        }
        E::NotValidForNameContext { expected, presented } => {
            format!("is not valid for {}, only for {}", expected.to_str(), presented.join(", "))
        }
        E::InvalidPurpose | E::InvalidPurposeContext { .. } => {
            "has the wrong extendedKeyUsage: a node needs serverAuth and clientAuth, a client clientAuth"
                .to_owned()
        }
        E::UnsupportedSignatureAlgorithmContext { .. }
        | E::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "is signed with an unsupported algorithm; use RSA with SHA-256 to SHA-512, ECDSA P-256 or P-384 with SHA-256 or \
             SHA-384, or Ed25519"
                .to_owned()
        }
        E::Other(other) => match other.0.downcast_ref() {
            Some(webpki::Error::CaUsedAsEndEntity) => {
                "is that of a CA (CA:TRUE); use one that the CA has signed".to_owned()
            }
            Some(webpki::Error::UnsupportedCertVersion) => {
                "is of X.509 version 1; sign it with extensions, such as extendedKeyUsage".to_owned()
            }
            _ => format!("is invalid: {other}"),
        },
        other => format!("is invalid: {other}"),
    }
}
