//! What providers, bucket policies and the networks of companies demand.

use std::io::Write as _;
use std::net::TcpListener;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, mpsc};

use quorate_test_support::cluster::Cluster;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::proxy::{ENCRYPTION, Fault, KEY, Request, SECRET, error, response};
use super::{BACKUP, Setup, VERIFY, expect, kvctl, one};

/// <https://github.com/benbjohnson/litestream/issues/1509>
#[test]
fn backups_go_through_a_proxy_to_a_virtual_host_that_refuses_signed_urls_and_quoted_etags() {
    let setup = Setup::new();
    setup.s3.inject(|_, request| {
        if request.headers.get("if-match").is_some_and(|etag| etag.contains('"')) {
            return Some(Fault::Reply(error(412, "PreconditionFailed")));
        }
        let is_allowed = request.target.starts_with("http://backups.localhost:")
            && request.headers.contains_key("authorization")
            && !request.target.contains("X-Amz");
        (!is_allowed).then(|| Fault::Reply(error(403, "AccessDenied")))
    });
    let endpoint = setup.s3.addr.replace("127.0.0.1", "http://localhost");
    for line in [BACKUP, BACKUP, VERIFY] {
        let line = format!("KV_S3_ADDRESSING=virtual http_proxy={} {line}", setup.s3.addr);
        expect(kvctl(&setup.cluster, &endpoint, &line), 0, "");
    }
    setup.s3.inject(|_, request| {
        request.is("PUT", "/lock").then(|| Fault::Reply(error(412, "PreconditionFailed")))
    });
    setup.run(BACKUP, 11, "If-Match fails with the current ETag");
}

#[all_tests::only("long")]
#[test]
fn with_encryption_no_object_of_the_new_backup_is_plain() {
    let (setup, _) = Setup::with_large_snapshot();
    let backup = format!("{BACKUP} --snapshot s -o json");
    setup.run(&backup, 0, "");
    setup.s3.inject(|_, request| {
        let creates = matches!(&*request.method, "PUT" | "POST") && request.parameter("uploadId").is_none();
        let found = [ENCRYPTION, &format!("{ENCRYPTION}-aws-kms-key-id")]
            .map(|name| request.headers.get(name).map(String::as_str));
        (found != ["aws:kms", "own"].map(|value| creates.then_some(value)))
            .then(|| Fault::Reply(error(403, "AccessDenied")))
    });
    setup.run(&backup, 11, "KV_S3_ENCRYPTION");
    let encrypted = || setup.run(&format!("KV_S3_KMS_KEY=own {backup}"), 0, "").json();
    let (first, second) = (encrypted(), encrypted());
    assert_eq!((&first["copied_bytes"], &first["warnings"]), (&first["bytes"], &serde_json::json!([])));
    assert_eq!(second["copied_bytes"], 0);

    for (reply, text) in [
        (response(200, "", b""), "does not confirm the encryption"),
        (error(404, "kms:KeyNotFound"), "KV_S3_KMS_KEY"),
    ] {
        setup.s3.inject(move |_, request| (request.method == "PUT").then(|| Fault::Reply(reply.clone())));
        setup.run(&format!("KV_S3_KMS_KEY=other {backup}"), 11, text);
    }
}

