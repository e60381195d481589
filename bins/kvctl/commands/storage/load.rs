//! `restore --into`: writes the keys of a backup or a snapshot into a running cluster.

use std::path::Path;

use quorate_backup::{Archive, Contents, Error, Existing, Load, LoadOptions, LoadReport, Summary, Warning};
use serde_json::json;

use super::warning::{self, notes};
use super::{connect, failed};
use crate::cli::storage::{Nodes, Restore};
use crate::cli::{Cli, Global};
use crate::cluster::cluster_status::{evictions, gather};
use crate::cluster::session::{Session, runtime};
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::problem::Problem;
use crate::output::text::{bytes, count, counted, time};

const VERB: &str = "restore";
const UNCHANGED: &str = "nothing was written";

/// Writes the backup or snapshot into the cluster that `cli` names, which must be called `cluster`.
pub fn load(args: &Restore, cluster: &str, cli: &Cli, here: &Path, screen: &mut Screen<'_>) -> Ended {
    let (unchanged, keyspace) = (failed(VERB, UNCHANGED), args.keyspace.as_deref());
    let restoration = Restoration { verb: VERB, args, cluster, archive: None, by_default: Existing::Refuse };
    if let Some(name) = &args.snapshot {
        let (links, _) = connect(cli, here, &Nodes::default())?;
        let contents = Contents::of_available(&links, name, keyspace).map_err(unchanged)?;
        return restoration.write(contents, &cli.global, here, screen);
    }
    let archive = Archive::open(args.directory(), args.backup).map_err(unchanged)?;
    write!(screen.err, "{}", notes(&archive.rebuilt))?;
    let contents = Contents::of_archive(&archive, &[], &[], keyspace).map_err(unchanged)?;
    Restoration { archive: Some(&archive), ..restoration }.write(contents, &cli.global, here, screen)
}

/// A command that writes the keys of some snapshots into a running cluster.
pub struct Restoration<'a> {
    pub verb: &'static str,
    pub args: &'a Restore,
    /// The name that the cluster must have.
    pub cluster: &'a str,
    /// Where the snapshots are, unless they are read from the nodes.
    pub archive: Option<&'a Archive>,
    /// What becomes of the cluster's keys if no flag says so.
    pub by_default: Existing,
}

impl Restoration<'_> {
    /// Checks and writes `contents`. The caller keeps their links, which can't be dropped inside a runtime.
    pub fn write(&self, contents: Contents, global: &Global, here: &Path, screen: &mut Screen<'_>) -> Ended {
        let Restoration { verb, args, cluster, archive, .. } = *self;
        let unchanged = failed(verb, UNCHANGED);
        let names: Vec<String> = contents.keyspaces().iter().map(|spec| spec.name.clone()).collect();
        if args.renamed.is_some() && names.len() > 1 {
            let advice = format!("--keyspace with one of {}", names.join(", "));
            return Err(Problem::refused("--as is for one keyspace", advice).answer(verb, UNCHANGED).into());
        }
        let existing = match (args.if_absent, args.replace) {
            (true, _) => Existing::Keep,
            (false, true) => Existing::Replace,
            (false, false) => self.by_default,
        };
        let incomplete = match existing {
            Existing::Refuse => "some keys may be written; repeat the command with --if-absent",
            Existing::RefuseOverlap | Existing::Replace | Existing::Keep => {
                "some keys may be written; repeat the command"
            }
        };
        let (mut warnings, mut lacks) = (contents.warnings(), Vec::new());
        // A script may restore the snapshot of each node in turn, so the gaps of a directory only change the exit code.
        match archive {
            Some(_) => warnings.extend(contents.gaps().into_iter().map(Warning::Gap)),
            None => lacks.extend(contents.gaps().iter().map(warning::lack)),
        }
        write!(screen.err, "{}", notes(&warnings))?;
        if !lacks.is_empty() && !args.partial {
            let advice =
                "start the nodes that have the snapshot; or --partial, which writes what the others have";
            let problem = Problem { exit: Exit::Unavailable, errors: lacks, advice: advice.to_owned() };
            return Err(problem.answer(verb, UNCHANGED).into());
        }
        let options = LoadOptions {
            cluster: cluster.to_owned(),
            prefix: args.prefix.as_ref().map(|prefix| prefix.0.clone()),
            renamed: args.renamed.clone(),
            existing,
            partial: args.partial,
            timeout: global.timeout,
        };
        let runtime = runtime()?;
        let session = runtime.block_on(Session::open(global, here))?;
        let status = runtime.block_on(gather(&session, verb))?;
        let load = runtime
            .block_on(Load::survey(contents, &session.client, status.clone(), &options))
            .map_err(unchanged)?;
        write!(screen.err, "{}", notes(&load.damage()))?;
        let mut report = load.dry_run().map_err(unchanged)?;
        if !args.dry_run {
            report = runtime.block_on(load.write(archive)).map_err(failed(verb, incomplete))?;
            let names = args.renamed.clone().map_or(names, |name| vec![name]);
            lacks.extend(runtime.block_on(evictions(&session, &status, &names)));
        }
        Ok(screen.show(&self.render(&report, &warnings, lacks))?)
    }

    /// `shown` are the warnings that are on standard error already.
    fn render(&self, report: &LoadReport, shown: &[Warning], lacks: Vec<String>) -> Answer {
        let Restoration { verb, args, cluster, .. } = *self;
        let LoadReport { summary, selected, written, existing, left_out, warnings } = report;
        let (result, end) = if args.dry_run {
            ("verified", format!("nothing written; {} selected", counted(*selected, "key")))
        } else {
            let kept =
                if *existing > 0 { format!(", {} existed already", count(*existing)) } else { String::new() };
            ("restored", format!("{} written into cluster {cluster}{kept}", counted(*written, "key")))
        };
        let left_out: Vec<String> = left_out.iter().map(Error::to_string).chain(lacks).collect();
        let Summary { cluster: from, created_ms, nodes, bytes: size } = summary;
        let (created, nodes) = (time(*created_ms), counted(*nodes, "node"));
        let verified = self.archive.map_or_else(String::new, |_| format!("{} verified, ", bytes(*size)));
        let text = format!("cluster {from}, {nodes}, {created}: {verified}{end}\n");
        let fields = json!({
            "verb": verb, "result": result, "cluster": from, "into": cluster, "created": created, "bytes": size, "keys": written,
            "left_out": left_out, "selected": selected, "existing": existing,
            "warnings": shown.iter().chain(warnings).map(warning::text).collect::<Vec<_>>(),
        });
        let mut note = notes(warnings);
        note.extend(left_out.iter().flat_map(|what| ["kvctl: left out: ", what, "\n"]));
        let is_whole = left_out.is_empty() && !shown.iter().any(|warning| matches!(warning, Warning::Gap(_)));
        Answer::new(if is_whole { Exit::Ok } else { Exit::Partial }, text, fields).with_note(note)
    }
}
