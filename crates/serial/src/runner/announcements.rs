//! Tells the senders whose clients are blocked that a key was written.
//!
//! If all senders heard of an element at once, the nearest would always get it. So a write is announced to the sender that was
//! served longest ago, and to the others only if the key still has a value a little later.
//!
//! This state only saves time. If it is lost with its runner, the senders find out by trying again.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::Stored;
use quorate_types::{Mono, mutant};
use quorate_wire::{Work, WorkResult};

use super::RunnerEffect;
use super::run::Run;

/// Waiters try again every second, which renews their entries.
const KEPT_FOR: Duration = Duration::from_secs(3);
/// How long the first sender has to take an element. Its waiters may have left, or its node may have died.
const HEAD_START: Duration = Duration::from_millis(20);

/// When a sender hears of a write. Of two interests, the larger one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Interest {
    /// It has heard of a write, and has not asked again.
    Notified,
    /// Its waiters compete with those of other senders.
    InTurn,
    /// The same, and it hears of an earlier write at this time.
    Owed(Mono),
    /// It has a waiter that takes nothing from others.
    AtOnce,
}

#[derive(Debug)]
struct Listener {
    /// The local sender has no link.
    link: Option<u64>,
    renewed: Mono,
    interest: Interest,
}

/// The keys to announce on each link.
#[derive(Default)]
struct Filled(BTreeMap<Option<u64>, Vec<Bytes>>);

impl Filled {
    fn notify(&mut self, listener: &mut Listener, key: &Bytes) {
        listener.interest = Interest::Notified;
        self.0.entry(listener.link).or_default().push(key.clone());
    }

    fn into_effects(self) -> impl Iterator<Item = RunnerEffect> {
        self.0.into_iter().map(|(link, keys)| RunnerEffect::Filled(link, keys))
    }
}

#[derive(Debug, Default)]
pub(super) struct Announcements {
    /// For each key, the senders that have found it empty, beginning with the one that was served longest ago.
    listeners: BTreeMap<Bytes, Vec<Listener>>,
    /// When announcements of a key may be owed, in the order of time.
    owed: VecDeque<(Mono, Bytes)>,
}

impl Announcements {
    /// The announcements of a run that was committed. They must follow its results.
    pub(super) fn on_run(&mut self, now: Mono, run: &Run) -> impl Iterator<Item = RunnerEffect> + use<> {
        let mut filled = Filled::default();
        for (request, writes) in run.effects() {
            for (key, state) in writes {
                self.on_write(now, key, state, &mut filled);
            }
            if let Some((batch, work, result)) = request {
                self.on_result(now, batch.caller.link, work, result);
            }
        }
        filled.into_effects()
    }

    /// Makes the announcements whose head start is over.
    pub(super) fn poll(&mut self, now: Mono, out: &mut Vec<RunnerEffect>) {
        let mut filled = Filled::default();
        while let Some((at, key)) = self.owed.pop_front_if(|(at, _)| *at <= now) {
            mutant!(backlog::SecondAnnouncementMissing => continue);
            let listeners = self.listeners.get_mut(&key).into_iter().flatten();
            for listener in listeners.filter(|it| it.interest == Interest::Owed(at)) {
                filled.notify(listener, &key);
            }
        }
        out.extend(filled.into_effects());
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.owed.front().map(|(at, _)| *at)
    }

    pub(super) fn expire(&mut self, now: Mono) {
        self.listeners.retain(|_, listeners| {
            listeners.retain(|listener| now.since(listener.renewed) < KEPT_FOR);
            !listeners.is_empty()
        });
    }

    fn on_result(&mut self, now: Mono, link: Option<u64>, work: &Work, result: &WorkResult) {
        let (keys, interest) = match (work, result) {
            (_, WorkResult::Blocked(blocked)) if blocked.group.is_none() => (&blocked.keys, Interest::AtOnce),
            (_, WorkResult::Blocked(blocked)) => (&blocked.keys, Interest::InTurn),
            (Work::Peek(keys), WorkResult::Peeked(_)) => (keys, Interest::InTurn),
            _ => return,
        };
        for key in keys {
            let listeners = self.listeners.entry(key.clone()).or_default();
            match listeners.iter_mut().find(|listener| listener.link == link) {
                Some(known) => (known.renewed, known.interest) = (now, known.interest.max(interest)),
                None => listeners.push(Listener { link, renewed: now, interest }),
            }
        }
    }

