//! Recognises files of other kinds, whose lines a reader would otherwise take for rows or records.

use std::io;

use crate::entry::invalid;

/// Enough of the start of a file for all signatures.
pub(crate) const START_BYTES: usize = 1024;

const ARCHIVE: &str = "it is an archive, or compressed otherwise than with gzip; unpack it";
const DATABASE: &str = "it is a file or an SQL dump of a database; export a table as CSV or JSON Lines";
const MARKUP: &str = "it is XML or HTML; convert it to CSV or JSON";
const DOCUMENT: &str =
    "it is a PDF document or a picture; `kvctl put KEY - < FILE` stores a file as one value";

/// The offset, the bytes that are found there, and the message. The first that matches counts.
const SIGNATURES: &[(usize, &[u8], &str)] = &[
    (0, b"PK\x03\x04", "it is a workbook or a ZIP archive; save the sheet as CSV, or unpack it"),
    (0, b"\xd0\xcf\x11\xe0", "it is a workbook; save the sheet as CSV"),
    (0, b"meta.json\0", "it is a snapshot of Consul; import the output of `consul kv export`"),
    (
        16,
        b"\xed\xda\x0c\xed",
        "it is a snapshot of etcd; import the output of `etcdctl get '' --prefix -w json`",
    ),
    (0, b"\"ClusterID\" : ", "it is the output of `etcdctl -w fields`; import that of `-w json`"),
    (0, b"\x6d\xe2\x99\x81", "it is an archive of mongodump; import the output of mongoexport"),
    (0, b"$ion_1_0", "it is Amazon Ion; export the table as DynamoDB JSON"),
    (0, b"PAR1\x15", "it is a Parquet file; convert it to CSV or JSON Lines"),
    (0, b"Obj\x01", "it is an Avro file; convert it to JSON Lines"),
    (0, b"version https://git-lfs", "it is a pointer of Git LFS; fetch the file itself"),
    (0, b"\x28\xb5\x2f\xfd", "it is compressed with zstd; unpack it"),
    (0, b"\xfd7zXZ\0", "it is compressed with xz; unpack it"),
    (4, b"1AY&SY", "it is compressed with bzip2; unpack it"),
    (0, b"\x04\x22\x4d\x18", "it is compressed with LZ4; unpack it"),
    (257, b"ustar\0", "it is a tar archive; unpack it"),
    (257, b"ustar  \0", "it is a tar archive; unpack it"),
    (0, b"7z\xbc\xaf", ARCHIVE),
    (0, b"Rar!\x1a", ARCHIVE),
    (0, b"SQLite format 3\0", "it is an SQLite database; export a table with `sqlite3 -csv -header`"),
    (0, b"PGDMP\x01", DATABASE),
    (0, b"%PDF-", DOCUMENT),
    (0, b"\x89PNG", DOCUMENT),
    (0, b"\xff\xd8\xff", DOCUMENT),
    (0, b"\xff\xfe\0\0", "it is UTF-32; save it as UTF-8"),
    (0, b"\0\0\xfe\xff", "it is UTF-32; save it as UTF-8"),
];

/// How the first line of a text begins, in lower case, and the message.
const OPENINGS: &[(&[&str], &str)] = &[
    (&["<?xml", "<!doctype", "<html", "<table"], MARKUP),
    (&["-- mysql", "-- mariadb", "-- postgresql", "/*!", "/*m!", "pragma ", "begin transaction;"], DATABASE),
    (&["create table ", "drop table ", "insert into ", "create keyspace "], DATABASE),
    (&["1) \""], "it is a reply that redis-cli has printed; import redis://HOST or a snapshot"),
];

/// Fails if a file that begins with the bytes `start` has the signature of another kind.
pub(crate) fn check_signature(start: &[u8]) -> io::Result<()> {
    let found =
        SIGNATURES.iter().find(|(at, bytes, _)| start.get(*at..).is_some_and(|rest| rest.starts_with(bytes)));
    found.map_or(Ok(()), |(.., why)| Err(invalid(*why)))
}

/// Fails if the first line of the text `start` is that of another kind.
pub(crate) fn check_opening(start: &str) -> io::Result<()> {
    let first = start.lines().map(str::trim).find(|line| !["", "--"].contains(line));
    let first = first.unwrap_or_default().to_lowercase();
    let found =
        OPENINGS.iter().find(|(openings, _)| openings.iter().any(|opening| first.starts_with(opening)));
    found.map_or(Ok(()), |(_, why)| Err(invalid(*why)))
}

/// What a text that begins with `start` seems to be, with advice. An unusual table could look the same.
pub(crate) fn resemblance(start: &str) -> Option<&'static str> {
    // The last line may have been cut.
    let whole = start.rsplit_once(['\n', '\r']).map_or(start, |(whole, _)| whole);
    let lines =
        whole.split(['\n', '\r']).filter(|line| !line.trim().is_empty() && !line.starts_with(['#', ';']));
    let lines: Vec<&str> = lines.collect();
    let is_rule = |line: &&str| {
        line.contains("---") && line.contains(['|', '+', ' ']) && line.chars().all(|c| "-+|: ".contains(c))
    };
    let is_section =
        |line: &str| line.starts_with('[') && line.trim_end().ends_with(']') && !line.contains('{');
    let is_setting =
        |line: &str| after_name(line.trim_start_matches("export ")).trim_start().starts_with('=');
    let is_mapping = |line: &str| after_name(line) == ":" || after_name(line).starts_with(": ");
    let is_nested = |line: &str| line.starts_with([' ', '-']);
    let first = lines.first()?;
    Some(if start.contains('\0') && (start.contains('\u{fffd}') || first.contains(|c| c < '\t')) {
        "binary data; convert it to CSV or JSON Lines"
    } else if first.starts_with('<') && first.trim_end().ends_with('>') {
        "XML or HTML; convert it to CSV or JSON"
    } else if lines.iter().take(2).any(is_rule) {
        "a table that was printed for reading; export it as CSV"
    } else if lines.iter().take(2).any(|line| is_setting(line))
        && lines.iter().all(|line| is_setting(line) || is_section(line) || is_nested(line) || *line == "]")
    {
        "a file of settings (.env, INI, TOML or properties); convert it to JSON, and pass --format object"
    } else if lines.iter().take(2).any(|line| is_mapping(line.trim_start_matches("- ")))
        && lines.iter().all(|line| is_mapping(line) || is_nested(line))
    {
        "YAML; convert it to JSON"
    } else {
        return None;
    })
}

/// The rest of `line` after a name such as `db.host`; nothing if it does not begin with one.
fn after_name(line: &str) -> &str {
    let rest = line.trim_start_matches(|c: char| c.is_alphanumeric() || "_.-/".contains(c));
    if rest.len() < line.len() { rest } else { "" }
}
