//! Renders docs/metrics.md, the alert rules and the dashboard from the tables.

use std::fmt::Write;

use prometheus_client::registry::Unit;
use quorate_node::LEVELS;
use quorate_status::Reason;
use quorate_types::Limit;
use quorate_wire::Verb;
use serde_json::{Value, json};

use super::alerts::{Alert, alerts};
use super::table::{Group, Kind, Metric, Source, table};
use crate::metrics::request_labels::{Outcome, Protocol};

/// The name of the samples; those of a histogram have further suffixes.
pub(super) fn sample_name(metric: &Metric) -> String {
    match metric.kind {
        Kind::Counter => format!("{}_total", metric.name),
        Kind::Info => format!("{}_info", metric.name),
        _ => metric.name.to_string(),
    }
}

fn heading(group: Group) -> &'static str {
    match group {
        Group::Requests => "Requests",
        Group::Limits => "Limits",
        Group::Coordinator => "Coordinating",
        Group::Replica => "Replica",
        Group::Peers => "Peers",
        Group::Topology => "Topology",
        Group::Clocks => "Clocks",
        Group::Log => "Log and checkpoints",
        Group::Store => "Store",
        Group::Hints => "Hints",
        Group::Repair => "Repair",
        Group::Watches => "Watches",
        Group::RedisClients => "Redis clients",
        Group::HttpClients => "HTTP clients",
        Group::Security => "TLS and users",
        Group::Node => "Node and process",
    }
}

/// docs/metrics.md with its generated parts renewed. Each lies between two texts of the page.
pub(super) fn page(held: &str) -> String {
    let parts = [
        ("Labels are in braces.\n", metrics(), "\n## Labels"),
        ("| label | values |\n|---|---|\n", labels(), "\n## Reasons"),
        ("| what to do |\n|---|---|---|---|---|---|\n", reasons(), "\n## Alerts"),
    ];
    parts.into_iter().fold(held.to_owned(), |page, (before, part, after)| {
        let (head, rest) = page.split_once(before).expect(before);
        let (_, tail) = rest.split_once(after).expect(after);
        [head, before, &part, after, tail].concat()
    })
}

fn metrics() -> String {
    let (rows, mut text) = (table(), String::new());
    for of_group in rows.chunk_by(|a, b| a.group == b.group) {
        let columns = "| metric | description |\n|---|---|";
        let _ = writeln!(text, "\n## {}\n\n{columns}", heading(of_group[0].group));
        for metric in of_group {
            let labels = match metric.labels {
                [] => String::new(),
                labels => format!("{{{}}}", labels.join(",")),
            };
            let mark = if matches!(metric.kind, Kind::Histogram) { " (histogram)" } else { "" };
            let _ = writeln!(text, "| `{}{labels}`{mark} | {} |", sample_name(metric), metric.help);
        }
    }
    text
}

fn reasons() -> String {
    let mut text = String::new();
    for Reason { name, severity, fails_readiness, alert, meaning, action, .. } in Reason::all() {
        let (severity, ready) = (severity.name(), if *fails_readiness { "no" } else { "yes" });
        let _ = writeln!(text, "| `{name}` | {severity} | {ready} | {} | {meaning} | {action} |", alert.name);
    }
    text
}

fn labels() -> String {
    let limits: Vec<&str> = Limit::ALL.iter().copied().map(Limit::name).collect();
    let labels = [
        ("door", Protocol::WORDS),
        ("verb", Verb::WORDS),
        ("level", &LEVELS),
        ("outcome", Outcome::WORDS),
        ("limit", &limits),
    ];
    labels.map(|(label, values)| format!("| `{label}` | {} |\n", values.join(", "))).concat()
}

/// The alert rules, as Prometheus reads them. A JSON text is a YAML text too.
pub(super) fn rules() -> String {
    let mut text = String::from(RULES_HEAD);
    for alert in alerts() {
        let Alert { name, severity, action, duration, .. } = alert;
        let [expr, summary, action] = [alert.expr.as_str(), &alert.summary(), action].map(Value::from);
        let _ = write!(
            text,
            "      - alert: {name}\n        expr: {expr}\n        for: {duration}\n        labels:\n          \
             severity: {severity}\n        annotations:\n          summary: {summary}\n          action: {action}\n",
        );
    }
    text
}

const PANEL_WIDTH: u64 = 8;
const PANEL_HEIGHT: u64 = 7;

