//! What the commands of the simulated clients do in one Redis. It shares no code with the product.

mod stream;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use quorate_wire::Reply;

use self::stream::Stream;
use super::workload::STREAM;
use crate::interpreter::{FINISH, MOVE_ALL, REQUIRE, ROUTE, SORTED_KEYS, SWAP, finished_kept, route_of};

const NIL: &str = "nil";
const OK: &str = "OK";
const WRONG_TYPE: &str = "-WRONGTYPE";

/// All keys. A clone shares the values, because the search keeps one for each write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::run) struct Model(BTreeMap<Rc<str>, Rc<Value>>);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Value {
    Text(String),
    List(VecDeque<Rc<str>>),
    /// A list with an expiry. That follows the clock of each runner, so any command may find the key missing.
    Expiring(VecDeque<Rc<str>>),
    /// A hash, or the members and scores of a sorted set.
    Fields(BTreeMap<Rc<str>, u64>),
    Set(BTreeSet<Rc<str>>),
    Stream(Stream),
}

/// A reply, or an error that leaves the key unchanged.
type Outcome = Result<String, &'static str>;

impl Model {
    /// Runs `command`. Returns its reply in the form of [`describe`], and another one if its key may have expired.
    pub fn run(&mut self, command: &str) -> (String, Option<String>) {
        let words: Vec<&str> = command.split(' ').collect();
        let value = words.get(1).and_then(|key| self.get(key));
        let expired = matches!(value, Some(Value::Expiring(_))).then(|| Model::default().run(command).0);
        (self.apply(&words).unwrap_or_else(str::to_owned), expired)
    }

    pub fn has_elements(&self, key: &str) -> bool {
        matches!(self.get(key), Some(Value::List(_)))
    }

    pub fn text_len(&self, key: &str) -> usize {
        if let Some(Value::Text(text)) = self.get(key) { text.len() } else { 0 }
    }

    fn apply(&mut self, words: &[&str]) -> Outcome {
        match *words {
            ["FLUSHDB"] => self.0.clear(),
            ["SET" | "MSET", ref pairs @ ..] => {
                pairs.chunks(2).for_each(|pair| self.set(pair[0], Value::Text(pair[1].to_owned())));
            }
            ["RENAME", from, to] => {
                let value = self.0.remove(from).ok_or("-ERR")?;
                self.0.insert(to.into(), value);
            }
            // The native protocol does not say whether the key existed.
            ["DELETE", key] => _ = self.0.remove(key),
            ["DEL", ref keys @ ..] => {
                return Ok(keys.iter().filter_map(|key| self.0.remove(*key)).count().to_string());
            }
            [SWAP, a, b] => {
                let reply = self.apply(&["MGET", a, b]);
                let moved = [(b, self.0.remove(a)), (a, self.0.remove(b))];
                self.0.extend(moved.into_iter().filter_map(|(key, value)| Some((key.into(), value?))));
                return reply;
            }
            ["EXISTS", ref keys @ ..] => {
                return Ok(keys.iter().filter(|key| self.get(key).is_some()).count().to_string());
            }
            [SORTED_KEYS, "s*"] => return Ok(array(self.0.keys().filter(|key| key.starts_with('s')))),
            // No client writes its keys.
            [REQUIRE, ..] => return Err("-ERR"),
            ["PUBLISH", ..] => return Ok("1".to_owned()),
            ["GET", key] => return Ok(self.text(key)?.unwrap_or(NIL).to_owned()),
            ["MGET", ref keys @ ..] => {
                return Ok(array(keys.iter().map(|key| self.text(key).ok().flatten().unwrap_or(NIL))));
            }
            ["APPEND", key, tail] => {
                let text = [self.text(key)?.unwrap_or_default(), tail].concat();
                self.set(key, Value::Text(text));
                return Ok(self.text_len(key).to_string());
            }
            [name, key, ref rest @ ..] if name.starts_with(['H', 'Z']) => {
                return Ok(self.apply_to_fields(name, key, rest));
            }
            ["SADD" | "SREM" | "SMOVE" | "SINTERSTORE" | "SMEMBERS", ..] => {
                return Ok(self.apply_to_sets(words));
            }
            [name, ..] if name.starts_with('X') => return self.apply_to_stream(words),
            _ => return self.apply_to_lists(words),
        }
        Ok(OK.to_owned())
    }

