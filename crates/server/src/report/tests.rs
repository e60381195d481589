//! The tables of metrics and alerts, and the pages rendered from them.

use std::collections::{BTreeMap, BTreeSet};

use quorate_coordinator::Counters as CoordinatorCounters;
use quorate_node::NodeCounters;
use quorate_types::Limit;
use quorate_wire::{Figure, ShownIn};

use super::alerts::alerts;
use super::pages::{self, sample_name};
use super::table::{Kind, Source, table};
use crate::state::counters::Counters;

pub(crate) mod openmetrics;

#[test]
fn every_counter_is_shown_once_and_every_counter_that_is_shown_exists() {
    let shown = table().into_iter().filter_map(|metric| match metric.source {
        Source::Counter(name) => Some(name),
        Source::Of(_) | Source::Found(_) => None,
    });
    let mut shown: Vec<&str> = shown.collect();
    let counted = [CoordinatorCounters::DESCRIPTIONS, NodeCounters::DESCRIPTIONS, Counters::DESCRIPTIONS];
    let mut counted: Vec<&str> = counted.into_iter().flatten().map(|(name, _)| *name).collect();
    shown.sort_unstable();
    counted.sort_unstable();
    assert_eq!(shown, counted);
    for limit in Limit::ALL {
        assert!(!counted.contains(&limit.counter()), "another counter has the name of that of {limit}");
    }
}

#[test]
fn a_figure_has_one_metric_if_its_row_says_so_and_none_otherwise() {
    let metrics = table();
    for &figure in Figure::ALL {
        let rows = metrics.iter().filter(|metric| matches!(metric.source, Source::Of(of) if of == figure));
        let wanted = usize::from(figure.name_in(ShownIn::Metrics).is_some());
        assert_eq!(rows.count(), wanted, "the rows of rows.rs with `Of(Figure::{figure:?})`");
    }
}

#[test]
fn the_description_of_the_api_has_the_figures_of_the_dashboard() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../http/openapi.json");
    let api: serde_json::Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    let node = &api["components"]["schemas"]["ViewDetails"]["properties"]["nodes"]["items"]["properties"];
    for figure in Figure::ALL {
        let is_shown = figure.name_in(ShownIn::Dashboard).is_some();
        assert_eq!(
            node.get(figure.name()).is_some(),
            is_shown,
            "{figure:?} in `ViewDetails` of openapi.json"
        );
    }
}

