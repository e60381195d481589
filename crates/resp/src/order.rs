//! Orders the requests on one key: each waits until the one before it is answered. Requests on different keys do not wait.
//!
//! Reads wait for each other too. Two concurrent reads may ask different replicas, and the earlier one may then return the newer
//! value. Consecutive equal reads stay cheap, because they *share* one request. That is safe if the request is sent after all of
//! them have arrived: it then sees every write that was acknowledged before any of them.
//!
//! A [command on any keys](crate::any_keys) sends its requests itself. It *claims* each of its keys, which queues like a request.
//! All claims of a command are made at once, so no two commands wait for each other.
//!
//! Invariants:
//! - for each token, one request is in progress. No read is added to it once it is sent;
//! - queued requests of a token are started in order, and later ones do not overtake them. Consecutive writes may be
//!   [joined](crate::join), and then count as one;
//! - two keys with the same token (a 64-bit hash) wait for each other, which only costs time.

use std::collections::VecDeque;

use hashbrown::HashTable;
use quorate_types::mutant;
use quorate_wire::{Request, RequestBody, ResponseBody};

use crate::join::{join, split};

/// The index of a joined request in the command of its first part, whose own request has the index 0.
pub(crate) const JOINED: usize = 1;

/// Whether an operation reads or writes its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Read,
    Write,
    Claim,
    /// Consecutive ones are granted together.
    SharedClaim,
}

#[derive(Debug)]
struct Busy {
    token: u64,
    /// That of the request in progress.
    mode: Mode,
    /// The operations that it serves.
    operations: u32,
    /// The requests that wait, if there were any.
    queue: Option<Box<Queue>>,
}

impl Busy {
    fn admits_claim(&self, mode: Mode) -> bool {
        self.operations == 0 || (self.mode, mode) == (Mode::SharedClaim, Mode::SharedClaim)
    }

    #[cold]
    fn grant_claims(&mut self, granted: &mut Vec<u64>) {
        let mut queue = self.queue.take().expect("a claim waits");
        while let Some((_, claim)) = queue.requests.pop_front_if(|(mode, _)| self.admits_claim(*mode)) {
            self.operations += 1;
            granted.push(claim.number);
        }
        self.queue = Some(queue);
    }
}

#[derive(Debug, Default)]
struct Queue {
    /// Of a claim, only the number has a meaning: it is the position of its command.
    requests: VecDeque<(Mode, Request)>,
    /// How many of the first requests are in progress as a joined one.
    joined: usize,
    /// How many of the first requests must be sent alone, because they have failed together.
    alone: usize,
}

impl Queue {
    /// Joins the first requests, if at least two fit together. They begin with `unsent`, which the caller must then queue.
    fn join(&mut self, unsent: Option<&Request>, mut may_join: impl FnMut(u64) -> bool) -> Option<Request> {
        let requests = unsent.into_iter().chain(self.requests.iter().map(|(_, request)| request));
        let first = requests.clone().next().filter(|_| self.alone == 0 && self.joined == 0)?;
        // No body joins that of a claim.
        let parts = requests.take_while(|part| !part.want_receipt && may_join(part.number));
        let (body, count) = join(parts.map(|part| &part.body))?;
        self.joined = count;
        Some(Request { number: first.number + JOINED as u64, body, ..*first })
    }

    /// The next request to send.
    fn start_next(&mut self, may_join: impl FnMut(u64) -> bool) -> Option<Request> {
        self.join(None, may_join).or_else(|| {
            self.alone = self.alone.saturating_sub(1);
            self.requests.pop_front().map(|(_, request)| request)
        })
    }
}

/// Whether the response to the read `sent` also answers `read`. A receipt describes one request, so it is not shared.
fn answers_too(sent: &Request, read: &Request) -> bool {
    sent.body == read.body && !sent.want_receipt && !read.want_receipt
}