/// <https://github.com/aws/aws-sdk-js/issues/3481>, <https://github.com/secureCodeBox/secureCodeBox/issues/2255>
#[test]
fn a_web_identity_keeps_its_session_until_that_expires_and_then_uses_its_new_token() {
    let setup = Setup { cluster: Cluster::with_keys(&one()), s3: super::Proxy::in_memory() };
    setup.cluster.write("token", "first\n");
    let (file, sessions, (sender, forms)) =
        (setup.cluster.file("token"), AtomicUsize::new(0), mpsc::channel());
    setup.s3.inject(move |_, request| {
        if request.target != "/" {
            let has_expired = request.is("PUT", ".run") && request.headers["x-amz-security-token"] == "0";
            return has_expired.then(|| Fault::Reply(error(400, "ExpiredToken")));
        }
        sender.send(String::from_utf8_lossy(&request.body).into_owned()).expect("received");
        std::fs::write(&file, "second").expect("written");
        let body = format!(
            "<Response><Credentials><AccessKeyId>{KEY}</AccessKeyId><SecretAccessKey>{SECRET}</SecretAccessKey>\
             <SessionToken>{}</SessionToken></Credentials></Response>",
            sessions.fetch_add(1, SeqCst)
        );
        Some(Fault::Reply(response(200, "", body.as_bytes())))
    });
    let identity = "AWS_ACCESS_KEY_ID= AWS_ROLE_ARN=role/b AWS_WEB_IDENTITY_TOKEN_FILE=@/token";
    let backup = format!("{identity} AWS_ENDPOINT_URL_STS=http://{} {BACKUP}", setup.s3.addr);
    setup.run(&backup, 0, "stored");
    let start = "Action=AssumeRoleWithWebIdentity&RoleArn=role%2Fb&RoleSessionName=kvctl&Version=2011-06-15";
    let expected = ["first", "second"].map(|token| format!("{start}&WebIdentityToken={token}"));
    assert_eq!(forms.try_iter().collect::<Vec<_>>(), expected);

    setup.s3.inject(|_, _| Some(Fault::Reply(error(403, "AccessDenied"))));
    setup.run(&backup, 11, "gave no credentials: 403 AccessDenied");
    setup.s3.inject(|_, _| Some(Fault::Reply(error(400, "InvalidIdentityToken"))));
    setup.run(&format!("AWS_MAX_ATTEMPTS=4 {backup}"), 11, "failed after 4 attempts");
}

/// The URL of a server that takes one connection, and has no bucket.
#[expect(deprecated, reason = "ring is the only provider in the build")]
fn serve_tls(certificate: &rcgen::Certificate, key: &KeyPair) -> String {
    let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("supported")
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], PrivateKeyDer::Pkcs8(key.serialize_der().into()));
    let session = ServerConnection::new(Arc::new(config.expect("valid"))).expect("valid");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("https://{}", listener.local_addr().expect("bound"));
    std::thread::spawn(move || {
        let mut stream = StreamOwned::new(session, listener.accept().ok()?.0);
        Request::read(&mut stream)?;
        stream.write_all(&error(404, "NoSuchBucket")).ok()
    });
    url
}

/// <https://github.com/lakekeeper/lakekeeper/pull/438>
#[test]
fn a_server_may_present_a_trusted_ca_as_its_own_certificate_if_name_and_dates_fit() {
    let (cluster, key) = (Cluster::prepare(&one()), KeyPair::generate().expect("created"));
    let named = |name: &str| CertificateParams::new([name.to_owned()]).expect("valid");
    let ca = |name, last_year| {
        let mut params = named(name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = rcgen::date_time_ymd(last_year, 1, 1);
        params.self_signed(&key).expect("signed")
    };
    let (own, other, expired) = (ca("127.0.0.1", 3000), ca("other", 3000), ca("127.0.0.1", 2001));
    let issued = named("127.0.0.1").signed_by(&key, &Issuer::new(named("other"), &key)).expect("signed");
    let stranger = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("created").cert;
    for (presented, trusted, variable, text) in [
        (&own, &own, "AWS_CA_BUNDLE", "NoSuchBucket"),
        (&own, &own, "CURL_CA_BUNDLE", "NoSuchBucket"),
        (&issued, &other, "REQUESTS_CA_BUNDLE", "NoSuchBucket"),
        (&own, &stranger, "AWS_CA_BUNDLE", "name a private CA"),
        (&issued, &stranger, "AWS_CA_BUNDLE", "name a private CA"),
        (&other, &other, "AWS_CA_BUNDLE", "not valid for name"),
        (&expired, &expired, "AWS_CA_BUNDLE", "Expired"),
    ] {
        cluster.write("ca.pem", &trusted.pem());
        let line = format!("AWS_MAX_ATTEMPTS=1 {variable}=@/ca.pem backup list --from s3://backups");
        expect(kvctl(&cluster, &serve_tls(presented, &key), &line), 11, text);
    }
}
