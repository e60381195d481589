//! A program that was written against 0.1.0 compiles and works.

#![allow(deprecated)]

use quorate_sim::check::{Effort, Figures, check_within};
use quorate_sim::events::EventWriter;
use quorate_sim::history::What::Crash;
use quorate_sim::history::{CopySeen, Event, History, Limits, Outcome, When};
use quorate_sim::observe::{Observer, RunEvent, Sight};
use quorate_sim::plan::{Act, Ask, Plan, Step};
use quorate_sim::run::{history_header, run_observed};

fn tour() -> Plan {
    Plan::parse(include_str!("../../scenarios/tour.toml")).unwrap()
}

/// An observer that has only `see`.
struct Old<F>(F);

impl<F: FnMut(u64, Sight<'_>)> Observer for Old<F> {
    fn see(&mut self, at_ns: u64, sight: Sight<'_>) {
        self.0(at_ns, sight);
    }
}

/// An observer without the events that 0.1.0 did not have.
struct New<'a>(EventWriter<&'a mut Vec<u8>>);

impl Observer for New<'_> {
    fn on_event(&mut self, at_ns: u64, event: RunEvent<'_>) {
        self.0.on_event(at_ns, event);
    }
}

#[all_tests::only("long")]
#[test]
fn an_old_observer_gets_and_passes_on_the_same_events_as_a_new_one() {
    let (plan, mut old, mut new) = (tour(), Vec::new(), Vec::new());
    let mut writer = EventWriter::new(&mut old, &plan);
    let report = run_observed(&plan, &mut Old(|at_ns, sight: Sight<'_>| writer.see(at_ns, sight)));
    writer.finish(&report).unwrap();
    let mut observer = New(EventWriter::new(&mut new, &plan));
    let report = run_observed(&plan, &mut observer);
    observer.0.finish(&report).unwrap();
    assert_eq!(String::from_utf8(old).unwrap(), String::from_utf8(new).unwrap());
}

#[test]
fn plans_histories_and_reports_have_their_old_types_methods_and_fields() {
    let plan = tour();
    let is_request = |step: &&Step| matches!(step.act, Act::Ask(Ask { .. }));
    assert_eq!(plan.steps.iter().filter(is_request).count(), plan.requests().count());

    let (mut history, mut finals) = (History::new(history_header(&plan), Limits::default()), 0);
    let record = |_, sight: Sight<'_>| {
        if let Sight::Event(event) = sight {
            finals += usize::from(matches!(event, Event::Copy(CopySeen { moment: When::Final, .. })));
            history.push(event.clone()).unwrap();
        }
    };
    run_observed(&plan, &mut Old(record));
    let held = history.copies().iter().filter(|copy| copy.moment == When::Final && copy.held.is_some());
    assert!(finals > 0 && held.count() == finals);
    assert!(history.strays().is_empty() && Crash.silences());
    assert!(history.seen().nodes.iter().any(|event| event.what == Crash));
    let figures: Figures = check_within(&history, Effort::default()).figures;
    let writes = history.ops().iter().filter(|op| op.writes()).count() as u64;
    assert_eq!(figures.writes.acknowledged, writes - 1, "only the write at ALL is refused");
}

#[test]
fn the_outcome_of_a_page_converts_to_that_of_a_history() {
    let page = quorate_wire::PageOutcome::TimedOut { answered: 1, required: 2 };
    assert_eq!(Outcome::from(&page), Outcome::TimedOut { answered: 1, required: 2 });
}
