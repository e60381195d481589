//! A command on several keys, with a request for each. Requests are started as others finish, so a command with a million
//! keys does not overload the node, and only the data for the reply is kept.
//!
//! Invariants:
//! - at most [`CONCURRENT_MAX`] of its requests run concurrently, or [`CONCURRENT_READS_MAX`] for `MGET` and `EXISTS`;
//! - of a finished request only its value is kept, if the reply has values, else only counts.

use bytes::Bytes;
use quorate_commands::{OwnedArgs, Reply};
use quorate_types::collection::has_mark;
use quorate_types::{Limit, Token, key_to_text};
use quorate_wire::{ExpiryRequest, Publication, RequestBody, Watch};

use crate::deletion::{AtomicPlan, Deletion};
use crate::effects::Counts;
use crate::encode::Writer;
use crate::flow_control::FlowControl;
use crate::key_request::KeyRequest;
use crate::operation::Operation;
use crate::request_options::RequestOptions;
use crate::split::SplitTransaction;
use crate::wait::Wait;

/// Concurrent requests of one command.
const CONCURRENT_MAX: usize = 256;
/// The same for `MGET` and `EXISTS`, which thus take one round trip between nodes for as many keys.
const CONCURRENT_READS_MAX: usize = 1_024;
/// Keys named in an error.
const NAMED_MAX: usize = 8;

/// The operation on each key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ForEach {
    Get,
    Exists,
    Del(Option<AtomicPlan>),
    Unlink,
    /// Every second argument is a value.
    Set,
    /// Counts the replicas that have the key.
    CountReplicas(Wait),
}

impl ForEach {
    pub(crate) fn arguments(self) -> usize {
        if self == ForEach::Set { 2 } else { 1 }
    }

    /// The operation on `key` and its first request. Only `Set` calls `value`.
    pub(crate) fn begin(
        self,
        key: Bytes,
        value: impl FnOnce() -> Bytes,
        options: RequestOptions,
    ) -> (Operation, RequestBody) {
        match self {
            ForEach::Get => (Operation::Get, options.get(key)),
            ForEach::Exists => (Operation::Exists, options.exists(key)),
            ForEach::Unlink => (Operation::Del(Box::new(Deletion::UNLINK)), options.exists(key)),
            ForEach::Del(plan) => {
                let (deletion, request) = Deletion::begin(plan, key, options);
                (Operation::Del(Box::new(deletion)), request)
            }
            ForEach::Set => (Operation::Set, options.put(key, value(), ExpiryRequest::KeyspaceDefault)),
            ForEach::CountReplicas(_) => (Operation::CountReplicas { read: false }, options.get(key)),
        }
    }
}

/// Where the requests come from.
#[derive(Debug)]
enum Source {
    /// The same operation on all arguments of a command.
    Command(ForEach, OwnedArgs),
    Transaction(SplitTransaction),
}

/// A command on several keys: its requests in progress, and the results of the finished ones.
#[derive(Debug)]
pub(crate) struct MultiKey {
    source: Source,
    options: RequestOptions,
    /// The number of keys whose requests were started.
    started: usize,
    /// Requests in progress by request index, with the index of their key.
    requests: Vec<Option<(usize, KeyRequest)>>,
    free: Vec<usize>,
    results: Results,
}

/// Results of finished requests.
#[derive(Debug, Default)]
struct Results {
    done: usize,
    values: Vec<Option<Bytes>>,
    /// What the read of each key has found, if that is kept.
    states: Vec<Option<Watch>>,
    value_bytes: usize,
    /// Whether the values exceed the limit of a reply. Then none is kept.
    too_large: bool,
    count: i64,
    hits: u64,
    misses: u64,
    /// The number of replicas that have all keys, for `WAIT`.
    acked: Option<u8>,
    failed: Vec<Bytes>,
    failures: usize,
    first_failure: Option<String>,
    /// Whether a failed write may have been sent.
    sent: bool,
}

impl MultiKey {
    /// `each` on all arguments after the command name. No request is started.
    pub(crate) fn new(each: ForEach, command: OwnedArgs, options: RequestOptions) -> MultiKey {
        let mut many = MultiKey::of(Source::Command(each, command), options);
        if each == ForEach::Get {
            many.results.values = vec![None; many.keys()];
        }
        many.skip_empty_keys();
        many
    }

    /// Keeps what its reads find, for [`MultiKey::states`].
    pub(crate) fn keeping_states(mut self) -> MultiKey {
        self.results.states = vec![None; self.keys()];
        self
    }

    pub(crate) fn states(&self) -> &[Option<Watch>] {
        &self.results.states
    }

    /// Whether its reply is no error, so far.
    pub(crate) fn has_succeeded(&self) -> bool {
        self.results.failures == 0 && !self.results.too_large
    }

