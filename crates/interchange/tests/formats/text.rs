//! CSV and JSON in the forms in which people save them.

use std::io::{self, BufReader, Read as _};

use quorate_interchange::{Encoding, Entry, RECORD_BYTES_MAX, Value, csv, json};

use crate::{Reader, columns, entry, read};

/// `text` with each line ending and in each encoding.
fn saved_forms(text: &str) -> Vec<Vec<u8>> {
    let endings =
        [text.to_owned(), text.trim_end().to_owned(), text.replace('\n', "\r\n"), text.replace('\n', "\r")];
    let marked = endings.iter().flat_map(|text| [text.clone(), format!("\u{feff}{text}")]);
    let unicode = marked.flat_map(|text| {
        let wide = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect();
        [wide(u16::to_le_bytes), wide(u16::to_be_bytes), text.into_bytes()]
    });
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
        "sep=^\nid^price\n007^1,50 €\nZoë^1e3\n",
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
    assert!(notes[0].contains("--no-header") && notes[1].contains("Windows-1252"), "{notes:?}");
    for (reader, file, cause) in [
        (csv::read as Reader, &b"a,b,c\n1,2,3\n"[..], "--key"),
        (csv::read, b"a,a\n1,2\n", "two columns"),
        (csv::read, b"a,b\n1,\xcc\xee\xf1\xea\n", "--encoding"),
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
fn an_endless_record_is_refused_at_the_limit() {
    for (reader, start) in [(csv::read as Reader, &b"a,b\n1,\""[..]), (json::read, b"{\"")] {
        let mut endless = io::repeat(b'x').take(RECORD_BYTES_MAX as u64 + (1 << 20));
        let ended =
            reader(&mut BufReader::new(start.chain(&mut endless)), &columns("", ""), &mut |_, _| Ok(()));
        assert!(ended.unwrap_err().to_string().contains("record_bytes_max") && endless.limit() > 0);
    }
}

#[test]
fn no_cell_of_an_export_begins_a_formula() {
    let mut file = Vec::new();
    csv::write(&mut file, ',', &entry("=1+1", "\t@x")).unwrap();
    csv::write(&mut file, ',', &entry("'a", "-2;=3")).unwrap();
    csv::write(&mut file, ',', &Entry::new(&b"\xf8"[..], [Value::new("", Some(1500))])).unwrap();
    assert_eq!(
        String::from_utf8(file).unwrap(),
        "\"'=1+1\",\"'\t@x\",,utf8\n\"''a\",\"'-2;=3\",,utf8\n\"'+A==\",\"\",1970-01-01T00:00:01.5Z,base64\n"
    );
}
