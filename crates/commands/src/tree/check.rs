//! Checks all pages of a keyspace, for tests and the simulator.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_types::Head;
use quorate_types::collection::{Collection, Element, Kind};
use quorate_types::limits::RESERVED_KEY_PREFIX;

use super::due::{Due, is_due_key};
use super::large::scored;
use super::{Inner, Node, PageId, Subtree};
use crate::records::Stored;

/// Checks the committed `records` of a serial keyspace, and returns when the first entry of `due` is due, in milliseconds since
/// 1970.
///
/// Each page must be reachable from exactly one head or entry of `due`, all counts and orders must be right, and `due` must list
/// each head that expires.
pub fn check_pages(records: &BTreeMap<Bytes, Stored>) -> Result<Option<u64>, String> {
    let values =
        || records.iter().filter_map(|(name, stored)| Some((name, stored.value.as_deref()?, stored)));
    let mut unreached =
        Unreached(values().filter_map(|(name, page, _)| Some((PageId::from_key(name)?, page))).collect());
    let (mut due, mut expiring) = (Vec::new(), BTreeMap::new());
    for (name, value, stored) in
        values().filter(|(name, ..)| !name.starts_with(&RESERVED_KEY_PREFIX) || is_due_key(name))
    {
        let elements = match Head::parse(value) {
            Some(_) if stored.expires_at_ms.is_some() => Err("the record of its head expires".into()),
            Some(head) => {
                expiring.extend(head.expires_at_ms.map(|at_ms| (&name[..], at_ms)));
                unreached.collection(head)
            }
            None if is_due_key(name) => leaf(value).map(|leaf| leaf.iter().collect()),
            None => continue,
        };
        let elements = elements.map_err(|why| format!("key {}: {why}", name.escape_ascii()))?;
        if is_due_key(name) {
            due = elements;
        }
    }
    for entry in &due {
        match Due::parse(entry.member).ok_or("due has an invalid entry")? {
            Due::Pages(subtree) => unreached.dropped(subtree).map_err(|why| format!("due: {why}"))?,
            Due::Key(name) if expiring.get(name).is_some_and(|at_ms| entry.score <= *at_ms as f64) => {
                expiring.remove(name);
            }
            Due::Key(_) | Due::Expiry(..) => {}
        }
    }
    match (unreached.0.keys().next(), expiring.keys().next()) {
        (Some(id), _) => Err(format!("{} pages are unreachable, among them {id:?}", unreached.0.len())),
        (_, Some(name)) => Err(format!("key {}: due does not list its expiry", name.escape_ascii())),
        _ => Ok(due.first().map(|first| first.score as u64)),
    }
}

/// The pages to which no reference has been found yet.
struct Unreached<'a>(BTreeMap<PageId, &'a [u8]>);

impl<'a> Unreached<'a> {
    fn take(&mut self, Subtree { height, id }: Subtree) -> Result<&'a [u8], String> {
        let page = self.0.remove(&id).ok_or_else(|| format!("{id:?} is missing or is used twice"))?;
        let found = Inner::subtrees(page).next().map_or(0, |child| child.height + 1);
        if found == height { Ok(page) } else { Err(format!("{id:?} has the height {found}, not {height}")) }
    }

    fn dropped(&mut self, subtree: Subtree) -> Result<(), String> {
        Inner::subtrees(self.take(subtree)?).try_for_each(|child| self.dropped(child))
    }

    fn collection(&mut self, head: Head<'a>) -> Result<Vec<Element<'a>>, String> {
        let elements = self.elements(head.roots[0], head.kind.unwrap_or(Kind::Hash), head.len)?;
        if head.kind == Some(Kind::SortedSet) {
            let mut by_score: Vec<_> =
                self.elements(head.roots[1], Kind::Hash, head.len)?.into_iter().map(scored).collect();
            by_score.sort_unstable_by(Element::order);
            if by_score != elements {
                return Err("its two trees differ".into());
            }
        }
        Ok(elements)
    }

    /// The elements below `page`, which must be `len` of `kind`.
    fn elements(&mut self, page: &'a [u8], kind: Kind, len: usize) -> Result<Vec<Element<'a>>, String> {
        let is_below =
            |left: &Element<'_>, right: &Element<'_>| kind == Kind::List || left.order(right).is_lt();
        let Node::Inner(inner) = Node::parse(page, kind, len).ok_or("a page has a wrong kind or count")?
        else {
            let elements: Vec<_> = leaf(page)?.iter().collect();
            return if elements.is_sorted_by(is_below) {
                Ok(elements)
            } else {
                Err("a leaf is out of order".into())
            };
        };
        let mut all = Vec::new();
        for index in 0..inner.children() {
            let child = self.take(inner.subtree(index))?;
            let (elements, bound) = (self.elements(child, kind, inner.len(index))?, inner.bound(kind, index));
            let separates =
                |last| is_below(last, &bound) && (kind == Kind::List || !is_below(&elements[0], &bound));
            if !all.last().is_none_or(separates) {
                return Err(format!("the separator of {:?} is wrong", inner.id(index)));
            }
            all.extend(elements);
        }
        Ok(all)
    }
}

fn leaf(page: &[u8]) -> Result<Collection<'_>, String> {
    Collection::parse(page)
        .map_err(|invalid| invalid.to_string())?
        .ok_or_else(|| "it is no collection".into())
}
