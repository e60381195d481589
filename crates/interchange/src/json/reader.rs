//! Finds out which program has written a JSON file, and passes each record to the module for that program.

use std::io::{self, BufRead};

use super::listing::{Listing, check_value_is_plain};
use super::object::{Object, parse, text_of};
use super::records::{Record, Records};
use super::{document, dynamodb, stores};
use crate::entry::{Entry, Event, Sink, Value, invalid};
use crate::text::{Decoded, TextOptions, decode, listed, quoted};
use crate::{expiry, kinds};

/// What the objects of a JSON file stand for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Shape {
    /// Records with the fields that the options name, or else a listing of Quorate.
    Records,
    /// Each name is a key. This is never assumed, because a single record looks the same.
    Object,
    /// The output of `etcdctl get -w json`.
    Etcd,
    /// The output of `consul kv export`.
    Consul,
    /// An export of DynamoDB to S3, or the output of `aws dynamodb scan`.
    Dynamodb,
}

/// The fields with which a page says that more pages follow: those of Quorate, etcd and DynamoDB.
const CURSORS: [&str; 5] = ["next", "cursor", "more", "LastEvaluatedKey", "NextToken"];

/// Reads all objects of `input`.
pub fn read(input: &mut dyn BufRead, options: &TextOptions, sink: Sink<'_>) -> io::Result<()> {
    let Decoded { mut input, mut charset, start } = decode(input, options.encoding)?;
    kinds::check_opening(&start)?;
    let compact: String = start.split_whitespace().collect();
    if !compact.contains('{') && !["", "[]"].contains(&&*compact) {
        let kind =
            kinds::resemblance(&start).unwrap_or("a list, a text or a table; a table needs --format csv");
        return Err(invalid(format!("it does not begin with a JSON object, and looks like {kind}")));
    }
    let shape = options.shape.unwrap_or_else(|| shape_of(&compact, options));
    // One record has too few letters for a guess. UTF-8 needs none, so a slow pipe of it is not held up.
    let is_utf8 = !start.trim_end_matches('\u{fffd}').contains('\u{fffd}');
    let sample = if is_utf8 { Vec::new() } else { charset.sample(&mut input, sink)? };
    let input = io::Read::chain(&sample[..], input);
    let mut records = match shape {
        Shape::Object => Records::in_envelopes(input, None),
        Shape::Etcd => Records::in_envelopes(input, Some("kvs")),
        Shape::Dynamodb if scanned_items(&compact).is_some() => Records::in_envelopes(input, Some("Items")),
        Shape::Records if options.key.is_empty() && compact.starts_with("{\"entries\":[") => {
            Records::in_envelopes(input, Some("entries"))
        }
        _ => Records::new(input),
    };
    let mut reader = Reader { options, shape, listing: Listing::default(), seen: Seen::default() };
    while let Some(Record { line, text, is_field }) = records.next()? {
        if !charset.admit(line, text, sink)? {
            continue;
        }
        let text = charset.text(text);
        // Files that were joined have a byte-order mark at the start of each part.
        let text = text.trim_start_matches('\u{feff}');
        match parse::<Object<'_>>(text) {
            Ok(object) if shape != Shape::Object && (is_field || is_cursor(&object, options)) => {
                reader.on_field(&object);
            }
            Ok(object) => reader.on_record(line, object, text, sink)?,
            Err(reason) => sink(line, Event::of_record(Err(reason), text, || None))?,
        }
    }
    reader.finish(sink)
}

/// The shape of a file that begins with `json`, which has no white space.
fn shape_of(json: &str, options: &TextOptions) -> Shape {
    let first_item = scanned_items(json).or(json.strip_prefix("{\"Item\":"));
    // A path from the top of the record asks for the JSON as it is.
    let is_path = |key: &String| key.starts_with("Item.") || key.starts_with("/Item/");
    if options.key.is_empty() && after_opening(json, "\"header\":{\"cluster_id\":").is_some() {
        Shape::Etcd
    } else if first_item.is_some_and(|item| dynamodb::begins_item(item) || item.starts_with("],\"Count\":"))
        && !options.key.iter().any(is_path)
    {
        Shape::Dynamodb
    } else {
        Shape::Records
    }
}

/// What follows the opening bracket of the items, if `json` begins as the reply to a scan of DynamoDB.
fn scanned_items(json: &str) -> Option<&str> {
    after_opening(json, "\"Items\":[")
}

/// What follows `opening`, if that begins the first field of `json`. Where fields are sorted by name, counts come before it.
fn after_opening<'a>(json: &'a str, opening: &str) -> Option<&'a str> {
    let (before, rest) = json.split_once(opening)?;
    let counts = ["{\"count\":", "{\"Count\":", "{\"ConsumedCapacity\":"];
    (before == "{" || counts.iter().any(|count| before.starts_with(count))).then_some(rest)
}

/// Whether `object` is the last line of a page of `GET /scan`.
fn is_cursor(object: &Object<'_>, options: &TextOptions) -> bool {
    options.key.is_empty() && object.names().eq(["next"])
}

