//! The examples across many restarts, with a power cut at each operation, and on a full disk.

#[expect(dead_code, reason = "its `main` uses the real disk")]
#[path = "../../examples/logbook.rs"]
mod logbook;
#[expect(dead_code, reason = "its `main` uses the real disk")]
#[path = "../../examples/map.rs"]
mod map;
#[expect(dead_code, reason = "its `main` uses the real disk")]
#[path = "../../examples/queue.rs"]
mod queue;

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::thread;

use quorate_wal::testkit::SimIo;

use crate::backpressure::{free_space, poll};
use crate::{block_on, new_log, open, options, records, shared};
use map::Map;

/// Runs `program` many times on one disk. The power fails at each of its first 80 operations in some run, and others complete.
fn with_power_cuts(mut program: impl FnMut(&SimIo, u64) -> Option<()>) {
    let (disk, mut completed) = (SimIo::new(1), 0);
    for run in 0..240 {
        disk.cut_power_after(1 + run * 37 % 80);
        match program(&disk, run) {
            Some(()) => completed += 1,
            None => assert!(disk.is_powered_off(), "run {run} failed on a sound disk"),
        }
        disk.cut_power();
        disk.end_faults();
    }
    assert!((20..220).contains(&completed), "{completed} runs completed");
    assert!(disk.paths().len() < 12, "segments were not recycled: {:?}", disk.paths());
}

#[test]
fn the_map_keeps_every_acknowledged_change() {
    // The values that each key may have: the acknowledged one, and that of an interrupted change.
    let mut allowed = BTreeMap::<String, Vec<Option<String>>>::new();
    with_power_cuts(|disk, run| {
        let mut map = Map::open(options(), shared(disk)).ok()?;
        for (key, values) in &mut allowed {
            values.retain(|value| value.as_deref() == map.get(key));
            assert!(!values.is_empty(), "key {key} in run {run}");
        }
        for n in run * 6..run * 6 + 6 {
            let (key, value) = ((n % 17).to_string(), (n % 5 > 0).then(|| format!("{n:800}")));
            allowed.entry(key.clone()).or_insert(vec![None]).push(value.clone());
            match &value {
                Some(value) => map.set(&key, value).ok()?,
                None => map.remove(&key).ok()?,
            }
            allowed.insert(key, vec![value]);
            if n % 7 == 0 {
                map.snapshot().ok()?;
            }
        }
        map.close().ok()
    });
}

#[test]
fn the_map_refuses_a_damaged_or_missing_snapshot() {
    let disk = SimIo::new(1);
    let mut map = Map::open(options(), shared(&disk)).unwrap();
    (0..101).for_each(|n| map.set("key", &format!("{n:100}")).unwrap());
    map.close().unwrap();
    let refusal = || Map::open(options(), shared(&disk)).err().unwrap().to_string();
    disk.flip_bit("/log/snapshot", 50, 0);
    assert_eq!(refusal(), "/log/snapshot is damaged: restore a backup");
    disk.vanish("/log/snapshot");
    assert!(refusal().contains("older records are gone"));
}

#[test]
fn the_queue_delivers_every_acknowledged_job_and_no_finished_one() {
    // Each job, and whether it must be delivered: an interrupted push or finish leaves that open.
    let mut jobs = VecDeque::<(Vec<u8>, bool)>::new();
    with_power_cuts(|disk, run| {
        let (producer, mut consumer) = queue::open(&options(), shared(disk)).ok()?;
        while let Some(job) = consumer.peek().ok()? {
            let at = jobs.iter().position(|(known, _)| *known == job.payload).expect("it is unfinished");
            assert!(jobs.drain(..at).all(|(_, is_due)| !is_due), "a job was skipped");
            jobs[0].1 = false;
            block_on(consumer.finish(&job)).ok()?;
            jobs.pop_front();
        }
        assert!(jobs.drain(..).all(|(_, is_due)| !is_due), "a job was lost");
        for n in 0..4 {
            let job = format!("{run} {n:1000}").into_bytes();
            let pushed = block_on(producer.push(&job));
            jobs.push_back((job, pushed.is_ok()));
            pushed.ok()?;
        }
        consumer.close().ok()
    });
}

