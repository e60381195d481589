//! Replies of the `KV.` commands.

use quorate_types::{CausalContext, NodeId, ReadOutcome, ReadRepair, Receipt, Siblings, WriteOutcome};
use quorate_wire::{CopyView, Explanation};

use crate::encode::Writer;
use crate::settings::ServerInfo;

/// The field that only the replies about a superseded write have.
pub(crate) const SUPERSEDED: &str = "superseded";

/// `KV.PUT … META`, `KV.DEL … META`. `mark` names a further field, which is `true`.
pub(crate) fn written(
    outcome: &WriteOutcome,
    context: Option<&CausalContext>,
    mark: Option<&str>,
    w: &mut Writer<'_>,
) {
    let WriteOutcome::Written { version, expires_at_ms, acked, required } = outcome else { return w.null() };
    w.map(4 + usize::from(context.is_some()) + usize::from(mark.is_some()));
    w.field("version", version.to_string());
    w.count_field("acked", *acked);
    w.count_field("required", *required);
    optional(w, "expires_at_ms", *expires_at_ms);
    if let Some(context) = context {
        w.field("context", context.to_string());
    }
    if let Some(mark) = mark {
        w.field(mark, "true");
    }
}

/// `KV.GET … META` in a keyspace with siblings.
pub(crate) fn siblings(Siblings { values, context }: &Siblings, about: &ServerInfo, w: &mut Writer<'_>) {
    w.map(4);
    w.field("result", if values.is_empty() { "not found" } else { "found" });
    w.bulk(b"siblings");
    w.array(values.len());
    for sibling in values {
        w.map(3);
        w.field("value", &sibling.value);
        w.field("version", sibling.version.to_string());
        optional(w, "expires_at_ms", sibling.expires_at_ms);
    }
    let clock = context.clock();
    w.bulk(b"clock");
    w.array(clock.len());
    for (node, counter) in clock {
        w.array(2);
        w.count_field(&about.name(node), counter);
    }
    w.field("context", context.to_string());
}

/// `KV.GET … META`.
pub(crate) fn read(outcome: &ReadOutcome, w: &mut Writer<'_>) {
    match outcome {
        ReadOutcome::Found { record } => {
            w.map(4);
            w.field("result", "found");
            w.field("value", record.value.as_deref().unwrap_or_default());
            w.field("version", record.version.to_string());
            optional(w, "expires_at_ms", record.expiry.at_ms);
        }
        ReadOutcome::Deleted { version } => {
            w.map(2);
            w.field("result", "deleted");
            w.field("version", version.to_string());
        }
        ReadOutcome::NotFound { expired: Some(version) } if !version.is_of_mark() => {
            w.map(2);
            w.field("result", "expired");
            w.field("version", version.to_string());
        }
        ReadOutcome::NotFound { .. } => {
            w.map(1);
            w.field("result", "not found");
        }
    }
}

/// `KV.EXPLAIN`.
pub(crate) fn explained(explanation: &Explanation, about: &ServerInfo, w: &mut Writer<'_>) {
    w.map(5);
    w.field("token", format!("{:016x}", explanation.token.0));
    w.count_field("partition", explanation.partition.0);
    w.count_field("n", explanation.n);
    w.bulk(b"newest");
    w.bulk_or_null(explanation.winner.map(|version| version.to_string().into_bytes()).as_deref());
    w.bulk(b"replicas");
    w.array(explanation.replicas.len());
    for replica in &explanation.replicas {
        w.map(5);
        w.field("node", about.named(replica.node));
        w.field("alive", if replica.alive { "yes" } else { "no" });
        w.field("copy", copy(&replica.copy, about));
        w.count_field("elapsed_us", replica.elapsed_us);
        w.count_field("hints_here", replica.hints_here);
    }
}

fn copy(copy: &CopyView, about: &ServerInfo) -> String {
    match copy {
        CopyView::Present { version, .. } if copy.is_in_transaction() => {
            format!("in a transaction {version}")
        }
        CopyView::Present { version, expiry, value_bytes } => {
            let expires =
                expiry.at_ms.map_or(String::new(), |at| format!(", expires at {at} ({})", expiry.version));
            format!("present {version}, {value_bytes} bytes{expires}")
        }
        CopyView::Siblings { values, clock, .. } => {
            let pairs: Vec<_> =
                clock.iter().map(|(node, counter)| format!("({}, {counter})", about.name(*node))).collect();
            format!("siblings: {}, clock {}", values.len(), pairs.join(" "))
        }
        CopyView::Tombstone { version } => format!("deleted {version}"),
        CopyView::Absent => "absent".to_owned(),
        CopyView::Refused(why) => format!("refused: {why}"),
        CopyView::Silent => "silent".to_owned(),
    }
}

/// `KV.RECEIPT`.
pub(crate) fn receipt(receipt: &Receipt, about: &ServerInfo, w: &mut Writer<'_>) {
    let names = |nodes: &[NodeId]| nodes.iter().map(|node| about.named(*node)).collect::<Vec<_>>();
    let answered = receipt.answered.iter();
    let answered = answered.map(|timing| format!("{} {}us", about.named(timing.node), timing.elapsed_us));
    let refused = receipt.refused.iter().map(|(node, why)| format!("{} {why}", about.named(*node)));
    let repaired = if let ReadRepair::Blocking(nodes) = &receipt.repair { &nodes[..] } else { &[] };
    w.map(6 + usize::from(receipt.is_superseded()));
    w.field("coordinator", about.named(receipt.coordinator));
    list(w, "replicas", &names(&receipt.replicas));
    list(w, "answered", &answered.collect::<Vec<_>>());
    list(w, "hinted", &names(&receipt.hinted));
    list(w, "refused", &refused.collect::<Vec<_>>());
    list(w, "repaired", &names(repaired));
    if receipt.is_superseded() {
        w.field(SUPERSEDED, "true");
    }
}

fn list(w: &mut Writer<'_>, name: &str, items: &[String]) {
    w.bulk(name.as_bytes());
    w.bulks(items.iter());
}

fn optional(w: &mut Writer<'_>, name: &str, value: Option<u64>) {
    w.bulk(name.as_bytes());
    match value {
        Some(value) => w.integer(i64::try_from(value).unwrap_or(i64::MAX)),
        None => w.null(),
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::*;
    use crate::Proto;

    #[test]
    fn nodes_are_named_as_the_configuration_names_them() {
        let names = [(NodeId(1), "n1".to_owned()), (NodeId(2), "n2".to_owned())].into();
        let about = ServerInfo { names, ..ServerInfo::default() };
        let sample = Receipt {
            coordinator: NodeId(1),
            replicas: vec![NodeId(1), NodeId(2), NodeId(3)],
            hinted: vec![NodeId(2)],
            queried: Vec::new(),
            answered: Vec::new(),
            refused: Vec::new(),
            repair: ReadRepair::default(),
        };
        let mut out = BytesMut::new();
        receipt(&sample, &about, &mut Writer::new(&mut out, Proto::Resp3));
        let out = String::from_utf8(out.to_vec()).unwrap();
        assert!(out.contains("coordinator\r\n$11\r\nn1 00000001\r\n"), "{out}");
        assert!(out.contains("hinted\r\n*1\r\n$11\r\nn2 00000002\r\n"), "{out}");
        assert!(out.contains("$8\r\n00000003\r\n"), "unknown nodes have numbers: {out}");
    }
}
