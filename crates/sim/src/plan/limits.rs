//! The bounds of all numbers in a plan, so that no file hangs a run or uses up the memory.
//!
//! One table has the bounds by name, wherever the number is in the plan: they also apply to a new fault with `ms` or
//! `shards`.

use serde_json::Value;

use super::{Action, ClientRequest, Load, Plan, PlanInvalid, RequestKind, Step};

/// The longest run, and the latest time in a plan: six hours.
pub const RUN_MS_MAX: u64 = 6 * 3_600_000;
/// The largest number of steps, including the requests of loads.
pub const STEPS_MAX: u64 = 2_000_000;
/// The largest sum of the sizes of all values.
pub const VALUE_BYTES_MAX: u64 = 1 << 30;

/// The name of a number, if necessary after that of its parent, its smallest and its largest value.
type Limit = (&'static str, i128, i128);

const MS: i128 = RUN_MS_MAX as i128;
const HOUR_US: i128 = 3_600_000_000;
const MILLION: i128 = 1_000_000;
const MANY: i128 = 1_000_000_000;
/// Thirty years, milliseconds.
const CLOCK_MS: i128 = 1_000_000_000_000;

const LIMITS: &[Limit] = &[
    ("run_ms", 1, MS),
    ("at_ms", 0, MS),
    ("within_ms", 0, MS),
    ("for_ms", 0, MS),
    ("from_ms", 0, MS),
    ("to_ms", 0, MS),
    ("after_ms", 0, MS),
    ("flap_ms", 0, MS),
    ("delay_ms", 0, MS),
    ("rtt_ms", 0, 10_000),
    ("step.ms", -CLOCK_MS, CLOCK_MS),
    ("strobe.ms", -CLOCK_MS, CLOCK_MS),
    ("strobe.every_ms", 1, MS),
    ("ms", 0, MS),
    ("ppm", -MILLION, MILLION),
    ("per_second", 0, 100_000),
    ("synced.keys", 0, MANY),
    ("keys", 1, MILLION),
    ("writes_percent", 0, 100),
    ("deletes_percent", 0, 100),
    ("burst.bytes", 0, 4 << 10),
    ("serial.page_bytes", 64, 64 << 10),
    ("jobs.count", 1, 10_000),
    ("jobs.bytes", 0, 4 << 10),
    ("jobs.every_ms", 0, MS),
    ("workers", 1, 64),
    ("workers_after_ms", 0, MS),
    ("job_ms", 0, MS),
    ("served_within_ms", 0, MS),
    ("execution_ms_most", 0, 60_000),
    ("bytes", 0, 16 << 20),
    ("least_us", 0, HOUR_US),
    ("more_us", 0, HOUR_US),
    ("reorder_by_us", 0, HOUR_US),
    ("loss", 0, MILLION),
    ("duplication", 0, MILLION),
    ("reordering", 0, MILLION),
    ("shards", 1, 8),
    ("bits", 1, MILLION),
    ("one_in", 2, MANY),
    ("nth", 1, MANY),
    ("operations", 1, MANY),
    ("syncs", 1, MANY),
    ("writes", 1, MANY),
    ("dark_after", 1, MANY),
    ("sectors", 1, MILLION),
    ("reads", 1, MANY),
    ("limit", 1, MILLION),
    ("room_bytes", 0, 1 << 40),
    ("wal_segment_bytes", 16 << 10, 64 << 20),
    ("hint_segment_bytes", 16 << 10, 64 << 20),
    ("hint_bytes_per_target_max", 0, 1 << 40),
    ("sync_us_least", 0, HOUR_US),
    ("sync_us_most", 0, HOUR_US),
    ("turn_us", 0, HOUR_US),
    ("slice_bytes", 1, 1 << 30),
    ("slice_us", 1, HOUR_US),
    ("session_numbers", 1, MILLION),
    ("clock_parked_max", 1, MILLION),
    ("hints_pending_max", 1, MILLION),
    ("peer_requests_max", 1, MILLION),
    ("link_outstanding_batches_max", 1, MILLION),
    ("link_outstanding_bytes_max", 1, 1 << 30),
    ("clock_skew_max_ms", 0, CLOCK_MS),
    ("clock_ahead_ms", 1, MS),
    ("hint_window_ms", 0, CLOCK_MS),
    ("hint_page_bytes_max", 1, 1 << 30),
    ("repair_interval_ms", 1, MS),
    ("purge_delay_ms", 1, MS),
    ("replace_after_ms", 1, MS),
    ("set_aside_after_ms", 1, MS),
    ("dead_for_ms", 0, MS),
    ("partitions", 1, 4_096),
    ("record_ns", 1, MILLION),
    ("moves_max", 1, MILLION),
    ("checkpoint_interval_ms", 1, MS),
    ("light_checkpoint_interval_ms", 1, MS),
    ("scrub_interval_ms", 2, MS),
    ("erasure_interval_ms", 2, MS),
    ("changes_bytes_max", 1, 1 << 30),
    ("read_us_most", 1, HOUR_US),
    ("event_us", 50, 10_000),
    ("disk_bytes_per_second", 1_000, 1 << 40),
    ("link_bytes_per_second", 1_000, 1 << 40),
    ("far_bytes_per_second", 1_000, 1 << 40),
    ("sync_ms", 0, 60_000),
    ("work_ms", 1, 20_000),
    ("started_max", 1, MILLION),
];

impl Plan {
    /// Checks the bounds of every number, and of the sums.
    pub(super) fn check_limits(&self) -> Result<(), PlanInvalid> {
        let rest = Plan { steps: Vec::new(), ..self.clone() };
        check_numbers("", &serde_json::to_value(&rest).expect("numbers, words and tables"))?;
        for (place, step) in self.steps.iter().enumerate() {
            let (place, at_ms) = (place + 1, step.at_ms);
            let step = serde_json::to_value(step).expect("numbers, words and tables");
            check_numbers(&format!("step {place} (at {at_ms} ms): "), &step)?;
        }
        self.check_sums()
    }

    fn check_sums(&self) -> Result<(), PlanInvalid> {
        let (mut steps, mut bytes) = (self.steps.len() as u64, 0);
        for Step { act: action, .. } in &self.steps {
            if let Action::Ask(ClientRequest { what: RequestKind::Put { bytes: of_one, .. }, .. }) = action {
                bytes += *of_one as u64;
            }
        }
        for load in &self.loads {
            let requests = load.requests();
            steps += requests;
            bytes += requests * load.bytes as u64;
        }
        let sums = [
            ("the number of all steps and requests of loads", steps, STEPS_MAX),
            ("the bytes of all values", bytes, VALUE_BYTES_MAX),
        ];
        match sums.into_iter().find(|(_, sum, most)| sum > most) {
            Some((what, sum, most)) => {
                Err(PlanInvalid::Limit { what: what.to_owned(), is: sum.into(), least: 0, most: most.into() })
            }
            None => Ok(()),
        }
    }
}

impl Load {
    /// The number of its requests.
    pub(super) fn requests(&self) -> u64 {
        self.to_ms.saturating_sub(self.from_ms).max(1) * self.per_second / 1_000
    }
}

/// Checks every number in `value`, whose path is `to`.
fn check_numbers(to: &str, value: &Value) -> Result<(), PlanInvalid> {
    match value {
        Value::Object(fields) => {
            let dot = if to.is_empty() || to.ends_with(' ') { "" } else { "." };
            fields.iter().try_for_each(|(name, value)| check_numbers(&format!("{to}{dot}{name}"), value))
        }
        Value::Array(values) => {
            (1..).zip(values).try_for_each(|(at, value)| check_numbers(&format!("{to} {at}"), value))
        }
        Value::Number(number) => {
            let is = number.as_i64().map(i128::from).or_else(|| number.as_u64().map(i128::from));
            match is.zip(limit_of(to)) {
                Some((is, &(_, least, most))) if !(least..=most).contains(&is) => {
                    Err(PlanInvalid::Limit { what: to.replacen("do.", "", 1), is, least, most })
                }
                _ => Ok(()),
            }
        }
        _ => Ok(()),
    }
}

/// The bounds of the number with this path: the first that match.
fn limit_of(to: &str) -> Option<&'static Limit> {
    LIMITS.iter().find(|(name, ..)| {
        let parent = to.strip_suffix(name);
        parent.is_some_and(|parent| parent.is_empty() || parent.ends_with(['.', ' ']))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Shape;

    fn refused(text: &str) -> String {
        match Plan::parse(text) {
            Ok(_) => "accepted".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    fn refused_step(action: &str) -> String {
        refused(&format!("seed = 1\nrun_ms = 100\n[[step]]\nat_ms = 5\ndo = {{ {action} }}\n"))
    }

    fn refused_ask(what: &str) -> String {
        refused_step(&format!("ask = {{ id = 1, by = 1, key = \"k\", level = \"ONE\", what = {what} }}"))
    }

    #[test]
    fn what_would_eat_the_memory_is_refused_with_its_place_and_its_bounds() {
        assert_eq!(
            refused_ask("{ put = { bytes = 99999999999 } }"),
            "step 1 (at 5 ms): ask.what.put.bytes = 99999999999 is not within 0 to 16777216"
        );
        assert_eq!(
            refused("seed = 1\nrun_ms = 100\n[[load]]\nper_second = 1000000000\n"),
            "load 1.per_second = 1000000000 is not within 0 to 100000"
        );
        assert_eq!(
            refused("seed = 1\nrun_ms = 100\n[[load]]\nto_ms = 21600000\nper_second = 1000\n"),
            "the number of all steps and requests of loads = 21600000 is not within 0 to 2000000"
        );
        assert_eq!(
            refused("seed = 1\nrun_ms = 100\n[[load]]\nbytes = 16000000\n"),
            "the bytes of all values = 4000000000 is not within 0 to 1073741824"
        );
    }

    #[test]
    fn times_beyond_six_hours_are_refused() {
        assert_eq!(
            refused("seed = 1\nrun_ms = 99999999999\n"),
            "run_ms = 99999999999 is not within 1 to 21600000"
        );
        let late = "seed = 1\nrun_ms = 100\n[[step]]\nat_ms = 9223372036854775807\ndo = { say = \"x\" }\n";
        let is =
            "step 1 (at 9223372036854775807 ms): at_ms = 9223372036854775807 is not within 0 to 21600000";
        assert_eq!(refused(late), is);
        let forever = refused_step("until = { wanted = \"equal\", within_ms = 21600001 }");
        assert_eq!(forever, "step 1 (at 5 ms): until.within_ms = 21600001 is not within 0 to 21600000");
    }

    #[test]
    fn what_divides_by_nothing_or_is_no_share_is_refused() {
        let is = |what: &str| format!("step 1 (at 5 ms): fault.{what}");
        let kill = |shards: u64| {
            refused_step(&format!("fault = {{ kill = {{ node = 1, back = {{ shards = {shards} }} }} }}"))
        };
        assert_eq!(kill(0), is("kill.back.shards = 0 is not within 1 to 8"));
        assert_eq!(kill(100_000), is("kill.back.shards = 100000 is not within 1 to 8"));
        assert_eq!(
            refused_step("fault = { weather = { loss = 5000000 } }"),
            is("weather.loss = 5000000 is not within 0 to 1000000")
        );
        assert_eq!(
            refused_step("fault = { clock = { node = 1, error = { strobe = { ms = 5, every_ms = 0 } } } }"),
            is("clock.error.strobe.every_ms = 0 is not within 1 to 21600000")
        );
        assert_eq!(
            refused("seed = 1\nrun_ms = 100\n[[load]]\nwrites_percent = 500\n"),
            "load 1.writes_percent = 500 is not within 0 to 100"
        );
        assert_eq!(
            refused("seed = 1\nrun_ms = 100\n[cluster.tuning]\nwal_segment_bytes = 1\n"),
            "cluster.tuning.wal_segment_bytes = 1 is not within 16384 to 67108864"
        );
    }

    #[test]
    fn what_clocks_may_be_wrong_by_is_not_what_faults_may_last() {
        let year = "fault = { clock = { node = 1, error = { step = { ms = 31536000000 } } } }";
        assert_eq!(refused_step(year), "accepted");
        assert_eq!(
            refused_step("fault = { pause = { node = 1, ms = 31536000000 } }"),
            "step 1 (at 5 ms): fault.pause.ms = 31536000000 is not within 0 to 21600000"
        );
    }

    #[all_tests::only("long")]
    #[test]
    fn what_is_drawn_is_within_all_bounds() {
        for seed in 0..60 {
            let plan = Plan::draw(seed, Shape { run_ms: 4_000, ..Shape::default() });
            assert_eq!(plan.check_limits(), Ok(()), "seed {seed}");
        }
    }
}
