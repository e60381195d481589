//! Records of the log that nobody waits for, so that the driver need not start a sync for them yet.
//!
//! These are the local acceptances of combined rounds that other replicas are about to decide. The next sync takes them along.
//! It starts with any other record, when a read waits for one of them, or at a set time. Deferring is always safe, because a
//! record counts only once it is durable.

use quorate_types::Mono;

use super::log_queue::LogQueue;

#[derive(Debug, Default)]
pub(super) struct DeferredSync {
    /// While all records that are not durable are deferred: when their sync must start.
    until: Option<Mono>,
    /// The last deferred record.
    through: u64,
}

impl DeferredSync {
    /// Defers the record that was just appended, unless an earlier one needs a sync anyway.
    pub(super) fn add_last(&mut self, log: &LogQueue, until: Mono) {
        let before = log.next_sequence() - 2;
        if log.durable_through() == before {
            (self.until, self.through) = (Some(until), before + 1);
        } else if self.through == before {
            self.through += 1;
        }
    }

    /// At the end of a tick: ends the wait if the sync is needed now, or has happened.
    #[inline]
    pub(super) fn update(&mut self, now: Mono, log: &LogQueue) {
        self.until.take_if(|until| {
            *until <= now || log.next_sequence() > self.through + 1 || log.durable_through() >= self.through
        });
    }

    pub(super) fn end(&mut self) {
        self.until = None;
    }

    /// When the sync must start, if it is deferred.
    pub(super) fn until(&self) -> Option<Mono> {
        self.until
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::Timestamp;

    use super::*;
    use crate::effects::LogBuffer;

    /// Runs a tick at `now` that appends a record for each of `delays`, and returns until when the sync is deferred.
    fn tick(sync: &mut DeferredSync, log: &mut LogQueue, now: u64, delays: &[Option<u64>]) -> Option<Mono> {
        for delay in delays {
            log.append_ceiling(Timestamp(1), &mut LogBuffer::default());
            if let Some(delay) = delay {
                sync.add_last(log, Mono(now + delay));
            }
        }
        sync.update(Mono(now), log);
        sync.until()
    }

    #[test]
    fn later_records_do_not_prolong_the_wait_of_the_first() {
        let (sync, log) = (&mut DeferredSync::default(), &mut LogQueue::new());
        assert_eq!(tick(sync, log, 0, &[Some(10), Some(10)]), Some(Mono(10)));
        assert_eq!(tick(sync, log, 9, &[Some(10)]), Some(Mono(10)));
        assert_eq!(tick(sync, log, 10, &[]), None);
        assert_eq!(tick(sync, log, 11, &[Some(10)]), None);
        log.on_logged(4);
        assert_eq!(tick(sync, log, 12, &[Some(10)]), Some(Mono(22)));
        log.on_logged(5);
        assert_eq!(tick(sync, log, 13, &[]), None);
    }

    #[test]
    fn any_other_record_needs_its_sync_at_once() {
        for delays in [&[None, Some(10)][..], &[Some(10), None], &[Some(10), None, Some(10)]] {
            assert_eq!(tick(&mut DeferredSync::default(), &mut LogQueue::new(), 0, delays), None);
        }
    }
}
