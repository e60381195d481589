//! Reloads `log.filter` and the password for Redis clients at SIGHUP.
//!
//! Everything else needs a restart: nodes must agree on keyspaces and members, and limits are divided among the shards.

use tracing::{error, info};

use crate::config::{Config, ConfigError};
use crate::logs;
use crate::start::settings;
use crate::state::NodeState;

/// Applies what can change at run time. On an error the old values stay.
pub(crate) fn reload(state: &NodeState, config: Result<Config, ConfigError>) {
    let config = match config {
        Ok(config) => config,
        Err(failure) => {
            return error!(%failure, "SIGHUP: can't read the configuration; nothing was changed");
        }
    };
    if let Err(failure) = logs::set_filter(&config.log.filter) {
        error!(%failure, "SIGHUP: log.filter is unchanged");
    }
    match settings::password(&config.resp.password_file) {
        Ok(password) => {
            state.redis_password.send_replace(password);
            state.redis_password_file.send_replace(config.resp.password_file);
        }
        Err(failure) => error!(%failure, "SIGHUP: the password for Redis clients is unchanged"),
    }
    info!("SIGHUP: reloaded log.filter and resp.password_file; other changes need a restart");
}
