//! What the verbs that change the list of machines share.
//!
//! The cluster changes first and `cluster.toml` last, so a command that has failed in between can be repeated.

use std::path::Path;

use quorate_client::Options;
use quorate_config::Config;
use quorate_wire::TopologyMember;
use toml_edit::{ArrayOfTables, DocumentMut, value};

use super::{CONFIG, certificate_files, write_targets};
use crate::cli::topology::{AskedNode, Topology, TopologyVerb};
use crate::cli::{Cli, Format, Global};
use crate::cluster::session::{Session, runtime};
use crate::commands::topology;
use crate::output::answer::{Abort, Answer, Screen};
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::files::{self, Readers, refused};
use crate::output::problem::Problem;

/// A configuration whose `[[node]]` entries are edited.
pub(super) struct NodeList(DocumentMut);

impl NodeList {
    pub(super) fn parse(text: &str) -> Result<NodeList, Answer> {
        let has_entries = |it: &DocumentMut| it.get("node").is_some_and(toml_edit::Item::is_array_of_tables);
        let unusual = || refused("cluster.toml has no [[node]] entries", "write each node as such an entry");
        text.parse().ok().filter(has_entries).map(NodeList).ok_or_else(unusual)
    }

    pub(super) fn entries(&mut self) -> &mut ArrayOfTables {
        self.0["node"].as_array_of_tables_mut().expect("`parse` has checked it")
    }

    /// Its text, with all nodes and a `further` address as seeds. With seeds, a node with an empty disk joins. With only a list,
    /// it would try to found a second cluster.
    pub(super) fn with_seeds(mut self, further: Option<&str>) -> String {
        let listed = self.entries().iter().filter_map(|entry| entry.get("addr")?.as_str());
        let seeds = listed.chain(further).collect::<Vec<_>>().join(", ");
        self.0["cluster"]["seeds"] = value(seeds);
        self.0.to_string()
    }
}

/// The position of the node `name` in `config`.
pub(super) fn position(config: &Config, name: &str) -> Result<usize, Answer> {
    let unknown = || refused(&format!("cluster.toml does not list {name}"), "the id of one of its nodes");
    config.nodes.iter().position(|node| node.id == name).ok_or_else(unknown)
}

/// Runs the verb that `choose` returns for the members of the cluster of `dir`, and returns what it has printed.
pub(super) fn change_cluster(
    dir: &Path,
    cli: &Cli,
    screen: &mut Screen<'_>,
    choose: impl FnOnce(&[TopologyMember]) -> Result<Option<TopologyVerb>, Answer>,
) -> Result<String, Abort> {
    // The variables of the shell may be those of another cluster.
    let mut global = Global { endpoints: Vec::new(), config: Some(dir.join(CONFIG)), ..cli.global.clone() };
    let login = &mut global.credentials;
    (login.ca, login.user, login.secret_file) =
        (None, Some("admin".to_owned()), Some(dir.join("admin.secret")));
    let mut report = Vec::new();
    let mut captured =
        Screen { format: Format::Table, look: screen.look, out: &mut report, err: &mut *screen.err };
    let exit = runtime()?.block_on(Box::pin(async {
        let wait_max = cli.has_timeout.then_some(global.timeout);
        let session = Session { wait_max, ..Session::open(&global, Path::new("")).await? };
        let request = RequestInfo::of("setup");
        let view = session.call(request, session.client.topology(&Options::default())).await?.value.topology;
        if view.lineage.is_empty() {
            let unfounded = refused("the cluster is not founded yet", "install all its first machines");
            return Err(Abort::from(unfounded));
        }
        let Some(verb) = choose(&view.members)? else { return Ok(Exit::Ok) };
        let args = Topology { verb: Some(verb), asked: AskedNode::default() };
        topology::topology(&session, &args, &mut captured).await
    }))?;
    if exit != Exit::Ok {
        let problem = Problem::new(exit, "the change of the members is not complete", "repeat this command");
        return Err(problem.answer("setup", "the directory is unchanged").into());
    }
    Ok(String::from_utf8_lossy(&report).into_owned())
}

/// Makes `text` the configuration in `dir`. Deletes the certificate of a node that is `gone`, or `cert renew` would renew it.
pub(super) fn save(dir: &Path, text: &str, gone: Option<&str>) -> Result<(), Answer> {
    write_targets(dir, &Config::parse(text, dir)?)?;
    let certificates = gone.into_iter().flat_map(certificate_files).map(|name| dir.join(name));
    for file in certificates.filter(|file| file.exists()) {
        std::fs::remove_file(&file).map_err(|error| files::unusable("delete", &file, &error))?;
    }
    files::replace(&dir.join(CONFIG), text, Readers::Owner)
}
