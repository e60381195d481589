//! Makes keys (ECDSA P-256) and signs certificates, with the extensions that strict clients need.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use quorate_transport::tls::{CLUSTER_URI_PREFIX, NODE_URI_PREFIX, Validity, read_certificates, read_key};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PublicKeyData as _, SanType,
};

use super::summary;
use crate::output::answer::Answer;
use crate::output::files::{self, Readers, refused};
use crate::output::text::wall_ms;

const CA_VALID_FOR: Duration = Duration::from_hours(24 * 3653);
/// macOS and iOS refuse a server certificate with a longer lifetime, even from a private CA.
pub const NODE_LIFETIME_MAX: Duration = Duration::from_hours(24 * 825);
/// Certificates begin in the past, for machines whose clock is behind: by a tenth of their time, within these bounds. More would
/// put a short certificate near the end of its lifetime, where nodes warn.
const BACKDATED_MIN: Duration = Duration::from_mins(5);
const BACKDATED_MAX: Duration = Duration::from_hours(24);
/// What to do about a CA that expires.
pub const CHANGE_THE_CA: &str =
    "make another CA with `kvctl cert init --dir new`, and change to it as security.md describes";

/// The files of a certificate and its key.
pub struct Pair {
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl Pair {
    /// The certificate at `cert`, and the file beside it with the extension `key`.
    pub fn beside(cert: PathBuf) -> Pair {
        Pair { key: cert.with_extension("key"), cert }
    }
}

/// Whom a certificate is for.
pub enum Holder<'a> {
    Node { id: &'a str, cluster: Option<String>, hosts: Vec<String> },
    Client(&'a str),
}

/// A CA with its key.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pub validity: Validity,
}

impl Authority {
    /// Makes one and writes its files.
    pub fn create(files: &Pair, cluster: &str) -> Result<Authority, Answer> {
        // Clients find a CA in a bundle by its name, so a new one has another.
        let mut params = params(&format!("Quorate CA {cluster:.32} {}", wall_ms()), CA_VALID_FOR);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = key_of(files)?;
        files::replace(&files.cert, &params.self_signed(&key).map_err(failed)?.pem(), Readers::All)?;
        Authority::open(files)
    }

    /// Reads the key, and finds its certificate in a file that may have several.
    pub fn open(files: &Pair) -> Result<Authority, Answer> {
        if !files.key.exists() {
            let advice = "run it where the CA's key is, or name its directory with --dir; `kvctl cert init` makes a CA";
            return Err(refused(&format!("there is no {}", files.key.display()), advice));
        }
        let key = key_of(files)?;
        let own = summary::read(&files.cert)?
            .into_iter()
            .filter(|(fields, _)| fields.public_key == key.subject_public_key_info())
            .max_by_key(|(fields, _)| fields.validity.expires_at);
        let why = format!("no certificate in {} belongs to {}", files.cert.display(), files.key.display());
        let (own, der) =
            own.ok_or_else(|| refused(&why, "--dir with the directory of the CA that is in use"))?;
        if own.validity.expires_at < wall_ms() / 1000 {
            return Err(refused(&format!("the CA in {} has expired", files.cert.display()), CHANGE_THE_CA));
        }
        Ok(Authority {
            issuer: Issuer::from_ca_cert_der(&der.into(), key).map_err(failed)?,
            validity: own.validity,
        })
    }

    /// Writes a certificate for `holder`, and a key if it has none.
    pub fn issue(&self, files: &Pair, holder: &Holder<'_>, valid_for: Duration) -> Result<(), Answer> {
        let (Holder::Node { id: name, .. } | Holder::Client(name)) = holder;
        let mut params = params(name, valid_for);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ClientAuth];
        params.use_authority_key_identifier_extension = true;
        if let Holder::Node { id, cluster, hosts } = holder {
            // Both the first and the last second count.
            params.not_after =
                params.not_after.min(params.not_before + NODE_LIFETIME_MAX - Duration::from_secs(1));
            params.extended_key_usages.push(ServerAuth);
            params.subject_alt_names =
                CertificateParams::new(hosts.clone()).map_err(failed)?.subject_alt_names;
            let cluster = cluster.iter().map(|name| format!("{CLUSTER_URI_PREFIX}{name}"));
            for uri in [format!("{NODE_URI_PREFIX}{id}")].into_iter().chain(cluster) {
                params.subject_alt_names.push(SanType::URI(uri.try_into().map_err(failed)?));
            }
        }
        let certificate = params.signed_by(&key_of(files)?, &self.issuer).map_err(failed)?;
        files::replace(&files.cert, &certificate.pem(), Readers::All)
    }
}

fn params(name: &str, valid_for: Duration) -> CertificateParams {
    let (mut params, now) = (CertificateParams::default(), SystemTime::now());
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let backdated = (valid_for / 10).clamp(BACKDATED_MIN, BACKDATED_MAX);
    (params.not_before, params.not_after) = ((now - backdated).into(), (now + valid_for).into());
    // The default is a hash of the key, which a renewal keeps; browsers refuse two certificates with one number.
    let nanos = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_nanos();
    params.serial_number = Some((nanos as u64).into());
    params
}

/// The key of `pair`, which is made if it does not exist.
fn key_of(pair: &Pair) -> Result<KeyPair, Answer> {
    let path = &pair.key;
    match std::fs::File::open(path) {
        Ok(_) => {
            let key = read_key(path, &read_certificates(&pair.cert).unwrap_or_default()).map_err(|why| {
                refused(&why.to_string(), "correct the file; a node or client without one gets a new key")
            })?;
            KeyPair::try_from(&key).map_err(|_| {
                let why = format!("{} is not in PKCS#8 format", path.display());
                refused(&why, "convert it with `openssl pkey`")
            })
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            // With P-384, each handshake costs a node most of a millisecond more.
            let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)?;
            files::replace(path, &key.serialize_pem(), Readers::Owner).map(|()| key)
        }
        Err(error) => Err(files::unusable("read", path, &error)),
    }
}

/// The value of `--host` as a certificate has it.
pub fn host(text: &str) -> Result<String, Answer> {
    if let Ok(address) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
        return Ok(address.to_string());
    }
    let name = text.trim_end_matches('.').to_ascii_lowercase();
    let is_label = |label: &str| {
        !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
    };
    if name.strip_prefix("*.").unwrap_or(&name).split('.').all(is_label) {
        return Ok(name);
    }
    Err(refused(&format!("{text:?} is no host"), "a name or an IP address, without a port"))
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn failed(error: rcgen::Error) -> Answer {
    refused(&format!("can't make a certificate: {error}"), "check the names, and the files of the CA")
}
