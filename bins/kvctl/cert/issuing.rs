//! Makes keys (ECDSA P-256) and signs certificates, with the extensions that strict clients need.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_transport::tls::NODE_URI_PREFIX;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PublicKeyData as _, SanType,
};

use super::summary::Summary;
use crate::answer::Answer;
use crate::files::{self, Readers, refused};
use crate::text::wall_ms;

const CA_VALID_FOR: Duration = Duration::from_hours(24 * 3653);
/// Certificates begin this long ago, for machines whose clock is behind.
const BACKDATED: Duration = Duration::from_hours(24);

/// The files of a certificate and its key.
pub struct Pair {
    pub cert: PathBuf,
    pub key: PathBuf,
}

/// Whom a certificate is for.
pub enum Holder<'a> {
    Node { id: &'a str, hosts: Vec<String> },
    Client(&'a str),
}

/// A CA with its key.
pub struct Authority(Issuer<'static, KeyPair>);

impl Authority {
    /// Makes one and writes its files.
    pub fn create(files: &Pair, cluster: &str) -> Result<Authority, Answer> {
        // Clients find a CA in a bundle by its name, so a new one has another.
        let mut params = params(&format!("Quorate CA {cluster:.32} {}", wall_ms()), CA_VALID_FOR);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = key_at(&files.key)?;
        files::replace(&files.cert, &params.self_signed(&key).map_err(failed)?.pem(), Readers::All)?;
        Ok(Authority(Issuer::new(params, key)))
    }

    /// Reads the key, and finds its certificate in a file that may have several.
    pub fn open(files: &Pair) -> Result<Authority, Answer> {
        if !files.key.exists() {
            let advice = "run it where the CA's key is, or name its directory with --dir; `kvctl cert init` makes a CA";
            return Err(refused(&format!("there is no {}", files.key.display()), advice));
        }
        let key = key_at(&files.key)?;
        let own = Summary::read(&files.cert)?.into_iter().find(|one| one.public_key == key.der_bytes());
        let why = format!("no certificate in {} belongs to {}", files.cert.display(), files.key.display());
        let own = own.ok_or_else(|| refused(&why, "--dir with the directory of the CA that is in use"))?;
        Ok(Authority(Issuer::from_ca_cert_der(&own.der.into(), key).map_err(failed)?))
    }

    /// Writes a certificate for `holder`, and a key if it has none.
    pub fn issue(&self, files: &Pair, holder: &Holder<'_>, valid_for: Duration) -> Result<(), Answer> {
        let (Holder::Node { id: name, .. } | Holder::Client(name)) = holder;
        let mut params = params(name, valid_for);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ClientAuth];
        params.use_authority_key_identifier_extension = true;
        if let Holder::Node { id, hosts } = holder {
            params.extended_key_usages.push(ServerAuth);
            params.subject_alt_names =
                CertificateParams::new(hosts.clone()).map_err(failed)?.subject_alt_names;
            params
                .subject_alt_names
                .push(SanType::URI(format!("{NODE_URI_PREFIX}{id}").try_into().map_err(failed)?));
        }
        let certificate = params.signed_by(&key_at(&files.key)?, &self.0).map_err(failed)?;
        files::replace(&files.cert, &certificate.pem(), Readers::All)
    }
}

fn params(name: &str, valid_for: Duration) -> CertificateParams {
    let (mut params, now) = (CertificateParams::default(), SystemTime::now());
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) = ((now - BACKDATED).into(), (now + valid_for).into());
    // The default is a hash of the key, which a renewal keeps; browsers refuse two certificates with one number.
    let nanos = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_nanos();
    params.serial_number = Some((nanos as u64).into());
    params
}

/// The key in the file at `path`, which is made if it does not exist.
fn key_at(path: &Path) -> Result<KeyPair, Answer> {
    match std::fs::read_to_string(path) {
        Ok(text) => KeyPair::from_pem(&text).map_err(|_| {
            refused(
                &format!("{} is no key in PKCS#8 format", path.display()),
                "convert it with `openssl pkey`, or remove it",
            )
        }),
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
