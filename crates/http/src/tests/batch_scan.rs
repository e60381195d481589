//! Batches and scans.

use bytes::Bytes;
use quorate_types::{NodeId, PARTITIONS, PageStart, Record, Timestamp, Version};
use quorate_wire::{FailedIn, Failure, PageOutcome, RequestBody, ResponseBody};
use serde_json::{Value, json};

use super::TestServer;

fn lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_batch_answers_every_line_in_order_even_if_others_fail() {
    let server = TestServer::new();
    let batch = concat!(
        "{\"op\":\"put\",\"key\":\"a\",\"value\":\"1\"}\n",
        "{\"op\":\"get\",\"key\":\"a\"}\n\n",
        "{\"op\":\"put\",\"key64\":\"_w\",\"value\":\"/w==\",\"encoding\":\"base64\",\"ttl_ms\":5}\n",
        "{\"op\":\"get\",\"key64\":\"_w\"}\n",
        "{\"op\":\"eat\",\"key\":\"a\"}\n",
        "{\"op\":\"get\",\"key\":\"a\",\"value\":\"1\"}\n",
        "{\"op\":\"delete\",\"key\":\"a\"}\n",
        "{\"op\":\"get\",\"key\":\"a\"}",
    );
    let reply =
        server.send("POST /api/v1/batch?level=one", "content-type: application/x-ndjson", batch).await;
    assert_eq!((reply.status, reply.header("content-type")), (200, Some("application/x-ndjson")));
    let lines = lines(reply.text());
    let statuses: Vec<_> = lines.iter().map(|line| line["status"].as_u64().unwrap()).collect();
    assert_eq!(statuses, [201, 200, 201, 200, 400, 400, 204, 404]);
    assert_eq!(lines[1]["value"], "1");
    assert_eq!((&lines[3]["value"], &lines[3]["encoding"]), (&json!("/w=="), &json!("base64")));
    assert_eq!(lines[4]["outcome"], "rejected");
}

