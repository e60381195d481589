//! Reads certificates from disk, and describes them for people.

use std::path::Path;

use quorate_status::CERTIFICATE_WARNING;
use quorate_transport::tls::{CertificateFields, Validity, read_certificates};

use crate::output::answer::Answer;
use crate::output::files::refused;
use crate::output::text::{age, time, wall_ms};

/// The certificates of a PEM file, each with its encoding in DER.
pub fn read(path: &Path) -> Result<Vec<(CertificateFields, Vec<u8>)>, Answer> {
    let invalid =
        |why: String| refused(&why, "`kvctl cert init` makes certificates; --dir names their directory");
    let all = read_certificates(path).map_err(|why| invalid(why.to_string()))?;
    let parsed: Option<_> =
        all.iter().map(|der| Some((CertificateFields::parse(der)?, der.to_vec()))).collect();
    parsed.ok_or_else(|| invalid(format!("{}: it has a malformed certificate", path.display())))
}

/// The first certificate of a PEM file, if it can be read.
pub fn first(path: &Path) -> Option<CertificateFields> {
    CertificateFields::parse(read_certificates(path).ok()?.first()?)
}

/// `CA`, `node n1` or `client alice`.
pub fn holder(certificate: &CertificateFields) -> String {
    let (kind, name) = match &certificate.node {
        _ if certificate.is_ca => return "CA".to_owned(),
        _ if !certificate.has_server_auth => ("client", &certificate.common_name),
        node => ("node", node.as_ref().unwrap_or(&certificate.common_name)),
    };
    format!("{kind} {}", name.escape_debug())
}

/// The day on which a certificate expires, and the time until then if that is soon.
pub fn expiry(validity: &Validity) -> String {
    let (expires_at_ms, now_ms) = (validity.expires_at * 1000, wall_ms());
    let day = &time(expires_at_ms)[..10];
    match expires_at_ms.checked_sub(now_ms) {
        None => format!("{day} (EXPIRED)"),
        Some(left) if now_ms / 1000 >= validity.warning_at(CERTIFICATE_WARNING) => {
            format!("{day} (in {})", age(left))
        }
        Some(_) => day.to_owned(),
    }
}
