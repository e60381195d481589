//! Orders the requests on one key: a read waits for earlier writes. Reads do not wait for each other, nor requests on different
//! keys.
//!
//! Invariants:
//! - for each token, either one write or any number of reads are in progress;
//! - queued requests of a token are started in order, and later ones do not overtake them. Consecutive writes may be
//!   [joined](crate::join), and then count as one;
//! - two keys with the same token (a 64-bit hash) wait for each other, which only costs time.

use std::collections::VecDeque;

use hashbrown::HashTable;
use quorate_wire::{Request, ResponseBody};

use crate::join::{join, split};

/// The index of a joined request in the command of its first part, whose own request has the index 0.
pub(crate) const JOINED: usize = 1;

/// Whether a request reads or writes its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Read,
    Write,
}

#[derive(Debug)]
struct Busy {
    token: u64,
    readers: u32,
    writing: bool,
    /// The requests that wait, if there were any.
    queue: Option<Box<Queue>>,
}

impl Busy {
    fn next_mode(&self) -> Option<Mode> {
        self.queue.as_ref()?.requests.front().map(|(mode, _)| *mode)
    }

    fn takes(&self, mode: Mode) -> bool {
        match mode {
            Mode::Read => !self.writing,
            Mode::Write => !self.writing && self.readers == 0,
        }
    }

    fn begin(&mut self, mode: Mode) {
        match mode {
            Mode::Read => self.readers += 1,
            Mode::Write => self.writing = true,
        }
    }

    fn end(&mut self, mode: Mode) {
        match mode {
            Mode::Read => self.readers -= 1,
            Mode::Write => self.writing = false,
        }
    }
}

#[derive(Debug, Default)]
struct Queue {
    requests: VecDeque<(Mode, Request)>,
    /// How many of the first requests are in progress as a joined one.
    joined: usize,
    /// How many of the first requests must be sent alone, because they have failed together.
    alone: usize,
}

impl Queue {
    /// The next request to send.
    fn start_next(&mut self, mut may_join: impl FnMut(u64) -> bool) -> Option<Request> {
        let requests = self.requests.iter().map(|(_, request)| request);
        let parts =
            requests.take_while(|part| self.alone == 0 && !part.want_receipt && may_join(part.number));
        if let Some((body, count)) = join(parts.map(|part| &part.body)) {
            self.joined = count;
            let first = &self.requests[0].1;
            return Some(Request { number: first.number + JOINED as u64, body, ..*first });
        }
        self.alone = self.alone.saturating_sub(1);
        self.requests.pop_front().map(|(_, request)| request)
    }
}

/// The tokens with requests in progress.
#[derive(Debug, Default)]
pub(crate) struct KeyOrder {
    busy: HashTable<Busy>,
}

impl KeyOrder {
    /// Returns `request` if it can be sent now; else queues it until [`KeyOrder::release`] returns it.
    #[inline]
    pub(crate) fn admit(&mut self, token: u64, mode: Mode, request: Request) -> Option<Request> {
        let Some(busy) = self.busy.find_mut(token, |busy| busy.token == token) else {
            let mut busy = Busy { token, readers: 0, writing: false, queue: None };
            busy.begin(mode);
            self.busy.insert_unique(token, busy, |other| other.token);
            return Some(request);
        };
        if busy.next_mode().is_none() && busy.takes(mode) {
            busy.begin(mode);
            return Some(request);
        }
        busy.queue.get_or_insert_default().requests.push_back((mode, request));
        None
    }

    /// A request has finished. Appends the queued ones that can be sent now to `requests`. `may_join` tells whether the request
    /// with a given number may be joined with others.
    pub(crate) fn release(
        &mut self,
        token: u64,
        mode: Mode,
        mut may_join: impl FnMut(u64) -> bool,
        requests: &mut Vec<Request>,
    ) {
        let Ok(mut entry) = self.busy.find_entry(token, |busy| busy.token == token) else { return };
        let busy = entry.get_mut();
        busy.end(mode);
        while let Some(next) = busy.next_mode().filter(|next| busy.takes(*next)) {
            busy.begin(next);
            requests.extend(busy.queue.as_mut().and_then(|queue| queue.start_next(&mut may_join)));
        }
        if busy.readers == 0 && !busy.writing {
            entry.remove();
        }
    }

    /// A joined request is answered. Returns the number and the response of each part, or none if they stay queued.
    pub(crate) fn split(&mut self, token: u64, response: ResponseBody) -> Vec<(u64, ResponseBody)> {
        let Some(Busy { queue: Some(queue), .. }) = self.busy.find_mut(token, |busy| busy.token == token)
        else {
            return Vec::new();
        };
        let count = std::mem::take(&mut queue.joined);
        let Some(responses) = split(response, queue.requests.range(..count).map(|(_, part)| &part.body))
        else {
            queue.alone = count;
            return Vec::new();
        };
        queue.requests.drain(..count).map(|(_, part)| part.number).zip(responses).collect()
    }
}

#[cfg(test)]
mod tests {
    use quorate_wire::RequestBody;

    use super::*;

    fn request(number: u64) -> Request {
        Request { number, want_receipt: false, time_left_ms: 0, body: RequestBody::Ring }
    }

    fn released(order: &mut KeyOrder, token: u64, mode: Mode) -> Vec<u64> {
        let mut requests = Vec::new();
        order.release(token, mode, |_| false, &mut requests);
        requests.into_iter().map(|request| request.number).collect()
    }

    #[test]
    fn a_read_behind_a_write_waits_for_it_and_other_keys_go_on() {
        let mut order = KeyOrder::default();
        assert!(order.admit(1, Mode::Write, request(1)).is_some());
        assert!(order.admit(1, Mode::Read, request(2)).is_none());
        assert!(order.admit(2, Mode::Write, request(3)).is_some());
        assert_eq!(released(&mut order, 1, Mode::Write), [2]);
        assert!(released(&mut order, 1, Mode::Read).is_empty());
        assert!(released(&mut order, 2, Mode::Write).is_empty());
        assert!(order.busy.is_empty());
    }

    #[test]
    fn reads_go_together_and_nothing_overtakes_a_write_that_waits() {
        let mut order = KeyOrder::default();
        assert!(order.admit(1, Mode::Read, request(1)).is_some());
        assert!(order.admit(1, Mode::Read, request(2)).is_some());
        assert!(order.admit(1, Mode::Write, request(3)).is_none());
        assert!(order.admit(1, Mode::Read, request(4)).is_none(), "it would overtake the write");
        assert!(order.admit(1, Mode::Read, request(5)).is_none());
        assert!(released(&mut order, 1, Mode::Read).is_empty());
        assert_eq!(released(&mut order, 1, Mode::Read), [3]);
        assert_eq!(released(&mut order, 1, Mode::Write), [4, 5]);
    }
}