/// The dashboard, as Grafana imports it: a row per group, a panel per metric, one for all plain counters of a group.
pub(super) fn dashboard() -> String {
    let (mut panels, mut y) = (Vec::new(), 0);
    for of_group in table().chunk_by(|a, b| a.group == b.group) {
        panels.push(json!({
            "type": "row", "title": heading(of_group[0].group), "collapsed": false, "panels": [],
            "gridPos": { "x": 0, "y": y, "w": 24, "h": 1 },
        }));
        y += 1;
        for (at, mut panel) in panels_of(of_group).into_iter().enumerate() {
            let x = at as u64 % 3 * PANEL_WIDTH;
            if at > 0 && x == 0 {
                y += PANEL_HEIGHT;
            }
            panel["gridPos"] = json!({ "x": x, "y": y, "w": PANEL_WIDTH, "h": PANEL_HEIGHT });
            panels.push(panel);
        }
        y += PANEL_HEIGHT;
    }
    for (at, panel) in panels.iter_mut().enumerate() {
        panel["id"] = json!(at + 1);
    }
    let board = json!({
        "title": "Quorate", "uid": "quorate", "tags": ["quorate"], "schemaVersion": 39, "version": 1,
        "editable": true, "refresh": "10s", "time": { "from": "now-1h", "to": "now" },
        "templating": { "list": [
            { "name": "datasource", "label": "datasource", "type": "datasource", "query": "prometheus" },
            // Without `allValue`, "All" stands for the nodes. Other programs export `process_*` too.
            {
                "name": "instance", "label": "instance",
                "type": "query", "datasource": datasource(), "query": "label_values(quorate_uptime_seconds, instance)",
                "refresh": 2, "multi": true, "includeAll": true,
                "current": { "text": "All", "value": "$__all" },
            },
        ] },
        "panels": panels,
    });
    serde_json::to_string_pretty(&board).expect("it is JSON") + "\n"
}

fn datasource() -> Value {
    json!({ "type": "prometheus", "uid": "${datasource}" })
}

fn panels_of(metrics: &[Metric]) -> Vec<Value> {
    let is_plain = |metric: &&Metric| matches!(metric.source, Source::Counter(_));
    let own = metrics.iter().filter(|metric| !is_plain(metric) && !matches!(metric.kind, Kind::Info));
    let mut panels: Vec<Value> =
        own.map(|metric| panel(&metric.name, metric.help, unit(metric), targets(metric))).collect();
    let plain: Vec<Value> = metrics.iter().filter(is_plain).flat_map(targets).collect();
    if !plain.is_empty() {
        panels.push(panel("counters", "Per second; see docs/metrics.md.", "cps", plain));
    }
    panels
}

fn panel(title: &str, description: &str, unit: &str, mut targets: Vec<Value>) -> Value {
    for (at, target) in targets.iter_mut().enumerate() {
        target["refId"] = json!(format!("R{at}"));
        target["datasource"] = datasource();
    }
    json!({
        "type": "timeseries", "title": title, "description": description, "datasource": datasource(),
        "fieldConfig": { "defaults": { "unit": unit }, "overrides": [] },
        "options": { "legend": { "displayMode": "list", "placement": "bottom" }, "tooltip": { "mode": "multi" } },
        "targets": targets,
    })
}

fn is_date(metric: &Metric) -> bool {
    metric.name.ends_with("_start_time_seconds") || metric.name.ends_with("_timestamp_seconds")
}

fn unit(metric: &Metric) -> &'static str {
    match (metric.unit(), metric.kind) {
        (Some(Unit::Seconds), Kind::Counter) => "percentunit",
        _ if is_date(metric) => "dateTimeAsIso",
        (Some(Unit::Seconds), _) => "s",
        (Some(Unit::Bytes), Kind::Counter) => "Bps",
        (Some(Unit::Bytes), _) => "bytes",
        (_, Kind::Counter) => "cps",
        _ => "short",
    }
}

fn targets(metric: &Metric) -> Vec<Value> {
    let name = sample_name(metric);
    let here = "{instance=~\"$instance\"}";
    let by = |first: &str| [&[first], metric.labels].concat().join(", ");
    let legend = metric.labels.iter().fold(String::new(), |legend, label| legend + " {{" + label + "}}");
    let target = |expr: String, legend: String| json!({ "expr": expr, "legendFormat": legend });
    match metric.kind {
        Kind::Histogram => [0.5, 0.99]
            .map(|quantile| {
                let rate = format!("rate({name}_bucket{here}[$__rate_interval])");
                let expr = format!("histogram_quantile({quantile}, sum by ({}) ({rate}))", by("le"));
                target(expr, format!("{quantile}{legend}"))
            })
            .into(),
        Kind::Counter => {
            let what = if metric.labels.is_empty() { format!(" {}", metric.name) } else { legend };
            let expr = format!("sum by ({}) (rate({name}{here}[$__rate_interval]))", by("instance"));
            vec![target(expr, format!("{{{{instance}}}}{what}"))]
        }
        // Grafana takes dates in milliseconds.
        _ if is_date(metric) => vec![target(format!("{name}{here} * 1000"), "{{instance}}".to_owned())],
        _ => vec![target(format!("{name}{here}"), format!("{{{{instance}}}}{legend}"))],
    }
}

const RULES_HEAD: &str =
    "# Generated from the table in crates/server/src/report, see docs/metrics.md. Do not edit.
groups:
  - name: quorate
    rules:
";
