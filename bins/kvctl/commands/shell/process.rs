//! Runs a line of the shell as a process of its own, so that Ctrl-C can end a verb that blocks without ending the shell.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

use clap::ValueEnum as _;
use quorate_status::text::duration_to_text;

use crate::cli::security::CredentialArgs;
use crate::cli::{CommandLine, Global};
use crate::commands::import::redis::{PASSWORD_VARIABLE, Url};

/// Whether `line` needs another connection than that of the shell.
pub fn has_own_connection(line: &CommandLine) -> bool {
    let flags =
        ["local_datacenter", "ca", "client_cert", "client_key", "user", "secret_file", "password_file"];
    names_cluster(line) || flags.iter().any(|id| line.has(id))
}

/// Whether `line` is meant for a cluster that it names itself.
pub fn names_cluster(line: &CommandLine) -> bool {
    line.has("endpoints") || line.has("config")
}

/// The running program. The link of Linux leads to it even after an upgrade has replaced its file.
fn own_program() -> io::Result<PathBuf> {
    let link = PathBuf::from("/proc/self/exe");
    if link.exists() { Ok(link) } else { std::env::current_exe() }
}

/// The process for `line`. It gets the shell's flags as variables, so that its own flags override them.
///
/// The shell's credentials are not passed on to a line that names a cluster.
pub fn command(line: &CommandLine, shell: &Global) -> Command {
    let name = std::env::args_os().next().unwrap_or_else(|| "kvctl".into());
    let mut kvctl = Command::new(own_program().unwrap_or_else(|_| name.clone().into()));
    kvctl.arg0(name);
    let source =
        line.matches.subcommand_matches("import").and_then(|import| import.get_one::<PathBuf>("source"));
    for word in &line.words[1..] {
        // All users of the machine see the arguments of a process, but not its variables.
        let url = source.filter(|source| source.as_os_str() == word);
        match url.and_then(|url| Url::of(url)?.split_password()) {
            Some((url, password)) => kvctl.arg(url).env(PASSWORD_VARIABLE, OsString::from_vec(password)),
            None => kvctl.arg(word),
        };
    }
    let format = shell.output.to_possible_value().expect("no format is hidden");
    kvctl.env("KV_OUTPUT", format.get_name()).env("KV_TIMEOUT", duration_to_text(shell.timeout));
    if names_cluster(line) {
        kvctl.env_remove("KV_ENDPOINTS");
        return kvctl;
    }
    let CredentialArgs { ca, client_cert, client_key, user, secret_file, password_file } =
        shell.credentials.clone();
    let variables: [(_, Option<OsString>); 9] = [
        ("KV_ENDPOINTS", Some(shell.endpoints.join(",").into())),
        ("KV_CONFIG", shell.config.clone().map(Into::into)),
        ("KV_LOCAL_DATACENTER", shell.local_datacenter.clone().map(Into::into)),
        ("KV_CACERT", ca.map(Into::into)),
        ("KV_CLIENT_CERT", client_cert.map(Into::into)),
        ("KV_CLIENT_KEY", client_key.map(Into::into)),
        ("KV_USER", user.map(Into::into)),
        ("KV_SECRET_FILE", secret_file.map(Into::into)),
        ("KV_PASSWORD_FILE", password_file.map(Into::into)),
    ];
    // An empty variable counts as unset.
    kvctl.envs(variables.map(|(name, value)| (name, value.unwrap_or_default())));
    kvctl
}
