//! The hooks as metrics of the facade `metrics`.
//!
//! All handles are registered at the start. The hook that runs under the log's lock only adds to two counters.

use std::time::Duration;

use metrics::Unit::{Bytes, Count, Seconds};
use metrics::{Counter, Gauge, Histogram};

use super::{BatchReport, Hooks, RecoveryReport};
use crate::{Error, Lsn, Stats, TailState};

/// Reports the log's events to [`metrics`]. Feature `metrics`.
///
#[doc = include_str!("to_metrics.md")]
///
/// **Install your recorder first**: the metrics stay bound to the one that is installed when this is created. Counters are
/// incremented under the log's lock ([`Hooks::on_append`]), so they must not block or call the log; the usual exporters use
/// atomics. Buckets for sync durations should start at about 20 µs.
///
/// ```
/// use quorate_wal::{MetricsHooks, Options, StdIo, Wal};
/// use std::sync::Arc;
///
/// # let dir = tempfile::tempdir()?;
/// # let dir = dir.path();
/// // Here your exporter is installed.
/// let metrics = Arc::new(MetricsHooks::new("orders"));
/// let (wal, _) = Wal::open(&Options::new(dir).hooks(metrics.clone()), StdIo::shared())?;
/// metrics.observe(&wal.stats()); // now and then: levels
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct MetricsHooks {
    records: Counter,
    record_bytes: Counter,
    batches: Counter,
    written_bytes: Counter,
    batch_records: Histogram,
    queue_wait: Histogram,
    sync_duration: Histogram,
    rotations: Counter,
    recycled_segments: Counter,
    /// Counts how often a log was opened, by the state of its tail: created, closed, open, torn.
    opened: [Counter; 4],
    copied_records: Counter,
    failed: Gauge,
    staged_bytes: Gauge,
    segments: Gauge,
    retained_bytes: Gauge,
    pins: Gauge,
}

impl MetricsHooks {
    /// Describes and registers all metrics, with this value for the label `log`.
    pub fn new(log: impl Into<String>) -> Self {
        let log: String = log.into();
        let counter = |name: &'static str, unit, help: &'static str| {
            metrics::describe_counter!(name, unit, help);
            metrics::counter!(name, "log" => log.clone())
        };
        let gauge = |name: &'static str, unit, help: &'static str| {
            metrics::describe_gauge!(name, unit, help);
            metrics::gauge!(name, "log" => log.clone())
        };
        let histogram = |name: &'static str, unit, help: &'static str| {
            metrics::describe_histogram!(name, unit, help);
            metrics::histogram!(name, "log" => log.clone())
        };
        metrics::describe_counter!("wal_opened_total", Count, "Times the log was opened.");
        Self {
            records: counter("wal_records_total", Count, "Records appended."),
            record_bytes: counter("wal_record_bytes_total", Bytes, "Payload of appended records."),
            batches: counter("wal_batches_total", Count, "Batches written."),
            written_bytes: counter("wal_written_bytes_total", Bytes, "Bytes of frames written."),
            batch_records: histogram("wal_batch_records", Count, "Records in a batch."),
            queue_wait: histogram("wal_queue_wait_seconds", Seconds, "Queue time of a batch's first record."),
            sync_duration: histogram("wal_sync_duration_seconds", Seconds, "Duration of a sync."),
            rotations: counter("wal_rotations_total", Count, "Segment rotations."),
            recycled_segments: counter("wal_recycled_segments_total", Count, "Segments recycled."),
            opened: ["created", "closed", "open", "torn"]
                .map(|tail| metrics::counter!("wal_opened_total", "log" => log.clone(), "tail" => tail)),
            copied_records: counter("wal_copied_records_total", Count, "Records that recovery copied."),
            failed: gauge("wal_failed", Count, "1 once the log has stopped permanently."),
            staged_bytes: gauge("wal_staged_bytes", Bytes, "Bytes staged or in flight."),
            segments: gauge("wal_segments", Count, "Segments in use."),
            retained_bytes: gauge("wal_retained_bytes", Bytes, "Bytes filled in segments in use."),
            pins: gauge("wal_pins", Count, "Pins held."),
        }
    }

    /// Updates the gauges that hooks do not.
    pub fn observe(&self, stats: &Stats) {
        self.staged_bytes.set(stats.staged_bytes as f64);
        self.segments.set(stats.segments as f64);
        self.retained_bytes.set(stats.retained_bytes as f64);
        self.pins.set(stats.pins as f64);
    }
}

impl Hooks for MetricsHooks {
    fn on_append(&self, _last: Lsn, records: u64, payload_bytes: u64) {
        self.records.increment(records);
        self.record_bytes.increment(payload_bytes);
    }

    fn on_batch(&self, batch: &BatchReport) {
        self.batches.increment(1);
        self.written_bytes.increment(batch.bytes);
        if batch.records > 0 {
            self.batch_records.record(batch.records as f64);
            self.queue_wait.record(batch.queue_wait);
        }
    }

    fn on_sync(&self, took: Duration) {
        self.sync_duration.record(took);
    }

    fn on_rotate(&self, _index: u64) {
        self.rotations.increment(1);
    }

    fn on_recycle(&self, _index: u64) {
        self.recycled_segments.increment(1);
    }

    fn on_recover(&self, recovery: &RecoveryReport) {
        let [created, closed, open, torn] = &self.opened;
        match recovery.tail {
            TailState::Created => created.increment(1),
            TailState::Closed => closed.increment(1),
            TailState::Open => open.increment(1),
            TailState::Torn { .. } => torn.increment(1),
        }
        self.copied_records.increment(recovery.copied_records);
        self.failed.set(0.0);
    }

    fn on_poison(&self, _cause: &Error) {
        self.failed.set(1.0);
    }
}
