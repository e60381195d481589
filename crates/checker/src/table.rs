//! The history of one key as a table.

use std::collections::BTreeSet;

use quorate_types::NodeId;

use crate::history::{Answer, CopyTime, History, KeyNumber, Op, OpKind, Outcome, StoredRecord};

/// Rows that are printed; the others are counted.
const ROWS_MAX: usize = 40;

const HEAD: [&str; 8] = ["", "FROM ms", "TO ms", "OP", "CLIENT", "NODE", "ASKED", "ANSWERED"];

/// A row: its time in nanoseconds, and its cells.
type Row = (u64, [String; 8]);

/// Everything about `key` in the order of time; of a long history, what is near the `marked` operations.
pub(super) fn table(history: &History, key: KeyNumber, marked: &[usize]) -> String {
    let marked: BTreeSet<usize> = marked.iter().copied().collect();
    let mut rows: Vec<Row> = Vec::new();
    for (at, op) in history.ops().iter().enumerate() {
        let scanned = |answer: &Answer| answer.scanned.contains(&key);
        let truncates = op.kind == OpKind::Truncate && op.keyspace == history.keys()[key as usize].keyspace;
        if op.key() == Some(key) || truncates || op.answers.iter().any(scanned) {
            rows.extend(op_rows(history, op, key, if marked.contains(&at) { "*" } else { "" }));
        }
    }
    rows.extend(history.copies().iter().filter(|copy| copy.key == key).map(|copy| {
        let what = if copy.moment == CopyTime::Final { "copy at the end" } else { "copy" };
        node_row(history, copy.at.0, copy.node, what, record_text(copy.held.as_ref()))
    }));
    let times = || rows.iter().map(|(at, _)| *at);
    let span = times().min().unwrap_or(0)..=times().max().unwrap_or(0);
    let events = history.observed().nodes.iter().filter(|event| span.contains(&event.at_ns));
    rows.extend(
        events.map(|event| node_row(history, event.at_ns, event.node, event.what.name(), String::new())),
    );
    rows.sort_by_key(|(at, _)| *at);
    shorten(&rows)
}

/// All rows, or [`ROWS_MAX`] around the marked ones.
fn shorten(rows: &[Row]) -> String {
    if rows.len() <= ROWS_MAX {
        return align(rows.iter().map(|(_, cells)| cells));
    }
    let is_marked = |(_, cells): &Row| cells[0] == "*";
    let first = rows.iter().position(is_marked).unwrap_or(0);
    let last = rows.iter().rposition(is_marked).unwrap_or(first);
    let marks = (last - first).min(ROWS_MAX / 2);
    let from = first.saturating_sub((ROWS_MAX - marks) / 2).min(rows.len() - ROWS_MAX);
    let (shown, later) = rows[from..].split_at(ROWS_MAX);
    let far = later.iter().filter(|row| is_marked(row));
    let text = align(shown.iter().chain(far).map(|(_, cells)| cells));
    format!(
        "  … {from} earlier lines\n{text}  … {} later lines, of which only marked ones are shown\n",
        later.len()
    )
}

/// One row for each answer, or one without an answer.
fn op_rows(history: &History, op: &Op, key: KeyNumber, mark: &str) -> Vec<Row> {
    let retry = op.retry_of.map_or_else(String::new, |of| format!(" again, as #{}", history.ops()[of].id));
    let request = match &op.kind {
        OpKind::Get(_) => "get".to_owned(),
        OpKind::Put { value, expires: true, .. } => format!("put {value}, expires"),
        OpKind::Put { value, .. } => format!("put {value}"),
        OpKind::Delete(_) => "delete".to_owned(),
        OpKind::Scan => "scan".to_owned(),
        OpKind::Truncate => "truncate".to_owned(),
    };
    let row = |answer: Option<&Answer>| {
        let node = answer.and_then(|answer| answer.coordinator).or(op.coordinator);
        let cells = [
            mark.to_owned(),
            ms(op.begun.0),
            answer.map_or_else(|| "-".to_owned(), |answer| ms(answer.at.0)),
            format!("#{}", op.id),
            op.session.map_or_else(|| op.client.to_string(), |session| format!("{}/{session}", op.client)),
            node.map_or_else(|| "-".to_owned(), |node| history.node_name(node)),
            format!("{request} at {}{retry}", op.level),
            answer.map_or_else(|| "nothing".to_owned(), |answer| answer_text(answer, key)),
        ];
        (op.begun.0, cells)
    };
    if op.answers.is_empty() {
        return vec![row(None)];
    }
    op.answers.iter().map(|answer| row(Some(answer))).collect()
}

fn answer_text(answer: &Answer, key: KeyNumber) -> String {
    match &answer.outcome {
        Outcome::Written { version, acked, required, .. } => {
            format!("written {version}, {acked} of {required} acks")
        }
        Outcome::Indeterminate { acked, required, version } => {
            let version = version.map_or_else(|| "unknown".to_owned(), |version| version.to_string());
            format!("indeterminate, {acked} of {required} acks, version {version}")
        }
        Outcome::Found(record) => record_text(Some(record)),
        Outcome::Deleted { version } => format!("deleted {version}"),
        Outcome::NotFound { expired: None } => "not found".to_owned(),
        Outcome::NotFound { expired: Some(version) } => format!("expired {version}"),
        Outcome::Scanned { entries, .. } => {
            let entry = answer.scanned.iter().position(|scanned| *scanned == key);
            record_text(entry.and_then(|at| Some(&entries.get(at)?.record)))
        }
        Outcome::TimedOut { answered, required } => format!("timed out, {answered} of {required} answered"),
        Outcome::Unavailable { required, alive } => format!("unavailable, {alive} of {required} alive"),
        Outcome::Rejected { reason } => format!("rejected: {reason}"),
    }
}

fn record_text(record: Option<&StoredRecord>) -> String {
    match record {
        None => "nothing".to_owned(),
        Some(StoredRecord { version, value: Some(value), .. }) => format!("{value} {version}"),
        Some(StoredRecord { version, value: None, .. }) => format!("tombstone {version}"),
    }
}

/// Something at a node that is no operation.
fn node_row(history: &History, at: u64, node: NodeId, what: &str, result: String) -> Row {
    let none = String::new;
    (at, [none(), ms(at), none(), none(), none(), history.node_name(node), what.to_owned(), result])
}

fn ms(ns: u64) -> String {
    format!("{}.{:06}", ns / 1_000_000, ns % 1_000_000)
}

fn align<'a>(rows: impl Iterator<Item = &'a [String; 8]>) -> String {
    let rows = rows.map(|row| row.each_ref().map(String::as_str));
    let rows: Vec<[&str; 8]> = std::iter::once(HEAD).chain(rows).collect();
    let mut text = String::new();
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..HEAD.len()).map(width).collect();
    for row in &rows {
        let cells = row.iter().zip(&widths).enumerate().map(|(column, (cell, width))| {
            // Times are right-aligned, so that their decimal points are in one column.
            if (1..=2).contains(&column) { format!("{cell:>width$}") } else { format!("{cell:<width$}") }
        });
        text.extend([cells.collect::<Vec<_>>().join("  ").trim_end(), "\n"]);
    }
    text
}
