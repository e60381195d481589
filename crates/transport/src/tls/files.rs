//! Reads the CA, and a certificate with its key, from PEM files.

use std::cmp::Reverse;
use std::fmt;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_types::decode_text;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use webpki::{EndEntityCert, KeyUsage};

use super::fields::expires_at;
use super::{CertificateFields, PROVIDER, TlsFileError, key};

/// A bundle of all public CAs has a fifth of this.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The trusted CAs.
#[derive(Clone, Debug)]
pub struct Authority {
    pub(super) roots: Arc<RootCertStore>,
    /// In the order of `roots`.
    certificates: Vec<CertificateDer<'static>>,
}

impl Authority {
    /// Reads one or more certificates.
    pub fn read(path: &Path) -> Result<Authority, TlsFileError> {
        let (certificates, mut roots) =
            (longest_valid_first(read_certificates(path)?), RootCertStore::empty());
        for certificate in &certificates {
            let invalid = |why| TlsFileError::new(path, format!("it has an invalid certificate: {why}"));
            roots.add(certificate.clone()).map_err(invalid)?;
        }
        Ok(Authority { roots: Arc::new(roots), certificates })
    }

    /// These CAs together with those of `other`.
    #[must_use]
    pub fn and(&self, other: &Authority) -> Authority {
        let roots = self.roots.roots.iter().chain(&other.roots.roots).cloned().collect();
        Authority {
            roots: Arc::new(roots),
            certificates: [&self.certificates[..], &other.certificates].concat(),
        }
    }

    /// Their certificates in DER, in an order that does not depend on that of the file.
    pub fn sorted_bytes(&self) -> Vec<u8> {
        let sorted: std::collections::BTreeSet<&[u8]> = self.certificates.iter().map(AsRef::as_ref).collect();
        Vec::from_iter(sorted).concat()
    }

    /// When the last of them expires, in seconds since the Unix epoch.
    pub fn ends_at(&self) -> Option<u64> {
        self.certificates.iter().filter_map(expires_at).max()
    }
}

impl PartialEq for Authority {
    fn eq(&self, other: &Authority) -> bool {
        self.certificates == other.certificates
    }
}

/// The own certificate, followed by those of intermediate CAs, and its key.
#[derive(Clone)]
pub struct Identity {
    pub(super) path: PathBuf,
    pub(super) certified: Arc<CertifiedKey>,
}

impl Identity {
    /// Reads both files, which may be the same, and checks that they belong together.
    pub fn read(cert: &Path, key: &Path) -> Result<Identity, TlsFileError> {
        let chain = read_certificates(cert)?;
        let signer = PROVIDER.key_provider.load_private_key(read_key(key, &chain)?);
        let signer = signer.map_err(|why| TlsFileError::new(key, why.to_string()))?;
        let certified = CertifiedKey::new(chain, signer);
        certified.keys_match().map_err(|why| {
            let problem = match why {
                rustls::Error::InvalidCertificate(why) => {
                    format!("the certificate {}", super::error::explain_certificate(&why))
                }
                _ => format!("its first certificate does not belong to the key in {}", key.display()),
            };
            TlsFileError::new(cert, problem)
        })?;
        Ok(Identity { path: cert.to_owned(), certified: Arc::new(certified) })
    }

    /// When the first of its certificates expires, in seconds since the Unix epoch.
    pub fn ends_at(&self) -> Option<u64> {
        self.certified.cert.iter().filter_map(expires_at).min()
    }

