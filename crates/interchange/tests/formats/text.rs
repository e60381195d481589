//! CSV and JSON in the forms in which people save them.

use std::io::{self, BufReader, Read as _};

use quorate_interchange::{Encoding, Entry, Expiry, RECORD_BYTES_MAX, Value, csv, json};

use crate::{Reader, columns, entry, read, refusal};

/// `text` with each line ending and in each encoding.
fn saved_forms(text: &str) -> Vec<Vec<u8>> {
    let endings =
        [text.to_owned(), text.trim_end().to_owned(), text.replace('\n', "\r\n"), text.replace('\n', "\r")];
    let marked = endings.iter().map(|text| format!("\u{feff}{text}"));
    let unicode = marked.flat_map(|text| {
        let wide = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect();
        [wide(u16::to_le_bytes), wide(u16::to_be_bytes), text.into_bytes()]
    });
    let unicode = unicode.chain(endings.iter().map(|text| text.clone().into_bytes()));
    unicode.chain(endings.iter().map(|text| encoding_rs::WINDOWS_1252.encode(text).0.into_owned())).collect()
}

fn assert_all_give(reader: Reader, text: &str, (key, value): (&str, &str), expected: &[Entry]) {
    for file in saved_forms(text) {
        let found = read(reader, &file, &columns(key, value)).unwrap();
        assert_eq!((&found.entries[..], found.rejected), (expected, vec![]), "{}", file.escape_ascii());
    }
}