    /// The empty key never exists, so it adds nothing to a read or a deletion. A command without any other key does not come here.
    fn skip_empty_keys(&mut self) {
        if let Source::Command(ForEach::Get | ForEach::Exists | ForEach::Del(_) | ForEach::Unlink, command) =
            &self.source
        {
            let args = command.args();
            self.started += (1 + self.started..args.len()).take_while(|at| args.at(*at).is_empty()).count();
        }
    }

    pub(crate) fn of_transaction(split: SplitTransaction, options: RequestOptions) -> MultiKey {
        MultiKey::of(Source::Transaction(split), options)
    }

    fn of(source: Source, options: RequestOptions) -> MultiKey {
        MultiKey {
            source,
            options,
            started: 0,
            requests: Vec::new(),
            free: Vec::new(),
            results: Results::default(),
        }
    }

    /// The operation on each key, unless it is a transaction.
    fn each(&self) -> Option<ForEach> {
        if let Source::Command(each, _) = self.source { Some(each) } else { None }
    }

    fn only_reads(&self) -> bool {
        match &self.source {
            Source::Command(each, _) => matches!(each, ForEach::Get | ForEach::Exists),
            Source::Transaction(split) => split.only_reads(),
        }
    }

    /// Whether it goes on after its reply has become too large, so that all writes of a transaction are made.
    fn must_finish(&self) -> bool {
        self.each().is_none() && !self.only_reads()
    }

    /// The messages of a transaction, if all of its programs were committed.
    pub(crate) fn publications(&self) -> &[Publication] {
        match &self.source {
            Source::Transaction(split) if self.results.failures == 0 => split.publications(),
            _ => &[],
        }
    }

    /// The replies of the first program of a transaction, which has the commands without a key.
    pub(crate) fn first_replies_mut(&mut self) -> Option<&mut [Reply]> {
        if let Source::Transaction(split) = &mut self.source { Some(split.first_replies_mut()) } else { None }
    }

    fn keys(&self) -> usize {
        match &self.source {
            Source::Command(each, command) => (command.args().len() - 1) / each.arguments(),
            Source::Transaction(split) => split.keys(),
        }
    }

    /// Starts the next request, if flow control allows, and returns its index.
    pub(crate) fn next(&mut self, flow: &FlowControl, hash_seed: u64) -> Option<(usize, RequestBody)> {
        let (at, options) = (self.started, self.options);
        let in_progress = self.requests.len() - self.free.len();
        let is_admitted = match self.each() {
            // These need no read window: they keep at most `output_bytes_max` of values, and the shard starts only as many
            // reads as its memory has room for.
            Some(ForEach::Get | ForEach::Exists) => {
                in_progress < CONCURRENT_READS_MAX
                    && flow.admits_read_beyond_window(CONCURRENT_READS_MAX)
                    && flow.is_within_share(in_progress)
            }
            Some(ForEach::Set) => in_progress < CONCURRENT_MAX && flow.admits_write(),
            _ => in_progress < CONCURRENT_MAX && flow.admits_read(),
        };
        // The window may be full of later commands that wait for this one.
        if self.all_started() || !is_admitted && in_progress > 0 {
            return None;
        }
        let (operation, body) = match &mut self.source {
            Source::Command(each, command) => {
                let (args, first) = (command.args(), 1 + at * each.arguments());
                each.begin(args.bytes(first), || args.bytes(first + 1), options)
            }
            Source::Transaction(split) => (Operation::Transaction, split.next_request()?),
        };
        let key = body.key()?.clone();
        let token = Token::of(&key, hash_seed).0;
        let request = KeyRequest::new(operation, token, key, &body, options);
        self.started += 1;
        self.skip_empty_keys();
        let number = self.free.pop().unwrap_or_else(|| {
            self.requests.push(None);
            self.requests.len() - 1
        });
        self.requests[number] = Some((at, request));
        Some((number, body))
    }

    /// The request with this index, if it is in progress.
    pub(crate) fn request(&mut self, number: usize) -> Option<&mut KeyRequest> {
        self.requests.get_mut(number)?.as_mut().map(|(_, request)| request)
    }

    /// Finishes a request. If the values exceed `value_bytes_max`, they are dropped and no further read is started. Returns
    /// the number of dropped bytes.
    pub(crate) fn finish(&mut self, number: usize, value_bytes_max: usize) -> usize {
        let Some((at, request)) = self.requests.get_mut(number).and_then(Option::take) else { return 0 };
        self.free.push(number);
        self.results.add(at, &request);
        if self.results.value_bytes <= value_bytes_max && !self.results.too_large {
            if let (Source::Transaction(split), Some(executed)) = (&mut self.source, request.executed()) {
                split.add_result(at, executed);
            }
            return 0;
        }
        if !self.must_finish() {
            self.started = self.keys();
        }
        self.results.too_large = true;
        self.results.values = Vec::new();
        std::mem::take(&mut self.results.value_bytes)
    }

