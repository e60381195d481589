//! What a certificate on disk says.

use std::net::IpAddr;
use std::path::Path;

use quorate_transport::tls::{NODE_URI_PREFIX, read_certificates};
use x509_parser::prelude::{GeneralName, X509Certificate};

use crate::answer::Answer;
use crate::files::refused;
use crate::text::{age, time, wall_ms};

/// One certificate.
pub struct Summary {
    /// `CA`, `node n1` or `client alice`.
    pub holder: String,
    pub hosts: Vec<String>,
    pub ends_at_ms: u64,
    pub public_key: Vec<u8>,
    pub der: Vec<u8>,
}

impl Summary {
    /// Those of a PEM file.
    pub fn read(path: &Path) -> Result<Vec<Summary>, Answer> {
        let invalid =
            |why: String| refused(&why, "`kvctl cert init` makes certificates; --dir names their directory");
        let parse = |der: Vec<u8>| match x509_parser::parse_x509_certificate(&der) {
            Ok((_, certificate)) => Ok(Summary::of(&certificate, der.clone())),
            Err(why) => Err(invalid(format!("{}: it has an invalid certificate: {why}", path.display()))),
        };
        read_certificates(path)
            .map_err(|why| invalid(why.to_string()))?
            .iter()
            .map(|der| parse(der.to_vec()))
            .collect()
    }

    fn of(certificate: &X509Certificate<'_>, der: Vec<u8>) -> Summary {
        let names = certificate
            .subject_alternative_name()
            .ok()
            .flatten()
            .map_or(&[][..], |names| &names.value.general_names);
        let node = names.iter().find_map(|name| match name {
            GeneralName::URI(uri) => uri.strip_prefix(NODE_URI_PREFIX),
            _ => None,
        });
        let common_name =
            certificate.subject().iter_common_name().find_map(|name| name.as_str().ok()).unwrap_or_default();
        let usage = certificate.extended_key_usage().ok().flatten();
        let holder = match usage {
            _ if certificate.is_ca() => "CA".to_owned(),
            Some(usage) if !usage.value.server_auth => format!("client {}", common_name.escape_debug()),
            _ => format!("node {}", node.unwrap_or(common_name).escape_debug()),
        };
        Summary {
            holder,
            hosts: names.iter().filter_map(host).collect(),
            ends_at_ms: u64::try_from(certificate.validity().not_after.timestamp()).unwrap_or(0) * 1000,
            public_key: certificate.public_key().subject_public_key.data.to_vec(),
            der,
        }
    }

    /// The day of its end, and the time until then if that is soon.
    pub fn until_text(&self) -> String {
        let day = &time(self.ends_at_ms)[..10];
        match self.ends_at_ms.checked_sub(wall_ms()) {
            None => format!("{day} (EXPIRED)"),
            Some(left) if u128::from(left) < quorate_status::CERTIFICATE_WARNING.as_millis() => {
                format!("{day} (in {})", age(left))
            }
            Some(_) => day.to_owned(),
        }
    }
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
                .ok()
                .map(|address| address.to_string())
        }
        _ => None,
    }
}
