//! Makes certificates as another tool than `kvctl` would.

use std::time::{Duration, SystemTime};

use quorate_test_support::cluster::Cluster;
use quorate_transport::tls::NODE_URI_PREFIX;
use rcgen::ExtendedKeyUsagePurpose::{self, ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, SanType};

/// A certificate that is not signed yet. Its serial number is 8A0B.
pub struct Draft(CertificateParams);

impl Draft {
    /// The certificate of a server at the host of the nodes.
    pub fn server() -> Draft {
        Draft::server_at("127.0.0.1")
    }

    pub fn server_at(host: &str) -> Draft {
        let hosts = [host, "localhost"].map(str::to_owned);
        Draft(CertificateParams::new(hosts).expect("valid hosts")).used_for(&[ClientAuth, ServerAuth])
    }

    pub fn ca() -> Draft {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Draft(params)
    }

    pub fn used_for(mut self, usages: &[ExtendedKeyUsagePurpose]) -> Draft {
        self.0.extended_key_usages = usages.to_vec();
        self
    }

    pub fn of_node(mut self, id: &str) -> Draft {
        self.0
            .subject_alt_names
            .push(SanType::URI(format!("{NODE_URI_PREFIX}{id}").try_into().expect("ASCII")));
        self
    }

    /// Valid for `lifetime` hours, of which `age` have passed.
    pub fn aged(mut self, age: u64, lifetime: u64) -> Draft {
        let began = SystemTime::now() - Duration::from_hours(age);
        (self.0.not_before, self.0.not_after) =
            (began.into(), (began + Duration::from_hours(lifetime)).into());
        self
    }

    /// Writes certs/NAME.crt, signed by certs/ISSUER.key, and returns its text. An existing key stays.
    pub fn write(mut self, cluster: &Cluster, name: &str, issuer: &str) -> String {
        let key_of = |name| KeyPair::from_pem(&cluster.text(&format!("certs/{name}.key")));
        let key = key_of(name).or_else(|_| KeyPair::generate()).expect("a key");
        self.0.distinguished_name.push(DnType::CommonName, name);
        self.0.serial_number = Some(0x8a0b.into());
        let signed = if name == issuer {
            self.0.self_signed(&key)
        } else {
            let ca = cluster.text(&format!("certs/{issuer}.crt"));
            self.0.signed_by(
                &key,
                &Issuer::from_ca_cert_pem(&ca, key_of(issuer).expect("a key")).expect("a CA"),
            )
        };
        let text = signed.expect("signed").pem();
        cluster.write(&format!("certs/{name}.key"), &key.serialize_pem());
        cluster.write(&format!("certs/{name}.crt"), &text);
        text
    }
}
