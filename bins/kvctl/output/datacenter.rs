//! Renders a data centre for `status` and `top`.

use quorate_status::DatacenterSummary;
use quorate_status::text::bound;

use crate::output::text::{age, elapsed};

/// `DC    eu: 3 of 3 up, lag 41ms, 80.2ms to us`, and below it what its loss would stop.
pub fn lines(datacenter: &DatacenterSummary) -> impl Iterator<Item = String> {
    let DatacenterSummary { name, nodes, nodes_up, lag_ms, rtt_us, loss_stops, .. } = datacenter;
    let mut figures = format!("DC    {name}: {nodes_up} of {nodes} up");
    let lag = lag_ms.map(|ms| if ms < 1_000 { format!("{ms}ms") } else { age(ms) });
    figures.extend(lag.map(|lag| format!(", lag {}{lag}", bound(datacenter.lag_partial))));
    figures.extend(rtt_us.iter().map(|(other, us)| {
        format!(", {} to {other}", us.map_or_else(|| "no link".to_owned(), |us| elapsed(us.into())))
    }));
    let loss = (!loss_stops.is_empty()).then(|| format!("      its loss stops {}", loss_stops.join("; ")));
    [figures].into_iter().chain(loss)
}