    /// Whether no further request will be started.
    pub(crate) fn all_started(&self) -> bool {
        self.started == self.keys()
    }

    pub(crate) fn is_done(&self) -> bool {
        self.all_started() && self.free.len() == self.requests.len()
    }

    /// Whether later commands must wait: until all requests are started, or until a `WAIT` ends.
    pub(crate) fn is_barrier(&self) -> bool {
        if self.wait().is_some() { !self.is_done() } else { !self.all_started() }
    }

    /// The `WAIT` of this command with the replicas counted so far, if it is one.
    pub(crate) fn wait(&self) -> Option<Wait> {
        let ForEach::CountReplicas(wait) = self.each()? else { return None };
        Some(wait.with_acked(self.results.acked))
    }

    /// Bytes of the values for the reply.
    pub(crate) fn value_bytes(&self) -> usize {
        self.results.value_bytes
    }

    pub(crate) fn count(&self, counts: &mut Counts) {
        let Results { hits, misses, failures, too_large, .. } = self.results;
        counts.hits += hits;
        counts.misses += misses;
        counts.errors += failures as u64 + u64::from(too_large);
        if too_large {
            counts.limits.push(Limit::RespOutputBytes);
        }
    }

    /// The deadline of each request, milliseconds; 0 for the default.
    pub(crate) fn time_left_ms(&self) -> u32 {
        self.wait().map_or(0, |wait| wait.request_ms)
    }

    pub(crate) fn reply(&self, output_bytes_max: usize, w: &mut Writer<'_>) {
        if self.results.too_large && !self.must_finish() {
            return w.error(&format!(
                "UNSUPPORTED the reply exceeds {output_bytes_max} bytes (resp.output_bytes_max) and is not sent: request fewer keys"
            ));
        }
        if let Some(error) = self.failure() {
            return w.error(&error);
        }
        let each = match &self.source {
            Source::Command(each, _) => *each,
            Source::Transaction(_) if self.results.too_large => {
                return w.error(&format!(
                    "NORESULT the transaction was applied, but its reply exceeds {output_bytes_max} bytes \
                     (resp.output_bytes_max)"
                ));
            }
            Source::Transaction(split) => return split.reply(w),
        };
        match each {
            ForEach::Get => {
                w.array(self.results.values.len());
                for value in &self.results.values {
                    w.bulk_or_null(value.as_deref().filter(|value| !has_mark(value)));
                }
            }
            ForEach::Exists | ForEach::Del(_) | ForEach::Unlink => w.integer(self.results.count),
            ForEach::Set => w.status("OK"),
            ForEach::CountReplicas(wait) => wait.with_acked(self.results.acked).reply(w),
        }
    }

    /// The error of the command, if it failed. If some writes succeeded, it names the others, with a code that no client retries
    /// automatically.
    fn failure(&self) -> Option<String> {
        let Results { failures, failed, first_failure, sent, .. } = &self.results;
        let first = first_failure.as_ref().filter(|_| self.wait().is_none())?;
        let keys = self.results.done;
        let nothing_written = *failures == keys && !sent;
        if self.only_reads() || nothing_written || keys == 1 {
            return Some(first.clone());
        }
        let named: Vec<String> = failed.iter().map(|key| format!("'{}'", key_to_text(key))).collect();
        let more = if *failures > failed.len() { ", …" } else { "" };
        Some(format!(
            "PARTIAL {} of {keys} keys were written; failed or unknown: {}{more}: {first}",
            keys - failures,
            named.join(", "),
        ))
    }
}

impl Results {
    fn add(&mut self, at: usize, request: &KeyRequest) {
        let first = self.done == 0;
        self.done += 1;
        self.acked = if first { request.acked() } else { self.acked.min(request.acked()) };
        match request.hit() {
            Some(true) => self.hits += 1,
            Some(false) => self.misses += 1,
            None => {}
        }
        if let Some(error) = request.error() {
            self.sent |= request.is_indeterminate();
            self.failures += 1;
            if self.failed.len() < NAMED_MAX {
                self.failed.push(Bytes::copy_from_slice(request.key()));
            }
            self.first_failure.get_or_insert(error);
            return;
        }
        self.count += request.count();
        if let Some(slot) = self.values.get_mut(at) {
            *slot = request.value().cloned();
        }
        if let Some(slot) = self.states.get_mut(at) {
            *slot = request.watch();
        }
        self.value_bytes += request.value_bytes();
    }
}
