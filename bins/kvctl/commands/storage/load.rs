//! `restore --into`: writes the keys of a backup into a running cluster.

use std::path::Path;

use quorate_backup::{Archive, Contents, Error, Existing, Load, LoadOptions, LoadReport, Summary};
use quorate_wire::KeyspaceSpec;
use serde_json::json;

use super::failed;
use super::warning::{self, notes};
use crate::cli::Global;
use crate::cli::storage::Restore;
use crate::cluster::cluster_status::gather;
use crate::cluster::session::{Session, runtime};
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::problem::Problem;
use crate::output::text::{bytes, count, counted, time};

const VERB: &str = "restore";
const UNCHANGED: &str = "nothing was written";

/// Writes the backup into the cluster that `global` names, which must be called `cluster`.
pub fn load(args: &Restore, cluster: &str, global: &Global, here: &Path, screen: &mut Screen<'_>) -> Ended {
    let unchanged = failed(VERB, UNCHANGED);
    let archive = Archive::open(&args.from, args.backup).map_err(unchanged)?;
    write!(screen.err, "{}", notes(&archive.rebuilt))?;
    let contents = Contents::of_archive(&archive, &[], &[], args.keyspace.as_deref()).map_err(unchanged)?;
    let keyspaces = contents.keyspaces();
    if args.renamed.is_some() && keyspaces.len() > 1 {
        let names: Vec<&str> = keyspaces.iter().map(|spec| &*spec.name).collect();
        let advice = format!("--keyspace with one of {}", names.join(", "));
        return Err(Problem::refused("--as is for one keyspace", advice).answer(VERB, UNCHANGED).into());
    }
    let incomplete = if args.if_absent {
        "some keys may be written; repeat the restore"
    } else if args.prefix.is_none() && keyspaces.iter().any(KeyspaceSpec::is_serial) {
        "some keys may be written; truncate the serial keyspaces, and repeat the restore with --replace"
    } else {
        "some keys may be written; repeat the restore with --replace"
    };
    let options = LoadOptions {
        cluster: cluster.to_owned(),
        prefix: args.prefix.as_ref().map(|prefix| prefix.0.clone()),
        renamed: args.renamed.clone(),
        existing: match (args.if_absent, args.replace) {
            (true, _) => Existing::Keep,
            (false, true) => Existing::Replace,
            (false, false) => Existing::Refuse,
        },
        partial: args.partial,
        timeout: global.timeout,
    };
    let runtime = runtime()?;
    let session = runtime.block_on(Session::open(global, here))?;
    let status = runtime.block_on(gather(&session, VERB))?;
    let load =
        runtime.block_on(Load::survey(contents, &session.client, status, &options)).map_err(unchanged)?;
    write!(screen.err, "{}", notes(&load.damage()))?;
    let mut report = load.dry_run().map_err(unchanged)?;
    if !args.dry_run {
        report = runtime.block_on(load.write(&archive)).map_err(failed(VERB, incomplete))?;
    }
    Ok(screen.show(&render(&report, cluster, args))?)
}

fn render(report: &LoadReport, cluster: &str, args: &Restore) -> Answer {
    let LoadReport { summary, selected, written, existing, left_out, warnings } = report;
    let (result, end) = if args.dry_run {
        ("verified", format!("nothing written; {} selected", counted(*selected, "key")))
    } else {
        let kept =
            if *existing > 0 { format!(", {} existed already", count(*existing)) } else { String::new() };
        ("restored", format!("{} written into cluster {cluster}{kept}", counted(*written, "key")))
    };
    let left_out: Vec<String> = left_out.iter().map(Error::to_string).collect();
    let Summary { cluster: from, created_ms, nodes, bytes: size } = summary;
    let (created, nodes) = (time(*created_ms), counted(*nodes, "node"));
    let text = format!("cluster {from}, {nodes}, {created}: {} verified, {end}\n", bytes(*size));
    let fields = json!({
        "verb": VERB, "result": result, "cluster": from, "into": cluster, "created": created, "bytes": size, "keys": written,
        "left_out": left_out, "selected": selected, "existing": existing,
        "warnings": warnings.iter().map(warning::text).collect::<Vec<_>>(),
    });
    let mut note = notes(warnings);
    note.extend(left_out.iter().flat_map(|what| ["kvctl: left out: ", what, "\n"]));
    Answer::new(if left_out.is_empty() { Exit::Ok } else { Exit::Partial }, text, fields).with_note(note)
}
