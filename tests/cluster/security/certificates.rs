//! Lifetimes and renewal of certificates, the warnings before they expire, and keys of other tools.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_test_support::cluster::Cluster;
use quorate_transport::tls::{CertificateFields, read_certificates};
use quorate_types::Level;
use rcgen::KeyPair;

use super::other_tool::Draft;
use super::{TLS, prepare, secured};

const DAY_HOURS: u64 = 24;
const YEAR_HOURS: u64 = 365 * DAY_HOURS;

fn fields(cluster: &Cluster, file: &str) -> CertificateFields {
    CertificateFields::parse(&read_certificates(&cluster.file(file)).expect("PEM")[0]).expect("a certificate")
}

/// The warnings of `kvctl status` about expiry, after n1 has read its files again.
fn warnings(cluster: &Cluster) -> String {
    cluster.reload(1);
    assert_eq!(cluster.counter(1, "reload_failing"), Some(0));
    let status = cluster.run("status").stdout;
    status.lines().filter(|line| line.contains(" of n1 ") && line.contains("expire")).collect()
}

#[test]
fn a_renewal_includes_nodes_that_have_joined_and_no_other_certificate() {
    for path in ["certs/{node}.crt", "nodes/db-{node}/tls.pem"] {
        let cluster = secured(1, &format!("{TLS}cert = \"{path}\"\n"));
        cluster.run("cert node n4 --host db4.example --valid-for 20d");
        Draft::server().write(&cluster, "wiki", "ca");
        let file = path.replace("{node}", "n4");
        let old = fields(&cluster, &file);
        let answer = cluster.run("cert renew -o json").json();
        let renewed: Vec<_> =
            answer["certificates"].as_array().expect("a list").iter().map(|row| &row["for"]).collect();
        assert_eq!(renewed, ["node n1", "node n4"]);
        let new = fields(&cluster, &file);
        assert!(new.validity.expires_at > old.validity.expires_at + 800 * 86_400);
        assert_eq!(
            (new.hosts, new.public_key, new.cluster.as_deref()),
            (old.hosts, old.public_key, Some("test"))
        );
    }
}

#[test]
fn the_certificate_of_a_node_lasts_825_days_at_most() {
    let cluster = prepare(1);
    for (command, is_cut) in [("cert init", false), ("cert renew --valid-for 1095d", true)] {
        assert_eq!(cluster.run(command).stderr.contains("the lifetime is cut to 825 days"), is_cut);
        let validity = fields(&cluster, "certs/n1.crt").validity;
        assert_eq!(validity.expires_at - validity.begins_at + 1, 825 * 86_400);
    }
}

#[test]
fn the_warning_follows_the_lifetime_of_the_certificate_and_a_renewal_ends_it() {
    let mut cluster = secured(1, TLS);
    cluster.start_all();
    for (left, lifetime, is_due) in [
        (24, 72, false),
        (31 * DAY_HOURS, YEAR_HOURS, false),
        (29 * DAY_HOURS, YEAR_HOURS, true),
        (14, 72, true),
    ] {
        Draft::server().of_node("n1").aged(lifetime - left, lifetime).write(&cluster, "n1", "ca");
        assert_eq!(
            warnings(&cluster).contains("the certificate of n1 expires in"),
            is_due,
            "{left} of {lifetime} hours"
        );
    }
    cluster.await_log(1, "the certificate of this node expires soon");
    cluster.run("cert renew --valid-for 1h");
    assert_eq!(warnings(&cluster), "");
}

