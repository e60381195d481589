//! The page, the view and recordings. Faults need real nodes: tests/cluster/dashboard.rs.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};

use super::node::info;
use super::{TestServer, admin};
use crate::{Frontend, Limits, NodeEvent};

pub(super) fn recording() -> TestServer {
    TestServer { frontend: Arc::new(Frontend::for_recording("lines\n".into(), info())), ..TestServer::new() }
}

pub(super) async fn view(server: &TestServer, after: &str) -> Value {
    let reply = server.send(&format!("GET /api/v1/view?after={after}"), "", "").await;
    assert_eq!(reply.status, 200);
    serde_json::from_slice(&reply.body).unwrap()
}

#[tokio::test(start_paused = true)]
async fn browsers_get_the_page_with_a_policy_and_an_etag_and_programs_get_404() {
    let server = TestServer::new();
    let page = server.send("GET /", "accept: text/html,*/*;q=0.8", "").await;
    assert_eq!((page.status, page.header("content-type")), (200, Some("text/html; charset=utf-8")));
    assert!(
        page.header("content-security-policy").unwrap().starts_with("default-src 'none'; script-src 'self';")
    );
    // A proxy that compresses makes the tag weak.
    let known = format!("accept: text/html\nif-none-match: W/{}", page.header("etag").unwrap());
    let again = server.send("GET /", &known, "").await;
    assert_eq!((again.status, again.text()), (304, ""));
    assert_eq!(server.send("GET /dashboard/style.css", &known, "").await.status, 200);
    for line in ["GET /", "GET /dashboard/missing.js", "GET /dashboard/..%2Fopenapi.json"] {
        assert_eq!(server.send(line, "accept: */*", "").await.problem().0, "no-such-route", "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn ten_viewers_share_one_view_a_second_even_if_no_request_is_admitted() {
    let server = TestServer::with(Limits { requests_max: 0, ..Limits::default() });
    for second in 1..=3 {
        let views = futures_util::future::join_all((0..10).map(|_| view(&server, ""))).await;
        assert!(views.iter().all(|view| view["verdict"]["word"] == "degraded"));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(*server.node.views.lock().unwrap(), second);
    }
}

#[tokio::test(start_paused = true)]
async fn a_viewer_gets_each_event_once_and_is_told_of_a_drain() {
    let server = TestServer::new();
    server.node.feed.publish(7, &NodeEvent::PeerDown { peer: "n3".into(), why: "reset".into() });
    let first = view(&server, "").await;
    assert_eq!(
        first["events"],
        json!([{ "at_ms": 7, "kind": "down", "node": "n3", "text": "n3 down: reset" }])
    );
    assert_eq!(view(&server, first["cursor"].as_str().unwrap()).await["events"], json!([]));
    for unknown in ["2-1", "3-99", "nonsense"] {
        assert_eq!(view(&server, unknown).await["events"], first["events"], "{unknown}");
    }
    server.node.feed.publish(8, &NodeEvent::DrainBegun);
    assert_eq!([&first["draining"], &view(&server, "").await["draining"]], [false, true]);
}

#[all_tests::only("long")]
#[tokio::test(start_paused = true)]
async fn a_node_keeps_ten_minutes_of_its_own_figures_without_asking_the_others() {
    let server = TestServer::new();
    let _ =
        tokio::time::timeout(Duration::from_hours(1), Arc::clone(&server.frontend).record_history()).await;
    assert_eq!(*server.node.views.lock().unwrap(), 0);
    let first = view(&server, "").await;
    let point = json!({
        "at_ms": first["at_ms"], "requests": 20.0, "failed": 0.0, "p50_us": 175, "p99_us": 249,
        "hints": 0, "read_repairs": 1.0, "pulled": 2.0, "partial": true,
    });
    assert_eq!(first["history"], json!(vec![point; 120]));
    assert_eq!(view(&server, first["cursor"].as_str().unwrap()).await["history"], json!([]));
}

#[tokio::test(start_paused = true)]
async fn the_table_has_a_byte_for_each_replica() {
    let reply = TestServer::new().send("GET /api/v1/replicas", "", "").await;
    let table: Value = serde_json::from_slice(&reply.body).unwrap();
    let indexes = BASE64_STANDARD.decode(table["replicas"].as_str().unwrap()).unwrap();
    assert_eq!(
        Some(indexes.into_iter().map(u16::from).collect()),
        quorate_status::sample::cluster(4, &[]).replicas()
    );
}

#[tokio::test(start_paused = true)]
async fn the_listener_for_operators_has_no_keys_and_by_default_no_faults() {
    let server = admin::server(Err(String::new())).0;
    let may = json!({ "keys": false, "fault": false, "fault_ms_max": null });
    assert_eq!(view(&server, "").await["may"], may);
    for (headers, problem) in [
        ("", "faults-disabled"),
        ("origin: http://h", "faults-disabled"),
        ("sec-fetch-site: same-origin", "faults-disabled"),
        ("sec-fetch-site: same-site", "from-a-page"),
        ("origin: http://h:81", "cross-site"),
    ] {
        let refused = server.send("POST /api/v1/admin/fault?do=pause&node=n1&for=1s", headers, "").await;
        assert_eq!((refused.status, refused.problem().0.as_str()), (403, problem), "{headers}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_recording_is_served_without_routes_of_a_cluster() {
    let server = recording();
    assert_eq!(view(&server, "").await, json!({ "schema": 1, "recording": true }));
    assert_eq!(server.send("GET /api/v1/recording", "", "").await.text(), "lines\n");
    assert_eq!(server.send("GET /api/v1/store/k", "", "").await.problem().0, "no-such-route");
}

#[tokio::test(start_paused = true)]
async fn with_a_token_only_paths_below_it_are_served_and_the_address_for_a_browser_works_once() {
    let mut server = TestServer::new();
    let token = crate::Token::new("secret".to_owned(), "once".to_owned());
    server.frontend =
        Arc::new(Frontend::for_dashboard(Arc::clone(&server.node) as _, info()).with_token(Some(token)));
    assert_eq!(server.send("PUT /secret/api/v1/store/a/b?return=minimal", "", "v").await.status, 204);
    assert_eq!(
        server.send("GET /secret/api/v1/store?key=a/b", "", "").await.text(),
        r#"{"message":"found","value":"v"}"#
    );
    assert_eq!(server.send("GET /secret/?from=bookmark", "", "").await.status, 200);
    for path in ["/secret", "/once"] {
        let moved = server.send(&format!("GET {path}"), "", "").await;
        assert_eq!((moved.status, moved.header("location")), (307, Some("/secret/")), "{path}");
    }
    for prefix in ["", "/", "/once", "/secre", "/secrets", "/SECRET", "/x/secret", "//secret"] {
        for path in ["/", "/dashboard/main.js", "/api/v1/view", "/api/v1/store/a/b"] {
            let refused = server.send(&format!("GET {prefix}{path}"), "", "").await;
            assert_eq!(
                (refused.status, refused.problem().0.as_str()),
                (403, "token-required"),
                "{prefix}{path}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_listener_of_kvctl_refuses_writes_from_pages_at_other_ports() {
    let mut server = TestServer::new();
    server.frontend = Arc::new(Frontend::for_dashboard(Arc::clone(&server.node) as _, info()));
    for (header, status) in [("sec-fetch-site: same-origin", 201), ("sec-fetch-site: same-site", 403)] {
        assert_eq!(server.send("PUT /api/v1/store/k", header, "v").await.status, status);
    }
    for (header, problem) in [("", "no-such-route"), ("sec-fetch-site: same-site", "cross-site")] {
        assert_eq!(server.send("POST /api/v1/demo?do=heal", header, "").await.problem().0, problem);
    }
}