#[test]
fn every_saved_form_of_a_table_gives_the_same_keys() {
    for table in [
        "id,price\n007,\"1,50 €\"\nZoë,1e3\n",
        "id;price\n007;1,50 €\nZoë;1e3\n",
        "id\tprice\n007\t1,50 €\nZoë\t1e3\n",
        "id; price\n007; 1,50 €\nZoë; 1e3\n",
        "\"id\", \"price\"\n\"007\", \"1,50 €\"\nZoë, 1e3\n",
        "sep=^\nid^price\n007^1,50 €\nZoë^1e3\n",
        "#TYPE Selected.Item\n\"id\",\"price\"\n\"007\",\"1,50 €\"\n\"Zoë\",\"1e3\"\n",
        "Prices, May\n\n ID ;Price\n007;1,50 €\n;\n\nZoë;1e3\n",
        "Prices;;;\n;;;\n;\"id\";\"price\";\n;\"007\";\"1,50 €\";\n;Zoë;1e3;\n",
    ] {
        for names in [("", ""), ("id", "price")] {
            assert_all_give(csv::read, table, names, &[entry("007", "1,50 €"), entry("Zoë", "1e3")]);
        }
    }
    assert_all_give(
        csv::read,
        "größe,id,a\n\"5\"\"\",1,\n",
        ("id", ""),
        &[entry("1", r#"{"größe":"5\"","id":"1","a":""}"#)],
    );
}

#[test]
fn every_saved_form_of_json_gives_the_same_keys() {
    let objects =
        [r#"{"key":12345678901234567890123,"value":[1.10, "]"]}"#, r#"{"key":"Zoë","value":"\"},\\"}"#];
    let expected = [entry("12345678901234567890123", r#"[1.10, "]"]"#), entry("Zoë", "\"},\\")];
    let lines = objects.join("\n\n") + "\n";
    for text in [
        lines.replace('{', "{\n  "),
        format!("[{}]", objects.join(",")),
        format!("[\n{}\n]\n", objects.join(",\n")),
        lines,
    ] {
        assert_all_give(json::read, &text, ("", ""), &expected);
        assert_all_give(json::read, &text, ("key", "value"), &expected);
    }
    assert_all_give(json::read, objects[0], ("key", ""), &[entry(&expected[0].key, objects[0])]);
}

#[test]
fn a_bad_record_is_rejected_with_its_line_and_text_and_the_next_is_read() {
    let rejected = |reader: Reader, file: &[u8]| {
        let found = read(reader, file, &columns("", "")).unwrap();
        assert_eq!(found.entries, [entry("a", "ä\n"), entry("z", "2")]);
        found.rejected.iter().map(|(line, _, text)| format!("{line}: {text}")).collect::<Vec<_>>()
    };
    assert_eq!(
        rejected(csv::read, b"key,value\r\na,\"\xc3\xa4\n\"\r\n\r\nb\r\nc,1,2\nd,\"x\ne,\"y\"\nf,\xe4\nkey,value\nz,2\ng,\"open\nh,1"),
        ["5: b", "6: c,1,2", "7: d,\"x\ne,\"y\"", "9: f,\u{fffd}", "10: key,value", "12: g,\"open\nh,1"]
    );
    let bad = [r#"{"key":"b"#, r#"{"key":"c","value":null}"#, r#"{"key":"d","value":"1","ttl":5}"#, "7"];
    let file = [r#"{"key":"a","value":"ä\n"}"#, &bad.join("\n"), r#"{"key":"z","value":2}"#].join("\n");
    assert_eq!(
        rejected(json::read, file.as_bytes()),
        bad.iter().zip(2..).map(|(text, line)| format!("{line}: {text}")).collect::<Vec<_>>()
    );
}

#[test]
fn what_is_assumed_is_noted_and_what_is_ambiguous_is_refused() {
    let mut options = columns("", "");
    let notes = read(csv::read, b"a,1\nb,\xe4\n", &options).unwrap().notes;
    assert!(notes[0].contains("Windows-1252") && notes[1].contains("--no-header"), "{notes:?}");
    for (reader, file, cause) in [
        (csv::read as Reader, &b"a,b,c\n1,2,3\n"[..], "--key"),
        (csv::read, b"a,a\n1,2\n", "two columns"),
        (csv::read, b"a,b\n1,\xcc\xee\xf1\xea\n", "--encoding"),
        (csv::read, b"a,b\n1,M\x81ller Gr\x94\xe1e\n", "--encoding"),
        (csv::read, b"PK\x03\x04", "workbook"),
        (csv::read, b"\xff\xfea\0\0\xd8", "UTF-16LE"),
        (json::read, br#"{"id":1}"#, "--key"),
        (json::read, br#"[{"key":1,"value":2},"#, "incomplete"),
    ] {
        let error = read(reader, file, &options).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
    (options.has_no_header, options.encoding) = (true, Encoding::for_label(b"cp1251"));
    assert_eq!(read(csv::read, b"1,\xcc\xee\xf1\xea\n", &options).unwrap().entries, [entry("1", "Моск")]);
}

#[test]
fn western_text_is_read_without_an_option_and_other_encodings_only_with_it() {
    let saved = |label: &str, text: &str| {
        let encoding = Encoding::for_label(label.as_bytes()).unwrap();
        (encoding, encoding.encode(text).0.into_owned())
    };
    for value in ["£12.50", "Price (£)", "it’s “so” – yes", "SãO PAULO", "Jyväskylä", "crème brûlée"]
    {
        let (_, file) = saved("windows-1252", &format!("key,value\r\nk,{value}\r\n"));
        assert_eq!(read(csv::read, file, &columns("", "")).unwrap().entries, [entry("k", value)]);
    }
    for (label, value) in [
        ("windows-1250", "Łódź"),
        ("windows-1250", "Dvořák"),
        ("windows-1251", "Иван"),
        ("windows-1251", "Москва"),
        ("windows-1254", "Çağrı"),
        ("shift_jis", "東京"),
        ("gbk", "北京"),
    ] {
        let object = format!(r#"{{"key":"k","{value}":"1"}}"#);
        // Only a name is not ASCII.
        for (reader, text) in
            [(csv::read as Reader, format!("key,{value}\nk,1\n")), (json::read, object.clone())]
        {
            let (encoding, file) = saved(label, &text);
            let mut options = columns("key", "");
            assert!(refusal(reader, &file, &options).contains("--encoding"), "{text}");
            options.encoding = Some(encoding);
            assert_eq!(read(reader, file, &options).unwrap().entries, [entry("k", &object)]);
        }
    }
}

#[test]
fn a_guess_counts_more_than_the_first_record() {
    let names = ["Иван", "Мария Петрова", "Сергей Кузнецов"];
    let file = names.map(|name| format!("{{\"key\":\"k\",\"value\":\"{name}\"}}\n")).concat();
    let file = encoding_rs::WINDOWS_1251.encode(&file).0;
    assert!(refusal(json::read, &*file, &columns("", "")).contains("--encoding windows-1251"));
}

#[test]
fn utf_16_without_its_mark_is_read_only_with_an_option() {
    for (label, order) in
        [("utf-16le", u16::to_le_bytes as fn(u16) -> [u8; 2]), ("utf-16be", u16::to_be_bytes)]
    {
        let file: Vec<u8> = "\nkey,value\nk,ä\n".encode_utf16().flat_map(order).collect();
        let mut options = columns("", "");
        options.delimiter = Some(b',');
        assert!(refusal(csv::read, &file, &options).contains("--encoding utf-16le or utf-16be"));
        options.encoding = Encoding::for_label(label.as_bytes());
        assert_eq!(read(csv::read, file, &options).unwrap().entries, [entry("k", "ä")]);
    }
}

#[test]
fn an_endless_record_is_refused_at_the_limit() {
    for (reader, start) in [(csv::read as Reader, &b"a,b\n1,\""[..]), (json::read, b"{\"")] {
        let mut endless = io::repeat(b'x').take(RECORD_BYTES_MAX as u64 + (1 << 20));
        let ended =
            reader(&mut BufReader::new(start.chain(&mut endless)), &columns("", ""), &mut |_, _| Ok(()));
        assert!(ended.unwrap_err().to_string().contains("record_bytes_max") && endless.limit() > 0);
    }
}

#[test]
fn a_file_of_another_kind_is_named() {
    let etcd = [&[0; 16][..], b"\xed\xda\x0c\xed"].concat();
    for (file, kind) in [
        (&etcd[..], "snapshot of etcd"),
        (b"meta.json\0\0", "snapshot of Consul"),
        (b"SQLite format 3\0", "SQLite"),
        (b"\x28\xb5\x2f\xfd,\n", "zstd"),
        (b"\x16\0\0\0\x02a\0", "BSON"),
        (b"\x08\x01a,b\n\0,c\n", "binary"),
        (b"--\n-- PostgreSQL database dump\n", "SQL"),
        (b"INSERT INTO t VALUES (1,'a');\nINSERT INTO t VALUES (2,'b');\n", "SQL"),
        (b"\xef\xbb\xbf<?xml version=\"1.0\"?>\n", "XML"),
        (b"<a>1,2</a>\n<a>3,4</a>\n", "XML"),
        (b"---\nhosts: a,b\nports:\n  - 1,2\n", "YAML"),
        (b"# settings\nHOSTS=a,b\nexport PORTS=1,2\n", "settings"),
        (b"[db]\nhosts = a,b\n", "settings"),
        (b"\n id | name\n----+------\n  1 | Ann\n", "printed"),
        (b"/hosts\na,b\n/ports\n1,2\n", "a text"),
        (b"1) \"a,b\"\n2) \"c,d\"\n", "redis-cli"),
    ] {
        for reader in [csv::read as Reader, json::read] {
            let error = refusal(reader, file, &columns("", ""));
            assert!(error.contains(kind), "{kind}: {error}");
        }
    }
    assert!(refusal(csv::read, "\"a\",\"b\\\"\",NULL\n", &columns("", "")).contains("redis-cli --csv"));
    let mut options = columns("", "");
    (options.has_no_header, options.delimiter) = (true, Some(b'='));
    assert_eq!(read(csv::read, "A=1,2\n", &options).unwrap().entries, [entry("A", "1,2")]);
}

#[test]
fn an_expiry_is_read_in_its_unit_or_rejected() {
    let (at, within) = (Expiry::At("e".to_owned()), Expiry::In("e".to_owned(), 1_000));
    let new_year = Ok(Some(1_893_456_000_000));
    for (expiry, text, expected) in [
        (&at, "1893456000", new_year),
        (&at, "1893456000000", new_year),
        (&at, "1893456000.25", Ok(Some(1_893_456_000_250))),
        (&at, "2030-01-01T00:00:00Z", new_year),
        (&at, "2030-01-01 01:00:00.000+0100", new_year),
        (&at, "2029-12-31 19:00:00-05", new_year),
        (&at, "2030-01-01 00:00:00 UTC", new_year),
        (&at, "", Ok(None)),
        (&at, "3600", Err("--expires-in")),
        (&at, "1893456000000000", Err("seconds or milliseconds")),
        (&at, "2030-01-01 00:00:00", Err("zone")),
        (&at, "2030-01-01", Err("zone")),
        (&within, "60", Ok(Some(61_000))),
        (&within, "-1", Ok(None)),
        (&within, "1893456000", Err("--expires-at")),
    ] {
        let mut options = columns("k", "v");
        options.expiry = Some(expiry.clone());
        let files = [
            (csv::read as Reader, format!("k,v,e\na,1,{text}")),
            (json::read, format!(r#"{{"k":"a","v":1,"e":"{text}"}}"#)),
        ];
        for (reader, file) in files {
            let found = read(reader, &file, &options).unwrap();
            match expected {
                Ok(at_ms) => assert_eq!(found.entries, [Entry::new("a", [Value::new("1", at_ms)])], "{file}"),
                Err(cause) => {
                    assert!(found.rejected[0].1.contains(cause) && found.rejected_keys == ["a"], "{found:?}");
                }
            }
            assert!(
                read(reader, file.replacen('e', "ttl", 1), &columns("k", "v")).unwrap().notes[0]
                    .contains("--expires-in")
            );
        }
    }
    let listing = r#"{"key":"a","value":1,"expires_at":1893456000}
                     {"key":"b","value":1,"expires_at_ms":1893456000}"#;
    let found = read(json::read, listing, &columns("", "")).unwrap();
    assert_eq!(found.entries, [Entry::new("a", [Value::new("1", Some(1_893_456_000_000))])]);
    assert!(found.rejected[0].1.contains("seconds instead of milliseconds"));
}

#[test]
fn no_record_of_an_export_is_changed_by_naming_its_key_and_value() {
    let entries = [
        entry("plain", "text"),
        entry("binary", b"\xff"),
        entry(b"\xff", "text"),
        Entry::new("expiring", [Value::new("text", Some(1_893_456_000_000))]),
        Entry::new("siblings", [Value::new("1", None), Value::new("2", None)]),
    ];
    let (mut lines, mut table) = (Vec::new(), Vec::new());
    for entry in &entries {
        json::write(&mut lines, entry).unwrap();
    }
    let mut options = columns("key", "value");
    let found = read(json::read, &lines, &options).unwrap();
    assert_eq!((&found.entries[..], found.rejected.len()), (&entries[..1], 4));
    assert!(found.rejected.iter().all(|(_, reason, _)| reason.contains("leave out --key")));
    csv::write_header(&mut table, ',').unwrap();
    csv::write(&mut table, ',', &entries[0]).unwrap();
    assert!(refusal(csv::read, table, &options).contains("leave out --key"));

    options.expiry = Some(Expiry::At("expires_at_ms".to_owned()));
    assert_eq!(read(json::read, &lines, &options).unwrap().entries[1], entries[3]);
}
