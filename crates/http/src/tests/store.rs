//! Get, put and delete: bodies, statuses and headers.

use bytes::Bytes;
use quorate_types::{
    KeyspaceId, Level, Limit, NodeId, Refusal, SpanId, Timestamp, Trace, TraceId, Version, WriteOutcome,
};
use quorate_wire::{ExpiryRequest, RequestBody, ResponseBody};

use super::node::WALL_MS;
use super::{Reply, TestServer};
use crate::context::Context;
use crate::node::MetricsError;

const JSON: &str = "content-type: application/json";

#[tokio::test(start_paused = true)]
async fn the_four_verbs_have_the_documented_bodies_and_statuses() {
    let server = TestServer::new();
    let absent = server.send("GET /api/v1/store/greeting", "", "").await;
    assert_eq!((absent.status, absent.text()), (404, r#"{"message":"not found","value":""}"#));
    assert_eq!(absent.header("x-kv-absent"), Some("never written"));

    let stored = r#"{"message":"key store","key":"greeting","value":"hello"}"#;
    let in_body = r#"{"key":"greeting","value":"hello"}"#;
    for (line, headers, body) in [
        ("PUT /api/v1/store/greeting", "", "hello"),
        ("POST /api/v1/store/greeting", "content-type: text/plain", "hello"),
        ("PUT /api/v1/store/greeting", JSON, r#"{"value":"hello"}"#),
        ("PUT /api/v1/store", JSON, in_body),
        ("POST /api/v1/store", JSON, in_body),
        ("POST /api/v1/store", "content-type: application/x-www-form-urlencoded", in_body),
        ("POST /api/v1/store", "", in_body),
        ("PUT /api/v1/store?key=greeting", "", "hello"),
        ("PUT /api/v1/store?key64=Z3JlZXRpbmc", "", "hello"),
    ] {
        let reply = server.send(line, headers, body).await;
        assert_eq!((reply.status, reply.text()), (201, stored), "{line} {headers}");
        assert_eq!(reply.header("content-type"), Some("application/json"));
    }

    let found = server.send("GET /api/v1/store/greeting", "accept: */*", "").await;
    assert_eq!((found.status, found.text()), (200, r#"{"message":"found","value":"hello"}"#));
    let head = server.send("HEAD /api/v1/store/greeting", "", "").await;
    assert_eq!((head.status, head.text()), (200, ""));

    let gone = server.send("DELETE /api/v1/store/greeting", "", "").await;
    assert_eq!((gone.status, gone.text()), (204, ""));
    let again =
        server.send("DELETE /api/v1/store?return=representation", JSON, r#"{"key":"greeting"}"#).await;
    assert_eq!((again.status, again.text()), (200, r#"{"message":"key store","key":"greeting","value":""}"#));
    let deleted = server.send("GET /api/v1/store?key=greeting", "", "").await;
    assert_eq!((deleted.status, deleted.text()), (404, r#"{"message":"not found","value":""}"#));
    assert_eq!(deleted.header("x-kv-absent"), Some("deleted"));
}

#[tokio::test(start_paused = true)]
async fn any_bytes_are_a_key_and_a_value() {
    let server = TestServer::new();
    let key: &[u8] = b"a/b\0\xff/../ +%2F";
    let line = "PUT /api/v1/store/a%2Fb%00%ff/../%20+%252F";
    let reply = server.send(line, "content-type: application/octet-stream", b"\xff\x00\xfe").await;
    let expected =
        r#"{"message":"key store","key64":"YS9iAP8vLi4vICslMkY","value":"/wD+","encoding":"base64"}"#;
    assert_eq!((reply.status, reply.text()), (201, expected));
    let RequestBody::Put { key: asked, value, .. } = server.node.last().body else { panic!("a put") };
    assert_eq!((&asked[..], &value[..]), (key, &b"\xff\x00\xfe"[..]));

    let base64 = server.send("GET /api/v1/store?key64=YS9iAP8vLi4vICslMkY", "", "").await;
    assert_eq!(base64.text(), r#"{"message":"found","value":"/wD+","encoding":"base64"}"#);
    let raw = server
        .send("GET /api/v1/store?key64=YS9iAP8vLi4vICslMkY", "accept: application/octet-stream", "")
        .await;
    assert_eq!((raw.status, &raw.body[..]), (200, &b"\xff\x00\xfe"[..]));
    assert_eq!(raw.header("content-type"), Some("application/octet-stream"));
    let form = r#"{"key64":"YS9iAP8vLi4vICslMkY","value":"/wD+","encoding":"base64"}"#;
    assert_eq!(server.send("PUT /api/v1/store", JSON, form).await.text(), expected);
}

#[tokio::test(start_paused = true)]
async fn levels_deadlines_expiries_and_keyspaces_reach_the_node() {
    let server = TestServer::new();
    let line = "PUT /api/v1/store/k?level=one&ttl=30s&deadline=200ms&keyspace=other";
    let reply = server.send(line, "", "v").await;
    assert_eq!(reply.status, 201);
    assert_eq!(reply.header("x-kv-expires-at-ms"), Some((WALL_MS + 30_000).to_string().as_str()));
    let request = server.node.last();
    assert_eq!(request.time_left_ms, 200);
    let expected = RequestBody::Put {
        keyspace: KeyspaceId::of_name("other"),
        key: Bytes::from("k"),
        value: Bytes::from("v"),
        level: Some(Level::One),
        expiry: ExpiryRequest::TtlMs(30_000),
        version: None,
    };
    assert_eq!(request.body, expected);

    assert_eq!(server.send("DELETE /api/v1/store/k?level=all", "", "").await.status, 204);
    let key = Bytes::from("k");
    let keyspace = KeyspaceId::of_name("default");
    assert_eq!(
        server.node.last().body,
        RequestBody::Delete { keyspace, key, level: Some(Level::All), version: None }
    );
}

#[tokio::test(start_paused = true)]
async fn answers_have_version_context_receipt_and_coordinator() {
    let server = TestServer::new();
    let reply = server
        .send(
            "PUT /api/v1/store/k",
            "traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "v",
        )
        .await;
    let version = format!("{WALL_MS}.0@1f2e3d4c");
    assert_eq!(reply.header("etag"), Some(format!("\"{version}\"").as_str()));
    assert_eq!(reply.header("x-kv-timestamp"), Some(WALL_MS.to_string().as_str()));
    assert_eq!(reply.header("x-kv-replicas"), Some("1/3"));
    assert_eq!(reply.header("x-kv-coordinator"), Some("n1"));
    assert_eq!(reply.header("server-timing"), Some("n1;dur=0.400, 00000003;desc=\"hint\""));
    let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    assert_eq!(reply.header("traceparent"), Some(trace));
    let context = Context::from_text(reply.header("x-kv-context").unwrap().as_bytes()).unwrap();
    assert_eq!(context.version, version.parse().unwrap());

    let etag = format!("if-none-match: \"1.0@00000001\", W/\"{version}\"");
    let known = server.send("GET /api/v1/store/k", &etag, "").await;
    assert_eq!((known.status, known.text()), (304, ""));
    assert_eq!(known.header("etag"), Some(format!("\"{version}.json\"").as_str()));
    let other = server.send("GET /api/v1/store/k", "if-none-match: \"1.0@00000001\"", "").await;
    assert_eq!(other.status, 200);

    let raw = server.send("GET /api/v1/store/k", "accept: application/octet-stream", "").await;
    assert_eq!((raw.text(), raw.header("etag")), ("v", reply.header("etag")));
    let round_trip =
        format!("accept: application/octet-stream\r\nif-none-match: {}", reply.header("etag").unwrap());
    assert_eq!(server.send("GET /api/v1/store/k", &round_trip, "").await.status, 304);
}

#[tokio::test(start_paused = true)]
async fn if_match_on_a_get_is_met_by_a_star_and_by_any_tag_of_the_version() {
    let server = TestServer::new();
    let put = server.send("PUT /api/v1/store/k", "", "v").await;
    let weak = format!("if-match: W/{}", put.header("etag").unwrap());
    let strong = weak.replace("W/", "");
    for (condition, key, status) in
        [("if-match: *", "k", 200), (&weak, "k", 200), (&strong, "k", 200), (&weak, "absent", 404)]
    {
        let reply = server.send(&format!("GET /api/v1/store/{key}"), condition, "").await;
        assert_eq!(reply.status, status, "{condition} {key}: {}", reply.text());
    }
    let failed = server.send("GET /api/v1/store/k", "if-match: \"1.0@00000001\"", "").await;
    assert_eq!(failed.problem(), ("precondition-failed".into(), "rejected".into()));
}

#[tokio::test(start_paused = true)]
async fn the_node_gets_the_trace_with_a_new_span_as_parent_and_nothing_without_a_valid_header() {
    let server = TestServer::new();
    let traced = "traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-ff";
    let trace = |span: u64| Trace {
        id: TraceId::from_hex("0af7651916cd43dd8448eb211c80319c").unwrap(),
        parent: SpanId::new(span.to_be_bytes()).unwrap(),
        flags: Trace::SAMPLED,
    };
    server.send("PUT /api/v1/store/k", traced, "v").await;
    server.send("GET /api/v1/store/k", "", "").await;
    server.send("GET /api/v1/store/k", "traceparent: 00-0-0-01", "").await;
    let lines = "{\"op\":\"get\",\"key\":\"a\"}\n{\"op\":\"get\",\"key\":\"b\"}\n";
    server.send("POST /api/v1/batch", traced, lines).await;
    server.send("DELETE /api/v1/store/k", traced, "").await;
    let passed_on = std::mem::take(&mut *server.node.traces.lock().unwrap());
    assert_eq!(passed_on[..5], [Some(trace(1)), None, None, Some(trace(2)), Some(trace(2))]);
    assert_eq!(passed_on[5..], [Some(trace(3))]);
    server.send("GET /api/v1/scan", traced, "").await;
    let pages = std::mem::take(&mut *server.node.traces.lock().unwrap());
    assert!(!pages.is_empty() && pages.iter().all(|passed_on| *passed_on == Some(trace(4))), "{pages:?}");
}

#[tokio::test(start_paused = true)]
async fn a_read_older_than_its_context_is_no_answer_and_a_write_waits_until_it_is_newer() {
    let server = TestServer::new();
    server.send("PUT /api/v1/store/k", "", "v").await;
    let keyspace = KeyspaceId::of_name("default");
    let seen = |key: &[u8], ahead_ms| {
        let version = Version::new(Timestamp::from_parts(WALL_MS + ahead_ms, 0), NodeId(7));
        format!("x-kv-context: {}", Context::new(keyspace, key, version).to_text())
    };
    server.node.respond_with(ResponseBody::refused(Refusal::BehindSession));
    let stale = server.send("GET /api/v1/store/k", &seen(b"k", 40), "").await;
    assert_eq!((stale.status, stale.problem()), (503, ("stale-read".into(), "failed".into())));
    assert!(stale.text().contains(r#""held":""#), "{}", stale.text());
    // The context of another key does not apply.
    assert_eq!(server.send("GET /api/v1/store/k", &seen(b"other", 40), "").await.status, 200);

    let before = tokio::time::Instant::now();
    assert_eq!(server.send("PUT /api/v1/store/k", &seen(b"other", 40), "w").await.status, 201);
    assert_eq!(before.elapsed().as_millis(), 41);
    // No wait for a version that is far ahead: replicas that have it cause a newer one.
    let far = server.send("PUT /api/v1/store/k?deadline=1s", &seen(b"k", 3_600_000), "w").await;
    assert_eq!((far.status, far.problem()), (504, ("clock-behind".into(), "unknown".into())));
    assert_eq!(server.send("PUT /api/v1/store/k", &seen(b"other", 3_600_000), "w").await.status, 201);
}

#[tokio::test(start_paused = true)]
async fn a_write_with_return_minimal_is_answered_204_with_its_version() {
    let server = TestServer::new();
    for (line, headers) in [
        ("PUT /api/v1/store/k?return=minimal", ""),
        ("POST /api/v1/store/k", "prefer: return=minimal"),
        ("DELETE /api/v1/store/k?return=minimal", ""),
    ] {
        let reply = server.send(line, headers, if line.starts_with('D') { "" } else { "v" }).await;
        assert_eq!((reply.status, reply.text(), reply.header("content-type")), (204, "", None), "{line}");
        assert!(reply.header("etag").is_some(), "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn health_checks_with_options_or_head_get_the_status_of_get() {
    let server = TestServer::new();
    for status in [200, 503] {
        for method in ["GET", "HEAD", "OPTIONS"] {
            let default_of_haproxy = (method == "OPTIONS").then_some("/");
            for path in
                ["/health/live", "/health/ready", "/health/serving"].into_iter().chain(default_of_haproxy)
            {
                let request = format!("{method} {path} HTTP/1.0\r\n\r\n");
                assert_eq!(
                    Reply::parse(&server.exchange(request.as_bytes()).await).status,
                    status,
                    "{request}"
                );
            }
        }
        server.node.unready.lock().unwrap().push("the node is shutting down".to_owned());
        server.node.hung.lock().unwrap().push("shard 1 has done nothing for 12 s".to_owned());
    }
}

#[tokio::test(start_paused = true)]
async fn health_and_version_describe_the_node() {
    let server = TestServer::new();
    assert_eq!(server.send("GET /health/live", "", "").await.text(), r#"{"status":"live"}"#);
    assert_eq!(server.send("GET /health/ready", "", "").await.text(), r#"{"status":"ready"}"#);
    server.node.unready.lock().unwrap().push("the node is shutting down".to_owned());
    assert_eq!(server.send("GET /health/live", "", "").await.status, 200);
    let unready = server.send("GET /health/ready", "", "").await;
    assert_eq!((unready.status, unready.problem()), (503, ("not-ready".into(), "failed".into())));
    server.node.hung.lock().unwrap().push("shard 1 has done nothing for 12 s".to_owned());
    let hung = server.send("GET /health/live", "", "").await;
    assert_eq!((hung.status, hung.problem()), (503, ("not-live".into(), "failed".into())));
    assert!(hung.text().contains("shard 1 has done nothing for 12 s"), "{}", hung.text());
    let version: serde_json::Value =
        serde_json::from_slice(&server.send("GET /version", "", "").await.body).unwrap();
    assert_eq!(version, serde_json::json!({"version":"0.1.0","node":"n1","cluster":"demo","generation":3}));
}

#[tokio::test(start_paused = true)]
async fn metrics_have_the_requested_format_or_an_error_with_the_reason() {
    let server = TestServer::new();
    let openmetrics = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    for (accept, text, media) in [
        ("accept: application/openmetrics-text", "under 0 0 0\n# EOF\n", openmetrics),
        ("", "under 0 0 0\n", "text/plain; version=0.0.4; charset=utf-8"),
    ] {
        let served = server.send("GET /metrics", accept, "").await;
        assert_eq!((served.status, served.text()), (200, text));
        assert_eq!(served.header("content-type"), Some(media));
    }
    for (why, status, kind) in [
        (MetricsError::Overloaded(Limit::StatusRequests), 429, "overloaded"),
        (MetricsError::Ended, 503, "node-ended"),
    ] {
        *server.node.unmeasured.lock().unwrap() = Some(why);
        let refused = server.send("GET /metrics", "", "").await;
        assert_eq!((refused.status, refused.problem()), (status, (kind.into(), "failed".into())));
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_conditional_write_has_its_id_and_stays_unknown_if_it_is_refused() {
    let (server, version) = (TestServer::new(), Some(Version::new(Timestamp(7), NodeId(1))));
    let unknown = WriteOutcome::Indeterminate { acked: 0, required: 2, version, expires_at_ms: None };
    server.node.respond_with(ResponseBody::Write(unknown));
    let line = "POST /api/v1/store/k?create=true&ttl=9s";
    let first: serde_json::Value = serde_json::from_slice(&server.send(line, "", "v").await.body).unwrap();
    let again = format!("{line}&version={}", first["version"].as_str().unwrap());
    server.node.respond_with(ResponseBody::refused(Refusal::ShuttingDown));
    assert_eq!(server.send(&again, "", "v").await.problem().1, "unknown");
    assert!(
        matches!(server.node.last().body, RequestBody::Change { id, .. } if id.of_first_attempt() == version)
    );
    assert_eq!(server.send(&again, "", "w").await.problem().0, "retry-differs");
    let plain = again.replace("create=true&ttl=9s&", "");
    assert_eq!(server.send(&plain, "", "v").await.problem().0, "retry-differs");
}

#[tokio::test(start_paused = true)]
async fn a_list_of_tags_is_split_only_outside_quotes_and_may_have_empty_elements() {
    let server = TestServer::new();
    let put = server.send("PUT /api/v1/store/k", "", "v").await;
    let version = put.header("etag").unwrap().trim_matches('"');
    let matching = [r#", "a,b" ,, "V","#, r#""größe", "V""#, r#""a\", W/"V""#, "*", "V"];
    let others = [r#""a,*,b""#, r#""a,V,b""#, r#""*""#, "W/*", r#""V"#, r#""V.json.json""#, ","];
    for (lists, statuses) in [(&matching[..], [200, 304]), (&others[..], [412, 200])] {
        for list in lists {
            for (name, status) in ["if-match", "if-none-match"].into_iter().zip(statuses) {
                let header = format!("{name}: {}", list.replace('V', version));
                assert_eq!(server.send("GET /api/v1/store/k", &header, "").await.status, status, "{header}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_collection_is_written_and_read_only_as_json() {
    let server = TestServer::new();
    let members = r#""value":{"type":"zset","elements":[["a","0.1"],[{"base64":"/w=="},"inf"]]},"encoding":"collection""#;
    assert_eq!(server.send("PUT /api/v1/store/k", JSON, format!("{{{members}}}")).await.status, 201);
    for accept in ["", "accept: application/octet-stream, */*;q=0.1"] {
        let found = server.send("GET /api/v1/store/k", accept, "").await;
        assert_eq!(found.text(), format!(r#"{{"message":"found",{members}}}"#));
        assert!(found.header("etag").unwrap().ends_with(".json\""));
    }
    let raw = server.send("GET /api/v1/store/k", "accept: application/octet-stream", "").await;
    assert_eq!((raw.status, &*raw.problem().0), (406, "not-acceptable"));
}

#[tokio::test(start_paused = true)]
async fn neither_a_string_nor_a_document_becomes_a_collection() {
    let server = TestServer::new();
    for (headers, body, problem) in [
        ("", &b"\xc1\x51\x7e\x9b\x03\xe8\x5a\xd4\x04\x01\x01\x00"[..], "reserved-prefix"),
        (JSON, br#"{"value":"wVF+mwPoWtQEAQEA","encoding":"base64"}"#, "reserved-prefix"),
        (JSON, br#"{"value":{"type":"list","elements":["a"]}}"#, "bad-json"),
        (JSON, br#"{"value":{"type":"set","elements":["a","a"]},"encoding":"collection"}"#, "bad-collection"),
    ] {
        assert_eq!(server.send("PUT /api/v1/store/k", headers, body).await.problem().0, problem);
    }
    assert_eq!(server.send("GET /api/v1/store/k", "", "").await.status, 404);
}
