//! `scan`: lists keys and values as they arrive.

use std::collections::BTreeMap;
use std::io;

use futures_util::{StreamExt as _, stream};
use quorate_client::{CausalContext, Client, ClientError, Cursor, Options, ScanOptions, ScanPage, Values};
use quorate_types::{Direction, PARTITIONS, PartitionId, Record, escape_controls};
use quorate_wire::{ALL_PARTITIONS, ScanContent, ScanOrder, keys_between};
use serde_json::{Value, json};

use crate::cli::key;
use crate::cli::{Format, Scan};
use crate::cluster::session::{Session, rejected};
use crate::commands::siblings;
use crate::output::answer::{Answer, Ended, SCHEMA, Screen};
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::terminal::{Terminal, begin, width};
use crate::output::text::{Names, bytes, json_bytes, json_value, plain_value, raw_value, time};

/// The keys whose siblings are read at a time.
const SIBLING_READS_MAX: usize = 32;
/// The most keys that a terminal shows, unless a flag says otherwise.
const LIMIT_ON_TERMINAL: u64 = 1000;
/// `-o json` is one object. It is written entry by entry, so that `--all` needs no more memory than a page.
const JSON_START: &str = "{\n  \"entries\": [";
/// What a cursor has in place of a partition if its scan is in the order of keys.
const ASCENDING: &str = "asc";
const DESCENDING: &str = "desc";
/// The same in release 0.5.0, for both directions.
const IN_ORDER: &str = "key";

/// Lists what `args` asks for.
pub async fn scan(session: &Session, args: &Scan, screen: &mut Screen<'_>) -> Ended {
    let options = session.options(&args.request, args.request.read_level())?;
    let (from, direction) = args.cursor.as_deref().map(read_cursor).transpose()?.unzip();
    let order = order(args)?;
    if let Some(Cursor { partition, after }) = from.clone() {
        order
            .check_cursor(&args.prefix.0, &(partition, after), direction.flatten())
            .map_err(|why| rejected(&why.to_string()))?;
    }
    let request = RequestInfo { verb: "scan", key: None, level: args.request.read_level() };
    let has_siblings = !args.keys_only && session.call(request, session.has_siblings(&args.request)).await?;
    // A program would take the first keys for all.
    let is_for_person = !args.all && (screen.look)().is_some();
    let limit = args.limit.unwrap_or(if is_for_person { LIMIT_ON_TERMINAL } else { u64::MAX });
    let page_limit = limit.clamp(1, 1000) as u32;
    let scan = ScanOptions { from, page_limit, ..ScanOptions::default() };
    let content = if args.keys_only { ScanContent::Keys } else { ScanContent::Records };
    let mut walk = session.client.scan_in(order, args.prefix.0.clone().into(), content, scan, &options);
    let mut listing = Listing::new(args, limit, &session.names, walk.cursor());
    while !listing.is_full() {
        let Some(mut page) = walk.next().await else { break };
        if has_siblings && let Ok(found) = page {
            page = listing.read_siblings(&session.client, found, &options).await;
        }
        match page {
            Ok(page) => listing.page(page.entries, page.next, screen)?,
            Err(error) => {
                let mut answer = session.failed(request, &error).await;
                answer.note.push_str(&listing.go_on_text());
                listing.end(screen)?;
                return Ok(screen.show(&answer)?);
            }
        }
    }
    listing.end(screen)?;
    if walk.has_missed_index() {
        writeln!(screen.err, "kvctl: these keys are in no order, because the nodes are still indexing them")?;
    }
    write!(screen.err, "{}{}", listing.go_on_text(), pattern_note(&args.prefix.0, listing.listed))?;
    if listing.is_full() && listing.next.is_some() {
        writeln!(screen.err, "kvctl: --all lists every key; `kvctl export FILE` saves them in a file")?;
    }
    Ok(Exit::Ok)
}

/// The note for a `prefix` that looks like a pattern of Redis, if it has matched no key.
pub fn pattern_note(prefix: &[u8], matched: u64) -> &'static str {
    let note =
        "kvctl: a prefix is not a pattern, so * matches only itself; give only the text before the *\n";
    if matched == 0 && prefix.contains(&b'*') { note } else { "" }
}

fn direction(args: &Scan) -> Direction {
    if args.reverse { Direction::Descending } else { Direction::Ascending }
}

/// The order that `args` ask for.
fn order(args: &Scan) -> Result<ScanOrder, Answer> {
    if args.from.is_none() && args.to.is_none() && !args.reverse {
        return Ok(ScanOrder::KeysIfOrdered);
    }
    let [from, to] = [&args.from, &args.to].map(|bound| bound.as_ref().map_or(&[][..], |key| &key.0));
    keys_between(from, to, direction(args))
        .map(ScanOrder::Keys)
        .map_err(|swapped| rejected(&swapped.to_string()))
}

/// What has been listed, and where to go on.
struct Listing<'a> {
    args: &'a Scan,
    limit: u64,
    names: &'a Names,
    listed: u64,
    /// The concurrent values of the keys of this page, if the keyspace has siblings.
    siblings: BTreeMap<bytes::Bytes, Values>,
    next: Option<Cursor>,
    /// Whether some value is not shown whole.
    is_cut: bool,
}

