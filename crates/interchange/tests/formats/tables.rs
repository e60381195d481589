//! The delimiters and dialects of tables.

use quorate_interchange::csv::{self, Dialect};
use quorate_interchange::{Entry, TextOptions, Value};

use crate::{columns, entry, read, refusal};

fn in_dialect(dialect: Dialect) -> TextOptions {
    let mut options = columns("", "");
    options.dialect = Some(dialect);
    options
}

#[test]
fn a_delimiter_inside_of_values_is_not_taken_for_that_of_the_table() {
    let page = "| tea | 1 EUR |\n".repeat(90);
    for value in ["Street 1; floor 2\nTown; Country", &page, "a;b;c", "a\tb\nc\td\ne\tf"] {
        let rows = (0..50).map(|key| format!("u{key},\"{value}\"\n")).collect::<Vec<_>>().concat();
        for damaged in ["", "x,y,z\n"] {
            let found = read(csv::read, format!("id,address\n{damaged}{rows}"), &columns("", "")).unwrap();
            let expected: Vec<_> = (0..50).map(|key| entry(format!("u{key}"), value)).collect();
            assert_eq!((found.entries, found.rejected.len()), (expected, damaged.lines().count()));
        }
    }
    let found =
        read(csv::read, "id,tags\n1,a;b\n2,c;d\n3,e,f;g\n4,h;i,j\n5,k;l\n", &columns("", "")).unwrap();
    assert_eq!(found.entries, [entry("1", "a;b"), entry("2", "c;d"), entry("5", "k;l")]);
    assert_eq!(found.rejected_keys, ["3", "4"]);
}

