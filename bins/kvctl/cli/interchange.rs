//! The arguments of `import` and `export`.

use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use quorate_interchange::Encoding;
use quorate_interchange::csv::Dialect;

use super::RequestArgs;
use crate::cli::key::Key;

/// The format of a file with keys.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileFormat {
    #[value(aliases = ["json", "ndjson"])]
    Jsonl,
    Csv,
    #[value(alias = "tab")]
    Tsv,
    Rdb,
    Aof,
    Object,
    Etcd,
    Consul,
    Dynamodb,
}

impl FileFormat {
    /// The format that the ending of `path` stands for, also before `.gz`.
    pub fn of_path(path: &Path) -> Option<FileFormat> {
        let path = if is_gzip(path) { Path::new(path.file_stem()?) } else { path };
        let format = FileFormat::from_str(path.extension()?.to_str()?, true).ok()?;
        matches!(format, FileFormat::Jsonl | FileFormat::Csv | FileFormat::Tsv | FileFormat::Rdb)
            .then_some(format)
    }
}

/// Whether `path` ends with `.gz`.
pub fn is_gzip(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("gz"))
}

/// `export`
#[derive(Args, Debug)]
pub struct Export {
    /// The file, which is compressed if it ends with .gz; - is standard output
    pub file: PathBuf,
    /// jsonl, csv, tsv, or rdb, which has all Redis databases unless -k names one [default: by the file's ending, else jsonl]
    #[arg(long, ignore_case = true, hide_possible_values = true)]
    pub format: Option<FileFormat>,
    /// Only keys with this prefix
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    pub prefix: Key,
    #[command(flatten)]
    pub request: RequestArgs,
}

/// `import`
#[derive(Args, Debug, Clone)]
pub struct Import {
    /// A file, which may be compressed with gzip; - for standard input; the appendonlydir of Redis; or redis://HOST:PORT/DATABASE
    pub source: PathBuf,
    /// The format; jsonl includes JSON arrays, and object is one object of keys and values [default: detected]
    #[arg(long, ignore_case = true)]
    pub format: Option<FileFormat>,
    /// The column or field with the key, such as id or user.id; several are joined by colons
    #[arg(long, value_name = "NAME")]
    pub key: Vec<String>,
    /// The column or field with the value [default: the whole record as a JSON object]
    #[arg(long, requires = "key", value_name = "NAME")]
    pub value: Option<String>,
    /// The column or field with the time of expiry: a date and time, or a Unix time
    #[arg(long, requires = "key", value_name = "NAME")]
    pub expires_at: Option<String>,
    /// The column or field with the seconds to live
    #[arg(long, requires = "key", conflicts_with = "expires_at", value_name = "NAME")]
    pub expires_in: Option<String>,
    /// Put this in front of each key
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    pub prefix: Key,
    /// Time to live of the values that have no expiry of their own, or never [default: never for those that are permanent in the source, else the keyspace's default_ttl]
    #[arg(long, value_name = "TIME")]
    pub ttl: Option<super::Ttl>,
    /// Leave keys that have a value as they are
    #[arg(long)]
    pub if_absent: bool,
    /// Read and check the source, but write no key
    #[arg(long)]
    pub dry_run: bool,
    /// Write at most this much each second: keys, such as 5000, or bytes, such as 20MiB
    #[arg(long, value_parser = rate, value_name = "RATE")]
    pub limit: Option<Rate>,
    /// Where to list the rejected records [default: NAME.rejects.jsonl in the current directory]
    #[arg(long, value_name = "FILE")]
    pub rejects: Option<PathBuf>,
    /// The table has no header, and its columns are called 1, 2 and so on
    #[arg(long)]
    pub no_header: bool,
    /// The character between the columns [default: detected]
    #[arg(long, value_parser = delimiter, value_name = "CHARACTER")]
    pub delimiter: Option<u8>,
    /// The quotes and escapes of a table: standard, plain, backslash, postgres or cqlsh
    #[arg(long, value_parser = dialect, value_name = "NAME")]
    pub dialect: Option<Dialect>,
    /// The encoding of a text file, such as windows-1251 [default: detected]
    #[arg(long, value_parser = encoding, value_name = "NAME")]
    pub encoding: Option<&'static Encoding>,
    /// The database of Redis; without -k, it goes to the keyspace that SELECT of that number uses [default: 0]
    #[arg(long, value_name = "NUMBER")]
    pub db: Option<u64>,
    #[command(flatten)]
    pub request: RequestArgs,
}

/// An amount for each second.
#[derive(Clone, Copy, Debug)]
pub enum Rate {
    Keys(u64),
    Bytes(u64),
}

fn rate(text: &str) -> Result<Rate, &'static str> {
    let keys = text.strip_suffix("/s").unwrap_or(text).parse().map(|keys: NonZeroU64| Rate::Keys(keys.get()));
    keys.or_else(|_| super::storage::rate(text).map(Rate::Bytes))
        .map_err(|_| "use a number of keys, or a size of at least 16KiB")
}

fn delimiter(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("use one ASCII character, or tab"),
    }
}

fn dialect(text: &str) -> Result<Dialect, &'static str> {
    match text {
        "standard" => Ok(Dialect::Standard),
        "plain" => Ok(Dialect::Plain),
        "backslash" => Ok(Dialect::Backslash),
        "postgres" | "mysql" => Ok(Dialect::Postgres),
        "cqlsh" => Ok(Dialect::Cqlsh),
        _ => Err("use standard, plain, backslash, postgres or cqlsh"),
    }
}

fn encoding(text: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(text.as_bytes())
        .ok_or("use a name such as utf-8, utf-16, latin1, windows-1251, shift_jis or gbk")
}
