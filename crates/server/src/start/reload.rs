//! Reloads what can change at run time: the settings that `config/table.rs` marks, certificates, users and the audit log.
//!
//! Invariant: everything that can fail comes before the first change, so a reload that fails changes nothing.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_http::NodeEvent;
use quorate_status::text::age;
use tracing::{error, info, warn};

use crate::error::{StartError, with_causes};
use crate::inbox::message::ShardMessage;
use crate::logs;
use crate::shard::settings::own_value_limit;
use crate::start::replica::Replica;
use crate::start::{differences, settings};
use crate::state::NodeState;
use crate::state::security::ReloadFailures;
use crate::state::security::audit::Entry;
use crate::state::security::policy::Policy;
use quorate_config::{Config, ConfigError};
use quorate_config::{ReloadPlan, Started};

/// The time between two log lines about a certificate that expires soon.
const WARN_EVERY: Duration = Duration::from_hours(12);

/// Applies the configuration that was read at SIGHUP, and returns one line about the result. On an error nothing changes.
pub(crate) fn reload(replica: &Replica, wanted: Result<Config, ConfigError>) -> String {
    let state = &*replica.state;
    let mut failures = state.security.reload.lock();
    failures.of_settings = true;
    let wanted = match wanted {
        Ok(wanted) => wanted,
        Err(why) => return failed(state, format!("can't read the configuration: {why}")),
    };
    let old = state.security.policy();
    let value_bytes_max = |config: &Config| own_value_limit(config).bytes;
    let started = Started { node: &state.identity.name, config: state.settings.at_start(), value_bytes_max };
    let ReloadPlan { config, applied, mut needs_restart } = started.plan(&old.config, &wanted);
    let replaced = load(&old, Arc::new(config)).and_then(|new| replace(state, new, "SIGHUP"));
    let of_files = replaced.err().map(|why| with_causes(&why));
    *failures = ReloadFailures { of_settings: !applied.is_empty() && of_files.is_some(), of_files };
    if let Some(why) = &failures.of_files {
        return failed(state, why.clone());
    }
    state.security.is_reload_failing.store(false, Ordering::Relaxed);
    if let Err(failure) = logs::set_filter(&wanted.log.filter) {
        error!(%failure, "SIGHUP: log.filter is unchanged");
    }
    if !applied.is_empty() {
        set_limits(replica, &state.settings.current());
    }
    let topology = state.info.topology();
    if wanted.nodes != old.config.nodes {
        differences::log_members(&old.config, &wanted, &topology);
    }
    needs_restart.extend(differences::edited_keyspaces(&old.config, &wanted, &topology));
    state.security.needs_restart.lock().clone_from(&needs_restart);
    succeeded(&applied, &needs_restart)
}

/// Whether `node`, which runs with `old`, needs more than a reload to follow `new`.
pub fn needs_restart(old: &Config, new: &Config, node: &str) -> bool {
    let started = Started { node, config: old, value_bytes_max: |config| own_value_limit(config).bytes };
    old.node(node).is_none()
        || old.configured_keyspaces() != new.configured_keyspaces()
        || !started.plan(old, new).needs_restart.is_empty()
}

/// Passes the limits on to the parts that keep copies of them.
fn set_limits(replica: &Replica, config: &Config) {
    let Replica { state, threads, .. } = replica;
    state.send_to_all(|| ShardMessage::LimitsChanged);
    state.storage.set_limits(config);
    state.client_limits.set(config);
    state.redis_clients.set_slow_request(config.log.slow_request);
    state.descriptors.warn_if_fewer_than(config.resp.connections_max);
    if let Some(http) = &threads.http {
        http.frontend.set_limits(&settings::http_limits(config));
    }
    if let Some(admin) = &threads.admin {
        admin.frontend.set_limits(&settings::admin_limits(config));
    }
}

fn succeeded(applied: &[String], needs_restart: &[String]) -> String {
    let applied = if applied.is_empty() { "no setting".to_owned() } else { applied.join(", ") };
    let mut line = format!("reloaded; changed {applied}");
    if needs_restart.is_empty() {
        info!("SIGHUP: {line}");
    } else {
        line = format!("{line}; a restart is needed for {}", needs_restart.join(", "));
        warn!("SIGHUP: {line}");
    }
    line
}

