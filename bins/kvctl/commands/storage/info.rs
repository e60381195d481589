//! `info`: the memory and disk of one node.

use quorate_backup::Link;
use quorate_wire::Figure;
use serde_json::json;

use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::problem::Problem;
use crate::output::text::{age, bytes, counted, elapsed, time};

/// Asks the node.
pub fn info(link: &Link) -> Result<Answer, Answer> {
    let numbers = link.report().map_err(|error| {
        let mut problem = Problem::from(error);
        if problem.exit != Exit::Usage {
            "`kvctl status`".clone_into(&mut problem.advice);
        }
        problem.answer("info", "nothing was changed")
    })?;
    Ok(render(&link.node, &numbers))
}

fn render(node: &str, numbers: &[(String, u64)]) -> Answer {
    let number = |figure: Figure| figure.in_report(numbers).unwrap_or_default();
    let size = |figure| bytes(number(figure));
    let ratio = |part, whole: u64| (whole > 0).then(|| number(part) as f64 / whole as f64);
    let hit_rate = ratio(Figure::CacheHits, number(Figure::CacheHits) + number(Figure::CacheMisses));
    let space = ratio(Figure::RunBytes, number(Figure::LiveBytes));
    let written = ratio(Figure::BytesWritten, number(Figure::BytesAccepted));
    let shown = |ratio: Option<f64>| ratio.map_or("-".to_owned(), |ratio| format!("{ratio:.1}"));
    let limit = if matches!(number(Figure::MemoryBytesMax), 0 | u64::MAX) {
        ", no limit".to_owned()
    } else {
        format!(" of {}", size(Figure::MemoryBytesMax))
    };
    let checkpoint_ago_us = Figure::CheckpointAgoUs.in_report(numbers);
    let checkpoint = checkpoint_ago_us.map_or("none since the start".to_owned(), |us| {
        let ago = if us < 60_000_000 { elapsed(us) } else { age(us / 1_000) };
        format!("{ago} ago, took {}", elapsed(number(Figure::CheckpointTookUs)))
    });
    let damage = match (number(Figure::DamageFound), number(Figure::LostValues)) {
        (0, 0) => "no damage".to_owned(),
        (found, lost) => {
            format!("damage found {}, {} not repaired yet", counted(found, "time"), counted(lost, "value"))
        }
    };
    // The key of a cached value is stored with it.
    let key_bytes = number(Figure::KeysMemoryBytes);
    let value_bytes = (number(Figure::IndexBytes) + number(Figure::CacheBytes)).saturating_sub(key_bytes);
    let mut lines = vec![
        format!(
            "memory      {}{limit}: keys {}, changed {}, cache {}; hit rate {} %",
            size(Figure::ProcessBytes),
            bytes(key_bytes),
            size(Figure::ChangedBytes),
            bytes(value_bytes),
            shown(hit_rate.map(|rate| rate * 100.0))
        ),
        format!(
            "disk        {} in {}, {} × live data; log {}; {} B written per byte; {}",
            size(Figure::RunBytes),
            counted(number(Figure::Runs), "data file"),
            shown(space),
            size(Figure::LogBytes),
            shown(written),
            counted(number(Figure::Snapshots), "snapshot")
        ),
        format!("checkpoint  {checkpoint}; scrub {} %, {damage}", number(Figure::ScrubPercent)),
    ];
    if let Some(keys) = Figure::KeysThatFit.in_report(numbers) {
        lines.insert(1, format!("room        for about {} of that size", counted(keys, "more key")));
    }
    let (erased_ms, loading) = (number(Figure::LastErasureMs), number(Figure::PartitionsLoading));
    if erased_ms > 0 {
        lines.push(format!("erased      values that were deleted before {}", time(erased_ms)));
    }
    if loading > 0 {
        lines.push(format!("loading     the index of {}", counted(loading, "partition")));
    }
    let mut fields = json!({
        "verb": "info", "node": node, "hit_rate": hit_rate, "run_bytes_per_live_byte": space,
        "bytes_written_per_byte": written, "checkpoint_ago_us": null, "checkpoint_took_us": null,
    });
    for (name, value) in numbers {
        fields[name] = json!(value);
    }
    Answer::new(Exit::Ok, lines.join("\n") + "\n", fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_has_ratios_and_a_new_node_has_dashes_for_them() {
        let numbers = [
            ("memory_bytes_max", 1 << 30),
            ("process_bytes", 812 << 20),
            ("index_bytes", 610 << 20),
            ("keys_memory_bytes", 630 << 20),
            ("keys_that_fit", 2_000_000),
            ("changed_bytes", 21 << 20),
            ("cache_bytes", 181 << 20),
            ("hits", 941),
            ("misses", 59),
            ("runs", 14),
            ("run_bytes", 13 << 30),
            ("live_bytes", 10 << 30),
            ("log_bytes", 3 << 20),
            ("bytes_accepted", 10),
            ("bytes_written", 51),
            ("scrub_percent", 61),
            ("checkpoint_ago_us", 400_000),
            ("checkpoint_took_us", 18_000),
            ("snapshots", 1),
        ];
        let answer = render("n1", &numbers.map(|(name, value)| (name.to_owned(), value)));
        assert_eq!(
            answer.text,
            "memory      812.0 MiB of 1.0 GiB: keys 630.0 MiB, changed 21.0 MiB, cache 161.0 MiB; hit rate 94.1 %\n\
             room        for about 2,000,000 more keys of that size\n\
             disk        13.0 GiB in 14 data files, 1.3 × live data; log 3.0 MiB; 5.1 B written per byte; 1 snapshot\n\
             checkpoint  400.0ms ago, took 18.0ms; scrub 61 %, no damage\n"
        );
        assert_eq!((&answer.json["hit_rate"], &answer.json["runs"]), (&json!(0.941), &json!(14)));
        let new = render("n1", &[]);
        assert!(new.text.contains("hit rate - %") && new.json["hit_rate"].is_null(), "{}", new.text);
    }
}
