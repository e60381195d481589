//! The alert rules: one for each [`Reason`], and those of `alerts.md`, which judge rates and trends that a single status
//! can't show. Thresholds fit the default configuration.

use quorate_status::Reason;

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
}

pub(super) fn alerts() -> impl Iterator<Item = Alert> {
    let texts = TEMPLATE.split("\n**").skip(1);
    let written = texts.map(|text| parse(text).unwrap_or_else(|| panic!("invalid alert: {text}")));
    Reason::all().map(of_reason).chain(written)
}

fn of_reason(&Reason { name, alert, meaning, action, .. }: &Reason) -> Alert {
    let expr =
        alert.expr.map_or_else(|| format!("quorate_health_reason{{reason=\"{name}\"}} == 1"), str::to_owned);
    Alert { name: alert.name, severity: alert.severity, meaning, action, expr, duration: alert.duration }
}

fn parse(text: &'static str) -> Option<Alert> {
    let (name, rest) = text.split_once("** (")?;
    let (severity @ ("critical" | "warning"), rest) = rest.split_once("). ")? else { return None };
    let lines: Vec<&str> = rest.lines().map(str::trim).collect();
    let [meaning, action, "", expr, duration] = lines[..] else { return None };
    Some(Alert {
        name,
        severity,
        meaning,
        action,
        expr: expr.to_owned(),
        duration: duration.strip_prefix("for ")?,
    })
}
