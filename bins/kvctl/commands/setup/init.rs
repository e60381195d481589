//! `setup init`: writes the directory of a new cluster.

use std::fmt::Write as _;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use quorate_config::Config;
use serde_json::json;
use toml_edit::{Table, value};

use super::backup_settings::{BackupSettings, temporary_key};
use super::{
    BACKUP_CA, BACKUP_CREDENTIALS, BACKUP_ENV, CA, CONFIG, PORTS, PROMETHEUS, USERS, alerts, describe,
    next_steps, quoted, read_text, write_env, write_targets,
};
use crate::cli::Global;
use crate::cli::security::{NewUser, User, UserVerb};
use crate::cli::setup::Init;
use crate::commands::{cert, user};
use crate::output::answer::{Abort, Answer};
use crate::output::exit::Exit;
use crate::output::files::{self, Readers, refused, unusable};

/// The operator's variables that backups to S3 inherit. None of them is a secret.
const S3_VARIABLES: &str = "AWS_REGION AWS_DEFAULT_REGION AWS_ENDPOINT_URL AWS_ENDPOINT_URL_S3 AWS_PROFILE \
                            AWS_MAX_ATTEMPTS KV_S3_ADDRESSING KV_S3_ENCRYPTION KV_S3_KMS_KEY";
/// The first of these that is set names the CAs for S3.
const CA_VARIABLES: [&str; 3] = ["AWS_CA_BUNDLE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"];
/// A backup reads these too, but they describe the operator's machine, and may have a password.
const LOCAL_VARIABLES: [&str; 7] =
    ["https_proxy", "HTTPS_PROXY", "http_proxy", "all_proxy", "ALL_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR"];

pub(super) fn run(args: &Init, global: &Global) -> Result<Answer, Abort> {
    let config = create(&args.dir, &config_text(args), |dir| {
        write_users(dir, global)?;
        Ok(write_backup_files(dir, args)?)
    })?;
    Ok(summary(args, &config))
}

/// Creates `dir` with the configuration `text`, a new CA, and the files that `fill` writes. After an error, it does not exist.
pub(super) fn create(
    dir: &Path,
    text: &str,
    fill: impl Fn(&Path) -> Result<(), Abort>,
) -> Result<Config, Abort> {
    let dir = &std::path::absolute(dir).map_err(|error| unusable("create", dir, &error))?;
    if dir.symlink_metadata().is_ok() {
        let advice = "`kvctl setup add` for a further machine, or another directory for another cluster";
        return Err(refused(&format!("{} exists already", dir.display()), advice).into());
    }
    let config = Config::parse(text, dir)?;
    DirBuilder::new().mode(0o700).create(dir).map_err(|error| unusable("create", dir, &error))?;
    let write = |name: &str, text: &str| files::replace(&dir.join(name), text, Readers::Owner);
    let written = || {
        cert::issue_first(&config)?;
        write(&format!("{PROMETHEUS}/ca.crt"), &read_text(&dir.join(CA))?)?;
        alerts::write(dir)?;
        write_targets(dir, &config)?;
        fill(dir)?;
        write_env(dir)?;
        // This file comes last, so that the directory of an interrupted command gives no bundle.
        write(CONFIG, text).map_err(Abort::from)
    };
    written().inspect_err(|_| drop(fs::remove_dir_all(dir)))?;
    Ok(config)
}

fn config_text(args: &Init) -> String {
    let mut text = format!(
        "# Edit this file in the directory of `kvctl setup`, and then install each machine's bundle again.\n\
         # `kvctl config print-default` lists all settings.\n\n\
         [cluster]\nname = {}\n{}\n[[keyspace]]\nname = \"default\"\nn = {}\n",
        value(&*args.dir.file_name().unwrap_or_default().to_string_lossy()),
        include_str!("settings.toml"),
        args.machines.len().min(3)
    );
    for machine in &args.machines {
        let mut entry = Table::new();
        describe(machine, &mut entry);
        let _ = write!(text, "\n[[node]]\n{entry}");
    }
    text
}

