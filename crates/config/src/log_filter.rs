//! The filter of log lines.

use tracing_subscriber::EnvFilter;

/// The length of the longest filter that is accepted.
const FILTER_BYTES_MAX: usize = 1_024;
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// Why the filter was not changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// The filter is not valid.
    #[error("invalid filter {filter:?}: {why}; use a level or filters such as \"info,quorate_node=debug\"")]
    FilterInvalid {
        /// What was given.
        filter: String,
        /// What is wrong with it.
        why: String,
    },
    /// `logs::start` was not called, or the process has another subscriber.
    #[error("the log lines of this process have no filter that can be changed")]
    NotStarted,
}

/// Parses `filter` and refuses unknown levels: `EnvFilter` would take `inof` as the name of a module and log nothing.
pub fn parse_log_filter(filter: &str) -> Result<EnvFilter, LogError> {
    let invalid = |why: String| {
        let filter = filter.chars().take(FILTER_BYTES_MAX).collect();
        LogError::FilterInvalid { filter, why }
    };
    if filter.len() > FILTER_BYTES_MAX {
        return Err(invalid(format!("it has more than {FILTER_BYTES_MAX} bytes")));
    }
    for part in filter.split(',').map(str::trim) {
        let is_level = LEVELS.iter().any(|level| level.eq_ignore_ascii_case(part));
        if !part.contains(['=', '[']) && !is_level {
            return Err(invalid(format!("{part:?} is not a level; use one of {}", LEVELS.join(", "))));
        }
        let module = part.split(['=', '[']).next().unwrap_or_default().trim();
        if !is_level && !module.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | ':')) {
            return Err(invalid(format!(
                "{module:?} is not a module; write names such as quorate_node, and commas between filters"
            )));
        }
    }
    EnvFilter::try_new(filter).map_err(|failure| invalid(failure.to_string()))
}
