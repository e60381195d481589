//! `clients`: the traffic of each client, over all nodes.

use std::collections::BTreeMap;

use quorate_types::escape_controls;
use quorate_wire::{ClientKey, ClientsReport, StorageReply, StorageRequest};
use serde_json::json;

use crate::cli::ClientsArgs;
use crate::cluster::hot_keys::{ask_all, check_failures};
use crate::cluster::session::Session;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::table::Table;
use crate::output::text::{bytes, count};

const VERB: &str = "clients";

/// Asks all nodes twice, and prints the rates in between. The client with the most requests is first.
pub async fn clients(session: &Session, args: &ClientsArgs) -> Result<Answer, Answer> {
    let mut view = session.members(VERB).await?.all;
    let (first, failures) = ask_all(session, &view, &StorageRequest::Clients, session.timeout).await;
    let mut reasons = check_failures(VERB, &view, &failures)?;
    let mut first = BTreeMap::from_iter(first);
    view.nodes.retain(|node| first.contains_key(&node.name));
    tokio::time::sleep(args.interval).await;
    let (second, later_failures) = ask_all(session, &view, &StorageRequest::Clients, session.timeout).await;
    reasons.extend(check_failures(VERB, &view, &later_failures)?);
    let mut rates = BTreeMap::new();
    for (node, reply) in second {
        if let (Some(StorageReply::Clients(before)), StorageReply::Clients(after)) =
            (first.remove(&node), reply)
        {
            add_rates(&mut rates, before, after);
        }
    }
    let mut rates: Vec<_> = rates.into_iter().filter(|(_, it)| it.iter().any(|rate| *rate > 0.0)).collect();
    rates.sort_by(|(_, a), (_, b)| b[0].total_cmp(&a[0]));
    let numbers = ["REQUESTS/S", "ERRORS/S", "IN/S", "OUT/S"];
    let mut table = Table::default().right(&numbers).left(&["USER", "HOST", "PROTOCOL", "NAME"]);
    let mut rows = Vec::new();
    for (ClientKey { user, host, protocol, name }, rates) in rates {
        let [requests, errors, bytes_in, bytes_out] = rates.map(|rate| rate.ceil() as u64);
        rows.push(json!({
            "user": user, "host": host, "protocol": protocol, "name": name, "requests_per_second": requests,
            "errors_per_second": errors, "bytes_in_per_second": bytes_in, "bytes_out_per_second": bytes_out,
        }));
        let names = [user, host, protocol, name]
            .map(|it| if it.is_empty() { "-".into() } else { escape_controls(it) });
        table.row([[count(requests), count(errors), bytes(bytes_in), bytes(bytes_out)], names].concat());
    }
    let text = if table.is_empty() { "No client had any traffic.\n".to_owned() } else { table.render() };
    let unanswered: Vec<_> = failures.iter().chain(&later_failures).map(|(node, _)| node).collect();
    let fields = json!({ "verb": VERB, "clients": rows, "unanswered_nodes": unanswered });
    let note: String = reasons.iter().flat_map(|reason| ["No figures from ", reason, "\n"]).collect();
    Ok(Answer::new(Exit::Ok, text, fields).with_rows(rows).with_note(note))
}

/// Adds the traffic per second between two reports of one node. If it has restarted, that is the traffic since its start.
fn add_rates(rates: &mut BTreeMap<ClientKey, [f64; 4]>, before: ClientsReport, after: ClientsReport) {
    let (ms, earlier) = match after.uptime_ms.checked_sub(before.uptime_ms) {
        Some(ms) => (ms, BTreeMap::from_iter(before.clients)),
        None => (after.uptime_ms, BTreeMap::new()),
    };
    for (client, counts) in after.clients {
        let earlier = earlier.get(&client).copied().unwrap_or_default();
        for (at, rate) in rates.entry(client).or_default().iter_mut().enumerate() {
            *rate += counts[at].saturating_sub(earlier[at]) as f64 * 1e3 / ms.max(1) as f64;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rates_of_all_nodes_add_up_also_if_one_has_restarted() {
        let [user, host, protocol, name] = Default::default();
        let (client, mut rates) = (ClientKey { user, host, protocol, name }, BTreeMap::new());
        let report =
            |uptime_ms, count| ClientsReport { uptime_ms, clients: vec![(client.clone(), [count; 4])] };
        add_rates(&mut rates, report(5_000, 100), report(7_000, 160));
        add_rates(&mut rates, report(9_000, 100), report(500, 2));
        assert_eq!(rates[&client].map(|rate| rate as u64), [34; 4]);
    }
}
