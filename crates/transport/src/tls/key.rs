//! Completes ECDSA keys that lack their public part.
//!
//! RFC 5915 makes that part optional and Java's keytool omits it, but ring requires it (ring#2133). It is taken from the certificate;
//! ring then checks that it belongs to the private part.

use rustls::pki_types::PrivateKeyDer;
use yasna::Tag;

const SEC1_VERSION: u8 = 1;
const PKCS8_VERSION: u8 = 0;

/// The private part of an ECDSA key. `None`: it is another kind of key.
pub(super) fn private_part(key: &PrivateKeyDer<'_>) -> Option<Vec<u8>> {
    let sec1 = match key {
        PrivateKeyDer::Pkcs8(key) => &octets_at(2, key.secret_pkcs8_der())?,
        other => other.secret_der(),
    };
    octets_at(1, sec1)
}

/// The key in PKCS#8 format that consists of `private_part` and `public_key`, a SubjectPublicKeyInfo.
pub(super) fn from_parts(private_part: &[u8], public_key: &[u8]) -> Option<PrivateKeyDer<'static>> {
    let [algorithm, point] = &fields(public_key)?[..] else { return None };
    let sec1 = yasna::construct_der(|writer| {
        writer.write_sequence(|key| {
            key.next().write_u8(SEC1_VERSION);
            key.next().write_bytes(private_part);
            key.next().write_tagged(Tag::context(1), |public_part| public_part.write_der(point));
        });
    });
    let pkcs8 = yasna::construct_der(|writer| {
        writer.write_sequence(|key| {
            key.next().write_u8(PKCS8_VERSION);
            key.next().write_der(algorithm);
            key.next().write_bytes(&sec1);
        });
    });
    Some(PrivateKeyDer::Pkcs8(pkcs8.into()))
}

/// The contents of the OCTET STRING at `index` of a SEQUENCE.
#[expect(
    clippy::redundant_closure_for_method_calls,
    reason = "the method is not general enough in its lifetimes"
)]
fn octets_at(index: usize, sequence: &[u8]) -> Option<Vec<u8>> {
    yasna::parse_der(fields(sequence)?.get(index)?, |field| field.read_bytes()).ok()
}

/// The fields of a SEQUENCE, each in DER.
#[expect(
    clippy::redundant_closure_for_method_calls,
    reason = "the method is not general enough in its lifetimes"
)]
fn fields(sequence: &[u8]) -> Option<Vec<Vec<u8>>> {
    yasna::parse_der(sequence, |reader| reader.collect_sequence_of(|field| field.read_der())).ok()
}
