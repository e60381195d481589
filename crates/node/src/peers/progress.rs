//! Tells a request that waits in a queue from one that is lost.
//!
//! A link keeps the order of its messages. While it answers requests that were sent before some request, that one is still in
//! the queue, and sending it again would only make the queue longer. So its timeout counts from the last such answer. Answers
//! to later requests don't count: they go on for ever if it is lost.
//!
//! For example, 10 MB of forwards take 8 s on a slow link, and each may wait for 5 s. The last one is not given up, because
//! earlier ones are acknowledged all the time.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_types::Mono;

/// Answers within this time count as one, so a timeout may end this much too early.
const RESOLUTION: Duration = Duration::from_millis(25);
/// These cover at least three seconds. A request whose predecessors were all answered before that has only its own timeout.
const ANSWERS_MAX: usize = 128;

#[derive(Clone, Copy, Debug)]
struct Answer {
    /// When its request was sent.
    sent: Mono,
    received: Mono,
}

/// The recent answers of one link.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Both times increase.
    answers: VecDeque<Answer>,
}

impl Progress {
    /// A request that was `sent` at that time is answered now.
    #[inline]
    pub(super) fn on_answer(&mut self, now: Mono, sent: Mono) {
        // This answer is newer than those, and counts for every request that they count for.
        while self.answers.pop_back_if(|last| last.sent >= sent).is_some() {}
        if self.answers.back().is_none_or(|last| now >= last.received + RESOLUTION) {
            if self.answers.len() == ANSWERS_MAX {
                self.answers.pop_front();
            }
            self.answers.push_back(Answer { sent, received: now });
        }
    }

    /// When the link last answered a request that was sent no later than `sent`.
    fn last_answer(&self, sent: Mono) -> Option<Mono> {
        let earlier = self.answers.partition_point(|answer| answer.sent <= sent);
        Some(self.answers[earlier.checked_sub(1)?].received)
    }

    /// When the link first answered a request that was sent after `sent`, since it last answered an earlier one.
    pub(super) fn overtaken_at(&self, sent: Mono) -> Option<Mono> {
        Some(self.answers.get(self.answers.partition_point(|answer| answer.sent <= sent))?.received)
    }

    /// Whether a request must be given up: since it was `sent`, and since the last answer to an earlier one, it has waited for
    /// as long as its `deadline` allowed.
    pub(super) fn is_overdue(&self, now: Mono, sent: Mono, deadline: Mono) -> bool {
        deadline <= now && self.last_answer(sent).is_none_or(|last| last + deadline.since(sent) <= now)
    }
}
