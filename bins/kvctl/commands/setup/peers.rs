//! Asks the other members whether a step on this machine is safe.
//!
//! The certificate of the node serves as the login. It is that of the bundle, because the installed one may have expired.

use std::path::Path;
use std::time::Duration;

use quorate_backup::Link;
use quorate_config::{Config, path_for_node};
use quorate_types::NodeId;

use super::CONFIG;
use crate::cli::security::CredentialArgs;
use crate::cli::{Format, Global};
use crate::cluster::cluster_status::gather;
use crate::cluster::endpoints::credentials;
use crate::cluster::session::{Session, runtime};
use crate::output::answer::{Abort, Answer};
use crate::output::files::refused;

const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Peers<'a> {
    node: &'a str,
    config: Config,
    global: Global,
}

/// The members that keep a node from going back to a backup.
#[derive(Default)]
pub(super) struct NotRestored {
    /// Those that run with later data.
    pub running: Vec<String>,
    /// Those that have not answered, each with the cause.
    pub silent: Vec<(String, String)>,
}

impl<'a> Peers<'a> {
    /// Those of `node`, whose files are in `dir`. Sends nothing yet.
    pub(super) fn of(node: &'a str, dir: &Path) -> Result<Self, Answer> {
        let config = Config::load(&dir.join(CONFIG))?;
        let [client_cert, client_key] =
            [&config.tls.cert, &config.tls.key].map(|path| Some(path_for_node(path, node)));
        let global = Global {
            endpoints: Vec::new(),
            config: Some(dir.join(CONFIG)),
            local_datacenter: None,
            output: Format::Table,
            timeout: TIMEOUT,
            credentials: CredentialArgs { client_cert, client_key, ..CredentialArgs::default() },
        };
        Ok(Peers { node, config, global })
    }

    /// Those that would or may undo a restore of this node. `gone` are known not to come back, unless they answer.
    pub(super) fn not_restored(&self, gone: &[String]) -> Result<NotRestored, Answer> {
        if let Some(name) = gone.iter().find(|name| *name == self.node || self.config.node(name).is_none()) {
            return Err(refused(&format!("{name} is no other node of the bundle"), "correct --gone"));
        }
        let login = credentials(&self.global, Some(&self.config))?;
        let others = self.config.nodes.iter().filter(|other| other.id != self.node);
        let links: Vec<_> = others.map(|it| Link::new(&it.id, &it.addr, &login, Some(TIMEOUT))).collect();
        let mut found = NotRestored::default();
        for (answer, Link { node, .. }) in Link::have_current_data(&links).into_iter().zip(links) {
            match answer {
                Ok(true) => found.running.push(node),
                Err(cause) if !gone.contains(&node) => found.silent.push((node, cause)),
                _ => {}
            }
        }
        Ok(found)
    }

    /// Refuses a restart that would begin an outage. If no node takes a connection, there is an outage already, which the restart may
    /// end.
    pub(super) fn check_restart(&self) -> Result<(), Abort> {
        let cluster = runtime()?.block_on(Box::pin(async {
            Some(gather(&Session::open(&self.global, Path::new("")).await.ok()?, "setup install").await)
        }));
        let Some(cluster) = cluster else { return Ok(()) };
        let why = match cluster.as_ref().map(|it| it.needed_for_restart(NodeId::of_name(self.node))) {
            Ok(None) => return Ok(()),
            Ok(Some(missing)) => format!("would leave too few replicas, without {}", missing.join(", ")),
            Err(_) => "may stop requests, because the cluster has not reported which nodes are up".to_owned(),
        };
        let advice =
            "start the missing nodes, run `kvctl status --wait 10m`, and repeat this; or add --allow-outage";
        Err(refused(&format!("a restart of {} {why}", self.node), advice).into())
    }
}
