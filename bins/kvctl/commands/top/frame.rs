//! One sample of `top` as text and JSON.

use std::cmp::Reverse;

use quorate_status::text::bound;
use quorate_status::{ClusterHealth, NodeHealth, NodeView, Rates, View};
use serde_json::json;

use crate::commands::nodes::painted;
use crate::output::answer::Answer;
use crate::output::datacenter;
use crate::output::exit::Exit;
use crate::output::table::Table;
use crate::output::terminal::{BAD, GOOD, Terminal, WARNING};
use crate::output::text::{age, count, counted, elapsed, plain, time};

/// The layout of output that does not go to a terminal.
const NO_TERMINAL: Terminal = Terminal { columns: 80, colours: false, moves: false };
const FIGURES: [&str; 8] = ["REQ/S", "ERR/S", "P50", "P99", "KEYS", "SYNC", "HINTS", "SINCE"];
/// Columns that a narrow terminal leaves out, in this order.
const OPTIONAL_COLUMNS: [&str; 6] = ["SYNC", "P50", "SINCE", "KEYS", "ERR/S", "HINTS"];
const LEGEND: &str = "UN up  SN suspect  DN down  UL leaving  HINTS writes kept for the node by others";
/// Reasons on the screen; the rest is counted.
const REASONS_MAX: usize = 3;

/// The largest value comes first. For equal values, nodes that are not up do.
type SortKey = fn(&NodeView, Rates) -> u64;
const ORDERS: [(&str, SortKey); 5] = [
    ("NODE", |_, _| 0),
    ("REQ/S", |_, rates| rates.requests_per_second as u64),
    ("P99", |_, rates| rates.p99_us.unwrap_or(0)),
    ("KEYS", |node, _| node.visible_keys.unwrap_or(0)),
    ("HINTS", |node, _| node.hints),
];

/// What the keys have set.
#[derive(Default)]
pub struct Controls {
    pub is_paused: bool,
    /// An index into [`ORDERS`].
    order: usize,
    /// Rows above the screen.
    scrolled: usize,
}

impl Controls {
    /// The escape sequences of the arrow keys end with `A` (up) and `B` (down).
    pub fn on_key(&mut self, key: u8) {
        match key {
            b' ' => self.is_paused = !self.is_paused,
            b's' => (self.order, self.scrolled) = ((self.order + 1) % ORDERS.len(), 0),
            b'j' | b'B' => self.scrolled += 1,
            b'k' | b'A' => self.scrolled = self.scrolled.saturating_sub(1),
            _ => {}
        }
    }
}

/// A view, and the nodes of the one before it.
#[derive(Clone)]
pub struct Sample {
    pub before: Vec<NodeView>,
    pub view: View,
}

impl Sample {
    /// All of it, to be printed.
    pub fn answer(&self, terminal: Option<Terminal>) -> Answer {
        let terminal = terminal.unwrap_or(NO_TERMINAL);
        let reasons: String = self.reasons().map(|reason| terminal.wrap(&reason, 6)).collect();
        let text = format!("{}\n{reasons}{}", self.summary(terminal).join("\n"), self.table(0, terminal));
        let mut fields = json!(self.view);
        fields["verb"] = json!("top");
        fields["rates"] = json!(Rates::between(&self.before, &self.view.nodes));
        for (at, node) in self.view.nodes.iter().enumerate() {
            fields["nodes"][at]["rates"] = json!(self.rates(node));
        }
        Answer::new(Exit::Ok, text, fields)
    }

    /// Exactly `rows` lines. Limits the scrolling of `controls` to the rows that there are.
    pub fn screen(&self, controls: &mut Controls, terminal: Terminal, rows: usize) -> Vec<String> {
        let mut lines = self.summary(terminal);
        lines.extend(self.reasons().take(REASONS_MAX).map(|reason| terminal.cut(&reason)));
        let more = self.reasons().skip(REASONS_MAX).count();
        lines.push(if more > 0 {
            terminal.cut(&format!("      and {more} more: kvctl status"))
        } else {
            String::new()
        });
        let table = self.table(controls.order, terminal);
        let mut table = table.lines().map(str::to_owned);
        lines.extend(table.next());
        let (nodes, room) = (self.view.nodes.len(), rows.saturating_sub(lines.len() + 2));
        controls.scrolled = controls.scrolled.min(nodes.saturating_sub(room));
        lines.extend(table.skip(controls.scrolled));
        lines.resize(rows.saturating_sub(2), String::new());
        lines.extend((rows > 1).then(|| terminal.cut(LEGEND)));
        let pause = if controls.is_paused { "continue (PAUSED)" } else { "pause" };
        let (first, last) = (controls.scrolled + 1, controls.scrolled + room);
        let scroll = if (1..nodes).contains(&room) {
            format!("  j k scroll ({first}-{last} of {nodes})")
        } else {
            String::new()
        };
        lines.push(
            terminal.cut(&format!("q quit  s sort ({})  space {pause}{scroll}", ORDERS[controls.order].0)),
        );
        lines
    }