    /// The certificates by which `authority` accepts this node: its own first, the CA last. Other certificates in their files are
    /// left out.
    pub fn chain_to(&self, authority: &Authority) -> Result<Vec<CertificateFields>, TlsFileError> {
        let invalid =
            |why| TlsFileError::new(&self.path, format!("the certificate or its CA is invalid: {why}"));
        let (algorithms, roots) = (PROVIDER.signature_verification_algorithms.all, &authority.roots.roots);
        let own = EndEntityCert::try_from(&self.certified.cert[0]).map_err(invalid)?;
        let intermediates = longest_valid_first(self.certified.cert[1..].to_vec());
        let (now, usage) = (UnixTime::now(), KeyUsage::server_auth());
        let path = own
            .verify_for_usage(algorithms, roots, &intermediates, now, usage, None, None)
            .map_err(invalid)?;
        let root = roots.iter().position(|root| root == path.anchor()).expect("the path ends at one of them");
        std::iter::once(own.der())
            .chain(path.intermediate_certificates().map(webpki::Cert::der))
            .chain([authority.certificates[root].clone()])
            .map(|der| CertificateFields::parse(&der).ok_or_else(|| invalid(webpki::Error::BadDer)))
            .collect()
    }

    pub(super) fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(Arc::clone(&self.certified).into())
    }
}

impl PartialEq for Identity {
    fn eq(&self, other: &Identity) -> bool {
        self.certified.cert == other.certified.cert
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").field("path", &self.path).finish_non_exhaustive()
    }
}

/// The search for a chain takes the first certificate that fits. If a file has a CA's old and renewed one, that should be the latter.
fn longest_valid_first(mut certificates: Vec<CertificateDer<'static>>) -> Vec<CertificateDer<'static>> {
    certificates.sort_by_cached_key(|certificate| Reverse(expires_at(certificate)));
    certificates
}

/// The private key of a PEM file. An ECDSA key without its public part is completed from the one of `certificates` that it belongs to.
pub fn read_key(
    path: &Path,
    certificates: &[CertificateDer<'_>],
) -> Result<PrivateKeyDer<'static>, TlsFileError> {
    let (text, invalid) = (text(path)?, |problem| TlsFileError::new(path, problem));
    if text.contains("ENCRYPTED") {
        return Err(invalid("the key is encrypted; decrypt it with `openssl pkey`"));
    }
    let key = PrivateKeyDer::from_pem_slice(text.as_bytes())
        .map_err(|_| invalid("it has no complete private key in PEM format"))?;
    let is_usable = |key: &PrivateKeyDer<'_>| PROVIDER.key_provider.load_private_key(key.clone_key()).is_ok();
    if is_usable(&key) {
        return Ok(key);
    }
    let private_part = key::private_part(&key).ok_or_else(|| {
        invalid("the key must be RSA of 2,048 to 4,096 bits, ECDSA P-256 or P-384, or Ed25519")
    })?;
    certificates
        .iter()
        .filter_map(|der| key::from_parts(&private_part, &CertificateFields::parse(der)?.public_key))
        .find(is_usable)
        .ok_or_else(|| {
            invalid(
                "the ECDSA key does not belong to the certificate, or its curve is neither P-256 nor P-384",
            )
        })
}

/// The certificates of a PEM file; at least one.
pub fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsFileError> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text(path)?.as_bytes()).collect();
    let problem = match all {
        Ok(all) if !all.is_empty() => return Ok(all),
        Ok(_) => "it has no certificate in PEM format (-----BEGIN CERTIFICATE-----)",
        Err(_) => "it is cut off or damaged",
    };
    Err(TlsFileError::new(path, problem))
}

/// The text of a PEM file, one item a line: editors indent, and `cat` joins files that lack their last line feed.
fn text(path: &Path) -> Result<String, TlsFileError> {
    let mut bytes = Vec::new();
    let read =
        std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| TlsFileError::new(path, error.to_string()))? as u64 > FILE_BYTES_MAX {
        return Err(TlsFileError::new(path, "it has more than 1 MiB"));
    }
    let text = decode_text(&bytes).map_err(|_| {
        TlsFileError::new(path, "it is not in PEM format; convert DER and PKCS#12 with `openssl`")
    })?;
    let text = text.replace('\u{feff}', "").replace("-----BEGIN", "\n-----BEGIN");
    Ok(text.split(['\n', '\r']).flat_map(|line| [line.trim(), "\n"]).collect())
}