impl<'a> Listing<'a> {
    fn new(args: &'a Scan, limit: u64, names: &'a Names, next: Option<Cursor>) -> Listing<'a> {
        Listing { args, limit, names, listed: 0, siblings: BTreeMap::new(), next, is_cut: false }
    }

    fn is_full(&self) -> bool {
        self.listed >= self.limit
    }

    /// Reads the keys of `page`, which has only their newest values.
    async fn read_siblings(
        &mut self,
        client: &Client,
        mut page: ScanPage,
        options: &Options,
    ) -> Result<ScanPage, ClientError> {
        self.siblings.clear();
        let read = async |(key, _): (bytes::Bytes, _)| {
            client
                .get_all(key.clone(), &CausalContext::default(), options)
                .await
                .map(|reply| (key, reply.value))
        };
        let mut reads = stream::iter(std::mem::take(&mut page.entries)).map(read).buffered(SIBLING_READS_MAX);
        while let Some((key, values)) = reads.next().await.transpose()? {
            page.entries.extend(values.records().next().map(|newest| (key.clone(), newest.clone())));
            self.siblings.insert(key, values);
        }
        Ok(page)
    }

    fn page(
        &mut self,
        entries: Vec<(bytes::Bytes, Record)>,
        next: Option<Cursor>,
        screen: &mut Screen<'_>,
    ) -> io::Result<()> {
        let partition = self.next.as_ref().map_or(PartitionId(0), |next| next.partition);
        for (key, record) in entries {
            if self.is_full() {
                return Ok(());
            }
            self.next = Some(Cursor { partition, after: Some(key.clone()) });
            self.listed += 1;
            self.entry(&key, &record, screen)?;
            if let (Some(values), Format::Table | Format::Raw) = (self.siblings.remove(&key), screen.format) {
                values.older.iter().try_for_each(|older| self.entry(&key, older, screen))?;
            }
        }
        self.next = next;
        Ok(())
    }

    fn entry(&mut self, key: &[u8], record: &Record, screen: &mut Screen<'_>) -> io::Result<()> {
        let value = record.value.as_deref().unwrap_or_default();
        match screen.format {
            Format::Table if self.args.keys_only => writeln!(screen.out, "{}", key::to_text(key)),
            Format::Table => match screen.terminal() {
                None => writeln!(screen.out, "{}\t{}", key::to_text(key), plain_value(value)),
                Some(terminal) => {
                    let (line, is_cut) = entry_line(key, value, terminal);
                    self.is_cut |= is_cut;
                    writeln!(screen.out, "{line}")
                }
            },
            Format::Raw => {
                screen.out.write_all(&if self.args.keys_only { key.into() } else { raw_value(value) })?;
                screen.out.write_all(b"\n")
            }
            Format::Ndjson => screen.json_line(self.entry_json(key, record)),
            Format::Json => {
                let entry =
                    escape_controls(format!("{:#}", self.entry_json(key, record))).replace('\n', "\n    ");
                write!(screen.out, "{}\n    {entry}", if self.listed == 1 { JSON_START } else { "," })
            }
        }
    }

    fn entry_json(&self, key: &[u8], record: &Record) -> Value {
        let mut entry = json!({
            "key": json_bytes(key),
            "version": self.names.version_json(record.version),
            "expires_at": record.expiry.at_ms.map(time),
        });
        if !self.args.keys_only {
            entry["value"] = json_value(record.value.as_deref().unwrap_or_default());
        }
        if let Some(values) = self.siblings.get(key) {
            siblings::add_fields(&mut entry, values, self.names);
        }
        entry
    }

    fn end(&self, screen: &mut Screen<'_>) -> io::Result<()> {
        if screen.format == Format::Json {
            write!(screen.out, "{}],", if self.listed == 0 { JSON_START } else { "\n  " })?;
            let cursor = self.next.as_ref().map(|next| write_cursor(next, direction(self.args)));
            let rest = json!({ "schema": SCHEMA, "verb": "scan", "cursor": cursor });
            writeln!(screen.out, "{}", format!("{rest:#}").trim_start_matches('{'))?;
        }
        screen.out.flush()
    }

    fn go_on_text(&self) -> String {
        let cut =
            if self.is_cut { "kvctl: long values are cut; `kvctl get KEY` prints all of one\n" } else { "" };
        match &self.next {
            Some(next) if next.partition != ALL_PARTITIONS || next.after.is_some() => {
                format!(
                    "{cut}kvctl: {} listed; continue with --cursor {}\n",
                    self.listed,
                    write_cursor(next, direction(self.args))
                )
            }
            _ => cut.to_owned(),
        }
    }
}