#[test]
fn the_queue_takes_each_job_once_from_more_producers_than_the_staging_area_holds() {
    let (producer, mut consumer) =
        queue::open(&options().staged_bytes_max(2000), shared(&SimIo::new(1))).unwrap();
    thread::scope(|scope| {
        for n in 0..32 {
            let producer = producer.clone();
            scope.spawn(move || block_on(producer.push(&[n; 900])).unwrap());
        }
    });
    let mut delivered = Vec::new();
    while let Some(job) = consumer.peek().unwrap() {
        delivered.push(job.payload[0]);
        block_on(consumer.finish(&job)).unwrap();
    }
    delivered.sort_unstable();
    assert!(delivered.into_iter().eq(0..32));
}

#[test]
fn the_queue_stores_a_job_once_that_met_a_full_disk() {
    let disk = SimIo::new(1);
    let (producer, consumer) = queue::open(&options(), shared(&disk)).unwrap();
    disk.set_capacity(Some(disk.used_bytes()));
    for n in 1..=2 {
        block_on(producer.push(&[n; 1400])).unwrap();
    }
    let mut push = pin!(producer.push(&[3; 1400]));
    assert!(poll(push.as_mut()).is_pending());
    free_space(&disk);
    assert_eq!(block_on(push).unwrap().get(), 3);
    consumer.close().unwrap();
    assert_eq!(open(&disk).unwrap().1.last_lsn().get(), 3);
}

#[test]
fn the_queue_is_drained_on_a_full_disk_and_then_takes_jobs_again() {
    let disk = SimIo::new(1);
    disk.set_capacity(Some(3 * 4096));
    let (producer, mut consumer) = queue::open(&options(), shared(&disk)).unwrap();
    let pushed = (0..1000).take_while(|_| block_on(producer.push(b"job")).is_ok()).count();
    assert!((200..1000).contains(&pushed), "{pushed}");
    for _ in 0..pushed {
        let job = consumer.peek().unwrap().unwrap();
        block_on(consumer.finish(&job)).unwrap();
    }
    block_on(producer.push(b"next")).unwrap();
    assert_eq!(consumer.peek().unwrap().unwrap().payload, b"next");
}

#[test]
fn the_logbook_keeps_every_imported_line_until_it_is_forgotten() {
    let mut imported = Vec::new();
    with_power_cuts(|disk, run| {
        let (wal, recovery) = open(disk).ok()?;
        let found: Vec<_> = records(&recovery).ok()?.into_iter().map(|record| record.2).collect();
        assert!(imported.drain(..).all(|line: String| found.contains(&line.into_bytes())), "run {run}");
        logbook::forget(&wal, wal.last_lsn()).ok()?;
        let lines: Vec<_> = (0..6).map(|n| format!("{run} {n:900}")).collect();
        let printed = logbook::import(&wal, lines.join("\n").as_bytes(), std::io::sink()).ok()?;
        assert_eq!(printed, 6);
        imported = lines;
        Some(())
    });
}

#[test]
fn the_logbook_reports_a_line_that_it_cannot_import_and_keeps_those_before() {
    let (disk, wal) = new_log(1);
    let (input, mut output) = (format!("first\n{:5000}\nthird", "long"), Vec::new());
    let error = logbook::import(&wal, input.as_bytes(), &mut output).unwrap_err().to_string();
    assert!(error.starts_with("line 2 and those after it were not imported"), "{error}");
    assert_eq!(output, b"     1  first\n");
    assert_eq!(records(&open(&disk).unwrap().1).unwrap(), [(1, 1, b"first".to_vec())]);
}
