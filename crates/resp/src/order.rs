//! Orders the requests on one key: a read waits for earlier writes. Reads do not wait for each other, nor requests on different
//! keys.
//!
//! Invariants:
//! - for each token, either one write or any number of reads are in progress;
//! - queued requests of a token are started in order, and later ones do not overtake them;
//! - two keys with the same token (a 64-bit hash) wait for each other, which only costs time.

use std::collections::VecDeque;

use hashbrown::HashTable;
use quorate_wire::Request;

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
    queued: u32,
}

impl Busy {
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

#[derive(Debug)]
struct Queued {
    token: u64,
    mode: Mode,
    request: Request,
}

/// The tokens with requests in progress, and the queue.
#[derive(Debug, Default)]
pub(crate) struct KeyOrder {
    busy: HashTable<Busy>,
    queued: VecDeque<Queued>,
}

impl KeyOrder {
    /// Returns `request` if it can be sent now; else queues it until [`KeyOrder::release`] returns it.
    pub(crate) fn admit(&mut self, token: u64, mode: Mode, request: Request) -> Option<Request> {
        let Some(busy) = self.busy.find_mut(token, |busy| busy.token == token) else {
            let mut busy = Busy { token, readers: 0, writing: false, queued: 0 };
            busy.begin(mode);
            self.busy.insert_unique(token, busy, |other| other.token);
            return Some(request);
        };
        if busy.queued == 0 && busy.takes(mode) {
            busy.begin(mode);
            return Some(request);
        }
        busy.queued += 1;
        self.queued.push_back(Queued { token, mode, request });
        None
    }

    /// A request has finished. Appends the queued ones that can be sent now to `requests`.
    pub(crate) fn release(&mut self, token: u64, mode: Mode, requests: &mut Vec<Request>) {
        let Ok(mut entry) = self.busy.find_entry(token, |busy| busy.token == token) else { return };
        let busy = entry.get_mut();
        busy.end(mode);
        while busy.queued > 0 {
            let next = self.queued.iter().position(|queued| queued.token == token);
            let Some(at) = next.filter(|&at| busy.takes(self.queued[at].mode)) else { break };
            if let Some(queued) = self.queued.remove(at) {
                busy.begin(queued.mode);
                busy.queued -= 1;
                requests.push(queued.request);
            }
        }
        if busy.readers == 0 && !busy.writing {
            entry.remove();
        }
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
        order.release(token, mode, &mut requests);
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
        assert!(order.busy.is_empty() && order.queued.is_empty());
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
