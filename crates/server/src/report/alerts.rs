//! The alert rules: one for each [`Reason`], and those of `alerts.md`, which judge rates and trends that a single status
//! can't show. Thresholds fit the default configuration.

use quorate_status::Reason;

use super::table::table;

/// An alert that may be about another node than the one that reports it has `, cluster` after its severity.
const TEMPLATE: &str = include_str!("alerts.md");

/// One alerting rule for Prometheus.
#[derive(Clone, Debug)]
pub(super) struct Alert {
    pub(super) name: &'static str,
    /// `critical`: act at once, clients are refused or data is at risk. `warning`: act within the day.
    pub(super) severity: &'static str,
    pub(super) meaning: &'static str,
    pub(super) action: &'static str,
    /// PromQL; the alert fires if it is true for `duration`.
    pub(super) expr: String,
    pub(super) duration: &'static str,
    is_about_own_node: bool,
}

impl Alert {
    /// The meaning after what it is about. The label `instance` comes first only if that node has the problem.
    pub(super) fn summary(&self) -> String {
        let Alert { expr, meaning, .. } = self;
        let has = |label| table().iter().any(|it| expr.contains(&*it.name) && it.labels.contains(label));
        let lacks_instance = expr.contains("without (instance") || expr.contains("by (job");
        let reporter = if lacks_instance { "" } else { " Reported by {{ $labels.instance }}." };
        let limit = if expr.contains("by (instance, limit)") { ", {{ $labels.limit }}" } else { "" };
        let node = "or $labels.instance $labels.job";
        match ["peer", "target", "datacenter", "keyspace"].iter().find(|label| has(*label)) {
            Some(label) => format!("{{{{ $labels.{label} }}}}: {meaning}{reporter}"),
            None if self.is_about_own_node => format!("{{{{ {node} }}}}{limit}: {meaning}"),
            None => format!("{meaning}{reporter}"),
        }
    }
}

pub(super) fn alerts() -> impl Iterator<Item = Alert> {
    let texts = TEMPLATE.split("\n**").skip(1);
    let written = texts.map(|text| parse(text).unwrap_or_else(|| panic!("invalid alert: {text}")));
    Reason::all().map(of_reason).chain(written)
}

fn of_reason(reason @ &Reason { name, alert, meaning, action, .. }: &Reason) -> Alert {
    let expr =
        alert.expr.map_or_else(|| format!("quorate_health_reason{{reason=\"{name}\"}} == 1"), str::to_owned);
    let quorate_status::Alert { name, severity, duration, .. } = alert;
    Alert { name, severity, meaning, action, expr, duration, is_about_own_node: reason.is_about_own_node() }
}

fn parse(text: &'static str) -> Option<Alert> {
    let (name, rest) = text.split_once("** (")?;
    let (marks, rest) = rest.split_once("). ")?;
    let severity @ ("critical" | "warning") = marks.trim_end_matches(", cluster") else { return None };
    let lines: Vec<&str> = rest.lines().map(str::trim).collect();
    let [meaning, action, "", expr, duration] = lines[..] else { return None };
    Some(Alert {
        name,
        severity,
        meaning,
        action,
        expr: expr.to_owned(),
        duration: duration.strip_prefix("for ")?,
        is_about_own_node: severity == marks,
    })
}