#[test]
fn the_warning_follows_the_chain_in_use_and_no_other_certificate_in_its_files() {
    let mut cluster = secured(1, TLS);
    let expiring = || Draft::ca().aged(YEAR_HOURS - 9 * DAY_HOURS - 12, YEAR_HOURS);
    let [old_root, root] = [expiring(), Draft::ca()].map(|draft| draft.write(&cluster, "ca", "ca"));
    let [old_other, other] = [expiring(), Draft::ca()].map(|draft| draft.write(&cluster, "other", "other"));
    let [old_middle, middle] = [expiring(), Draft::ca()].map(|draft| draft.write(&cluster, "middle", "ca"));
    let own = Draft::server().of_node("n1").aged(1, 72).write(&cluster, "n1", "middle");
    cluster.write("certs/n1.crt", &format!("{own}{middle}"));
    cluster.run("cert client admin");
    cluster.credentials = cluster.credentials_of("admin");
    cluster.start_all();
    for (case, roots, intermediates, is_due) in [
        ("an expiring root", format!("{other}{old_root}"), middle.clone(), true),
        ("an expiring intermediate", root.clone(), old_middle.clone(), true),
        ("unused certificates", format!("{old_other}{root}"), format!("{middle}{old_other}"), false),
        ("renewed CAs", format!("{old_root}{root}"), format!("{old_middle}{middle}"), false),
    ] {
        cluster.write("certs/ca.crt", &roots);
        cluster.write("certs/n1.crt", &format!("{own}{intermediates}"));
        let found = warnings(&cluster);
        assert!(
            if is_due { found.contains("the CA of n1 expires in 9d") } else { found.is_empty() },
            "{case}: {found}"
        );
    }
}

/// cert-manager#6323: the renewal seemed to succeed, and clients refused its result.
#[test]
fn an_expired_ca_signs_nothing_and_is_changed_without_a_restart() {
    let mut cluster = secured(1, TLS);
    Draft::ca().aged(1, YEAR_HOURS).write(&cluster, "ca", "ca");
    assert!(cluster.run("cert renew").stderr.contains("the CA expires first"));
    Draft::ca().aged(YEAR_HOURS + 1, YEAR_HOURS).write(&cluster, "ca", "ca");
    cluster.spawn(1);
    assert!(cluster.run("status").stdout.contains("the CA of n1 has expired"));
    let refused = cluster.attempt("cert renew");
    assert!(refused.code == 2 && refused.stderr.contains("ca.crt has expired"), "{refused:?}");

    cluster.run("cert init --dir @new");
    cluster.run("cert client admin --dir @new");
    std::fs::remove_dir_all(cluster.file("certs")).expect("removed");
    std::fs::rename(cluster.file("new"), cluster.file("certs")).expect("renamed");
    cluster.credentials = cluster.credentials_of("admin");
    assert_eq!(warnings(&cluster), "");
}

/// rke2#8318
#[test]
fn a_certificate_that_expired_while_the_cluster_was_stopped_is_renewed_without_it() {
    let mut cluster = secured(1, TLS);
    cluster.start_all();
    cluster.put(1, "k", "v", Level::All).expect("written");
    cluster.kill(1);
    Draft::server().of_node("n1").aged(73, 72).write(&cluster, "n1", "ca");
    cluster.assert_refused(1, 2, "the certificate has expired");
    cluster.run("cert renew");
    cluster.start_all();
    assert_eq!(cluster.get(1, "k", Level::All).expect("read").as_deref(), Some("v"));
}

/// A P-256 key of `kvctl` as Java's keytool encodes it: it ends after the private part.
fn without_public_part(pem: &str) -> String {
    let mut der = KeyPair::from_pem(pem).expect("a key").serialize_der()[1..68].to_vec();
    // The tag of the outer sequence, its length, and the lengths of the octet string and the sequence in it.
    (der[0], der[1], der[27], der[29]) = (0x30, 65, 39, 37);
    format!(
        "Key Attributes: <No Attributes>\n-----BEGIN PRIVATE KEY-----\n{}\n-----END PRIVATE KEY-----\n",
        BASE64_STANDARD.encode(der)
    )
}

#[test]
fn a_key_without_its_public_part_works_for_a_ca_a_node_and_a_client_but_only_with_its_certificate() {
    let mut cluster = secured(1, &format!("{TLS}client_certs = true\n"));
    for file in ["certs/ca.key", "certs/n1.key", "certs/client.admin.key"] {
        cluster.write(file, &without_public_part(&cluster.text(file)));
    }
    cluster.run("cert renew");
    cluster.start_all();
    cluster.run("put k v --client-cert @certs/client.admin.crt");
    cluster.kill(1);
    cluster.write("certs/n1.key", &cluster.text("certs/client.admin.key"));
    cluster.assert_refused(1, 2, "the ECDSA key does not belong to the certificate");
}
