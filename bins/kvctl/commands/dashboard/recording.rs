//! Recordings for the dashboard, from a file or from the simulator.

use std::fs::File;
use std::io::{Cursor, Read as _};
use std::path::Path;

use quorate_http::Frontend;
use quorate_sim::events::{EventWriter, FORMAT_VERSION};
use quorate_sim::plan::Plan;
use quorate_sim::run::run_observed;
use serde_json::Value;

use super::{Listener, failed, server_info};
use crate::cluster::session::runtime;
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::text::bytes;

/// The largest recording: the browser holds all of it in memory.
const RECORDING_BYTES_MAX: usize = 256 << 20;

/// Serves `recording` until Ctrl-C.
pub fn play(listener: Listener, recording: Vec<u8>, screen: &mut Screen<'_>) -> Ended {
    let what = format!("recording of {}", bytes(recording.len() as u64));
    let frontend = Frontend::for_recording(recording.into(), server_info());
    runtime()?.block_on(listener.serve_until_interrupted(frontend, &what, screen))
}

/// The recording in a file. Only its header is checked here.
pub fn read(path: &Path) -> Result<Vec<u8>, Answer> {
    let invalid = |why: &str| {
        failed(&format!("{}: {why}", path.display()), "a file from `kvctl sim run tour --events FILE`")
    };
    let mut recording = Vec::new();
    File::open(path)
        .and_then(|file| file.take(RECORDING_BYTES_MAX as u64 + 1).read_to_end(&mut recording))
        .map_err(|error| invalid(&error.to_string()))?;
    let first_line = recording.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let header: Value = serde_json::from_slice(first_line).unwrap_or_default();
    match header["sim"]["version"].as_u64() {
        None => Err(invalid("not a recording of the simulator")),
        Some(version) if version > u64::from(FORMAT_VERSION) => Err(invalid(&format!(
            "format {version} needs a newer kvctl; this one plays formats up to {FORMAT_VERSION}"
        ))),
        Some(_) if recording.len() > RECORDING_BYTES_MAX => Err(too_large()),
        Some(_) => Ok(recording),
    }
}

/// Runs `plan` and records it. Every run of a plan is the same.
pub fn record(plan: &Plan) -> Result<Vec<u8>, Answer> {
    // Pages that are not written take no memory.
    let mut buffer = Cursor::new(vec![0; RECORDING_BYTES_MAX].into_boxed_slice());
    let mut writer = EventWriter::new(&mut buffer, plan);
    let report = run_observed(plan, &mut writer);
    writer.finish(&report).map_err(|_| too_large())?;
    Ok(buffer.get_ref()[..buffer.position() as usize].to_vec())
}

fn too_large() -> Answer {
    let why = format!("the dashboard plays recordings of at most {}", bytes(RECORDING_BYTES_MAX as u64));
    failed(&why, "a shorter run, or fewer nodes")
}