    fn apply_to_lists(&mut self, words: &[&str]) -> Outcome {
        Ok(match *words {
            ["LRANGE", key, "0", "-1"] => array(self.list(key)?.into_iter().flatten()),
            ["LLEN", key] => self.list(key)?.map_or(0, VecDeque::len).to_string(),
            ["RPUSH", key, ref elements @ ..] => self.change_list(key, |list| {
                list.extend(elements.iter().map(|element| Rc::from(*element)));
                list.len().to_string()
            })?,
            ["LPOP", key] => self.change_list(key, VecDeque::pop_front)?.as_deref().unwrap_or(NIL).to_owned(),
            ["LTRIM", key, start, "-1"] => self.change_list(key, |list| {
                list.drain(..list.len().saturating_sub(number(&start[1..]) as usize));
                OK.to_owned()
            })?,
            ["BRPOP", ref keys @ .., _] => {
                for key in keys {
                    if let Some(element) = self.change_list(key, VecDeque::pop_back)? {
                        return Ok(array([*key, &*element]));
                    }
                }
                NIL.to_owned()
            }
            ["LMOVE" | "BLMOVE", from, to, "LEFT", "RIGHT", ..] => self.move_first(from, |_| to)?,
            [ROUTE, from] => self.move_first(from, |element| route_of(element.as_bytes()))?,
            [MOVE_ALL, from, to] => {
                let moved = self.change_list(from, std::mem::take)?;
                self.change_list(to, |list| list.extend(moved.iter().cloned()))?;
                moved.len().to_string()
            }
            [FINISH, active, finished, job, most] => {
                self.finish([active, finished], job, number(most) as usize)?
            }
            ["PEXPIRE", key, _] => {
                let list = self.list(key)?.expect("the same transaction has filled it").clone();
                self.set(key, Value::Expiring(list));
                "1".to_owned()
            }
            _ => unreachable!("no simulated client sends {words:?}"),
        })
    }

    /// Hashes and sorted sets have keys of their own, and numbers as values.
    fn apply_to_fields(&mut self, name: &str, key: &str, rest: &[&str]) -> String {
        let mut fields = match self.get(key) {
            Some(Value::Fields(fields)) => fields.clone(),
            _ => BTreeMap::new(),
        };
        let before = fields.len();
        match name {
            "HGETALL" => return array(fields.iter().map(|(field, value)| format!("{field} {value}"))),
            "ZRANGE" => {
                let mut members: Vec<_> = fields.iter().map(|(member, score)| (score, member)).collect();
                members.sort_unstable();
                return array(members.into_iter().map(|(_, member)| member));
            }
            "HSET" => fields.extend(rest.chunks(2).map(|pair| (pair[0].into(), number(pair[1])))),
            "ZADD" => fields.extend(rest.chunks(2).map(|pair| (pair[1].into(), number(pair[0])))),
            "HDEL" | "ZREM" => fields.retain(|field, _| !rest.contains(&&**field)),
            _ => unreachable!("no simulated client sends {name}"),
        }
        let changed = fields.len().abs_diff(before);
        if fields.is_empty() {
            self.0.remove(key);
        } else {
            self.set(key, Value::Fields(fields));
        }
        changed.to_string()
    }

    /// Sets have keys of their own.
    fn apply_to_sets(&mut self, words: &[&str]) -> String {
        let (key, mut set) = (words[1], self.members(words[1]));
        let count = match *words {
            ["SMEMBERS", _] => return array(set),
            ["SADD", _, ref members @ ..] => members.iter().filter(|it| set.insert(Rc::from(**it))).count(),
            ["SREM", _, ref members @ ..] => members.iter().filter(|it| set.remove(**it)).count(),
            ["SMOVE", from, to, member] if from == to => set.contains(member).into(),
            ["SMOVE", _, to, member] => {
                let is_moved = set.remove(member);
                if is_moved {
                    self.apply_to_sets(&["SADD", to, member]);
                }
                is_moved.into()
            }
            ["SINTERSTORE", _, one, other] => {
                set = &self.members(one) & &self.members(other);
                set.len()
            }
            _ => unreachable!("no simulated client sends {words:?}"),
        };
        if set.is_empty() {
            self.0.remove(key);
        } else {
            self.set(key, Value::Set(set));
        }
        count.to_string()
    }

    fn members(&self, key: &str) -> BTreeSet<Rc<str>> {
        if let Some(Value::Set(members)) = self.get(key) { members.clone() } else { BTreeSet::new() }
    }

