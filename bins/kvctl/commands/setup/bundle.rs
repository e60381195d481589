//! The files of one machine as one TOML text, whose first line is a checksum of the rest.
//!
//! Invariant: a bundle has only the files of [`file_names`]. So none leaves the directory with the CA's key, and none is installed
//! at another path. The checksum detects accidents, not forgery.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal as _};
use std::path::Path;

use quorate_auth::SecretHash;
use quorate_config::{Config, InputLimit, Overlay};
use toml_edit::{DocumentMut, table, value};

use super::backup_settings::BackupSettings;
use super::{
    BACKUP_CA, BACKUP_CREDENTIALS, BACKUP_ENV, BACKUP_SECRET, CA, CONFIG, RESTORE_ENV, USERS,
    certificate_files, contradictions, read_text, restore_settings, text_of,
};
use crate::cli::setup::is_node_name;
use crate::output::answer::Answer;
use crate::output::files::{refused, unusable};

const LIMIT: InputLimit = InputLimit::new("a bundle", 64 << 20);

pub(super) struct Bundle {
    pub(super) node: String,
    /// The text of each file, by its path below `/etc/quorate`.
    pub(super) files: BTreeMap<String, String>,
}

/// The files of `node`. `has` says whether it has an optional one.
fn file_names(node: &str, has: impl Fn(&str) -> bool) -> Vec<String> {
    let mut names = vec![CONFIG, USERS, CA];
    if has(BACKUP_ENV) {
        names.extend([BACKUP_ENV, BACKUP_SECRET]);
    }
    names.extend([RESTORE_ENV, BACKUP_CREDENTIALS, BACKUP_CA].into_iter().filter(|name| has(name)));
    names.into_iter().map(str::to_owned).chain(certificate_files(node)).collect()
}

fn checksum_line(body: &str) -> String {
    format!("checksum = \"{}\"", SecretHash::of(body.trim().as_bytes()))
}

impl Bundle {
    /// The bundle of `node`, from the files that `dir` has now, and the warnings about them. `restore` is the number of a backup.
    pub(super) fn of(dir: &Path, node: &str, restore: Option<u64>) -> Result<(Bundle, String), Answer> {
        let config = Config::load_with(&dir.join(CONFIG), &Overlay::default())?;
        let ids: Vec<_> = config.nodes.iter().map(|node| node.id.as_str()).collect();
        if !ids.contains(&node) || !is_node_name(node) {
            let advice = format!("one of {}, or `kvctl setup add` for a new machine", ids.join(", "));
            return Err(refused(&format!("{} has no machine {node:?}", dir.display()), &advice));
        }
        let names = file_names(node, |name| name == BACKUP_ENV && ids[0] == node && dir.join(name).exists());
        let files = names.into_iter().map(|name| read_text(&dir.join(&name)).map(|text| (name, text)));
        let mut files: BTreeMap<_, _> = files.collect::<Result<_, _>>()?;
        let users = contradictions::secret_files(dir)?.into_keys().collect::<Vec<_>>().join(",");
        contradictions::check_certificate(&config, node)?;
        if let Some(number) = restore {
            let text =
                format!("{}\nRESTORE_BACKUP={number}\nRESTORE_SECRETS={users}\n", restore_settings(dir)?);
            files.insert(RESTORE_ENV.to_owned(), text);
        }
        let (mut profiles, credentials) = (BTreeSet::new(), dir.join(BACKUP_CREDENTIALS));
        for text in [BACKUP_ENV, RESTORE_ENV].iter().filter_map(|name| files.get(*name)) {
            let settings = BackupSettings::parse(text)?;
            if settings.dir().is_none() && credentials.exists() {
                profiles.insert(settings.profile(&read_text(&credentials)?)?);
            }
        }
        if !profiles.is_empty() {
            files.insert(BACKUP_CREDENTIALS.to_owned(), profiles.into_iter().collect());
        }
        if (files.contains_key(BACKUP_ENV) || restore.is_some()) && dir.join(BACKUP_CA).exists() {
            files.insert(BACKUP_CA.to_owned(), read_text(&dir.join(BACKUP_CA))?);
        }
        Ok((Bundle { node: node.to_owned(), files }, contradictions::warnings(dir, &config, node)?))
    }

    pub(super) fn to_text(&self) -> String {
        let mut document = DocumentMut::new();
        document["node"] = value(&self.node);
        document["files"] = table();
        for (name, text) in &self.files {
            document["files"][name] = value(text);
        }
        format!("{}\n{document}", checksum_line(&document.to_string()))
    }

    /// Reads `file`, or else standard input. No error quotes the text, because it has secrets.
    pub(super) fn read(file: Option<&Path>) -> Result<Bundle, Answer> {
        let bytes = match file.filter(|file| *file != Path::new("-")) {
            Some(file) => LIMIT.read_file(file),
            None if io::stdin().is_terminal() => Ok(Vec::new()),
            None => LIMIT.read(io::stdin()),
        };
        let source = file.unwrap_or(Path::new("standard input"));
        let text =
            bytes.and_then(|bytes| text_of(&bytes)).map_err(|error| unusable("read", source, &error))?;
        let (checksum, body) = text.trim_start().split_once('\n').unwrap_or_default();
        if checksum != checksum_line(body) {
            let why = format!("{} has no bundle, or one that was cut short or edited", source.display());
            return Err(refused(
                &why,
                "the output of `kvctl setup bundle DIR NODE`; make any changes in DIR",
            ));
        }
        let advice = "make it with the release of kvctl that this machine has";
        Bundle::parse(body).ok_or_else(|| refused("the bundle lacks a file, or has an unknown one", advice))
    }

    fn parse(body: &str) -> Option<Bundle> {
        let document: DocumentMut = body.parse().ok()?;
        let node = document.get("node")?.as_str().filter(|node| is_node_name(node))?;
        let given = document.get("files")?.as_table()?;
        let names = file_names(node, |name| given.contains_key(name)).into_iter();
        let files = names.map(|name| given.get(&name)?.as_str().map(|text| (name, text.to_owned())));
        let files: BTreeMap<_, _> = files.collect::<Option<_>>()?;
        (files.len() == given.len()).then(|| Bundle { node: node.to_owned(), files })
    }
}
