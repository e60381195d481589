//! A stream with at most one consumer group, which has one consumer.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::{NIL, OK, Outcome, array, number};

/// The entry with the number N has the id `0-N`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Stream {
    /// The field and the value of each entry, as in a reply.
    entries: BTreeMap<u64, Rc<str>>,
    last: u64,
    group: Option<Group>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Group {
    delivered: u64,
    pending: BTreeSet<u64>,
}

impl Stream {
    pub fn apply(&mut self, words: &[&str]) -> Outcome {
        let entry = |(number, fields): (&u64, &Rc<str>)| array([&*id(*number), &**fields]);
        Ok(match *words {
            ["XADD", _, "0-*", field, value] => {
                self.last += 1;
                self.entries.insert(self.last, array([field, value]).into());
                id(self.last)
            }
            ["XRANGE", _, "-", "+"] => array(self.entries.iter().map(entry)),
            ["XTRIM", _, "MAXLEN", kept] => {
                let removed = self.entries.len().saturating_sub(number(kept) as usize);
                self.entries = self.entries.clone().into_iter().skip(removed).collect();
                removed.to_string()
            }
            ["XGROUP", "CREATE", ..] if self.group.is_some() => return Err("-BUSYGROUP"),
            ["XGROUP", "CREATE", ..] => {
                self.group = Some(Group::default());
                OK.to_owned()
            }
            ["XREADGROUP", .., count, "STREAMS", key, ">"] => {
                let group = self.group.as_mut().ok_or("-NOGROUP")?;
                let new: Vec<_> =
                    self.entries.range(group.delivered + 1..).take(number(count) as usize).collect();
                let Some((last, _)) = new.last() else { return Ok(NIL.to_owned()) };
                group.delivered = **last;
                group.pending.extend(new.iter().map(|(number, _)| **number));
                array([key, &*array(new.into_iter().map(entry))])
            }
            ["XACK", _, _, ref ids @ ..] => {
                let Some(group) = &mut self.group else { return Ok("0".to_owned()) };
                ids.iter().filter(|id| group.pending.remove(&number(&id[2..]))).count().to_string()
            }
            ["XPENDING", ..] => {
                let pending = &self.group.as_ref().ok_or("-NOGROUP")?.pending;
                let count = pending.len().to_string();
                match pending.first().zip(pending.last()) {
                    Some((first, last)) => {
                        let consumers = array([array(["worker", &*count])]);
                        array([count, id(*first), id(*last), consumers])
                    }
                    None => array([&*count, NIL, NIL, NIL]),
                }
            }
            _ => unreachable!("no simulated client sends {words:?}"),
        })
    }
}

fn id(number: u64) -> String {
    format!("0-{number}")
}