/// The tokens with requests in progress.
#[derive(Debug, Default)]
pub(crate) struct KeyOrder {
    busy: HashTable<Busy>,
    /// The number of a read in progress, and that of a read which shares it. The read window bounds the length.
    shared: VecDeque<(u64, u64)>,
    /// Whether a write was queued since the owner has last reset this.
    pub(crate) has_queued_write: bool,
    /// For each claim that has waited and is now granted, the position of its command. The owner takes them.
    pub(crate) granted: Vec<u64>,
}

impl KeyOrder {
    /// Appends `request` to `unsent` if it can be sent now. Otherwise it shares one of those, or waits for [`KeyOrder::release`].
    #[expect(clippy::inline_always, reason = "a call would copy the request")]
    #[inline(always)]
    pub(crate) fn admit(&mut self, token: u64, mode: Mode, request: Request, unsent: &mut Vec<Request>) {
        if self.busy.find(token, |busy| busy.token == token).is_some() {
            return self.share_or_queue(token, mode, request, unsent);
        }
        self.busy.insert_unique(token, Busy { token, mode, operations: 1, queue: None }, |other| other.token);
        unsent.push(request);
    }

    #[inline(never)]
    fn share_or_queue(&mut self, token: u64, mode: Mode, request: Request, unsent: &mut Vec<Request>) {
        let busy = self.busy.find_mut(token, |busy| busy.token == token).expect("the token is busy");
        let is_next = busy.queue.as_ref().is_none_or(|queue| queue.requests.is_empty());
        if is_next && (busy.mode, mode) == (Mode::Read, Mode::Read) {
            // An equal request has the same token, so it is the one in progress.
            if let Some(first) = unsent.iter().rfind(|first| answers_too(first, &request)) {
                busy.operations += 1;
                return self.shared.push_back((first.number, request.number));
            }
            mutant!(redis::ReadsOverlap => { busy.operations += 1; return unsent.push(request) });
        }
        self.has_queued_write |= mode == Mode::Write;
        busy.queue.get_or_insert_default().requests.push_back((mode, request));
    }

    /// Claims `token` for the command at `position`, until [`KeyOrder::release`]. Returns whether that is granted at once.
    pub(crate) fn claim(&mut self, token: u64, mode: Mode, position: u64) -> bool {
        let entry = self.busy.entry(token, |busy| busy.token == token, |other| other.token);
        let busy = entry.or_insert(Busy { token, mode, operations: 0, queue: None }).into_mut();
        let is_next = busy.queue.as_ref().is_none_or(|queue| queue.requests.is_empty());
        if is_next && busy.admits_claim(mode) {
            busy.operations += 1;
            return true;
        }
        let claim =
            Request { number: position, want_receipt: false, time_left_ms: 0, body: RequestBody::Ring };
        busy.queue.get_or_insert_default().requests.push_back((mode, claim));
        false
    }

    /// Whether several commands have `token` at the same time.
    pub(crate) fn is_shared(&self, token: u64) -> bool {
        self.busy.find(token, |busy| busy.token == token).is_some_and(|busy| busy.operations > 1)
    }

    /// Adds the writes that wait for `token` to its request in progress, which is still `unsent`.
    pub(crate) fn join_unsent(
        &mut self,
        token: u64,
        may_join: impl FnMut(u64) -> bool,
        unsent: &mut Request,
    ) {
        if let Some(Busy { queue: Some(queue), .. }) = self.busy.find_mut(token, |busy| busy.token == token)
            && let Some(joined) = queue.join(Some(unsent), may_join)
        {
            queue.requests.push_front((Mode::Write, std::mem::replace(unsent, joined)));
        }
    }

