//! Each listener with good and bad TLS: each refusal says why.

use quorate_test_support::cluster::Cluster;
use quorate_test_support::connection::{Connection, Tls, basic};
use quorate_wire::{Login, Role};

use super::{ADMIN, HTTP, NATIVE, REDIS, TLS, USERS, secured};

const GOOD: Option<&str> = Some("certs/client.admin.crt");

/// `served`, or what the client was told.
pub fn outcome(cluster: &Cluster, port: u16, tls: Option<&Tls>) -> String {
    let (mut connection, secret) = (Connection::to(&cluster.at(port), tls), cluster.secret("admin"));
    let answer = match port {
        NATIVE => connection.hello(Role::Client {}, Some(&Login::new("admin", secret))),
        REDIS => connection.redis(&format!("AUTH admin {secret}")),
        _ => connection.http("GET /version", &basic("admin", &secret), "").map(|(_, text)| text),
    };
    match answer {
        Ok(text) if text == "welcome" || text == "+OK" || text.starts_with("HTTP/1.1 200") => {
            "served".to_owned()
        }
        Ok(text) => text,
        Err(error) => error.to_string(),
    }
}

/// The hello of a client that has only TLS 1.1.
fn old_client_hello() -> Vec<u8> {
    let body = [&[3, 2][..], &[7; 32], &[0], &[0, 2, 0xc0, 0x09], &[1, 0]].concat();
    [&[0x16, 3, 1, 0, body.len() as u8 + 4, 1, 0, 0, body.len() as u8], &body[..]].concat()
}

fn each_refusal_says_why(port: u16) {
    let mut cluster = secured(1, &format!("{TLS}client_certs = true\n{USERS}"));
    cluster.run("cert client expired --valid-for 1s");
    cluster.run("cert init --dir @other");
    cluster.run("cert client stranger --dir @other");
    cluster.start_all();
    let good = Tls::of(&cluster, GOOD);
    let mut half = Connection::to(&cluster.at(port), None);
    half.send(&good.client_hello()[..100]).expect("sent");
    let expired = Tls::of(&cluster, Some("certs/client.expired.crt"));
    cluster.await_that("the certificate has expired", || outcome(&cluster, port, Some(&expired)) != "served");

    for (tls, told, logged) in [
        (Some(good.clone()), "served", ""),
        (None, "the node requires TLS", "the node requires TLS"),
        (Some(expired), "CertificateExpired", "its certificate has expired"),
        (
            Some(Tls::of(&cluster, Some("other/client.stranger.crt"))),
            "UnknownCA",
            "its certificate is not signed by a trusted CA",
        ),
        (Some(Tls::of(&cluster, None)), "certificate is missing", "certificate is missing"),
        (
            Some(Tls { host: "other.example", ..good.clone() }),
            "not valid for name",
            "it refused our certificate (BadCertificate)",
        ),
        (
            Some(Tls { ca: cluster.file("other/ca.crt"), ..good.clone() }),
            "UnknownIssuer",
            "it refused our certificate (UnknownCA)",
        ),
    ] {
        let outcome = outcome(&cluster, port, tls.as_ref());
        assert!(outcome.contains(told), "{outcome}; expected {told}");
        cluster.await_log(1, logged);
    }

    let mut old = Connection::to(&cluster.at(port), None);
    old.send(&old_client_hello()).expect("sent");
    assert_eq!(old.rest()[0], 21, "an alert");
    cluster.await_log(1, "no version or algorithm in common with TLS 1.2 or 1.3");
    assert_eq!(half.rest(), b"");
    cluster.await_log(1, "it did not complete the handshake in time");
    assert_eq!(outcome(&cluster, port, Some(&good)), "served");
    cluster.await_that("all refusals are audited", || {
        cluster.audit().iter().filter(|line| line["event"] == "refused").count() == 9
    });
}

#[all_tests::only("long")]
#[test]
fn the_native_listener_says_why_it_refuses() {
    each_refusal_says_why(NATIVE);
}

#[all_tests::only("long")]
#[test]
fn the_redis_listener_says_why_it_refuses() {
    each_refusal_says_why(REDIS);
}

#[all_tests::only("long")]
#[test]
fn the_http_listener_says_why_it_refuses() {
    each_refusal_says_why(HTTP);
}

#[all_tests::only("long")]
#[test]
fn the_admin_listener_says_why_it_refuses() {
    each_refusal_says_why(ADMIN);
}

#[test]
fn health_checks_need_neither_tls_nor_a_certificate_nor_a_user() {
    let mut cluster = secured(1, &format!("{TLS}client_certs = true\n{USERS}"));
    cluster.start_all();
    for tls in [None, Some(Tls::of(&cluster, None))] {
        let mut connection = Connection::to(&cluster.at(HTTP), tls.as_ref());
        let statuses = || {
            ["/health/live", "/health/ready", "/metrics", "/health/../metrics", "/health/ready/"]
                .map(|path| connection.http(&format!("GET {path}"), "", "").expect("an answer").0)
        };
        cluster.await_eq(statuses, &[200, 200, 403, 403, 403]);
        let statuses = ["OPTIONS /", "GET /", "OPTIONS /metrics"]
            .map(|line| connection.http(line, "", "").expect("an answer").0);
        assert_eq!(statuses, [200, 403, 403]);
    }
}

#[test]
fn a_client_with_tls_fails_at_once_at_a_node_without() {
    let mut cluster = secured(1, "");
    cluster.start_all();
    for port in [NATIVE, REDIS, HTTP] {
        let outcome = outcome(&cluster, port, Some(&Tls::of(&cluster, None)));
        assert!(outcome != "served" && !outcome.contains("temporarily"), "{port}: {outcome}");
    }
    let ran = cluster.attempt("status --ca @certs/ca.crt");
    assert!(ran.code == 3 && ran.stderr.contains("it may not use TLS"), "{ran:?}");
}

#[test]
fn large_values_and_long_pipelines_arrive_whole_at_a_client_that_reads_late() {
    let mut cluster = secured(3, TLS);
    cluster.start_all();
    let value = (0..200_000).map(|n| format!("{:05}", n % 100_000)).collect::<Vec<_>>().concat();
    let mut redis = Connection::to(&cluster.at(REDIS), Some(&Tls::of(&cluster, None)));
    let set = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n{value}", value.len());
    assert_eq!(redis.redis(&set).expect("a reply"), "+OK");
    redis.send("GET k\r\nPING\r\n".repeat(40).as_bytes()).expect("sent");
    for _ in 0..40 {
        let lines = [(); 3].map(|()| redis.line().expect("a line"));
        assert!(lines == ["$1000000", &value, "+PONG"]);
    }
    assert_eq!(cluster.get(2, "k", quorate_types::Level::All).expect("read").as_ref(), Some(&value));
    let (status, text) = Connection::to(&cluster.at(HTTP), Some(&Tls::of(&cluster, None)))
        .http("GET /api/v1/store/k", "accept: application/octet-stream\r\n", "")
        .expect("an answer");
    assert!(status == 200 && text.ends_with(&value));
}