/// Reloads the files of the settings in force whenever they have changed, and warns before a certificate expires. Never returns.
pub(crate) async fn watch_files(state: Arc<NodeState>) {
    let mut warned: Option<(u64, Instant)> = None;
    loop {
        let (policy, mut changes) = (state.security.policy(), state.security.policy.subscribe());
        if warned.is_none_or(|(generation, at)| generation != policy.generation || at.elapsed() >= WARN_EVERY)
            && warn_of_expiry(&policy)
        {
            warned = Some((policy.generation, Instant::now()));
        }
        let is_new = |now: &Arc<Policy>| now.generation != policy.generation;
        if tokio::time::timeout(policy.config.security.reload_interval, changes.wait_for(is_new))
            .await
            .is_err()
        {
            let state = Arc::clone(&state);
            // The files may be on a slow disk.
            let _ = tokio::task::spawn_blocking(move || reload_changed_files(&state)).await;
        }
    }
}

/// Returns whether a certificate expires soon.
fn warn_of_expiry(policy: &Policy) -> bool {
    let Some(tls) = &policy.tls else { return false };
    let (own, ca) = (tls.expiry.own_warning(), tls.expiry.ca_warning());
    if let Some(seconds) = own {
        warn!(
            expires_in = age(seconds * 1000),
            "the certificate of this node expires soon; run `kvctl cert renew`"
        );
    }
    if let Some(seconds) = ca {
        warn!(
            expires_in = age(seconds * 1000),
            "the CA of this node expires soon; change the CA as security.md describes"
        );
    }
    own.or(ca).is_some()
}

fn reload_changed_files(state: &NodeState) {
    let mut failures = state.security.reload.lock();
    let ReloadFailures { of_files: failure, of_settings } = &mut *failures;
    let old = state.security.policy();
    let replaced = load(&old, Arc::clone(&old.config)).and_then(|new| {
        // After a failure also without a change: the files are as they were before it.
        if new.has_files_of(&old) && failure.is_none() {
            Ok(false)
        } else {
            replace(state, new, "a file has changed").map(|()| true)
        }
    });
    match replaced {
        Ok(false) => {}
        Ok(true) => {
            *failure = None;
            state.security.is_reload_failing.store(*of_settings, Ordering::Relaxed);
            info!("reloaded certificates and users: a file has changed");
        }
        Err(why) => {
            let why = with_causes(&why);
            // The text has the time since an expiry.
            let words = |text: &str| text.replace(|sign: char| sign.is_ascii_digit(), "");
            if failure.as_deref().map(words) != Some(words(&why)) {
                failed(state, why.clone());
                *failure = Some(why);
            }
        }
    }
}

fn load(old: &Policy, config: Arc<Config>) -> Result<Policy, StartError> {
    Policy::load(config, old.node.clone(), Some(old))
}

fn replace(state: &NodeState, new: Policy, cause: &str) -> Result<(), StartError> {
    let security = &state.security;
    let output = security.audit.open(&new.config)?;
    // In the old output: the new settings may have none.
    security.audit.add(&Entry { event: "reload", why: Some(cause), ..Entry::default() });
    security.audit.set_output(output);
    // The cluster may have changed a user while the files were read, so its users are taken over under the lock.
    security.policy.send_modify(|old| {
        *old = Arc::new(new.with_cluster_users(old.sources.cluster.clone(), &old.sources));
    });
    state.send_to_all(|| ShardMessage::PolicyChanged);
    state.counters.reloads.increment();
    state.events.publish(&NodeEvent::Reloaded);
    Ok(())
}

/// Reports a failure, and returns one line about it.
fn failed(state: &NodeState, why: String) -> String {
    error!(why, "reload failed; settings, certificates and users are unchanged");
    let line = format!("reload failed, and nothing has changed: {}", why.replace('\n', "; "));
    state.security.audit.add(&Entry { event: "reload-failed", why: Some(&why), ..Entry::default() });
    state.security.is_reload_failing.store(true, Ordering::Relaxed);
    state.counters.reloads_failed.increment();
    state.events.publish(&NodeEvent::ReloadFailed { why });
    line
}