    /// An operation has finished. Appends the next request to `unsent`, if that can be sent now. `may_join` tells whether the
    /// request with a given number may be joined with others.
    pub(crate) fn release(
        &mut self,
        token: u64,
        may_join: impl FnMut(u64) -> bool,
        unsent: &mut Vec<Request>,
    ) {
        let Ok(mut entry) = self.busy.find_entry(token, |busy| busy.token == token) else { return };
        let busy = entry.get_mut();
        assert!(busy.operations > 0, "the token {token} is busy without an operation");
        busy.operations -= 1;
        if busy.operations > 0 {
            return;
        }
        let Some(queue) = busy.queue.as_mut().filter(|queue| !queue.requests.is_empty()) else {
            return drop(entry.remove());
        };
        busy.mode = queue.requests[0].0;
        if matches!(busy.mode, Mode::Claim | Mode::SharedClaim) {
            return busy.grant_claims(&mut self.granted);
        }
        busy.operations = 1;
        let next = queue.start_next(may_join).expect("the queue has a request");
        while busy.mode == Mode::Read
            && let Some((_, read)) =
                queue.requests.pop_front_if(|(mode, read)| *mode == Mode::Read && answers_too(&next, read))
        {
            busy.operations += 1;
            self.shared.push_back((next.number, read.number));
        }
        unsent.push(next);
    }

    /// Whether any read shares the request of another.
    #[inline]
    pub(crate) fn has_sharing(&self) -> bool {
        !self.shared.is_empty()
    }

    /// Removes and returns the number of the next read that shares the request `number`.
    pub(crate) fn next_sharing(&mut self, number: u64) -> Option<u64> {
        let at = self.shared.iter().position(|(sent, _)| *sent == number)?;
        self.shared.remove(at).map(|(_, read)| read)
    }

    /// A joined request is answered. Returns the number and the response of each part that does not stay queued.
    pub(crate) fn split(&mut self, token: u64, response: ResponseBody) -> Vec<(u64, ResponseBody)> {
        let Some(Busy { queue: Some(queue), .. }) = self.busy.find_mut(token, |busy| busy.token == token)
        else {
            return Vec::new();
        };
        let count = std::mem::take(&mut queue.joined);
        let responses =
            split(response, queue.requests.range(..count).map(|(_, part)| &part.body)).unwrap_or_default();
        queue.alone = count - responses.len();
        queue.requests.drain(..responses.len()).map(|(_, part)| part.number).zip(responses).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Admits equal requests of one token together, and returns the numbers of those that are sent.
    fn admitted(order: &mut KeyOrder, token: u64, requests: &[(u64, Mode)]) -> Vec<u64> {
        let mut unsent = Vec::new();
        for &(number, mode) in requests {
            let request = Request { number, want_receipt: false, time_left_ms: 0, body: RequestBody::Ring };
            order.admit(token, mode, request, &mut unsent);
        }
        unsent.into_iter().map(|request| request.number).collect()
    }

    fn released(order: &mut KeyOrder, token: u64) -> Vec<u64> {
        let mut unsent = Vec::new();
        order.release(token, |_| false, &mut unsent);
        unsent.into_iter().map(|request| request.number).collect()
    }

    #[test]
    fn a_read_behind_a_write_waits_for_it_and_other_keys_go_on() {
        let mut order = KeyOrder::default();
        assert_eq!(admitted(&mut order, 1, &[(1, Mode::Write), (2, Mode::Read)]), [1]);
        assert_eq!(admitted(&mut order, 2, &[(3, Mode::Write)]), [3]);
        assert_eq!(released(&mut order, 1), [2]);
        assert!(released(&mut order, 1).is_empty());
        assert!(released(&mut order, 2).is_empty());
        assert!(order.busy.is_empty());
    }

    #[test]
    fn reads_share_a_request_and_nothing_overtakes_a_write_that_waits() {
        use Mode::{Read, Write};
        let mut order = KeyOrder::default();
        assert_eq!(admitted(&mut order, 1, &[(1, Read), (2, Read), (3, Write), (4, Read), (5, Read)]), [1]);
        assert_eq!([order.next_sharing(1), order.next_sharing(1)], [Some(2), None]);
        assert!(released(&mut order, 1).is_empty());
        assert_eq!(released(&mut order, 1), [3]);
        assert_eq!(released(&mut order, 1), [4]);
        assert_eq!([order.next_sharing(4), order.next_sharing(4)], [Some(5), None]);
    }
}
