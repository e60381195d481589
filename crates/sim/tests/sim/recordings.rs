//! Recordings have every change of a copy and of a hint count at its time.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_sim::events::EventWriter;
use quorate_sim::plan::{Plan, Shape};
use quorate_sim::run::{run, run_observed};
use serde_json::Value;

fn record(plan: &Plan) -> Vec<Value> {
    let mut bytes = Vec::new();
    let mut writer = EventWriter::new(&mut bytes, plan);
    let report = run_observed(plan, &mut writer);
    writer.finish(&report).expect("memory takes all writes");
    serde_json::Deserializer::from_slice(&bytes).into_iter().map(|line| line.expect("JSON")).collect()
}

#[all_tests::only("long")]
#[test]
fn the_tour_has_the_replicas_of_its_key_and_each_change_at_its_time() {
    let lines = record(&Plan::parse(include_str!("../../scenarios/tour.toml")).unwrap());
    let table = BASE64_STANDARD.decode(lines[0]["sim"]["replicas"].as_str().unwrap()).unwrap();
    let partition = lines.iter().find_map(|line| line["key"]["partition"].as_u64()).unwrap() as usize;
    assert_eq!((table.len(), &table[3 * partition..][..3]), (3 * 4096, &[0, 1, 2][..]));

    let ms = |line: &Value| line["at_ns"].as_u64().unwrap() / 10_000_000 * 10;
    let of_n2 = lines.iter().filter(|line| line["stored"]["node"] == 2 && line["stored"]["key"] == "cart");
    let copies = of_n2.map(|line| (ms(line), line["stored"]["record"]["value"].as_str().unwrap()));
    assert_eq!(copies.collect::<Vec<_>>(), [(0, "w1-"), (4300, "w2-"), (5010, "w5-")]);

    let of_n4 = lines.iter().filter(|line| line["backlog"]["holder"] == 4 && line["backlog"]["target"] == 2);
    let hints = of_n4.map(|line| (ms(line), line["backlog"]["durable"].as_u64().unwrap()));
    assert_eq!(hints.take(2).collect::<Vec<_>>(), [(1800, 1), (4300, 0)]);
}

#[all_tests::only("long")]
#[test]
fn recording_keeps_the_trace_and_its_changes_add_up_to_the_final_copies() {
    for seed in 1..=crate::size(1, 2) {
        let plan = Plan::draw(seed, Shape { run_ms: 2_000, nodes: Some(4) });
        let lines = record(&plan);
        assert_eq!(lines.last().unwrap()["end"]["trace_hash"], format!("{:016x}", run(&plan).trace.hash()));

        let header = &lines[0]["sim"];
        let name = |node: &Value, copy: &Value| {
            let keyspace = copy.get("keyspace").unwrap_or(&header["keyspaces"][0]["name"]);
            format!("{node} {keyspace} {}", copy["key"])
        };
        let finals: Vec<_> =
            lines.iter().map(|line| &line["copy"]).filter(|it| it["when"] == "final").collect();
        let before = lines.iter().filter(|line| line["at_ns"].as_u64() <= finals[0]["at_ns"].as_u64());
        let mut copies = BTreeMap::new();
        for stored in before.filter_map(|line| line.get("stored")) {
            let node = &header["nodes"][stored["node"].as_u64().unwrap() as usize - 1]["id"];
            copies.insert(name(node, stored), &stored["record"]);
        }
        for copy in finals {
            let stored = copies.get(&name(&copy["node"], copy)).copied().unwrap_or(&Value::Null);
            assert_eq!(stored, &copy["record"], "seed {seed}: {copy}");
        }
    }
}
