//! Commands on keys.

use bytes::Bytes;
use quorate_types::KeyspacePolicy;
use quorate_wire::{Condition, ExpiryRequest, RequestBody};

use super::Connection;
use crate::deletion::AtomicPlan;
use crate::effects::Effects;
use crate::key_request::Operation;
use crate::multi_key::ForEach;
use crate::options::{self, SetOptions};
use crate::parse::Args;
use crate::table::{Command, ExpireUnit, TimeUnit, Verb};

impl Connection {
    /// Starts an operation whose first request is a read.
    pub(super) fn read(&mut self, operation: Operation, key: Bytes, effects: &mut Effects) {
        let options = self.request_options();
        self.begin(operation, key, options, |key| options.get(key), effects);
    }

    fn put(&mut self, key: Bytes, value: Bytes, expiry: ExpiryRequest, effects: &mut Effects) {
        let options = self.request_options();
        self.begin(Operation::Set, key, options, |key| options.put(key, value, expiry), effects);
    }

    pub(super) fn set(&mut self, args: &Args<'_>, effects: &mut Effects) {
        if args.len() == 3 {
            return self.put(args.bytes(1), args.bytes(2), ExpiryRequest::Never, effects);
        }
        match options::of_set(args, self.now.wall_ms) {
            Ok(SetOptions { expiry, condition: Condition::Always, returns_old: false }) => {
                self.put(args.bytes(1), args.bytes(2), expiry, effects);
            }
            _ => self.atomic(Verb::Set, args, effects),
        }
    }

    pub(super) fn set_ex(&mut self, unit: TimeUnit, args: &Args<'_>, effects: &mut Effects) {
        match options::ttl(args, 2, unit, self.now.wall_ms) {
            Ok(ttl) => self.put(args.bytes(1), args.bytes(3), ttl, effects),
            Err(error) => self.error(&error, effects),
        }
    }

    pub(super) fn expire(&mut self, unit: ExpireUnit, args: &Args<'_>, effects: &mut Effects) {
        if args.len() > 3 {
            return self.atomic(Verb::Expire(unit), args, effects);
        }
        let (key, options) = (args.bytes(1), self.request_options());
        match options::expire_time(args, unit, self.now.wall_ms) {
            Ok(expiry) => {
                self.begin(Operation::Expire, key, options, |key| options.expire(key, expiry), effects);
            }
            Err(error) => self.error(&error, effects),
        }
    }

    pub(super) fn get_ex(&mut self, args: &Args<'_>, effects: &mut Effects) {
        match options::expiry(args, 2, self.now.wall_ms) {
            Ok(None) => self.read(Operation::Get, args.bytes(1), effects),
            Ok(Some(expiry)) => self.read(Operation::GetEx { expiry, found: None }, args.bytes(1), effects),
            Err(error) => self.error(&error, effects),
        }
    }

    /// One request for each key.
    pub(super) fn on_each(&mut self, each: ForEach, args: &Args<'_>, effects: &mut Effects) {
        if args.len() > 2 {
            return self.begin_multi_key(each, args, effects);
        }
        let options = self.request_options();
        let (operation, body) = each.begin(args.bytes(1), Bytes::new, options);
        self.begin(operation, args.bytes(1), options, |_| body, effects);
    }

    /// The policy of the keyspace, which decides whether `DEL` is atomic. Without one, `DEL` reads and then deletes.
    pub fn set_policy(&mut self, policy: Option<KeyspacePolicy>) {
        self.policy = policy;
    }

    pub(super) fn del(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let plan = self.policy.and_then(|policy| AtomicPlan::of(policy, self.request_options().write));
        self.on_each(ForEach::Del(plan), args, effects);
    }

    pub(super) fn mset(&mut self, args: &Args<'_>, effects: &mut Effects) {
        if args.len().is_multiple_of(2) {
            return self.wrong_arity("mset", effects);
        }
        self.begin_multi_key(ForEach::Set, args, effects);
    }

    /// Commands that read one key and return a property of it.
    pub(super) fn read_property(&mut self, command: &Command, args: &Args<'_>, effects: &mut Effects) {
        let (at, operation) = match command.verb {
            Verb::Strlen => (1, Operation::Strlen),
            Verb::Type => (1, Operation::Type),
            Verb::Ttl(unit) => (1, Operation::Ttl(unit)),
            Verb::ExpireTime(unit) => (1, Operation::ExpireTime(unit)),
            _ => (2, Operation::Usage { key_bytes: args.at(2).len() }),
        };
        if at == 2 && args.len() > 3 {
            match (args.len() == 5 && args.is(3, "SAMPLES")).then(|| args.integer(4)) {
                None | Some(Some(..0)) => return self.syntax_error(effects),
                Some(None) => return self.not_a_number(effects),
                Some(Some(_)) => {}
            }
        }
        self.read(operation, args.bytes(at), effects);
    }

    pub(super) fn get_range(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let (Some(start), Some(end)) = (args.integer(2), args.integer(3)) else {
            return self.not_a_number(effects);
        };
        self.read(Operation::GetRange { start, end }, args.bytes(1), effects);
    }

    pub(super) fn kv_explain(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let (key, options) = (args.bytes(1), self.request_options());
        self.begin(
            Operation::Explain,
            key,
            options,
            |key| RequestBody::Explain { keyspace: options.keyspace, key },
            effects,
        );
    }
}
