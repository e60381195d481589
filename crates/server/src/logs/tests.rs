use std::sync::Arc;

use tracing::subscriber::with_default;
use tracing::{debug, info, warn};

use super::*;

/// Lines that were written.
#[derive(Clone, Default)]
struct Kept(Arc<Mutex<Vec<u8>>>);

impl Write for Kept {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// What `log` writes under `filter`; `log` may change the filter.
fn lines(
    filter: &str,
    format: LineFormat,
    log: impl FnOnce(&reload::Handle<EnvFilter, Registry>),
) -> Vec<String> {
    let kept = Kept::default();
    let out = kept.clone();
    let (subscriber, handle) = subscriber(filter, format, move || out.clone()).unwrap();
    with_default(subscriber, || log(&handle));
    let text = String::from_utf8(kept.0.lock().clone()).unwrap();
    text.lines().map(str::to_owned).collect()
}

#[test]
fn a_control_character_in_any_field_is_escaped_and_a_line_stays_one_line() {
    let hostile = "k\n2026-01-01T00:00:00Z  INFO forged\r\x1b[31m\0\x7f\u{9b}\u{202e}";
    for format in [LineFormat::Plain, LineFormat::Json] {
        let lines = lines("info", format, |_| {
            info!(key = hostile, "quoted");
            info!(key = %hostile, "displayed");
            info!(key = ?hostile, "debugged");
            info!("in the message: {hostile}");
        });
        assert_eq!(lines.len(), 4, "{lines:?}");
        for line in &lines {
            assert!(line.bytes().all(|byte| matches!(byte, b' '..=b'~')), "{line:?}");
            assert!(line.contains("forged"), "nothing is left out: {line:?}");
        }
        if format == LineFormat::Json {
            for line in lines {
                let object: serde_json::Value = serde_json::from_str(&line).unwrap();
                assert_eq!(object["level"], "INFO");
            }
        }
    }
}

#[test]
fn the_filter_can_be_changed_while_lines_are_written() {
    let lines = lines("warn", LineFormat::Plain, |handle| {
        info!("before");
        handle.reload(parse_log_filter("info").unwrap()).unwrap();
        info!("between");
        handle.reload(parse_log_filter("warn,quorate_server=debug").unwrap()).unwrap();
        debug!("after");
        warn!(target: "elsewhere", "warned");
        info!(target: "elsewhere", "unheard");
    });
    let ends: Vec<_> = lines.iter().map(|line| line.rsplit(' ').next().unwrap()).collect();
    assert_eq!(ends, ["between", "after", "warned"]);
}

#[test]
fn an_invalid_filter_is_refused_with_the_reason() {
    for (filter, why) in [
        ("inof", "\"inof\" is not a level; use one of off, error, warn, info, debug, trace"),
        ("info,", "\"\" is not a level"),
        ("", "\"\" is not a level"),
        ("quorate_node=loud", "expected one of"),
        (&"info,".repeat(300), "it has more than 1024 bytes"),
    ] {
        let refused = parse_log_filter(filter).unwrap_err().to_string();
        assert!(refused.contains(why) && refused.contains("use a level or filters"), "{refused}");
    }
    for filter in ["info", "WARN", "warn,quorate_node=debug", "off", "quorate_server=trace,info"] {
        assert!(parse_log_filter(filter).is_ok(), "{filter}");
    }
}

#[test]
fn without_our_subscriber_the_filter_can_not_be_changed() {
    assert_eq!(filter(), None);
    assert!(matches!(set_filter("info"), Err(LogError::NotStarted)));
    assert!(matches!(set_filter("inof"), Err(LogError::FilterInvalid { .. })));
}