#[test]
fn names_are_unique_and_valid_and_a_description_is_one_line() {
    let mut names = BTreeSet::new();
    for metric in table() {
        let name = metric.name.as_ref();
        assert!(names.insert(name.to_owned()), "{name} is there twice");
        assert!(name.starts_with("quorate_") || name.starts_with("process_"), "{name}");
        assert!(name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_'), "{name}");
        assert!(!["_total", "_info", "_count", "_sum"].iter().any(|end| name.ends_with(end)), "{name}");
        let help = metric.help;
        assert!(help.ends_with('.') && !help.contains(['\n', '\\', '|']), "{name}: {help:?}");
        assert!(!help.starts_with("Of those"), "{name}: {help:?} does not stand alone");
    }
}

#[test]
fn limits_are_called_what_the_configuration_calls_them() {
    let rendered = quorate_config::render_default();
    let (mut section, mut keys) = (String::new(), BTreeSet::new());
    for line in rendered.lines().map(|line| line.trim_start_matches(['#', ' '])) {
        if let Some(name) = line.strip_prefix('[').and_then(|rest| rest.split(']').next()) {
            section = name.trim_matches('[').to_owned();
        } else if let Some((key, _)) = line.split_once(" = ") {
            keys.insert(key.to_owned());
            keys.insert(format!("{section}.{key}"));
        }
    }
    for limit in Limit::ALL {
        assert_eq!(keys.contains(limit.name()), limit.is_setting(), "{limit}");
    }
}

/// The metrics that `expr` names.
fn named(expr: &str) -> Vec<&str> {
    let words = expr.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
    words.filter(|word| word.starts_with("quorate_") || word.starts_with("process_")).collect()
}

#[test]
fn alert_rules_ask_for_metrics_and_label_values_that_exist() {
    let mut samples: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for metric in table() {
        let endings: &[&str] =
            if matches!(metric.kind, Kind::Histogram) { &["_bucket", "_sum", "_count"] } else { &[""] };
        for ending in endings {
            samples.insert(format!("{}{ending}", sample_name(&metric)), metric.labels.to_vec());
        }
    }
    let mut names = BTreeSet::new();
    for alert in alerts() {
        assert!(names.insert(alert.name), "{} is there twice", alert.name);
        assert!(alert.meaning.ends_with('.') && alert.action.ends_with('.'), "{}", alert.name);
        for name in named(&alert.expr) {
            assert!(samples.contains_key(name), "{} asks for {name}, which there is not", alert.name);
        }
        let limits = alert.expr.split("limit=\"").skip(1).filter_map(|rest| rest.split('"').next());
        for limit in limits {
            assert!(Limit::ALL.iter().any(|known| known.name() == limit), "{}: {limit}", alert.name);
        }
    }
    assert_eq!(named("rate(quorate_x_total{a=\"quorateless\"}[5m])"), ["quorate_x_total"]);
}

#[test]
fn a_summary_begins_with_what_its_alert_is_about_and_uses_no_label_that_the_rule_drops() {
    for (name, before, after) in [
        ("QuoratePeerDown", "{{ $labels.peer }}: ", " Reported by {{ $labels.instance }}."),
        ("QuorateNodeSlow", "{{ $labels.peer }}: ", ""),
        ("QuorateHintsWait", "{{ $labels.target }}: ", " Reported by {{ $labels.instance }}."),
        ("QuorateQuotaReached", "{{ $labels.keyspace }}: ", " Reported by {{ $labels.instance }}."),
        ("QuorateMemberLost", "", " Reported by {{ $labels.instance }}."),
        ("QuorateMovesWait", "", " Reported by {{ $labels.instance }}."),
        ("QuorateBackupOld", "", ""),
        ("QuorateDiskFills", "{{ or $labels.instance $labels.job }}: ", ""),
        ("QuorateLimitHit", "{{ or $labels.instance $labels.job }}, {{ $labels.limit }}: ", ""),
    ] {
        let alert = alerts().find(|alert| alert.name == name).unwrap();
        assert_eq!(alert.summary(), [before, alert.meaning, after].concat());
    }
    for alert in alerts() {
        let listed = |word| Some(alert.expr.split_once(word)?.1.split_once(')')?.0);
        for action in alert.summary().split("{{").skip(1) {
            let label = action.split("$labels.").nth(1).and_then(|rest| rest.split(' ').next()).unwrap();
            let is_dropped = listed(" by (").is_some_and(|kept| !kept.contains(label))
                || listed(" without (").is_some_and(|dropped| dropped.contains(label));
            assert!(!is_dropped, "{} drops {label}", alert.name);
        }
    }
}

#[test]
fn the_page_the_rules_and_the_dashboard_match_the_tables() {
    let docs = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    let files = [
        ("metrics.md", pages::page(&std::fs::read_to_string(docs.join("metrics.md")).unwrap())),
        ("operations/alerts.yml", pages::rules()),
        ("../packaging/helm/quorate/alerts.yml", pages::rules()),
        ("operations/dashboard.json", pages::dashboard()),
    ];
    for (name, text) in files {
        let path = docs.join(name);
        if std::env::var_os("WRITE_METRICS_DOCS").is_some() {
            std::fs::write(&path, &text).unwrap();
        }
        let held = std::fs::read_to_string(&path).unwrap_or_default();
        let remedy = "WRITE_METRICS_DOCS=1 cargo test -p quorate-server --lib report";
        assert!(held == text, "docs/{name} differs from the tables; write it with {remedy}");
    }
}

#[test]
fn every_metric_is_on_the_dashboard_and_panels_do_not_overlap() {
    let board: serde_json::Value = serde_json::from_str(&pages::dashboard()).unwrap();
    let panels = board["panels"].as_array().unwrap();
    let exprs: String = panels.iter().map(|panel| panel["targets"].to_string()).collect();
    let shown: BTreeSet<&str> = named(&exprs).into_iter().collect();
    for metric in table().into_iter().filter(|metric| !matches!(metric.kind, Kind::Info)) {
        let name = sample_name(&metric);
        let name = if matches!(metric.kind, Kind::Histogram) { format!("{name}_bucket") } else { name };
        assert!(shown.contains(name.as_str()), "{name} is on no panel");
    }
    let places: BTreeSet<(u64, u64)> = panels
        .iter()
        .map(|panel| &panel["gridPos"])
        .map(|place| (place["y"].as_u64().unwrap(), place["x"].as_u64().unwrap()))
        .collect();
    assert_eq!(places.len(), panels.len());
}

#[test]
fn every_query_of_the_dashboard_selects_only_instances_that_are_nodes() {
    let board: serde_json::Value = serde_json::from_str(&pages::dashboard()).unwrap();
    let instance = &board["templating"]["list"][1];
    assert_eq!(instance["query"], "label_values(quorate_uptime_seconds, instance)");
    assert_eq!(instance.get("allValue"), None, "it would replace the list of the nodes");
    let panels = board["panels"].as_array().unwrap();
    for target in panels.iter().filter_map(|panel| panel["targets"].as_array()).flatten() {
        assert!(target["expr"].as_str().unwrap().contains(r#"{instance=~"$instance"}"#), "{target}");
    }
}

#[test]
fn the_dashboard_shows_each_time_since_the_epoch_as_a_date_in_milliseconds() {
    let board: serde_json::Value = serde_json::from_str(&pages::dashboard()).unwrap();
    let mut dates = 0;
    for panel in board["panels"].as_array().unwrap().iter().filter(|panel| panel["type"] != "row") {
        let is_date = panel["description"].as_str().unwrap().contains("Unix epoch");
        let has_unit = panel["fieldConfig"]["defaults"]["unit"] == "dateTimeAsIso";
        let is_scaled = panel["targets"][0]["expr"].as_str().unwrap().ends_with(" * 1000");
        assert_eq!((has_unit, is_scaled), (is_date, is_date), "{}", panel["title"]);
        dates += usize::from(is_date);
    }
    assert!(dates >= 2, "the start of the process and the expiry of the certificate are dates");
}