fn write_users(dir: &Path, global: &Global) -> Result<(), Abort> {
    for (name, rights, folder) in [
        ("admin", &["read", "write", "operate"][..], ""),
        ("app", &["read", "write"], ""),
        ("backup", &["read", "operate"], ""),
        ("monitor", &["observe"], PROMETHEUS),
    ] {
        let keyspaces = |right| if rights.contains(&right) { vec!["*".to_owned()] } else { Vec::new() };
        let verb = UserVerb::Add(NewUser {
            name: name.to_owned(),
            read: keyspaces("read"),
            write: keyspaces("write"),
            observe: rights.contains(&"observe"),
            operate: rights.contains(&"operate"),
            audit: "none".to_owned(),
            write_secret: Some(dir.join(folder).join(format!("{name}.secret"))),
        });
        user::run(&User { file: Some(dir.join(USERS)), verb }, global, dir)?;
    }
    Ok(())
}

/// Writes what the scheduled backup needs beside its secret.
fn write_backup_files(dir: &Path, args: &Init) -> Result<(), Answer> {
    let Some(to) = &args.backup_to else { return Ok(()) };
    let mut env = format!("BACKUP_TO={to}\nBACKUP_KEEP=7\n");
    if BackupSettings::parse(&env)?.dir().is_none() {
        env.extend(S3_VARIABLES.split(' ').filter_map(|name| Some(format!("{name}={}\n", variable(name)?))));
        let (settings, file) = (BackupSettings::parse(&env)?, dir.join(BACKUP_CREDENTIALS));
        let given = args.backup_credentials.as_deref().map(read_text).transpose()?.unwrap_or_default();
        files::replace(&file, &settings.profile(&given)?, Readers::Owner)?;
        if let Some((_, ca)) = ca_for_s3().filter(|(_, path)| !path.is_dir()) {
            files::replace(&dir.join(BACKUP_CA), &read_text(&ca)?, Readers::Owner)?;
        }
        settings.check_place(&settings.environment(dir, ""))?;
    }
    files::replace(&dir.join(BACKUP_ENV), &env, Readers::Owner)
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn ca_for_s3() -> Option<(&'static str, PathBuf)> {
    CA_VARIABLES.into_iter().find_map(|name| Some((name, variable(name)?.into())))
}

/// The reasons why a backup to S3 may work in the operator's shell, but not at night.
fn warnings_about_s3(dir: &Path) -> String {
    let ca_dir = ca_for_s3().filter(|(_, path)| path.is_dir()).map(|(name, _)| name);
    let left_out = LOCAL_VARIABLES.into_iter().filter(|name| variable(name).is_some()).chain(ca_dir);
    let left_out = left_out.filter(|_| dir.join(BACKUP_CREDENTIALS).exists()).collect::<Vec<_>>().join(", ");
    let line = format!("backups don't inherit {left_out}: add to {BACKUP_ENV} what the machines need");
    let lines = (!left_out.is_empty()).then_some(&*line).into_iter().chain(temporary_key(dir));
    lines.flat_map(|line| ["WARN  ", line, "\n"]).collect()
}

fn summary(args: &Init, config: &Config) -> Answer {
    let (dir, cluster) = (quoted(&args.dir), &config.cluster.name);
    let sentinels: Vec<_> = config.nodes.iter().filter_map(|node| config.sentinel_addr(&node.id)).collect();
    let text = format!(
        "{dir} has the CA and the secrets of the cluster {cluster}. Keep it private, and keep a copy.\n\n\
         Open these TCP ports on each machine:\n{}\n{}  . {dir}/env; kvctl status\n\n\
         Add to prometheus.yml:\n{}\n\
         Applications ask the Sentinels {} for mymaster.\n\
         They use TLS with {dir}/{CA}, and log in as app with {dir}/app.secret, also at the Sentinels.\n",
        PORTS.map(|(_, port, clients)| format!("  {port:>5}  for {clients}\n")).concat(),
        next_steps(&args.dir, &args.machines),
        include_str!("job.yml"),
        sentinels.join(", ")
    );
    let notes = [
        (sentinels.len() < 3).then_some("note:  with fewer than three nodes, none may fail\n"),
        args.backup_to.is_none().then_some("note:  without --backup-to, no backups are made\n"),
    ];
    let fields = json!({ "verb": "setup init", "cluster": cluster, "sentinels": sentinels });
    Answer::new(Exit::Ok, text, fields)
        .with_note(notes.into_iter().flatten().collect::<String>() + &warnings_about_s3(&args.dir))
}