    fn rates(&self, node: &NodeView) -> Option<Rates> {
        Rates::between(&self.before, std::slice::from_ref(node))
    }

    fn reasons(&self) -> impl Iterator<Item = String> {
        let warnings =
            self.view.verdict.reasons.iter().map(|reason| format!("WARN  {}", plain(reason.as_bytes())));
        warnings.chain(self.view.topology.progress.iter().map(|progress| format!("NOTE  {progress}")))
    }

    fn summary(&self, terminal: Terminal) -> Vec<String> {
        let View { cluster, verdict, nodes, topology, at_ms, .. } = &self.view;
        let style = match verdict.word {
            ClusterHealth::Healthy if verdict.reasons.is_empty() => GOOD,
            ClusterHealth::Healthy | ClusterHealth::Degraded => WARNING,
            ClusterHealth::Impaired => BAD,
        };
        let word = format!(" {} ", verdict.word.name());
        let up = nodes.iter().filter(|node| node.state == NodeHealth::Up).count();
        let (all, epoch) = (counted(nodes.len() as u64, "node"), cell(topology.epoch, count));
        let now = time(at_ms / 1_000 * 1_000).replace(".000", "");
        let rates = Rates::between(&self.before, nodes);
        let [requests, errors, p50, p99] = rate_cells(rates);
        let repairs = cell(rates, |rates| rate(rates.repairs_per_second, rates));
        let hints = bound(nodes.iter().any(|node| node.generation.is_none())).to_owned()
            + &counted(nodes.iter().map(|node| node.hints).sum(), "hint");
        let first = terminal.cut(&format!("{cluster} {word} {up} of {all} up  epoch {epoch}  {now}"));
        let mut lines = vec![
            first.replacen(&word, &terminal.paint(style, &word), 1),
            terminal.cut(&format!("{requests} requests/s  {errors} errors/s  p50 {p50}  p99 {p99}")),
            terminal.cut(&format!("{hints}  {repairs} repairs/s  {}", self.copies())),
        ];
        lines
            .extend(self.view.datacenters.iter().flat_map(datacenter::lines).map(|line| terminal.cut(&line)));
        lines
    }

    fn copies(&self) -> String {
        let keyspaces = &self.view.repair.keyspaces;
        let differing: u64 =
            keyspaces.iter().map(|one| u64::from(one.compared.saturating_sub(one.identical))).sum();
        match keyspaces.iter().map(|one| one.proven_ms).min() {
            None => "one copy of each key".to_owned(),
            Some(Some(proven_ms)) => {
                format!("copies equal as of {} ago", age(self.view.at_ms.saturating_sub(proven_ms)))
            }
            Some(None) if differing > 0 => {
                format!("copies of {} may differ", counted(differing, "partition"))
            }
            Some(None) => "not all copies are compared".to_owned(),
        }
    }

    fn table(&self, order: usize, terminal: Terminal) -> String {
        let mut table = Table::default().left(&["S", "NODE"]).right(&FIGURES);
        let mut nodes: Vec<_> = self.view.nodes.iter().map(|node| (node, self.rates(node))).collect();
        nodes.sort_by_key(|(node, rates)| {
            (Reverse(ORDERS[order].1(node, rates.unwrap_or_default())), node.state == NodeHealth::Up)
        });
        for &(node, rates) in &nodes {
            let rest = [
                cell(node.visible_keys, short),
                cell(node.sync_us.map(u64::from), elapsed),
                bound(node.hints_partial).to_owned() + &short(node.hints),
                cell(node.since_ms, |ms| bound(node.since_partial).to_owned() + &age(ms)),
            ];
            let first = [node.state.code(node.membership), node.id.clone()];
            table.row(first.into_iter().chain(rate_cells(rates)).chain(rest));
        }
        table.insert_column(2, "DC", nodes.iter().map(|(node, _)| node.datacenter.as_deref()));
        let text = table.fitted(Some(terminal), &OPTIONAL_COLUMNS);
        painted(&text.lines().map(|line| terminal.cut(line) + "\n").collect::<String>(), terminal)
    }
}

