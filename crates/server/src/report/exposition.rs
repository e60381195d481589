//! Encodes the metrics as OpenMetrics text.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, text};
use prometheus_client::registry::Registry;

use super::snapshot::{Sample, Snapshot, Value};
use super::table::{Kind, Metric, table};

/// All metrics of `snapshot` that have samples.
pub(crate) fn exposition(snapshot: Snapshot) -> String {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(snapshot));
    let mut out = String::new();
    text::encode(&mut out, &registry).expect("writing to a String can't fail");
    out
}

impl Collector for Snapshot {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for metric in table() {
            let samples = metric.samples(self);
            if !samples.is_empty() {
                encode(&metric, samples, &mut encoder)?;
            }
        }
        Ok(())
    }
}

fn encode(metric: &Metric, samples: Vec<Sample>, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let unit = metric.unit();
    // The encoder appends the unit to the name.
    let name = unit.as_ref().and_then(|unit| metric.name.strip_suffix(unit.as_str()));
    let name = name.unwrap_or(&metric.name).trim_end_matches('_');
    let mut family = encoder.encode_descriptor(name, metric.help, unit.as_ref(), metric.kind)?;
    for Sample { labels, value } in samples {
        let labels: Vec<(&str, String)> = metric.labels.iter().copied().zip(labels).collect();
        if matches!(metric.kind, Kind::Info) {
            family.encode_info(&labels)?;
        } else if labels.is_empty() {
            encode_value(metric.kind, &value, &mut family)?;
        } else {
            encode_value(metric.kind, &value, &mut family.encode_family(&labels)?)?;
        }
    }
    Ok(())
}

fn encode_value(kind: Kind, value: &Value, encoder: &mut MetricEncoder<'_>) -> fmt::Result {
    match (kind, value) {
        (Kind::Counter, Value::Whole(value)) => encoder.encode_counter::<NoLabelSet, _, f64>(value, None),
        (Kind::Counter, Value::Real(value)) => encoder.encode_counter::<NoLabelSet, _, f64>(value, None),
        (_, Value::Whole(value)) => encoder.encode_gauge(value),
        (_, Value::Real(value)) => encoder.encode_gauge(value),
        (_, Value::Histogram { sum, buckets }) => {
            let count = buckets.iter().map(|(_, count)| count).sum();
            encoder.encode_histogram::<NoLabelSet>(*sum, count, buckets, None)
        }
    }
}
