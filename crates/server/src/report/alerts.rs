//! The alerts of `alerts.md`, which is a part of docs/metrics.md and the source of the alert rules. Thresholds fit the
//! default configuration.

pub(super) const TEMPLATE: &str = include_str!("alerts.md");

/// One rule.
#[derive(Clone, Copy, Debug)]
pub(super) struct Alert {
    pub(super) name: &'static str,
    /// `critical`: act at once, clients are refused or data is at risk. `warning`: act within the day.
    pub(super) severity: &'static str,
    pub(super) meaning: &'static str,
    pub(super) action: &'static str,
    /// PromQL; the alert fires if it is true for `duration`.
    pub(super) expr: &'static str,
    pub(super) duration: &'static str,
}

pub(super) fn alerts() -> impl Iterator<Item = Alert> {
    TEMPLATE.split("\n**").skip(1).map(|text| parse(text).unwrap_or_else(|| panic!("invalid alert: {text}")))
}

fn parse(text: &'static str) -> Option<Alert> {
    let (name, rest) = text.split_once("** (")?;
    let (severity @ ("critical" | "warning"), rest) = rest.split_once("). ")? else { return None };
    let lines: Vec<&str> = rest.lines().map(str::trim).collect();
    let [meaning, action, "", expr, duration] = lines[..] else { return None };
    Some(Alert { name, severity, meaning, action, expr, duration: duration.strip_prefix("for ")? })
}
