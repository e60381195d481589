//! Reasons that concern certificates, users and the audit log.

use quorate_wire::NodeStatus;

use super::{Alert, Check, Reason, Severity, nonzero};
use crate::text::{age, count};
use crate::{CERTIFICATE_WARNING, counter};

pub(super) const REASONS: &[Reason] = &[
    Reason {
        name: "certificate-expired",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::critical("QuorateCertificateExpired", "0m"),
        meaning: "The certificate of the node or its CA has expired; no peer or client can connect with TLS.",
        action: "`kvctl cert renew`, and copy the file to the node.",
        check: Check::Node(certificate_expired),
    },
    Reason {
        name: "certificate-expires",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateCertificateEnds", "1h"),
        meaning: "The certificate of the node or its CA expires soon; no peer or client can connect after that.",
        action: "`kvctl cert renew`, and copy the file to the node.",
        check: Check::Node(certificate_expires),
    },
    Reason {
        name: "reload-failing",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateReloadFailing", "5m"),
        meaning: "Certificates, users or their settings on disk can't be used. The older ones are in force, and a restart may fail.",
        action: "The log line \"reload failed\" names the file and its error.",
        check: Check::Node(reload_failing),
    },
    Reason {
        name: "audit-lines-lost",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::critical("QuorateAuditLinesLost", "1m")
            .when("rate(quorate_audit_lines_lost_total[5m]) > 0"),
        meaning: "Lines of the audit log can't be written; requests go on without them.",
        action: "Check the space and the speed of the disk with audit.file.",
        check: Check::Node(audit_lines_lost),
    },
];

fn certificate_expired(node: &NodeStatus) -> Option<String> {
    (counter(node, "certificate_seconds_left")? == 0)
        .then(|| format!("the certificate of {0} has expired: run `kvctl cert renew {0}`", node.name))
}

fn certificate_expires(node: &NodeStatus) -> Option<String> {
    let left =
        nonzero(node, "certificate_seconds_left").filter(|left| *left < CERTIFICATE_WARNING.as_secs())?;
    Some(format!(
        "the certificate of {} or its CA ends in {}: see `kvctl cert show`",
        node.name,
        age(left * 1000)
    ))
}

fn reload_failing(node: &NodeStatus) -> Option<String> {
    nonzero(node, "reload_failing")?;
    Some(format!("{} can't reload its certificates or users: see its log", node.name))
}

fn audit_lines_lost(node: &NodeStatus) -> Option<String> {
    let lost = count(nonzero(node, "audit_lines_lost")?);
    Some(format!("{} has lost lines of its audit log since its start: {lost}", node.name))
}
