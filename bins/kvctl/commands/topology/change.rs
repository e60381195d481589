//! Makes a change: dry run, confirmation if it can't be undone, decision, wait.

use std::io::{IsTerminal as _, stdin};
use std::time::Duration;

use quorate_status::{admin_json, moves};
use quorate_types::KeyspaceId;
use quorate_wire::{Change, ChangeReport};
use serde_json::json;

use super::oversized;
use super::report::AdminSession;
use crate::cli::Format;
use crate::cli::topology::ChangeArgs;
use crate::cluster::cluster_status::gather;
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::confirm::confirm;
use crate::output::exit::Exit;

/// The time for a decision without `--timeout`: it takes several syncs on a majority, and may compete with others.
pub const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

impl AdminSession<'_> {
    pub(super) async fn change(mut self, change: Change, how: ChangeArgs, screen: &mut Screen<'_>) -> Ended {
        let (session, client) = (self.session, &self.session.client);
        let mut options = self.options(session.wait_max.unwrap_or(CHANGE_TIMEOUT.max(session.timeout)));
        if how.force && !matches!(change, Change::DropKeyspace { .. }) {
            options = options.without_room_check();
        }
        let (mut loss, caveats) = (loss(&change).filter(|_| !how.yes), Box::pin(self.caveats(&change)).await);
        let caveat: String = caveats.iter().flat_map(|line| ["WARN  ", line, "\n"]).collect();
        if !how.yes
            && !how.dry_run
            && let Some((warning, name)) = Box::pin(self.lasting_effect(&change)).await
        {
            // Scripts make these changes without --yes.
            if stdin().is_terminal() {
                loss = Some((warning, name));
            } else {
                writeln!(screen.err, "kvctl: {warning}")?;
            }
        }
        if how.dry_run || loss.is_some() {
            let planned = session.call(self.request, client.dry_run(change.clone(), &options)).await?;
            let Some((warning, names)) = loss.filter(|_| !how.dry_run) else {
                let text = summary(&planned.value) + &caveat + "dry run: nothing was changed\n";
                return Ok(screen.show(&self.answer("planned", text, &planned.value, &caveats))?);
            };
            screen.err.write_all((summary(&planned.value) + &caveat).as_bytes())?;
            confirm(self.request.verb, &format!("{warning} Type {names} to confirm: "), &names, screen)?;
            options = options.coordinator(planned.coordinator);
        }
        let ordered = match &change {
            Change::AlterKeyspace { name, edit } if edit.ordered == Some(true) => Some(name.clone()),
            _ => None,
        };
        let report = session.call(self.request, client.change(change, &options)).await?.value;
        let mut text = format!("ok  epoch {}  {}{caveat}", report.epoch, summary(&report));
        if !how.wait && report.moves.partitions > 0 {
            text.push_str("progress: `kvctl topology`; until it ends: `kvctl topology wait`\n");
        }
        let applied = self.answer("applied", text, &report, &caveats);
        if !how.wait || matches!(screen.format, Format::Table | Format::Raw) {
            screen.show(&applied)?;
        }
        if !how.wait {
            return Ok(Exit::Ok);
        }
        // The change may remove the coordinator.
        self.coordinator = None;
        let mut waited = self.wait(report.epoch, &[], screen).await?;
        if let Some(name) = ordered.filter(|_| waited.exit == Exit::Ok)
            && !self.wait_for_index(&name).await
        {
            let note = format!("error: the nodes are still indexing {name}; that goes on without kvctl\n");
            waited = Answer::new(Exit::Unknown, "", waited.json).with_note(note);
        }
        let mut fields = applied.json;
        fields["settled"] = json!(waited.exit == Exit::Ok);
        Ok(screen.show(&Answer { json: fields, ..waited })?)
    }

    /// For a change of a keyspace that is hard or impossible to undo: the warning, and the name that confirms it.
    async fn lasting_effect(&self, change: &Change) -> Option<(&'static str, String)> {
        let (Change::AlterKeyspace { name, edit } | Change::CreateKeyspace { name, edit }) = change else {
            return None;
        };
        let (id, is_altered) = (KeyspaceId::of_name(name), matches!(change, Change::AlterKeyspace { .. }));
        let keyspaces = self.report().await.ok()?.topology.keyspaces;
        let old = keyspaces.iter().map(|entry| &entry.spec).find(|spec| is_altered && spec.id == id);
        let converts = old.is_some_and(|old| !old.is_serial() && edit.serial == Some(true));
        let shrinks = old.is_some_and(|old| edit.applied_to(old).policy.n < old.policy.n);
        if !shrinks && !converts {
            return None;
        }
        let cluster = gather(self.session, self.request.verb).await.ok()?;
        // A node that does not answer may have keys.
        let has_keys = cluster.statuses.iter().any(|node| {
            node.as_ref().is_none_or(|node| node.keyspaces.iter().any(|it| it.id == id && it.keys > 0))
        });
        let warnings = [
            (converts && has_keys, "This keyspace has keys, and can't become an ordinary one again."),
            (shrinks && has_keys, "This change deletes copies of the keyspace's keys."),
        ];
        warnings.into_iter().find(|(applies, _)| *applies).map(|(_, warning)| (warning, name.clone()))
    }

    /// What clients can't do or rely on after `change`.
    async fn caveats(&self, change: &Change) -> Vec<String> {
        let lost = moves::declared_lost(change);
        match change {
            Change::AlterKeyspace { name, edit } if edit.serial == Some(true) => {
                let general = "a keyspace stays serial for good; it needs a majority at every level, and refuses writes that bring \
                               their own version or id";
                [vec![general.to_owned()], oversized::warnings(self.session, name).await].concat()
            }
            _ if !lost.is_empty() => {
                let topology = self.session.topology(&self.options(self.session.timeout)).await;
                Vec::from_iter(topology.and_then(|topology| moves::lost_majority(&topology, lost)))
            }
            _ => Vec::new(),
        }
    }

    fn answer(&self, result: &str, text: String, report: &ChangeReport, caveats: &[String]) -> Answer {
        let mut fields = admin_json::change(result, report);
        fields["verb"] = json!(self.request.verb);
        if !caveats.is_empty() {
            fields["caveats"] = json!(caveats);
        }
        Answer::new(Exit::Ok, text, fields)
    }
}

fn summary(report: &ChangeReport) -> String {
    let mut text = format!("{}: {}\n", report.description, moves::plan(&report.moves));
    text.extend(moves::risks(&report.moves).iter().flat_map(|risk| ["WARN  ", risk, "\n"]));
    text
}

/// For a change that gives up data or the way back: the warning, and the names that confirm it.
fn loss(change: &Change) -> Option<(&'static str, String)> {
    let lost = "Writes that no other member has are given up.";
    match change {
        Change::RemoveDatacenter { name, is_lost: true } => {
            Some(("Writes that have reached no other data centre are given up.", name.clone()))
        }
        Change::FinishUpgrade => {
            Some(("No node can go back to a release before 0.9.0 afterwards.", "finish".to_owned()))
        }
        Change::Remove { names, is_lost: true } => Some((lost, names.join(","))),
        Change::Replace { name, is_lost: true, .. } => Some((lost, name.clone())),
        Change::Force(names) => Some((
            "This can't be undone. If these members still run, there are two clusters afterwards.",
            names.join(","),
        )),
        Change::DropKeyspace { name, .. } => {
            Some(("All its keys will be deleted, on all nodes.", name.clone()))
        }
        _ => None,
    }
}