    fn on_write(&mut self, now: Mono, key: &Bytes, state: &Stored, filled: &mut Filled) {
        let Some(listeners) = self.listeners.get_mut(key) else { return };
        if state.value.is_none() {
            // The elements are taken, so the others would commit an attempt for nothing.
            for listener in listeners.iter_mut().filter(|it| matches!(it.interest, Interest::Owed(_))) {
                listener.interest = Interest::InTurn;
            }
            return;
        }
        let competes = |it: &Listener| matches!(it.interest, Interest::InTurn | Interest::Owed(_));
        if let Some(first) = listeners.iter().position(competes) {
            filled.notify(&mut listeners[first], key);
            listeners[first..].rotate_left(1);
        }
        let at = now + HEAD_START;
        if listeners.iter().any(|listener| listener.interest == Interest::InTurn) {
            self.owed.push_back((at, key.clone()));
        }
        for listener in listeners {
            match listener.interest {
                Interest::AtOnce => filled.notify(listener, key),
                Interest::InTurn => listener.interest = Interest::Owed(at),
                Interest::Notified | Interest::Owed(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_wire::{Blocked, Reply};

    use super::*;

    type Link = Option<u64>;

    const LINKS: [Link; 3] = [None, Some(1), Some(2)];

    fn at(ms: u64) -> Mono {
        Mono(ms * 1_000_000)
    }

    fn links(effects: impl IntoIterator<Item = RunnerEffect>) -> Vec<Link> {
        let link = |effect: RunnerEffect| match effect {
            RunnerEffect::Filled(link, keys) if keys == ["jobs"] => link,
            other => panic!("{other:?}"),
        };
        effects.into_iter().map(link).collect()
    }

    impl Announcements {
        fn peek(&mut self, ms: u64, links: &[Link]) {
            let (work, result) = (Work::Peek(vec!["jobs".into()]), WorkResult::Peeked(vec![None]));
            for link in links {
                self.on_result(at(ms), *link, &work, &result);
            }
        }

        fn write(&mut self, ms: u64, value: Option<&'static str>) -> Vec<Link> {
            let (state, mut filled) =
                (Stored { value: value.map(Bytes::from), ..Stored::default() }, Filled::default());
            self.on_write(at(ms), &"jobs".into(), &state, &mut filled);
            links(filled.into_effects())
        }

        fn due(&mut self, ms: u64) -> Vec<Link> {
            let mut out = Vec::new();
            self.poll(at(ms), &mut out);
            links(out)
        }
    }

    #[test]
    fn three_nodes_take_turns_at_rare_jobs_whether_or_not_the_head_start_runs_out() {
        for taken_after_ms in [5, 50] {
            let (mut announcements, mut firsts) = (Announcements::default(), Vec::new());
            for ms in (0..6).map(|job| job * 500) {
                // The local node always asks first.
                announcements.peek(ms, &LINKS);
                firsts.extend(announcements.write(ms, Some("job")));
                let others = announcements.due(ms + taken_after_ms);
                assert_eq!(others.len(), if taken_after_ms < 20 { 0 } else { 2 });
                assert_eq!(announcements.write(ms + taken_after_ms, None), []);
                assert_eq!(announcements.due(ms + 100), []);
            }
            assert_eq!(firsts, [LINKS, LINKS].concat());
        }
    }

    #[test]
    fn the_others_hear_once_of_an_element_that_nobody_takes() {
        let mut announcements = Announcements::default();
        announcements.peek(0, &LINKS);
        assert_eq!(announcements.write(0, Some("job")), [None]);
        announcements.peek(10, &LINKS[..2]);
        assert_eq!((announcements.next_timer(), announcements.due(19)), (Some(at(20)), vec![]));
        assert_eq!((announcements.due(20), announcements.next_timer()), (vec![Some(1), Some(2)], None));
        assert_eq!(announcements.write(30, Some("job")), [None]);
        assert_eq!(announcements.write(30, Some("job")), []);
    }

    #[test]
    fn each_write_of_a_burst_is_announced_to_a_further_node() {
        let mut announcements = Announcements::default();
        announcements.peek(0, &LINKS);
        assert_eq!(LINKS.map(|_| announcements.write(0, Some("job"))), LINKS.map(|link| vec![link]));
        assert_eq!(announcements.due(20), []);
    }

    #[test]
    fn readers_that_take_nothing_all_hear_at_once() {
        let mut announcements = Announcements::default();
        let mut blocked = Blocked::pop(vec!["jobs".into()], 0, Reply::NullArray);
        blocked.group = None;
        let result = WorkResult::Blocked(Box::new(blocked));
        for link in LINKS {
            announcements.on_result(at(0), link, &Work::Program(std::sync::Arc::default()), &result);
        }
        announcements.peek(0, &LINKS);
        assert_eq!((announcements.write(0, Some("entry")), announcements.next_timer()), (LINKS.into(), None));
    }

    #[test]
    fn a_sender_that_does_not_ask_again_is_forgotten() {
        let mut announcements = Announcements::default();
        announcements.peek(0, &LINKS);
        announcements.peek(1_000, &[Some(2)]);
        announcements.expire(at(3_000));
        assert_eq!(announcements.write(3_000, Some("job")), [Some(2)]);
        announcements.expire(at(4_000));
        assert!(announcements.listeners.is_empty() && announcements.owed.is_empty());
    }
}
