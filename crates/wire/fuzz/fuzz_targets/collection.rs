//! Any bytes after the mark of a collection: no panic, and a valid collection encodes to the same bytes.

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_types::collection::{Collection, MARK, check, encode};

fuzz_target!(|rest: &[u8]| {
    let value = [&MARK, rest].concat();
    let Ok(Some(collection)) = Collection::parse_header(&value) else { return };
    let (front, back) = collection.split_at(collection.len() / 2);
    let encoded = encode(collection.kind(), front.iter().chain(back.iter()));
    assert_eq!(check(&value).is_ok(), encoded.is_ok_and(|encoded| encoded == value));
});
