//! Parses the lists in `If-Match` and `If-None-Match` (RFC 9110 §5.6.1, §8.8.3).
//!
//! A quoted tag may contain commas, stars and bytes that are not ASCII, and a list may have empty elements. A tag without
//! quotes is accepted too, because people type versions that way.

use axum::http::{HeaderMap, HeaderName};

/// An element of such a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EntityTag<'a> {
    /// `*`, which matches any value.
    Any,
    /// A tag without its quotes and without the mark of a weak tag.
    Opaque(&'a [u8]),
}

impl EntityTag<'_> {
    pub(crate) fn parse(element: &[u8]) -> EntityTag<'_> {
        match element.strip_prefix(b"W/").unwrap_or(element) {
            _ if element == b"*" => EntityTag::Any,
            [b'"', opaque @ .., b'"'] | opaque => EntityTag::Opaque(opaque),
        }
    }
}

/// The tags in all lines of the header `name`.
pub(crate) fn entity_tags(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = EntityTag<'_>> {
    let elements = headers.get_all(name).into_iter().flat_map(|line| {
        let mut is_quoted = false;
        line.as_bytes().split(move |byte| {
            is_quoted ^= *byte == b'"';
            *byte == b',' && !is_quoted
        })
    });
    elements.map(<[u8]>::trim_ascii).filter(|element| !element.is_empty()).map(EntityTag::parse)
}
