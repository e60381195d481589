//! `backup.env`, read as systemd and then `kvctl backup` will read it.

use std::path::Path;

use quorate_types::bare_value;

use super::{BACKUP_CREDENTIALS, BACKUP_ENV, FILES_FOR_S3, last_value, read_text, variables};
use crate::cli::Cli;
use crate::output::answer::Answer;
use crate::output::files::refused;
use crate::output::problem::Problem;

const OWN_VARIABLES: [&str; 3] = ["BACKUP_TO", "BACKUP_KEEP", "BACKUP_FLAGS"];

pub(super) struct BackupSettings {
    /// The directory, or the address in S3.
    pub(super) place: String,
    pub(super) variables: Vec<(String, String)>,
}

impl BackupSettings {
    /// Refuses lines that systemd would ignore, and values that the service's command would refuse.
    pub(super) fn parse(text: &str) -> Result<BackupSettings, Answer> {
        let invalid = |why: &str| {
            let advice = "NAME=VALUE on each line, without `export`, and comments on lines of their own";
            refused(&format!("{BACKUP_ENV}: {why}"), advice)
        };
        let text = text.replace("\\\n", "");
        let variables = variables(&text);
        let get = |name| last_value(&variables, name);
        let place = checked_place(get("BACKUP_TO").unwrap_or_default())?.to_owned();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            let name = line.split_once('=').map_or("", |(name, _)| name.trim());
            let is_valid = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            if !is_valid && !line.is_empty() && !line.starts_with(['#', ';']) {
                return Err(invalid(&format!("systemd would ignore line {number}")));
            }
            if name.starts_with("BACKUP_") && !OWN_VARIABLES.contains(&name) {
                return Err(invalid(&format!("{name} is none of {}", OWN_VARIABLES.join(", "))));
            }
        }
        // This is the command of quorate-backup.service.
        let command =
            ["kvctl", "backup", "--to", &place, "--keep", get("BACKUP_KEEP").unwrap_or("7"), "--skip-down"];
        let flags = get("BACKUP_FLAGS").unwrap_or_default().split_whitespace().map(bare_value);
        Cli::of(command.into_iter().chain(flags)).map_err(|why| {
            invalid(why.to_string().lines().next().unwrap_or_default().trim_start_matches("error: "))
        })?;
        Ok(BackupSettings { place, variables })
    }

    /// The directory of the backups; `None` for S3.
    pub(super) fn dir(&self) -> Option<&str> {
        self.place.starts_with('/').then_some(&self.place)
    }

    /// The one profile that the backups use of the credentials file `text`.
    pub(super) fn profile(&self, text: &str) -> Result<String, Answer> {
        let name = last_value(&self.variables, "AWS_PROFILE").filter(|name| !name.is_empty());
        let name = name.unwrap_or("default");
        quorate_backup::only_profile(text, name).ok_or_else(|| {
            let advice = format!(
                "a file with aws_access_key_id and aws_secret_access_key in [{name}], as --backup-credentials or as \
                 {BACKUP_CREDENTIALS} in the directory; AWS_PROFILE selects another profile"
            );
            refused("there are no credentials for S3", &advice)
        })
    }

    /// The variables of a backup with the files in `dir`, on a machine whose service has `inherited`. Later ones have priority,
    /// as in the unit.
    pub(super) fn environment(&self, dir: &Path, inherited: &str) -> Vec<(String, String)> {
        let files = FILES_FOR_S3.into_iter().filter(|(_, name)| dir.join(name).exists());
        let files = files.map(|(variable, name)| (variable.to_owned(), dir.join(name).display().to_string()));
        files.chain(variables(inherited)).chain(self.variables.clone()).collect()
    }

    /// Checks the address, the credentials and the trusted CAs for S3, as a backup on this machine would. Sends nothing.
    pub(super) fn check_place(&self, environment: &[(String, String)]) -> Result<(), Answer> {
        let variable = |name: &str| last_value(environment, name).map(str::to_owned);
        quorate_backup::check_location(Path::new(&self.place), &variable)
            .map_err(|error| Problem::from(error).answer("setup", "nothing was changed"))
    }
}

/// A warning if the nightly backup of `dir` has a key for S3 that expires.
pub(super) fn temporary_key(dir: &Path) -> Option<&'static str> {
    let settings = BackupSettings::parse(&read_text(&dir.join(BACKUP_ENV)).ok()?).ok()?;
    let profile = read_text(&dir.join(BACKUP_CREDENTIALS)).and_then(|text| settings.profile(&text));
    let has_token = last_value(&settings.variables, "AWS_SESSION_TOKEN").is_some()
        || profile.is_ok_and(|profile| profile.contains("aws_session_token"));
    (has_token && settings.dir().is_none()).then_some(
        "the key for S3 is temporary (aws_session_token), so backups will fail when it expires: put a lasting key \
         into backup.credentials",
    )
}

fn checked_place(to: &str) -> Result<&str, Answer> {
    let is_plain = to.chars().all(|c| c.is_alphanumeric() || "/:.-_=+@".contains(c));
    // The sandbox of the service hides these directories.
    let is_hidden = ["/home", "/root", "/tmp", "/var/tmp"].iter().any(|dir| Path::new(to).starts_with(dir));
    if is_plain && !is_hidden && (to.starts_with('/') || to.starts_with("s3://")) {
        return Ok(to);
    }
    let advice =
        "s3://BUCKET/PATH, or an absolute path without blanks, outside the home and temporary directories";
    Err(refused(&format!("the service can't back up to {to:?}"), advice))
}
