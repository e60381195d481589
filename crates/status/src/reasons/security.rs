//! Reasons that concern certificates, users, the audit log and reloads.

use std::collections::BTreeMap;

use quorate_wire::{DifferingSetting, Figure, NodeStatus, ShownValue};

use super::{Alert, Check, Reason, Severity, listed, nonzero};
use crate::ClusterStatus;
use crate::text::{age, count};

const RENEW: &str = "Run `kvctl cert renew`, and copy the file to the node. If it is the CA, change the CA as security.md describes.";

pub(super) const REASONS: &[Reason] = &[
    Reason {
        name: "certificate-expired",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::critical("QuorateCertificateExpired", "0m"),
        meaning: "The certificate of the node or its CA has expired; new connections with TLS fail.",
        action: RENEW,
        check: Check::Node(certificate_expired),
    },
    Reason {
        name: "certificate-expires",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateCertificateEnds", "5m"),
        meaning: "The certificate of the node or its CA expires soon; new connections with TLS fail after that.",
        action: RENEW,
        check: Check::Node(certificate_expires),
    },
    Reason {
        name: "unnamed-peers-allowed",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateUnnamedPeersAllowed", "1h"),
        meaning: "tls.allow_unnamed_peers is set, so every server certificate of the CA can join the cluster and receive its data.",
        action: "Give each node a certificate with the URI urn:quorate:node:ID, then remove the setting and send SIGHUP.",
        check: Check::Node(unnamed_peers_allowed),
    },
    Reason {
        name: "reload-failing",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateReloadFailing", "5m"),
        meaning: "The configuration, certificates or users on disk can't be used. The older ones are in force, and a restart may fail.",
        action: "The log line \"reload failed\" names the file and its error.",
        check: Check::Node(reload_failing),
    },
    Reason {
        name: "restart-needed",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateRestartNeeded", "1h"),
        meaning: "The last reload found changed settings that take effect only at a restart.",
        action: "Restart the nodes one at a time, or take the change back and reload.",
        check: Check::Node(restart_needed),
    },
    Reason {
        name: "settings-differ",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateSettingsDiffer", "5m"),
        meaning: "Nodes differ in their users, their CAs or a setting that must agree, so the answer to a client depends on its node.",
        action: "`kvctl status` names the setting and the nodes. Give all nodes the same files, and reload or restart them.",
        check: Check::Cluster(settings_differ),
    },
    Reason {
        name: "users-file-differs",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateUsersFileDiffers", "5m"),
        meaning: "The users file contradicts the users that the cluster keeps. With auth.shared its edit has no effect; without, removed users and secrets are valid again.",
        action: "Set auth.shared, and make changes with `kvctl user` without --file. `kvctl status` names the users.",
        check: Check::Node(users_file_differs),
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
    expiry(node).filter(|(left, _)| *left == 0).map(|(_, text)| text)
}

fn certificate_expires(node: &NodeStatus) -> Option<String> {
    expiry(node).filter(|(left, _)| *left > 0).map(|(_, text)| text)
}

/// The seconds that are left and the sentence for the most urgent certificate of which the node warns.
fn expiry(node: &NodeStatus) -> Option<(u64, String)> {
    let name = &node.name;
    let renew = format!("run `kvctl cert renew {name}`");
    let cases = [
        (Figure::CaWarningSecondsLeft, "CA", "change the CA, beginning with `kvctl cert init --dir new`"),
        (Figure::CertificateWarningSecondsLeft, "certificate", &renew),
    ];
    let due = cases.into_iter().filter_map(|(left, what, advice)| Some((left.of(node)?, what, advice)));
    let (left, what, advice) = due.min_by_key(|(left, ..)| *left)?;
    let when = if left == 0 { "has expired".to_owned() } else { format!("expires in {}", age(left * 1000)) };
    Some((left, format!("the {what} of {name} {when}: {advice}")))
}

fn unnamed_peers_allowed(node: &NodeStatus) -> Option<String> {
    nonzero(node, Figure::AllowUnnamedPeers)?;
    Some(format!(
        "{} lets every server certificate of its CA join: remove tls.allow_unnamed_peers once all certificates name their node",
        node.name
    ))
}

fn reload_failing(node: &NodeStatus) -> Option<String> {
    nonzero(node, Figure::ReloadFailing)?;
    Some(format!("{} can't reload its configuration, certificates or users: see its log", node.name))
}

fn restart_needed(node: &NodeStatus) -> Option<String> {
    Some(format!("{} needs a restart to apply {}", node.name, listed(&node.conditions.needs_restart)?))
}

/// Names all sides, because the majority may be the outdated one.
fn settings_differ(cluster: &ClusterStatus) -> Vec<String> {
    // Each node numbers the hashes in its own way, so the sides are those of the node that knows the most.
    let best = cluster.conditions().map(|it| &it.differing_settings).max_by_key(|all| all.len());
    let mut settings: BTreeMap<&str, BTreeMap<&ShownValue, (Vec<&str>, u64)>> = BTreeMap::new();
    for DifferingSetting { setting, node, value, age_seconds } in best.into_iter().flatten() {
        let (nodes, newest) =
            settings.entry(setting).or_default().entry(value).or_insert((Vec::new(), u64::MAX));
        nodes.push(node);
        *newest = *age_seconds.min(newest);
    }
    let sentences = settings.into_iter().map(|(setting, sides)| {
        let sides = sides.into_iter().map(|(value, (nodes, seconds))| {
            let loaded = format!("loaded {} ago", age(seconds.saturating_mul(1000)));
            let shown = if let ShownValue::Text(text) = value { text } else { &loaded };
            format!("{} ({shown})", nodes.join(", "))
        });
        let mut sides: Vec<String> = sides.collect();
        sides.sort();
        let verb = if setting == "users" { "differ" } else { "differs" };
        format!(
            "{setting} {verb}: {}; give all nodes the same files, and reload or restart them",
            sides.join(" from ")
        )
    });
    sentences.collect()
}

fn users_file_differs(node: &NodeStatus) -> Option<String> {
    let name = &node.name;
    match (listed(&node.conditions.ignored_user_edits), listed(&node.conditions.outdated_users)) {
        (None, None) => None,
        (None, Some(users)) => Some(format!(
            "{name} takes users from its file that the cluster has removed or changed ({users}): set auth.shared, or remove or rename them there"
        )),
        (Some(users), _) => Some(format!(
            "{name} ignores the edit of {users} in its users file: use `kvctl user set`, `rotate` or `remove` without --file, or take the edit back"
        )),
    }
}

fn audit_lines_lost(node: &NodeStatus) -> Option<String> {
    let lost = count(nonzero(node, Figure::AuditLinesLost)?);
    Some(format!("{} has lost lines of its audit log since its start: {lost}", node.name))
}
