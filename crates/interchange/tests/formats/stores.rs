//! What other stores and their tools write.

use quorate_interchange::json::{self, Shape};
use quorate_interchange::{Entry, Expiry, RECORD_BYTES_MAX, Value, aof, rdb};

use crate::snapshots::{RDB, REDIS_7};
use crate::{columns, entry, read, refusal};

#[test]
fn an_export_of_etcd_is_decoded_and_a_key_with_a_lease_is_rejected() {
    let keys = r#"{"key":"/w==","version":1,"value":"/wAB"},{"key":"YQ==","version":1},{"key":"Yg==","value":"bWU=","lease":89}"#;
    let file = |keys: &str, end: &str| {
        format!(r#"{{"header":{{"cluster_id":4,"revision":6}},"kvs":[{keys}],{end}"count":3}}"#)
    };
    for text in [file(keys, ""), file(keys, "").replace(',', ",\r\n  ").replace(':', " : ")] {
        let found = read(json::read, text, &columns("", "")).unwrap();
        assert_eq!(
            (found.entries, found.notes),
            (vec![entry(b"\xff", b"\xff\0\x01"), entry("a", "")], vec![])
        );
        assert!(found.rejected_keys == ["b"] && found.rejected[0].1.contains("lease"));
    }
    let note = |text: String| read(json::read, text, &columns("", "")).unwrap().notes.concat();
    let page = read(json::read, file(keys, r#""more":true,"#), &columns("", "")).unwrap();
    assert!(page.gaps[0].contains("only a part"));
    assert!(note(file(r#"{"key":"YQ=="}"#, "")).contains("--keys-only"));
    assert!(refusal(json::read, &file(keys, "")[..100], &columns("", "")).contains("incomplete"));
}

#[test]
fn an_object_of_pairs_is_read_on_request_and_may_be_larger_than_a_record() {
    let mut options = columns("", "");
    let file = r#"{"db.host":"pg1", "port":5432,"a:}":{"b":[1]},"none":null}"#;
    assert!(refusal(json::read, file, &options).contains("--format object"));
    options.shape = Some(Shape::Object);
    let found = read(json::read, file, &options).unwrap();
    assert_eq!(found.entries, [entry("db.host", "pg1"), entry("port", "5432"), entry("a:}", r#"{"b":[1]}"#)]);
    assert_eq!(found.rejected_keys, ["none"]);
    assert!(refusal(json::read, "[{}]", &options).contains("not a part of a JSON object"));

    let large = format!("{{{}\"z\":1}}", format!("\"a\":\"{}\",", "v".repeat(1 << 20)).repeat(21));
    let mut entries = 0;
    json::read(&mut large.as_bytes(), &options, &mut |number, _| {
        entries += number;
        Ok(())
    })
    .unwrap();
    assert!(large.len() > RECORD_BYTES_MAX && entries == 22);
}

#[test]
fn an_export_of_consul_is_decoded_unless_the_user_names_its_fields() {
    let export = r#"[{"key":"a","flags":0,"value":"NTQzMg=="},{"key":"b/","flags":0,"value":""},{"key":"c","flags":4,"value":""}]"#;
    let found = read(json::read, export, &columns("", "")).unwrap();
    assert_eq!(found.entries[..2], [entry("a", "5432"), entry("b/", "")]);
    assert!(found.entries[2].caveat.unwrap().contains("flags"));
    let found = read(json::read, export, &columns("key", "value")).unwrap();
    assert!(found.entries[0] == entry("a", "NTQzMg==") && found.notes[0].contains("base64"));
    let reply = r#"[{"LockIndex":0,"Key":"b/","Flags":0,"Value":null},{"Key":"l","Flags":0,"Value":"","Session":"7f"}]"#;
    let found = read(json::read, reply, &columns("", "")).unwrap();
    assert!(found.entries == [entry("b/", "")] && found.rejected_keys == ["l"]);
}

#[test]
fn items_of_dynamodb_become_plain_json() {
    let item = r#"{"pk":{"S":"u"},"sk":{"B":"/w=="},"ttl":{"N":"1893456000"},
        "m":{"M":{"n":{"NS":["1.10","12345678901234567890123"]},"l":{"L":[{"BOOL":false},{"NULL":true},{"SS":["a"]}]}}}}"#;
    let plain = r#"{"pk":"u","sk":"/w==","ttl":1893456000,"m":{"n":[1.10,12345678901234567890123],"l":[false,null,["a"]]}}"#;
    let mut options = columns("pk sk", "");
    options.expiry = Some(Expiry::At("ttl".to_owned()));
    let export = format!("{{\"Item\":{}}}\n", item.replace('\n', ""));
    for file in [
        &export,
        &format!(r#"{{"Items": [{item}], "Count": 1}}"#),
        &format!(r#"{{"Count":1,"Items":[{item}]}}"#),
    ] {
        let found = read(json::read, file, &options).unwrap();
        let expected = Entry::new(&b"u:\xff"[..], [Value::new(plain, Some(1_893_456_000_000))]);
        assert_eq!((found.entries, found.notes), (vec![expected], vec![]));
        assert!(refusal(json::read, file, &columns("", "")).contains("partition key"));
    }
    assert_eq!(read(json::read, &export, &columns("pk", "sk")).unwrap().entries, [entry("u", b"\xff")]);
    assert_eq!(
        read(json::read, &export, &columns("Item.pk.S", "")).unwrap().entries,
        [entry("u", export.trim())]
    );
    let page = format!(r#"{{"Items":[{item}],"LastEvaluatedKey":{{"pk":{{"S":"u"}}}}}}"#);
    assert!(read(json::read, page, &options).unwrap().gaps[0].contains("only a part"));
    let deep = format!(r#"{{"Item":{{"pk":{}{}}}}}"#, r#"{"L":["#.repeat(500), "]}".repeat(500));
    assert!(read(json::read, deep, &options).unwrap().rejected[0].1.contains("depth_max"));
}

#[test]
fn a_nested_field_is_named_by_its_path() {
    let file = r#"{"_id":{"$oid":"6b33"},"a.b":"dot","a":{"b":"nested","c.d":7},"end":{"$date":{"$numberLong":"1893456000000"}}}"#;
    for (path, key) in
        [("_id", "6b33"), ("_id.$oid", "6b33"), ("a.b", "dot"), ("/a/b", "nested"), ("/a/c.d", "7")]
    {
        let mut options = columns(path, "/a/b");
        options.expiry = Some(Expiry::At("end".to_owned()));
        let expected = Entry::new(key, [Value::new("nested", Some(1_893_456_000_000))]);
        assert_eq!(read(json::read, file, &options).unwrap().entries, [expected]);
    }
    assert!(read(json::read, file, &columns("a", "")).unwrap().rejected[0].1.contains("such as \"a.b\""));
    let mut options = columns("_id", "");
    options.expiry = Some(Expiry::At("edn".to_owned()));
    assert!(read(json::read, file, &options).unwrap().notes[0].contains("no record has the field \"edn\""));
}

#[test]
fn commands_are_read_in_resp_and_as_words() {
    let file = b"#TS:1\r\n*2\r\n$3\r\nDEL\r\n$3\r\na\r\n\r\n\nSET \"\\xff\\n\\\"\" 'a \\'\\n' \"\"\r\n*1\n$4\nPING\n";
    let mut commands = aof::Commands::new(&file[..]);
    let expected: [(u64, &[&[u8]]); 3] =
        [(2, &[b"DEL", b"a\r\n"]), (9, &[b"SET", b"\xff\n\"", b"a '\\n", b""]), (10, &[b"PING"])];
    for (line, words) in expected {
        assert_eq!(
            commands.next_command().unwrap(),
            Some((line, words.iter().map(|word| word.to_vec()).collect()))
        );
    }
    assert_eq!(commands.next_command().unwrap(), None);
    for damaged in [
        "*2\r\n$3\r\nDEL\r\n",
        "*1\r\n$1\r\nä\r\n",
        "*1\r\n$-1\r\n",
        "*1\r\n$99999999999\r\na",
        "SET a \"b",
        "SET \"a\"b",
    ] {
        assert!(
            aof::Commands::new(damaged.as_bytes()).next_command().unwrap_err().to_string().contains("line 1")
        );
    }
}

#[test]
fn a_snapshot_may_end_with_the_mark_that_redis_cli_leaves() {
    let entries = |file: &[u8]| read(RDB, file, &columns("", "")).unwrap().entries;
    assert_eq!(entries(&[REDIS_7, &[b'f'; 40]].concat()), entries(REDIS_7));
    assert!(!rdb::is_base_of_log(REDIS_7) && rdb::is_base_of_log(b"REDIS0010\xfa\x08aof-base\xc0\x01"));
}
