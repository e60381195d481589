//! `setup install`: makes this machine the node of a bundle.
//!
//! Invariants:
//! - every check comes before the first change, and a command that fails after that can be repeated;
//! - no data is deleted.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::net::UdpSocket;
use std::os::unix::fs::{OpenOptionsExt as _, chown, fchown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::unistd::{User, geteuid};
use quorate_config::{Config, NodeConfig, Overlay};
use quorate_server::{has_keys, needs_restart};
use quorate_store::disk::Identity;
use quorate_transport::tls::read_certificates;
use quorate_wal::StdIo;
use serde_json::json;

use super::backup_settings::BackupSettings;
use super::peers::{NotRestored, Peers};
use super::{
    BACKUP_CREDENTIALS, BACKUP_ENV, BACKUP_SECRET, Bundle, CA, CONFIG, FILES_FOR_S3, RESTORE_ENV, USERS,
    last_value, read_text, variables,
};
use crate::cli::setup::Install;
use crate::output::answer::{Abort, Answer};
use crate::output::exit::Exit;
use crate::output::files::{refused, unusable};
use crate::output::problem::Problem;
use crate::output::text::wall_ms;

const STATE: &str = "var/lib/quorate";
const SERVICE_ENV: &str = "etc/default/quorate";
const TIMER_ENV: &str = "etc/default/quorate-backup";
const TIMER: &str = "quorate-backup.timer";
/// The name of the directory with the staged files is this and six random characters.
const STAGE_PREFIX: &str = ".tmp";

struct Installation<'a> {
    bundle: &'a Bundle,
    root: PathBuf,
    /// `/etc/quorate` below the root.
    etc: PathBuf,
    /// The user and group of the service. They are unknown below another root.
    owner: Option<(u32, u32)>,
    /// The new text of the service's environment file.
    env: String,
    uses_systemd: bool,
}

pub(super) fn run(args: &Install) -> Result<Answer, Abort> {
    let bundle = &Bundle::read(args.file.as_deref())?;
    let this = Installation::new(bundle, args.root.as_deref())?;
    let mut overlay = Overlay { env: variables(&this.env), flags: Vec::new() };
    overlay.env.push(("STATE_DIRECTORY".to_owned(), this.root.join(STATE).display().to_string()));
    let new = Config::parse_with(&bundle.files[CONFIG], &this.etc, &overlay)?;
    let old = Config::load_with(&this.etc.join(CONFIG), &overlay).ok();
    let (_lock, stage) = this.stage().map_err(|error| unusable("write", &this.etc, &error))?;
    this.check_files(stage.path()).map_err(|why| {
        let why = why.to_string().replace(&format!("{}/", stage.path().display()), "");
        let advice = "correct the directory, and make the bundle again";
        refused(&format!("the node would not start: {why}"), advice)
    })?;
    let unused = this.check_data(stage.path(), old.as_ref(), &new)?;
    this.check_address(&new)?;
    let (backups, restored) =
        (this.settings(BACKUP_ENV, stage.path())?, this.settings(RESTORE_ENV, stage.path())?);
    let own_dir = &new.node(&bundle.node).expect("`replica` has accepted KV_NODE").data_dir;
    if restored.is_some() && Identity::path(own_dir).exists() && unused.as_ref() != Some(own_dir) {
        let advice = format!(
            "a bundle without --restore if it is restored; or stop all nodes and move {} aside, as recovery.md describes",
            own_dir.display()
        );
        return Err(refused(&format!("this machine has data of {} already", bundle.node), &advice).into());
    }
    let peers = || Peers::of(&bundle.node, stage.path());
    let warning = if restored.is_some() { check_restore(&peers()?, args)? } else { String::new() };
    let can_reload = old.is_some_and(|old| !needs_restart(&old, &new, &bundle.node));
    let (verb, action) = match this.systemctl(&["is-active", "quorate"]) {
        // The package's own node is no member.
        _ if unused.is_some() => ("restart", "restarted"),
        // Its directory was moved while it ran, and it would go on with that data.
        Ok(()) if restored.is_some() && this.uses_systemd => {
            return Err(refused("the node still runs", "`systemctl stop quorate`, and then again").into());
        }
        Ok(()) if can_reload => ("reload", "reloaded"),
        Ok(()) if args.allow_outage || !this.uses_systemd => ("restart", "restarted"),
        Ok(()) => peers()?.check_restart().map(|()| ("restart", "restarted"))?,
        Err(_) => ("restart", "started"),
    };
    unused.as_deref().map_or(Ok(()), |dir| this.set_aside(dir)).map_err(|why| failed(&why))?;
    // The data comes before the files. Otherwise a failed restore would leave a node that starts empty at the next boot.
    let (report, note) =
        restored.map(|from| this.restore(&from, stage.path(), own_dir)).transpose()?.unwrap_or_default();
    let applied = || {
        this.replace_files()?;
        this.systemctl(&[verb, "quorate"])?;
        this.schedule_backups(backups.as_ref())
    };
    applied().map_err(|why| failed(&why))?;
    let (node, cluster) = (&bundle.node, &new.cluster.name);
    let service = if this.uses_systemd { action } else { "left alone" };
    let text = format!("{report}installed {node} of the cluster {cluster}; the service was {service}\n");
    // Released scripts know only one value for a new process.
    let service = if service == "started" { "restarted" } else { service };
    let fields = json!({ "verb": "setup install", "node": node, "cluster": cluster, "service": service });
    Ok(Answer::new(Exit::Ok, text, fields).with_note(note + &warning))
}