#[tokio::test(start_paused = true)]
async fn a_line_of_a_batch_with_wrong_members_gets_an_error_that_names_them() {
    let server = TestServer::new();
    for (line, wrong) in [
        (r#"{"op":"put","key":"a","value":"1","ttl_ms":0}"#, "ttl_ms must be above 0"),
        (r#"{"op":"put","key":"a"}"#, "a put needs a value"),
        (r#"{"op":"get","key":"a","ttl_ms":5}"#, "a get or delete takes neither value nor ttl_ms"),
        (r#"{"op":"delete","key":"a","value":"1"}"#, "a get or delete takes neither value nor ttl_ms"),
    ] {
        let reply = server.send("POST /api/v1/batch", "", line).await;
        let detail = lines(reply.text())[0]["detail"].as_str().unwrap().to_owned();
        assert!(detail.starts_with(wrong), "{line}: {detail}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_whose_answer_is_too_large_lists_operations_that_were_not_started() {
    let server = TestServer::new();
    server.send("PUT /api/v1/store/k", "", vec![b'v'; 1 << 20]).await;
    let batch = "{\"op\":\"get\",\"key\":\"k\"}\n".repeat(20);
    let reply = server.send("POST /api/v1/batch", "", batch).await;
    let statuses: Vec<_> = lines(reply.text()).iter().map(|line| line["status"].as_u64().unwrap()).collect();
    assert_eq!(statuses.len(), 20);
    assert_eq!((statuses[0], statuses[19]), (200, 429));
    assert!(reply.body.len() < 12 << 20, "{} bytes", reply.body.len());
}

#[all_tests::only("long")]
#[tokio::test(start_paused = true)]
async fn the_answer_to_an_invalid_batch_is_bounded() {
    for nonsense in [&b"x\n"[..], b"\xff\n", b"1 "] {
        let server = TestServer::new();
        let reply = server.send("POST /api/v1/batch", "", nonsense.repeat(500_000)).await;
        assert!(reply.body.len() < 9 << 20, "{} bytes", reply.body.len());
        let last: Value = serde_json::from_str(reply.text().lines().last().unwrap()).unwrap();
        assert_eq!(last["status"], 429);
        assert!(last["detail"].as_str().unwrap().contains("nothing after it was started"), "{last}");
    }
}

/// Sets the entries of the next page, and its continuation.
fn says_page(server: &TestServer, keys: &[&'static str], next: Option<&'static str>) {
    let version = Version::new(Timestamp::from_parts(5, 1), NodeId(9));
    let entry = |key: &&'static str| (Bytes::from(*key), Record::put(version, "v", None));
    let entries = keys.iter().map(entry).collect();
    server.node.respond_with(ResponseBody::Page(PageOutcome::Page { entries, next: next.map(Bytes::from) }));
}

#[tokio::test(start_paused = true)]
async fn a_scan_returns_a_cursor_and_continues_from_it() {
    let server = TestServer::new();
    says_page(&server, &["a", "b"], Some("b"));
    let first = server.send("GET /api/v1/scan?limit=2", "", "").await;
    let first = lines(first.text());
    assert_eq!(first[0], json!({"key":"a","value":"v","version":"5.1@00000009"}));
    let cursor = first[2]["next"].as_str().unwrap();

    says_page(&server, &["ac", "c"], None);
    let rest = server.send(&format!("GET /api/v1/scan?prefix=a&cursor={cursor}"), "", "").await;
    let expected = [json!({"key":"ac","value":"v","version":"5.1@00000009"}), json!({"next":null})];
    assert_eq!(lines(rest.text()), expected);
    let asked = server.node.asked.lock().unwrap();
    let begins = |request: &quorate_wire::Request| match &request.body {
        RequestBody::Scan { partition, start, .. } => (partition.0, start.clone()),
        other => panic!("a page, not {other:?}"),
    };
    let second = asked.iter().position(|one| begins(one) == (0, PageStart::After(Bytes::from("b")))).unwrap();
    assert_eq!(begins(&asked[second + 1]), (1, PageStart::First));
    assert!(asked.len() < PARTITIONS / 100, "{} requests", asked.len());
}

#[tokio::test(start_paused = true)]
async fn a_scan_that_ends_within_a_prefetched_page_continues_after_its_last_record() {
    let server = TestServer::new();
    says_page(&server, &["a", "b"], None);
    says_page(&server, &["c", "d"], None);
    let first = lines(server.send("GET /api/v1/scan?limit=3", "", "").await.text());
    let keys: Vec<_> = first[..3].iter().map(|line| line["key"].as_str().unwrap()).collect();
    assert_eq!(keys, ["a", "b", "c"]);
    let cursor = first[3]["next"].as_str().unwrap();
    server.node.asked.lock().unwrap().clear();
    says_page(&server, &["d"], None);
    let rest = lines(server.send(&format!("GET /api/v1/scan?cursor={cursor}"), "", "").await.text());
    assert_eq!((&rest[0]["key"], &rest[1]), (&json!("d"), &json!({"next":null})));
    let asked = server.node.asked.lock().unwrap();
    let RequestBody::Scan { partition, start, .. } = &asked[0].body else { panic!("a page") };
    assert_eq!((partition.0, start), (1, &PageStart::After(Bytes::from("c"))));
}

#[tokio::test(start_paused = true)]
async fn a_scan_whose_limit_ends_with_a_partition_continues_with_the_next() {
    let server = TestServer::new();
    says_page(&server, &["a"], None);
    let first = lines(server.send("GET /api/v1/scan?limit=1", "", "").await.text());
    let cursor = first[1]["next"].as_str().unwrap();
    server.node.asked.lock().unwrap().clear();
    server.send(&format!("GET /api/v1/scan?cursor={cursor}"), "", "").await;
    let asked = server.node.asked.lock().unwrap();
    let RequestBody::Scan { partition, start, .. } = &asked[0].body else { panic!("a page") };
    assert_eq!((partition.0, start), (1, &PageStart::First));
}

#[tokio::test(start_paused = true)]
async fn a_scan_of_keys_asks_for_no_values_and_shows_none() {
    let server = TestServer::new();
    says_page(&server, &["a"], None);
    let found = lines(server.send("GET /api/v1/scan?keys-only=true", "", "").await.text());
    assert_eq!(found, [json!({"key":"a","version":"5.1@00000009"}), json!({"next":null})]);
    let asked = server.node.asked.lock().unwrap();
    let RequestBody::Scan { scope, .. } = &asked[0].body else { panic!("a page") };
    assert_eq!(scope.content, quorate_wire::ScanContent::Keys);
}

#[tokio::test(start_paused = true)]
async fn a_scan_that_can_not_be_answered_says_why() {
    let server = TestServer::new();
    server
        .node
        .respond_with(ResponseBody::Failed(FailedIn::Scan, Failure::Unavailable { required: 2, alive: 1 }));
    let reply = server.send("GET /api/v1/scan", "", "").await;
    assert_eq!((reply.status, reply.problem()), (503, ("unavailable".into(), "failed".into())));
    for bad in ["limit=0", "limit=10001", "limit=x", "cursor=*", "cursor=EAA"] {
        assert_eq!(server.send(&format!("GET /api/v1/scan?{bad}"), "", "").await.status, 400, "{bad}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_array_is_answered_by_an_array_in_which_an_invalid_element_has_its_position() {
    let server = TestServer::new();
    let body = "\u{feff}[\r\n {\"op\":\"put\", \"key\":\"a\",\r\n \"value\":\"1,\\n]\"},\r\n  7 ,{\"op\":\"get\",\"key\":\"a\"}\r\n]\r\n";
    let reply = server.send("POST /api/v1/batch", "", body).await;
    let answers: Vec<serde_json::Value> = serde_json::from_str(reply.text()).unwrap();
    assert_eq!(answers.iter().map(|answer| &answer["status"]).collect::<Vec<_>>(), [201, 400, 200]);
    assert!(answers[1]["detail"].as_str().unwrap().ends_with("at line 4 column 3"), "{}", answers[1]);
    assert_eq!((&answers[1]["line"], &answers[2]["value"]), (&4.into(), &"1,\n]".into()));
    let empty = server.send("POST /api/v1/batch", "", "[ ]").await;
    assert_eq!((empty.text(), empty.header("content-type")), ("[]", Some("application/json")));
}

/// On a check with two conditions, see etcd-io/etcd#10314.
#[tokio::test(start_paused = true)]
async fn one_invalid_line_rejects_an_atomic_batch_and_a_check_ends_any_other() {
    let server = TestServer::new();
    let put = r#"{"op":"put","key":"a","value":"1"}"#;
    for (line, wrong) in [
        (r#"{"op":"check","key":"a"}"#, "a check takes exactly one of"),
        (r#"{"op":"check","key":"a","version":null}"#, "a check takes exactly one of"),
        (r#"{"op":"check","key":"a","exists":true,"value":"1"}"#, "a check takes exactly one of"),
        (r#"{"op":"check","key":"a","version":"0"}"#, "\"0\" is not a version"),
        (r#"{"op":"put","key":"a","value":"1","exists":false}"#, "only a check takes version or exists"),
        (r#"{"op":"increment","key":"a","value":"1"}"#, "an increment takes neither"),
        (r#"{"op":"delete"}"#, "name a key"),
        (r#"{"op":"delete","#, "the body must be"),
    ] {
        let reply = server.send("POST /api/v1/batch?atomic=true", "", format!("{put}\n\n{line}")).await;
        let problem = &lines(reply.text())[0];
        assert_eq!(
            (reply.status, &problem["index"], &problem["line"]),
            (400, &json!(1), &json!(3)),
            "{line}"
        );
        assert!(problem["detail"].as_str().unwrap().starts_with(wrong), "{problem}");
    }
    for (body, status) in [(String::new(), 400), ("[]".to_owned(), 400), (put.repeat(4_001), 413)] {
        assert_eq!(server.send("POST /api/v1/batch?atomic=true", "", body).await.status, status);
    }
    let body = format!(
        "{}\n{}\n{put}",
        r#"{"op":"increment","key":"a"}"#, r#"{"op":"check","key":"a","exists":true}"#
    );
    let reply = server.send("POST /api/v1/batch", "", body).await;
    let details: Vec<_> = lines(reply.text()).iter().map(|line| line["detail"].clone()).collect();
    assert_eq!(
        details,
        ["an increment needs atomic=true", "a check needs atomic=true; nothing after it was started"]
    );
    assert_eq!(server.send("GET /api/v1/store/a", "", "").await.status, 404);
}