fn rate_cells(rates: Option<Rates>) -> [String; 4] {
    [
        cell(rates, |rates| rate(rates.requests_per_second, rates)),
        cell(rates, |rates| rate(rates.errors_per_second, rates)),
        cell(rates.and_then(|rates| rates.p50_us), elapsed),
        cell(rates.and_then(|rates| rates.p99_us), elapsed),
    ]
}

fn cell<T>(value: Option<T>, format: impl Fn(T) -> String) -> String {
    value.map_or_else(|| "-".to_owned(), format)
}

/// A rare error is not rounded to 0.
fn rate(per_second: f64, Rates { partial, .. }: Rates) -> String {
    if per_second > 0.0 && per_second < 0.5 {
        return if partial { ">0" } else { "<1" }.to_owned();
    }
    bound(partial).to_owned() + &short(per_second.round() as u64)
}

/// Formats a number for a narrow column: `999,999`, `1.2M`, `3.4G`.
fn short(number: u64) -> String {
    match number {
        0..1_000_000 => count(number),
        1_000_000..1_000_000_000 => format!("{:.1}M", number as f64 / 1e6),
        _ => format!("{:.1}G", number as f64 / 1e9),
    }
}

#[cfg(test)]
mod tests {
    use quorate_status::sample::cluster;

    use super::*;
    use crate::output::terminal::width;

    /// n3 is down; the k-th node has answered k * 400,000 requests in a second.
    fn sample(nodes: usize) -> Sample {
        let after = |seconds: u64| {
            let mut view = View::of(&cluster(nodes, &[3]), 0);
            for (k, node) in (1..).zip(&mut view.nodes).filter(|(_, node)| node.state == NodeHealth::Up) {
                let requests = k * 400_000 * seconds;
                node.latency.get_or_insert_default()[3] = requests;
                (node.requests, node.repairs) = (Some([requests, seconds]), Some([0, 0]));
                node.uptime_ms = Some(seconds * 1_000);
            }
            view
        };
        Sample { before: after(1).nodes, view: after(2) }
    }

    #[test]
    fn a_sample_has_totals_reasons_and_first_the_nodes_that_are_not_up() {
        assert_eq!(
            sample(4).answer(None).text,
            "demo  degraded  3 of 4 nodes up  epoch -  1970-01-01T00:00:00Z\n\
             >=2.8M requests/s  >=3 errors/s  p50 175us  p99 249us\n\
             >=1,200 hints  >=0 repairs/s  not all copies are compared\n\
             WARN  n3 down 38s (refused), 1,200 hints for it\n\
             S   NODE    REQ/S  ERR/S    P50    P99   KEYS  SYNC  HINTS  SINCE\n\
             DN  n3          -      -      -      -      -     -  1,200    38s\n\
             UN  n1    400,000      1  175us  249us  1,200  90us    >=0  >=38s\n\
             UN  n2    800,000      1  175us  249us  1,200  90us    >=0  >=38s\n\
             UN  n4       1.6M      1  175us  249us  1,200  90us    >=0  >=38s\n"
        );
    }

    #[test]
    fn the_screen_fits_the_terminal_and_keys_sort_and_scroll() {
        let (sample, mut controls) = (sample(50), Controls::default());
        for (columns, rows) in [(80, 24), (40, 10), (4, 1), (200, 100)] {
            let lines = sample.screen(&mut controls, Terminal { columns, ..NO_TERMINAL }, rows);
            assert_eq!(lines.len(), rows);
            assert!(lines.iter().all(|line| width(line) <= columns), "{lines:#?}");
        }
        controls.on_key(b's');
        assert!(sample.screen(&mut controls, NO_TERMINAL, 24)[6].contains(" 20.0M "));
        (0..100).for_each(|_| controls.on_key(b'j'));
        let lines = sample.screen(&mut controls, NO_TERMINAL, 24);
        assert!(lines[21].starts_with("DN  n3 "), "{lines:#?}");
        assert_eq!(lines[22], LEGEND);
        assert_eq!(lines[23], "q quit  s sort (REQ/S)  space pause  j k scroll (35-50 of 50)");
    }
}