/// What the records so far say about the whole file.
#[derive(Default)]
struct Seen {
    records: u64,
    /// Records with the field that the shape is expected to have: the value for etcd, and the expiry otherwise.
    with_field: u64,
    has_open_cursor: bool,
}

struct Reader<'a> {
    options: &'a TextOptions,
    shape: Shape,
    listing: Listing,
    seen: Seen,
}

impl Reader<'_> {
    fn on_field(&mut self, field: &Object<'_>) {
        if let Some((_, json)) = field.only().filter(|(name, _)| CURSORS.contains(name)) {
            self.seen.has_open_cursor = !["null", "false"].contains(&json);
        }
    }

    fn on_record(&mut self, line: u64, object: Object<'_>, text: &str, sink: Sink<'_>) -> io::Result<()> {
        let options = self.options;
        let object = match if self.shape == Shape::Dynamodb { dynamodb::item(object) } else { Ok(object) } {
            Ok(object) => object,
            Err(reason) => return sink(line, Event::of_record(Err(reason), text, || None)),
        };
        if self.seen.records == 0
            && let Some(note) = self.on_first_record(&object)?
        {
            sink(line, Event::Note(note))?;
        }
        let named = options.expiry.as_ref().map(expiry::Expiry::name);
        let expected = named.or((self.shape == Shape::Etcd).then_some("value"));
        self.seen.with_field += u64::from(expected.is_some_and(|name| object.find(name).is_ok()));
        self.seen.records += 1;
        self.seen.has_open_cursor = false;
        let event = match self.shape {
            Shape::Records if options.key.is_empty() => {
                return self.listing.on_line(line, &object, text, sink);
            }
            Shape::Records => {
                let read = check_value_is_plain(&object, options)
                    .and_then(|()| document::entry(&object, text, options));
                Event::of_record(read, text, || {
                    document::key(&object, options).ok().map(|keyed| keyed.key.into())
                })
            }
            Shape::Object => Event::of_record(pair(&object), text, || object.names().next().map(Vec::from)),
            Shape::Etcd => {
                Event::of_record(stores::etcd_entry(&object), text, || stores::etcd_key(&object).ok())
            }
            Shape::Consul => {
                Event::of_record(stores::consul_entry(&object), text, || stores::consul_key(&object).ok())
            }
            Shape::Dynamodb => Event::of_record(dynamodb::entry(&object, options), text, || {
                dynamodb::key(&object, options).ok().map(|keyed| keyed.key.into())
            }),
        };
        sink(line, event)
    }

    /// Checks that the options fit the file, and returns a note on how it is read.
    fn on_first_record(&mut self, object: &Object<'_>) -> io::Result<Option<String>> {
        let note = match (self.shape, &self.options.key[..]) {
            (Shape::Records, []) if stores::is_of_consul(object) => {
                self.shape = Shape::Consul;
                "this is an export of Consul, so its values are decoded from base64"
            }
            (Shape::Records, _) if stores::is_of_consul(object) => {
                "this looks like an export of Consul, whose values stay in base64; without --key, they are decoded"
            }
            (Shape::Dynamodb, []) => {
                return Err(invalid(format!(
                    "name the partition key of DynamoDB with --key, and a sort key with another --key; the attributes are {}",
                    listed(object.names())
                )));
            }
            (Shape::Object | Shape::Etcd | Shape::Consul, [_, ..]) => {
                return Err(invalid("its format says which field has the key; leave out --key"));
            }
            (_, [_, ..]) if self.options.expiry.is_none() => return Ok(expiry::unused(object.names())),
            _ => return Ok(None),
        };
        Ok(Some(note.to_owned()))
    }

    fn finish(mut self, sink: Sink<'_>) -> io::Result<()> {
        self.listing.flush(sink)?;
        if self.seen.has_open_cursor {
            let why = "the last page says that more follow, so this file has only a part of the keys; import all pages";
            sink(0, Event::Incomplete(why.to_owned()))?;
        }
        let mut note = |note: &str| sink(0, Event::Note(note.to_owned()));
        match (&self.options.expiry, self.shape) {
            _ if self.seen.with_field > 0 => Ok(()),
            (Some(expiry), _) => {
                note(&format!("no record has the field {}, so none expires by it", quoted(expiry.name())))
            }
            (None, Shape::Etcd) if self.seen.records > 0 => {
                note("all values are empty, as after `etcdctl get --keys-only`")
            }
            (None, Shape::Etcd) => note("it has no field \"kvs\" with keys"),
            _ => Ok(()),
        }
    }
}

/// The entry of an object that has one field.
fn pair(object: &Object<'_>) -> Result<Entry, String> {
    let (key, json) = object.only().filter(|(_, json)| *json != "null").ok_or("its value is null")?;
    Ok(Entry { is_expiry_unknown: true, ..Entry::new(key.to_owned(), [Value::new(text_of(json)?, None)]) })
}