/// Refuses a restore that other nodes would or may undo, unless that is meant. Then it returns a warning.
fn check_restore(peers: &Peers<'_>, args: &Install) -> Result<String, Answer> {
    let NotRestored { running, silent } = peers.not_restored(&args.gone)?;
    let (names, (silent, causes)): (_, (Vec<_>, Vec<_>)) = (running.join(", "), silent.into_iter().unzip());
    let why = format!("this node takes all later writes and deletions from the running nodes ({names})");
    if args.one_node {
        Ok(if names.is_empty() { String::new() } else { format!("WARN  {why}\n") })
    } else if !names.is_empty() {
        let advice = "to go back to the backup, first stop all nodes, as recovery.md describes; to refill only this \
                      node, add --one-node";
        Err(refused(&format!("the restore would be undone: {why}"), advice))
    } else if !silent.is_empty() {
        let (silent, causes) = (silent.join(","), causes.join("; "));
        let advice =
            format!("stop {silent}, and repeat this; if their data can never come back, add --gone {silent}");
        let why = format!("no answer from {silent}, whose data would undo the restore: {causes}");
        Err(refused(&why, &advice))
    } else {
        Ok(String::new())
    }
}

fn failed(why: &io::Error) -> Answer {
    let advice = "see `journalctl -u quorate`, and then install the bundle again";
    Problem::new(Exit::Files, why.to_string(), advice)
        .answer("setup install", "some files may be new, and the service may be stopped; no data was deleted")
}

