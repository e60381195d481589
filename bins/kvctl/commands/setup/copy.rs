//! `setup copy`: writes the directory of a copy of the cluster on other machines, for a restore drill.
//!
//! Invariants:
//! - the copy has a CA of its own, so none of its nodes can connect to a node of the original, whatever address a backup names;
//! - the copy has no `backup.env`, so none of its machines makes backups.

use quorate_config::{Config, TlsMode};
use serde_json::json;

use super::members::NodeList;
use super::{
    BACKUP_CA, BACKUP_CREDENTIALS, CONFIG, DRILL_MARK, RESTORE_ENV, USERS, contradictions, describe, init,
    quoted, read_text, restore_settings,
};
use crate::cli::setup::CopyArgs;
use crate::output::answer::{Abort, Answer};
use crate::output::exit::Exit;
use crate::output::files::{self, Readers, refused};

pub(super) fn run(args: &CopyArgs) -> Result<Answer, Abort> {
    let CopyArgs { dir, to, machines } = args;
    let (text, mut copied) = (on_other_machines(args)?, vec![(RESTORE_ENV.into(), restore_settings(dir)?)]);
    let secrets = contradictions::secret_files(dir)?.into_values();
    for file in secrets
        .chain([USERS, BACKUP_CREDENTIALS, BACKUP_CA].map(|name| dir.join(name)))
        .filter(|file| file.exists())
    {
        copied.push((file.strip_prefix(dir).expect("it is in the directory").to_owned(), read_text(&file)?));
    }
    let config = init::create(to, &text, |to| {
        Ok(copied.iter().try_for_each(|(name, text)| files::replace(&to.join(name), text, Readers::Owner))?)
    })?;
    let commands = super::install_commands(to, machines, " --restore NUMBER");
    let (cluster, to) = (&config.cluster.name, quoted(to));
    let text = format!(
        "{to} has a copy of the cluster {cluster}, with its secrets, another CA and no nightly backup.\n\
         Install the package on each machine, and then run, with a number from `kvctl backup list --from PLACE`:\n{commands}  . {to}/env; kvctl status\n"
    );
    Ok(Answer::new(Exit::Ok, text, json!({ "verb": "setup copy", "cluster": cluster })))
}

/// The configuration of the copy.
fn on_other_machines(CopyArgs { dir, machines, .. }: &CopyArgs) -> Result<String, Answer> {
    let text = read_text(&dir.join(CONFIG))?;
    let (old, mut list) = (Config::parse(&text, dir)?, NodeList::parse(&text)?);
    if old.tls.mode != TlsMode::Required {
        return Err(refused(
            "without TLS, the copy could reach the original",
            "mode = \"required\" in [tls]",
        ));
    }
    let ids: Vec<_> = old.nodes.iter().map(|node| node.id.as_str()).collect();
    let advice = format!("NODE=HOST with a spare machine for each of {}", ids.join(", "));
    if machines.len() != ids.len() {
        return Err(refused("the copy needs exactly the nodes of the original", &advice));
    }
    for (id, entry) in ids.iter().zip(list.entries().iter_mut()) {
        let machine = machines.iter().find(|machine| machine.id == *id);
        let machine = machine.ok_or_else(|| refused(&format!("{id} has no machine"), &advice))?;
        let host = format!("{}:", machine.host);
        if old.nodes.iter().any(|node| node.addr.to_ascii_lowercase().starts_with(&host)) {
            return Err(refused(&format!("{} is a machine of the original", machine.host), &advice));
        }
        describe(machine, entry);
    }
    Ok(DRILL_MARK.to_owned() + &list.with_seeds(None))
}
