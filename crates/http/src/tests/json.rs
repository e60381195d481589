//! JSON as programs write it.

use quorate_wire::{ExpiryRequest, RequestBody};
use serde_json::Value;

use super::{Reply, TestServer};

const JSON: &str = "content-type: application/json";

/// `text` as editors and shells save it.
fn saved(text: &str) -> Vec<Vec<u8>> {
    let units: Vec<u16> = text.encode_utf16().collect();
    let little: Vec<u8> = units.iter().flat_map(|unit| unit.to_le_bytes()).collect();
    let big: Vec<u8> = units.iter().flat_map(|unit| unit.to_be_bytes()).collect();
    let marked = |mark: &[u8], bytes: &[u8]| [mark, bytes].concat();
    vec![
        text.into(),
        marked(b"\xef\xbb\xbf", text.as_bytes()),
        marked(b"\xff\xfe", &little),
        marked(b"\xfe\xff", &big),
    ]
}

fn lines(reply: &Reply) -> Vec<Value> {
    assert_eq!(reply.status, 200, "{}", reply.text());
    reply.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// The last write that the node received.
fn written(server: &TestServer) -> (Vec<u8>, Vec<u8>) {
    match server.node.last().body {
        RequestBody::Put { key, value, .. } => (key.into(), value.into()),
        other => panic!("a put, not {other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_json_body_is_the_same_in_every_encoding_and_letter_case() {
    let server = TestServer::new();
    for form in [
        r#"{"key":"ä","value":"€\r\n"}"#,
        "\r\n { \"Key\" : \"ä\" ,\r\n\t\"Value\" : \"€\\r\\n\", \"Key64\": null, \"Encoding\": null }\r\n",
        r#"{"KEY64":"w6Q=","VALUE":"4oKs\nDQo=\n","ENCODING":"Base64"}"#,
        r#"{"key":"ä","value":"€\r\n","encoding":"UTF-8"}"#,
    ] {
        for body in saved(form) {
            let reply = server.send("PUT /api/v1/store", JSON, &body).await;
            assert_eq!(reply.status, 201, "{form} as {body:02x?}: {}", reply.text());
            assert_eq!(written(&server), ("ä".into(), "€\r\n".into()), "{form}");
        }
    }
    for body in saved(r#"{"Key":"ä"}"#) {
        assert_eq!(server.send("DELETE /api/v1/store", JSON, &body).await.status, 204);
    }
    server.send("PUT /api/v1/store/raw", "", b"\xef\xbb\xbfv").await;
    assert_eq!(written(&server).1, b"\xef\xbb\xbfv", "a raw value is kept as it is");
}

#[tokio::test(start_paused = true)]
async fn the_body_of_a_put_deletes_its_key_whatever_the_value_is() {
    let server = TestServer::new();
    for body in [
        r#"{"key":"a","value":"stored"}"#,
        r#"{"key":"a","value":"another"}"#,
        r#"{"key":"a","value":""}"#,
        r#"{"key64":"YQ","value":"/w==","encoding":"base64"}"#,
    ] {
        server.send("PUT /api/v1/store/a", "", "stored").await;
        assert_eq!(server.send("GET /api/v1/store/a", "", "").await.status, 200);
        assert_eq!(server.send("DELETE /api/v1/store", JSON, body).await.status, 204, "{body}");
        assert_eq!(server.send("GET /api/v1/store/a", "", "").await.status, 404, "{body}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_parsed_in_every_encoding_and_with_all_line_ends() {
    let server = TestServer::new();
    let (put, get) = (r#"{"Op":"PUT","key":"a","value":"1"}"#, r#"{"op":" Get ","key":"a"}"#);
    for between in ["\n", "\r\n", "\n\n \r\n", "\r", "", "\n\u{feff}"] {
        for batch in saved(&[put, get, put].join(between)) {
            let answers = lines(&server.send("POST /api/v1/batch", "", &batch).await);
            let statuses: Vec<_> = answers.iter().map(|line| line["status"].as_u64()).collect();
            assert_eq!(statuses, [Some(201), Some(200), Some(201)], "{between:?} {batch:02x?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_whole_number_is_taken_as_spreadsheets_and_data_frames_write_it() {
    let server = TestServer::new();
    for (ttl_ms, status) in [
        ("600000", 201),
        ("600000.0", 201),
        ("\" 600000 \"", 201),
        ("0.5", 400),
        ("\"n/a\"", 400),
        ("-1", 400),
    ] {
        let line = format!(r#"{{"op":"put","key":"a","value":"1","ttl_ms":{ttl_ms}}}"#);
        let answers = lines(&server.send("POST /api/v1/batch", "", &line).await);
        assert_eq!(answers[0]["status"], status, "{line}");
        if status == 201 {
            let RequestBody::Put { expiry, .. } = server.node.last().body else { panic!("a put") };
            assert_eq!(expiry, ExpiryRequest::TtlMs(600_000));
        } else {
            let detail = answers[0]["detail"].as_str().unwrap();
            assert!(detail.contains("is not an integer at line 1 column"), "{detail}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_of_a_batch_names_its_line_and_affects_no_other() {
    let server = TestServer::new();
    let good = br#"{"op":"get","key":"a"}"#;
    let batch: [&[u8]; 8] = [
        good,
        br#"{"op":"eat","key":"a"} {"op":"get","key":"a"}"#,
        b"",
        b"{\"op\":\"get\",\"key\":\"\xe4\"}",
        br#"{"op":"get","key":"a"} x"#,
        br#"{"op":"get"}"#,
        br#"{"op":"put","key":"a","value":"*","encoding":"base64"}"#,
        good,
    ];
    let answers = lines(&server.send("POST /api/v1/batch", "", batch.join(&b'\n')).await);
    let statuses: Vec<_> =
        answers.iter().map(|line| (line["status"].as_u64(), line["line"].as_u64())).collect();
    let (found, bad) = ((Some(404), None), |line| (Some(400), Some(line)));
    assert_eq!(statuses, [found, bad(2), found, bad(4), found, bad(5), bad(6), bad(7), found]);
    let detail = |at: usize| answers[at]["detail"].as_str().unwrap();
    assert!(
        detail(1).contains(
            "use get, put or delete, and with atomic=true also check or increment at line 2 column"
        ),
        "{}",
        detail(1)
    );
    assert!(detail(3).contains("line 4, column 20: the byte 0xE4 is not UTF-8"), "{}", detail(3));
    assert!(detail(5).contains("at line 5 column 24"), "{}", detail(5));
}

#[tokio::test(start_paused = true)]
async fn an_invalid_body_is_refused_with_its_fault() {
    let server = TestServer::new();
    for (line, body, why) in [
        ("PUT", "{\u{a0}\"key\":\"a\",\"value\":\"v\"}", "line 1 column 2: found a no-break space (U+00A0)"),
        ("PUT", "{\n\u{201c}key\u{201d}:\"a\"}", "line 2 column 1: found a typographic quote (U+201C)"),
        ("PUT", "{key:a,value:v}", "names and texts need \"double quotes\""),
        ("PUT", "'{key:a,value:v}'", "names and texts need \"double quotes\""),
        ("PUT", r#"{"key":true,"value":"v"}"#, "key must be a string or a number"),
        ("PUT", r#"{"key":100000000000000000001,"value":"v"}"#, "so many digits must be a string"),
        ("PUT", r#"["a","v"]"#, "expected an object"),
        ("PUT", r#"{"key":"a","Key":"b","value":"v"}"#, "duplicate field `key`"),
        ("PUT", r#"{"key":"a","value":null}"#, "value is missing"),
        ("PUT", r#"{"key":"a","value":"v","ttl_ms":5}"#, "ttl_ms is not allowed here"),
        ("DELETE", r#"{"key":"a","value":"v","ttl_ms":5}"#, "ttl_ms is not allowed here"),
        (
            "BATCH",
            r#" [{"op":"put","key":"a","value":"v"},"#,
            "EOF while parsing a value at line 1 column 37",
        ),
    ] {
        let target =
            if line == "BATCH" { "POST /api/v1/batch".to_owned() } else { format!("{line} /api/v1/store") };
        let reply = server.send(&target, JSON, body).await;
        assert_eq!((reply.status, reply.problem().0.as_str()), (400, "bad-json"), "{body}");
        let document: Value = serde_json::from_slice(&reply.body).unwrap();
        assert!(document["detail"].as_str().unwrap().contains(why), "{body}: {}", document["detail"]);
    }
    assert!(server.node.asked.lock().unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_error_for_a_json_document_names_the_content_type_that_stores_it() {
    let server = TestServer::new();
    for document in [r#"{"name":"ann"}"#, "[1]", "{}", r#"{"value":7}"#, r#"{"key":"other","value":"v"}"#] {
        let refused = server.send("PUT /api/v1/store/user", JSON, document).await;
        let advised = "Content-Type: application/octet-stream";
        assert!(refused.status == 400 && refused.text().contains(advised), "{}", refused.text());
        assert_eq!(server.send("PUT /api/v1/store/user", advised, document).await.status, 201);
        assert_eq!(written(&server), ("user".into(), document.into()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_number_as_key_is_its_decimal_text() {
    let server = TestServer::new();
    let largest = "18446744073709551615";
    for (number, key) in
        [("42", "42"), ("-7", "-7"), ("42.0", "42"), ("1.5", "1.5"), ("1e3", "1000"), (largest, largest)]
    {
        server.send("PUT /api/v1/store", JSON, &format!(r#"{{"key":{number},"value":"v"}}"#)).await;
        assert_eq!(written(&server), (key.into(), "v".into()));
        server
            .send("POST /api/v1/batch", JSON, &format!(r#"{{"op":"put","key":{number},"value":"w"}}"#))
            .await;
        assert_eq!(written(&server), (key.into(), "w".into()));
    }
}