impl<'a> Installation<'a> {
    fn new(bundle: &'a Bundle, root: Option<&Path>) -> Result<Self, Answer> {
        let (uses_systemd, root) = (root.is_none(), root.unwrap_or(Path::new("/")));
        let root = std::path::absolute(root).map_err(|error| unusable("use", root, &error))?;
        let owner = match User::from_name("quorate") {
            _ if root != Path::new("/") => None,
            Ok(Some(user)) if geteuid().is_root() => Some((user.uid.as_raw(), user.gid.as_raw())),
            Ok(Some(_)) => {
                return Err(refused("only root can install a bundle", "`sudo kvctl setup install`"));
            }
            _ => return Err(refused("this machine has no user quorate", "install the package first")),
        };
        if uses_systemd && !Path::new("/run/systemd/system").exists() {
            return Err(refused("systemd does not run here", "add `--root /`, and start the node yourself"));
        }
        let file = root.join(SERVICE_ENV);
        let old = if file.exists() { read_text(&file)? } else { String::new() };
        if variables(&old).iter().any(|(name, _)| name == "KV_CONFIG") {
            let why = format!("{} sets KV_CONFIG, which hides the bundle", file.display());
            return Err(refused(&why, "remove that line"));
        }
        let kept = old.lines().filter(|line| !line.starts_with("KV_NODE=")).flat_map(|line| [line, "\n"]);
        let env = kept.chain(["KV_NODE=", &bundle.node, "\n"]).collect();
        // Under the stricter mask of a hardened machine, the service could not read the new files.
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
        Ok(Installation { bundle, etc: root.join("etc/quorate"), root, owner, env, uses_systemd })
    }

    /// Writes the files into a temporary directory, as they will be installed. Returns it with a lock against other installations.
    fn stage(&self) -> io::Result<(File, tempfile::TempDir)> {
        fs::create_dir_all(&self.etc)?;
        let lock = File::open(&self.etc)?;
        if let Err(fs::TryLockError::WouldBlock) = lock.try_lock() {
            return Err(io::Error::other("another `kvctl setup install` is running"));
        }
        // An installation that was interrupted has left its secrets there.
        for entry in self.etc.read_dir()?.flatten().filter(|entry| entry.path().is_dir()) {
            if entry.file_name().to_string_lossy().starts_with(STAGE_PREFIX) {
                fs::remove_dir_all(entry.path())?;
            }
        }
        let stage = tempfile::TempDir::with_prefix_in(STAGE_PREFIX, &self.etc)?;
        self.write_files(stage.path(), |_| true).map(|()| (lock, stage))
    }

    fn write_files(&self, dir: &Path, is_wanted: impl Fn(&str) -> bool) -> io::Result<()> {
        let mut files = self.bundle.files.iter().filter(|(name, _)| is_wanted(name));
        files.try_for_each(|(name, text)| self.write(&dir.join(name), text))
    }