    fn apply_to_stream(&mut self, words: &[&str]) -> Outcome {
        let mut stream =
            if let Some(Value::Stream(it)) = self.get(STREAM) { it.clone() } else { Stream::default() };
        let reply = stream.apply(words)?;
        // A stream that has had an entry or a group stays when it is empty.
        if stream != Stream::default() {
            self.set(STREAM, Value::Stream(stream));
        }
        Ok(reply)
    }

    /// Returns how many finished jobs there are, or 0 if `job` was not active.
    fn finish(&mut self, [active, finished]: [&str; 2], job: &str, most: usize) -> Outcome {
        let remove = |list: &mut VecDeque<Rc<str>>| list.remove(list.iter().position(|it| &**it == job)?);
        let Some(job) = self.change_list(active, remove)? else { return Ok("0".to_owned()) };
        self.change_list(finished, |list| {
            list.push_back(job);
            list.drain(..list.len() - finished_kept(list.len(), most));
            list.len().to_string()
        })
    }

    fn move_first<'k>(&mut self, from: &str, to: impl Fn(&str) -> &'k str) -> Outcome {
        let Some(element) = self.list(from)?.and_then(VecDeque::front).cloned() else {
            return Ok(NIL.to_owned());
        };
        self.change_list(to(&element), |list| list.push_back(Rc::clone(&element)))?;
        self.change_list(from, VecDeque::pop_front)?;
        Ok(element.to_string())
    }

    fn change_list<R>(
        &mut self,
        key: &str,
        change: impl FnOnce(&mut VecDeque<Rc<str>>) -> R,
    ) -> Result<R, &'static str> {
        let mut list = self.list(key)?.cloned().unwrap_or_default();
        let result = change(&mut list);
        if list.is_empty() {
            self.0.remove(key);
        } else {
            self.set(key, Value::List(list));
        }
        Ok(result)
    }

    fn list(&self, key: &str) -> Result<Option<&VecDeque<Rc<str>>>, &'static str> {
        match self.get(key) {
            None => Ok(None),
            Some(Value::List(list) | Value::Expiring(list)) => Ok(Some(list)),
            Some(_) => Err(WRONG_TYPE),
        }
    }

    fn text(&self, key: &str) -> Result<Option<&str>, &'static str> {
        match self.get(key) {
            None => Ok(None),
            Some(Value::Text(text)) => Ok(Some(text)),
            Some(_) => Err(WRONG_TYPE),
        }
    }

    fn get(&self, key: &str) -> Option<&Value> {
        self.0.get(key).map(|value| &**value)
    }

    fn set(&mut self, key: &str, value: Value) {
        self.0.insert(key.into(), Rc::new(value));
    }
}

/// A reply as one line. Of an expected error, only the code remains. A large hash or set has no order, so it is sorted.
pub(in crate::run) fn describe(reply: &Reply) -> String {
    match reply {
        Reply::Null | Reply::NullArray => NIL.to_owned(),
        Reply::Boolean(flag) => u8::from(*flag).to_string(),
        Reply::Integer(number) => number.to_string(),
        Reply::Status(text) => text.to_string(),
        Reply::Error(error) => match error.split_once(' ') {
            Some((code @ ("WRONGTYPE" | "NOGROUP" | "BUSYGROUP"), _) | (code @ "ERR", "no such key")) => {
                format!("-{code}")
            }
            _ => format!("-{error}"),
        },
        Reply::Bulk(bytes) | Reply::Double(bytes) | Reply::BigNumber(bytes) | Reply::Verbatim(bytes) => {
            String::from_utf8_lossy(bytes).into_owned()
        }
        Reply::Array(replies) => array(replies.iter().map(describe)),
        Reply::Set(members) => {
            let mut members: Vec<_> = members.iter().map(describe).collect();
            members.sort_unstable();
            array(members)
        }
        Reply::Map(pairs) | Reply::Pairs(pairs) => {
            let mut pairs: Vec<_> = pairs.iter().map(|(a, b)| [describe(a), describe(b)]).collect();
            pairs.sort_unstable();
            array(pairs.iter().flatten())
        }
    }
}

fn array(items: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    items.into_iter().fold("[".to_owned(), |text, item| text + item.as_ref() + " ") + "]"
}

fn number(word: &str) -> u64 {
    word.parse().expect("simulated clients send a number here")
}
