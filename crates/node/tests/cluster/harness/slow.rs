//! Checks the reports of slow answers in every tick of every test.

use super::*;

impl Cluster {
    /// Each slow answer has a report with its target and waits that cover its whole duration; no other answer has one.
    pub(super) fn take_slow(&mut self, effects: &mut Effects) {
        let mut reported = effects.slow.drain(..).peekable();
        for (origin, _) in &effects.answers {
            let elapsed = origin.tag.elapsed(self.now);
            let slow = reported.next_if(|slow| slow.origin == *origin);
            let target = self.target[&origin.number].as_ref();
            assert_eq!(
                slow.is_some(),
                target.is_some() && elapsed >= self.plan.slow_after,
                "{origin:?} after {elapsed:?}"
            );
            let Some(slow) = slow else { continue };
            assert_eq!((slow.keyspace, Some(&slow.target)), (keyspace(), target));
            assert_eq!(slow.waits.iter().map(|wait| wait.took).sum::<Duration>(), elapsed, "{slow:?}");
            self.slow.push(slow);
        }
        assert_eq!(reported.next(), None, "what is slow is reported with its answer");
    }
}

/// The target of a request, unless it is never reported as slow.
pub(super) fn target(body: &RequestBody) -> Option<RequestTarget> {
    Some(match body {
        RequestBody::Page { partition, start, .. } => {
            RequestTarget::Page { partition: *partition, start: start.clone() }
        }
        RequestBody::Get { key, .. }
        | RequestBody::Put { key, .. }
        | RequestBody::Delete { key, .. }
        | RequestBody::CausalGet { key, .. }
        | RequestBody::CausalWrite { key, .. }
        | RequestBody::Change { key, .. }
        | RequestBody::Program { key: Some(key), .. }
        | RequestBody::Expire { key, .. }
        | RequestBody::Explain { key, .. } => RequestTarget::Key(key.clone()),
        RequestBody::Truncate { .. } => RequestTarget::Truncation,
        RequestBody::Watch(_) | RequestBody::Unwatch { .. } => return None,
        other => panic!("{other:?}"),
    })
}