#[test]
fn each_dialect_gives_the_text_that_its_program_wrote() {
    let text = "\"a\",\\n\n\u{a0}";
    for (dialect, row) in [
        (Dialect::Standard, "key,value\nk,\"\"\"a\"\",\\n\n\u{a0}\""),
        (Dialect::Backslash, "key,value\nk,\"\\\"a\\\",\\\\n\\n\\xc2\\xa0\""),
        (Dialect::Postgres, "key\tvalue\nk\t\"a\",\\\\n\\n\u{a0}"),
        (Dialect::Postgres, "key\tvalue\nk\t\"a\",\\\\n\\\n\u{a0}"),
        (Dialect::Cqlsh, "key,value\r\nk,\"\\\"a\\\",\\\\\\\\n\\\\n\\\\xa0\"\r\n"),
    ] {
        let found = read(csv::read, row, &in_dialect(dialect)).unwrap();
        assert_eq!((found.entries, found.notes), (vec![entry("k", text)], vec![]), "{row}");
    }
    let mut options = in_dialect(Dialect::Postgres);
    assert!(read(csv::read, "a\tb\nk\t\\N\n", &options).unwrap().rejected[0].1.contains("null"));
    options.key = vec!["a".to_owned()];
    assert_eq!(
        read(csv::read, "a\tb\nk\t\\N\n", &options).unwrap().entries,
        [entry("k", r#"{"a":"k","b":null}"#)]
    );
}

#[test]
fn a_row_that_is_probably_of_another_dialect_refuses_the_file_or_is_rejected() {
    let joined = "1\t\"Open\n2\tplain\n3\tpipe 12\"\n";
    for (header, rows, cause) in [
        ("key\tvalue\n", joined, "--dialect plain"),
        ("key,value\n", "1,{\\\"a\\\":1}\n", "--dialect cqlsh"),
        ("key,value\n", "1,\"{\\\"a\\\":1,\\\"b\\\":2}\"\n", "--dialect cqlsh"),
    ] {
        let error = refusal(csv::read, format!("{header}{rows}"), &columns("", ""));
        assert!(error.contains("in line 2") && error.contains(cause), "{error}");
        let earlier = header.replace("value", &"v".repeat(1000)).repeat(300);
        let found = read(csv::read, format!("{header}{earlier}{rows}"), &columns("", "")).unwrap();
        assert!(found.entries.len() == 300 && found.rejected[0].1.contains(cause), "{:?}", found.rejected);
    }
    let found = read(csv::read, format!("key\tvalue\n{joined}"), &in_dialect(Dialect::Plain)).unwrap();
    assert_eq!(found.entries, [entry("1", "\"Open"), entry("2", "plain"), entry("3", "pipe 12\"")]);
}

#[test]
fn a_row_that_could_be_of_another_dialect_is_read_as_standard_with_a_note() {
    for (file, value) in [
        ("key\tvalue\nk\t\"Hello\"\n", "Hello"),
        ("key\tvalue\nk\t{\"a\":\"\\\"\\n\"}\n", "{\"a\":\"\\\"\\n\"}"),
        ("key,value\nk,\"C:\\temp\\\"\n", "C:\\temp\\"),
    ] {
        let found = read(csv::read, file, &columns("", "")).unwrap();
        assert_eq!(found.entries, [entry("k", value)]);
        assert!(found.notes.len() == 1 && found.notes[0].contains("--dialect"), "{:?}", found.notes);
    }
}

#[test]
fn several_columns_make_a_key_and_an_unlikely_key_has_a_caveat() {
    let found =
        read(csv::read, "a,b,c\nu,1,x\nu,,y\nu ,2,z\nu,1.23457E+15,z\n", &columns("a b", "c")).unwrap();
    assert_eq!((&found.entries[0], found.rejected.len()), (&entry("u:1", "x"), 1));
    assert!(found.entries[1].caveat.unwrap().contains("space"));
    assert!(found.entries[2].caveat.unwrap().contains("rounded"));
}

#[test]
fn no_cell_of_an_export_begins_a_formula() {
    let mut file = Vec::new();
    csv::write(&mut file, ',', &entry("=1+1", "\tx")).unwrap();
    csv::write(&mut file, ',', &entry("'a;'b", "[1,-2]")).unwrap();
    csv::write(&mut file, ',', &entry("a;'b", "-2;=3\n@x")).unwrap();
    csv::write(&mut file, ',', &Entry::new(&b"\xf8"[..], [Value::new("", Some(1500))])).unwrap();
    let rows = [
        "\"'=1+1\",\"'\tx\",,utf8\n",
        "\"''a;'b\",\"[1,-2]\",,utf8\n",
        "\"a;''b\",\"'-2;'=3\n'@x\",,utf8+guarded\n",
        "\"'+A==\",\"\",1970-01-01T00:00:01.5Z,base64\n",
    ];
    assert_eq!(String::from_utf8(file).unwrap(), rows.concat());
}

#[test]
fn an_export_is_read_as_standard_even_if_each_of_its_lines_looks_like_a_row() {
    let (mut file, lines) = (Vec::new(), entry("k", "a\tb\tc\nd\te"));
    csv::write_header(&mut file, '\t').unwrap();
    csv::write(&mut file, '\t', &lines).unwrap();
    assert_eq!(read(csv::read, file, &columns("", "")).unwrap().entries, [lines]);
}

#[test]
fn a_row_that_is_not_marked_as_guarded_keeps_its_inner_apostrophes() {
    let file = "key,value,expires_at,encoding\n\"'-a\",\"b;'=1;=2\",,utf8\n";
    assert_eq!(read(csv::read, file, &columns("", "")).unwrap().entries, [entry("-a", "b;'=1;=2")]);
}

#[test]
fn an_odd_row_below_the_header_or_a_title_above_it_does_not_change_the_delimiter() {
    for (table, last) in [
        ("id,size\n1,5\" pipe\n2,a;b\n3,c;d\n", entry("3", "c;d")),
        ("id;price\n1\n2;1,50\n3;2,50\n4;3,50\n", entry("4", "3,50")),
        ("Prices, in euros\nid;price\n1;1,50\n2;2,50\n", entry("2", "2,50")),
    ] {
        assert_eq!(read(csv::read, table, &columns("", "")).unwrap().entries.last(), Some(&last), "{table}");
    }
}

#[test]
fn a_table_with_a_named_delimiter_may_begin_like_another_kind_of_file() {
    let mut options = columns("", "");
    (options.delimiter, options.has_no_header) = (Some(b'\t'), true);
    assert_eq!(read(csv::read, "<html>\troot\n", &options).unwrap().entries, [entry("<html>", "root")]);
}

#[test]
fn a_time_to_live_of_zero_or_minus_one_means_none_also_as_a_fraction() {
    let mut options = columns("k", "v");
    options.expiry = Some(quorate_interchange::Expiry::In("ttl".into(), 5_000));
    let found = read(csv::read, "k,v,ttl\na,1,-1.0\nb,2,0.0\n", &options).unwrap();
    assert_eq!(found.entries, [entry("a", "1"), entry("b", "2")]);
}