    /// Replaces a file in one step. The service can read it, and other users only what they need to connect.
    fn write(&self, path: &Path, text: &str) -> io::Result<()> {
        let (dir, temporary) = (path.parent().unwrap_or(&self.root), path.with_added_extension("new"));
        let is_public = [CONFIG, CA, "setup.conf"].iter().any(|name| path.ends_with(name));
        let mode = if is_public { 0o644 } else { 0o640 };
        let written = || {
            fs::create_dir_all(dir)?;
            let _ = fs::remove_file(&temporary);
            let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&temporary)?;
            fchown(&file, None, self.owner.map(|(_, group)| group))?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&temporary, path)?;
            File::open(dir)?.sync_all()
        };
        written().map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
    }

    /// Lets `replica` check the staged files, with the user and the variables of the service.
    fn check_files(&self, stage: &Path) -> io::Result<()> {
        // Some systems name the running program by a link, beside which there may be no `replica`.
        let mut replica = Command::new(std::env::current_exe()?.canonicalize()?.with_file_name("replica"));
        replica.args(["--check-config", "--config"]).arg(stage.join(CONFIG));
        replica.env_clear().envs(variables(&self.env));
        if let Some((user, group)) = self.owner {
            replica.uid(user).gid(group);
        }
        succeed(&mut replica)
    }

    /// The settings in the file `name` of the bundle, if it has that file. They must work on this machine.
    fn settings(&self, name: &str, stage: &Path) -> Result<Option<BackupSettings>, Answer> {
        let Some(text) = self.bundle.files.get(name) else { return Ok(None) };
        let settings = BackupSettings::parse(text)?;
        settings.check_place(&settings.environment(stage, &self.env))?;
        Ok(Some(settings))
    }

    /// Runs `kvctl restore` with the variables of a backup. Returns its summary and its warnings.
    fn restore(&self, from: &BackupSettings, stage: &Path, dir: &Path) -> Result<(String, String), Answer> {
        let value = |name| last_value(&from.variables, name).unwrap_or_default();
        let output = std::env::current_exe().and_then(|kvctl| {
            Command::new(kvctl)
                .args(["restore", "-o", "table", "--from", &from.place, "--node", &self.bundle.node])
                .args(["--backup", value("RESTORE_BACKUP"), "--keep-secrets", value("RESTORE_SECRETS")])
                .args([Path::new("--data-dir"), dir, Path::new("--config"), &stage.join(CONFIG)])
                .env_clear()
                .envs(from.environment(stage, &self.env))
                .output()
        });
        let output = output.map_err(|why| failed(&why))?;
        let [report, note] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        if output.status.success() {
            // Its next step is to start the node, which this command does. `check_restore` has looked at the other nodes.
            let note = note.split_inclusive('\n').filter(|line| !line.starts_with("next:"));
            return Ok((report.into_owned(), note.collect()));
        }
        let advice = "correct that and repeat the command; a node that joined after the backup needs a bundle without --restore";
        let mut answer = Problem::new(Exit::Files, "the restore has failed", advice)
            .answer("setup install", "the bundle is not installed, and no data was deleted");
        answer.note.insert_str(0, &note);
        Err(answer)
    }

    /// Refuses a machine with data that the new node would leave behind. Returns the directory of the package's own node if it is empty.
    fn check_data(
        &self,
        stage: &Path,
        old: Option<&Config>,
        new: &Config,
    ) -> Result<Option<PathBuf>, Answer> {
        let id = &self.bundle.node;
        let own_dir = &new.node(id).expect("`replica` has accepted KV_NODE").data_dir;
        let [installed, bundled] =
            [&self.etc, stage].map(|dir| read_certificates(&dir.join(CA)).unwrap_or_default());
        // Two clusters may have one name. At each step of a change of the CA, the old and the new file share a certificate.
        let has_other_ca = !installed.is_empty() && !installed.iter().any(|ca| bundled.contains(ca));
        let entries = self.root.join(STATE).read_dir().into_iter().flatten().flatten();
        let visible = entries.filter(|entry| !entry.file_name().to_string_lossy().starts_with('.'));
        let configured =
            old.into_iter().chain([new]).flat_map(|config| &config.nodes).map(|node| node.data_dir.clone());
        let mut unused = None;
        for dir in visible.map(|entry| entry.path()).chain(configured).filter(|dir| dir.is_dir()) {
            let advice = format!(
                "this machine's own bundle; or stop the service and move {} elsewhere",
                dir.display()
            );
            let identity = Identity::read(&StdIo, &dir).map_err(|why| refused(&why.to_string(), &advice))?;
            let Some(Identity { cluster_name, node_name, .. }) = identity else { continue };
            let is_of_package = installed.is_empty() && cluster_name == "quorate" && node_name == "n1";
            let why = if is_of_package && !has_keys(&dir) {
                unused = Some(dir);
                continue;
            } else if is_of_package || cluster_name != new.cluster.name || node_name != *id {
                format!("is for {id} of {}", new.cluster.name)
            } else if has_other_ca {
                "has another CA".to_owned()
            } else if !Identity::path(own_dir).exists() {
                format!("would start it empty in {}", own_dir.display())
            } else {
                continue;
            };
            let data = format!("this machine has the data of {node_name} of the cluster {cluster_name}");
            return Err(refused(&format!("{data}, but the bundle {why}"), &advice));
        }
        Ok(unused)
    }

    /// Refuses the bundle of another machine. Behind NAT no node has an address of this machine, so that is allowed.
    fn check_address(&self, config: &Config) -> Result<(), Answer> {
        let id = &self.bundle.node;
        let is_here = |node: &NodeConfig| UdpSocket::bind(&node.addr).is_ok();
        if !self.uses_systemd || config.node(id).is_some_and(is_here) {
            return Ok(());
        }
        let Some(other) = config.nodes.iter().find(|node| is_here(node)) else { return Ok(()) };
        let why = format!("this machine is {}, but the bundle is for {id}", other.id);
        Err(refused(&why, "this machine's own bundle"))
    }

    /// Stops the package's own node. Its directory is kept, because a client may have written to it since the check.
    fn set_aside(&self, unused: &Path) -> io::Result<()> {
        self.systemctl(&["stop", "quorate"])?;
        fs::rename(unused, unused.with_file_name(format!(".unused-{}", wall_ms())))
    }

    fn replace_files(&self) -> io::Result<()> {
        // Somebody may have edited these on the machine.
        for (name, path) in [CONFIG, USERS].map(|name| (name, self.etc.join(name))) {
            if fs::read(&path).is_ok_and(|old| old != self.bundle.files[name].as_bytes()) {
                fs::copy(&path, path.with_added_extension("previous"))?;
            }
        }
        self.write_files(&self.etc, |name| match name {
            BACKUP_ENV | RESTORE_ENV => false,
            // A machine that only restores does not keep them.
            BACKUP_CREDENTIALS => self.bundle.files.contains_key(BACKUP_ENV),
            _ => true,
        })?;
        self.write(&self.root.join(SERVICE_ENV), &self.env)
    }

    /// Enables the timer if the bundle has it, and takes it back if only an earlier bundle had it.
    fn schedule_backups(&self, settings: Option<&BackupSettings>) -> io::Result<()> {
        let Some(settings) = settings else {
            if self.etc.join(BACKUP_SECRET).exists() {
                self.systemctl(&["disable", "--now", TIMER])?;
                let _ = fs::remove_file(self.root.join(TIMER_ENV));
                let _ = fs::remove_file(self.etc.join(BACKUP_CREDENTIALS));
                fs::remove_file(self.etc.join(BACKUP_SECRET))?;
            }
            return Ok(());
        };
        let mut unit =
            format!("[Service]\nEnvironment=KV_USER=backup KV_SECRET_FILE=/etc/quorate/{BACKUP_SECRET}\n");
        for (variable, name) in FILES_FOR_S3.into_iter().filter(|(_, it)| self.bundle.files.contains_key(*it))
        {
            unit.extend(["Environment=", variable, "=/etc/quorate/", name, "\n"]);
        }
        if let Some(dir) = settings.dir() {
            unit.extend(["ReadWritePaths=", dir, "\n[Unit]\nRequiresMountsFor=", dir, "\n"]);
            if let Some((user, group)) = self.owner.filter(|_| !Path::new(dir).exists()) {
                fs::create_dir_all(dir).and_then(|()| chown(dir, Some(user), Some(group)))?;
            }
        }
        self.write(&self.root.join(TIMER_ENV), &self.bundle.files[BACKUP_ENV])?;
        self.write(&self.root.join("etc/systemd/system/quorate-backup.service.d/setup.conf"), &unit)?;
        // This also makes systemd read the changed unit.
        self.systemctl(&["enable", "--now", TIMER])
    }

    fn systemctl(&self, args: &[&str]) -> io::Result<()> {
        if self.uses_systemd { succeed(Command::new("systemctl").args(args)) } else { Ok(()) }
    }
}

/// Runs `command`. If it fails, the error has the first line of its standard error.
fn succeed(command: &mut Command) -> io::Result<()> {
    let why = match command.output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => {
            let text = String::from_utf8_lossy(&output.stderr);
            text.lines().next().unwrap_or("it failed").replace("error: ", "")
        }
        Err(error) => error.to_string(),
    };
    Err(io::Error::other(format!("{}: {why}", command.get_program().display())))
}