/// A key, which is always whole, so that it can be typed again, and as much of the value as the line has room for;
/// whether that is not all.
fn entry_line(key: &[u8], value: &[u8], terminal: Terminal) -> (String, bool) {
    const VALUE_COLUMNS_MIN: usize = 20;
    let (key, size) = (key::to_text(key), format!(" ... {}", bytes(value.len() as u64)));
    let room = terminal.columns.saturating_sub(width(&key) + 2).max(VALUE_COLUMNS_MIN);
    let text = plain_value(value);
    if width(&text) <= room {
        return (format!("{key}  {text}"), false);
    }
    (format!("{key}  {}{size}", begin(&text, room.saturating_sub(size.len()))), true)
}

/// `PARTITION` or `PARTITION:KEY IN HEX`, where the partition can be [`ASCENDING`] or [`DESCENDING`].
fn write_cursor(cursor: &Cursor, direction: Direction) -> String {
    let key = cursor.after.as_ref().map_or_else(String::new, |after| format!(":{}", key::to_hex(after)));
    match (cursor.partition, direction) {
        (ALL_PARTITIONS, Direction::Ascending) => format!("{ASCENDING}{key}"),
        (ALL_PARTITIONS, Direction::Descending) => format!("{DESCENDING}{key}"),
        (partition, _) => format!("{partition}{key}"),
    }
}

fn read_cursor(text: &str) -> Result<(Cursor, Option<Direction>), Answer> {
    let (partition, key) =
        text.split_once(':').map_or((text, None), |(partition, key)| (partition, Some(key)));
    let direction = match partition {
        ASCENDING => Some(Direction::Ascending),
        DESCENDING => Some(Direction::Descending),
        _ => None,
    };
    let partition = match partition {
        ASCENDING | DESCENDING | IN_ORDER => Some(ALL_PARTITIONS.0),
        number => number.parse::<u16>().ok().filter(|number| usize::from(*number) < PARTITIONS),
    };
    let key = key.map(|hex| key::from_hex(hex).ok_or(())).transpose();
    if let (Some(partition), Ok(key)) = (partition, key) {
        return Ok((
            Cursor { partition: PartitionId(partition), after: key.map(bytes::Bytes::from) },
            direction,
        ));
    }
    let note = format!("error: {text:?} is not a cursor; use one that an earlier scan printed\n");
    let fields =
        json!({ "verb": "scan", "result": "rejected", "error": note.trim_end(), "state": "nothing_sent" });
    Err(Answer::failure(Exit::Usage, fields, note))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_cursor_is_read_back_as_it_was_written(partition in prop_oneof![0u16..4096, Just(ALL_PARTITIONS.0)], key in proptest::option::of(proptest::collection::vec(any::<u8>(), 1..9))) {
            let cursor = Cursor { partition: PartitionId(partition), after: key.map(bytes::Bytes::from) };
            prop_assert_eq!(read_cursor(&write_cursor(&cursor, Direction::Descending)).unwrap().0, cursor);
        }

        #[test]
        fn what_is_no_cursor_is_refused(text in "[0-9a-z:]{0,6}") {
            if let Err(answer) = read_cursor(&text) {
                prop_assert_eq!(answer.exit, Exit::Usage);
            }
        }
    }

    #[test]
    fn on_a_terminal_a_long_value_is_cut_and_the_key_is_not() {
        let terminal = Terminal { columns: 40, colours: false, moves: true };
        let long = "v".repeat(5_000);
        assert_eq!(entry_line(b"key", b"value", terminal), ("key  value".to_owned(), false));
        let (line, is_cut) = entry_line(b"key", long.as_bytes(), terminal);
        assert_eq!((line.chars().count(), line.ends_with("vvv ... 4.9 KiB"), is_cut), (40, true, true));
        let wide = "東京".repeat(50);
        let (line, is_cut) = entry_line("鍵".as_bytes(), wide.as_bytes(), terminal);
        assert_eq!((width(&line), line.ends_with("東京東 ... 300 B"), is_cut), (40, true, true), "{line}");
        let (line, _) = entry_line(long.as_bytes(), long.as_bytes(), terminal);
        assert!(line.starts_with(&format!("{long}  v")));
        let (line, is_cut) = entry_line(b"key", &[0xff; 300], terminal);
        assert!(is_cut && line.starts_with("key  \\xff\\xff"), "{line}");
    }

    #[test]
    fn a_listing_keeps_to_its_limit_and_knows_where_it_stopped() {
        let args = Scan {
            prefix: key::Key(b"a".into()),
            from: None,
            to: None,
            reverse: false,
            limit: Some(2),
            all: false,
            cursor: None,
            keys_only: false,
            request: crate::cli::RequestArgs::default(),
        };
        let names = Names::default();
        let mut listing = Listing::new(&args, 2, &names, None);
        let version = quorate_types::Version::new(quorate_types::Timestamp(0), quorate_types::NodeId(1));
        let entry = |key: &'static str| (bytes::Bytes::from(key), Record::put(version, "v", None));
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut screen = Screen { format: Format::Table, look: || None, out: &mut out, err: &mut err };
        listing.page(vec![entry("a1"), entry("a2"), entry("a3")], None, &mut screen).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "a1\tv\na2\tv\n");
        assert_eq!(listing.go_on_text(), "kvctl: 2 listed; continue with --cursor 0:6132\n");
    }
}
