//! `setup` with directories as machines. `tests/install/production.sh` runs it with the package.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use quorate_auth::SecretHash;
use quorate_test_support::cluster::{Cluster, Spec};
use tempfile::TempDir;

use crate::{Ran, kvctl};

/// A directory with the cluster `test`, and with `machine` as the root of a machine.
struct Operator(TempDir);

impl Operator {
    fn new() -> Operator {
        let this = Operator(tempfile::tempdir().unwrap());
        this.ok("init test n1=192.0.2.1 N2=192.0.2.2 n3=2001:db8::3 --backup-to /mnt/backup", "");
        this
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn run(&self, line: &str, input: &str) -> Ran {
        kvctl(self.0.path(), &["setup"].into_iter().chain(line.split(' ')).collect::<Vec<_>>(), input)
    }

    fn ok(&self, line: &str, input: &str) -> String {
        let ran = self.run(line, input);
        assert_eq!(ran.code, 0, "{line}: {}", ran.err);
        ran.out
    }

    fn bundle(&self, node: &str) -> String {
        self.ok(&format!("bundle test {node}"), "")
    }

    /// The bundle of n1 while `file` has `new` in place of `old`.
    fn edited_bundle(&self, file: &str, old: &str, new: &str) -> String {
        let text = self.text(file);
        fs::write(self.path(file), text.replace(old, new)).unwrap();
        let bundle = self.bundle("n1");
        fs::write(self.path(file), text).unwrap();
        bundle
    }

    #[track_caller]
    fn assert_refused(&self, line: &str, input: &str, why: &str) {
        let before = files(self.0.path());
        let ran = self.run(line, input);
        assert!(
            ran.code == 2 && ran.err.contains(why) && !ran.err.contains("-----BEGIN P"),
            "{line}: {}",
            ran.err
        );
        assert!(files(self.0.path()) == before, "{line} has changed a file");
    }
}

const INSTALL: &str = "install --root machine";

fn files(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    match path.read_dir() {
        Ok(entries) => entries.flat_map(|entry| files(&entry.unwrap().path())).collect(),
        Err(_) => [(path.to_owned(), fs::read(path).unwrap())].into(),
    }
}

#[test]
fn a_mistake_in_the_arguments_changes_no_file() {
    let operator = Operator::new();
    // Without these files, `add` connects to nothing.
    for name in ["test/certs/ca.key", "test/admin.secret"] {
        fs::remove_file(operator.path(name)).unwrap();
    }
    for (line, why) in [
        ("init test a b c", "exists already"),
        ("init new a a", "\"a\""),
        ("init new a CA", "is not `ca`"),
        ("init new root@a", "without a user or a port"),
        ("init new a=b:7381", "without a user or a port"),
        ("init new a --backup-to backups", "absolute path"),
        ("init new a --backup-to /tmp/backups", "temporary directories"),
        ("init new a --backup-to s3://b/p", "no credentials for S3"),
        ("bundle test ca", "one of n1, N2, n3"),
        ("add test n2", "listed already"),
        ("add test n4", "there is no test/certs/ca.key"),
        ("add test n4 --replace n9", "does not list n9"),
    ] {
        operator.assert_refused(line, "", why);
    }
}

#[test]
fn a_machine_gets_only_its_own_secrets_and_other_users_can_read_none() {
    let operator = Operator::new();
    let secrets =
        ["certs/ca.key", "certs/n1.key", "certs/N2.key", "admin.secret", "app.secret", "backup.secret"];
    for (node, expected) in [("n1", &["certs/n1.key", "backup.secret"][..]), ("N2", &["certs/N2.key"])] {
        let bundle = operator.bundle(node);
        let found =
            secrets.into_iter().filter(|name| bundle.contains(&operator.text(&format!("test/{name}"))));
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }
    operator.ok(INSTALL, &operator.bundle("n1"));
    let mode = |name: &str| operator.path(name).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(mode("test"), 0o700);
    for name in
        ["quorate/certs/n1.key", "quorate/users.toml", "quorate/backup.secret", "default/quorate-backup"]
    {
        assert_eq!(mode(&format!("machine/etc/{name}")), 0o640, "{name}");
    }
}

#[test]
fn a_bundle_from_windows_is_installed_and_edits_on_the_machine_are_not_lost() {
    let operator = Operator::new();
    operator.ok(INSTALL, &operator.bundle("n1"));
    fs::write(operator.path("machine/etc/default/quorate"), "KV_NODE=n1\nKV__LOG__FORMAT=json").unwrap();
    fs::write(operator.path("machine/etc/quorate/users.toml"), "edited").unwrap();
    let text = format!("\u{feff}{}\n", operator.bundle("n3")).replace('\n', "\r\n");
    fs::write(operator.path("saved"), text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())
        .unwrap();
    operator.ok("install saved --root machine", "");
    assert_eq!(operator.text("machine/etc/quorate/users.toml"), operator.text("test/users.toml"));
    assert_eq!(operator.text("machine/etc/quorate/users.toml.previous"), "edited");
    assert_eq!(operator.text("machine/etc/default/quorate"), "KV__LOG__FORMAT=json\nKV_NODE=n3\n");
    assert!(!operator.path("machine/etc/quorate/backup.secret").exists());
}

#[test]
fn a_bundle_that_is_cut_short_or_edited_wrongly_changes_no_file() {
    let operator = Operator::new();
    let bundle = operator.bundle("n1");
    operator.ok(INSTALL, &bundle);
    for len in [0, 20, bundle.len() / 2, bundle.find("\n\"users.toml\" =").unwrap(), bundle.len() - 2] {
        operator.assert_refused(INSTALL, &bundle[..len], "cut short or edited");
    }
    operator.assert_refused(
        INSTALL,
        &bundle.replace("refill = true", "refill = false"),
        "cut short or edited",
    );
    let body = format!("{}\"../other\" = \"\"", bundle.split_once('\n').unwrap().1);
    let with_other_file = format!("checksum = \"{}\"\n{body}", SecretHash::of(body.as_bytes()));
    operator.assert_refused(INSTALL, &with_other_file, "has an unknown one");
    for (file, old, new, why) in [
        ("test/users.toml", "observe", "obsreve", "users.toml"),
        ("test/cluster.toml", "192.0.2.1", "192.0.2.9", "not valid for 192.0.2.9"),
        ("test/cluster.toml", "\"required\"", "\"off\"", "without TLS"),
        ("test/certs/n1.key", "END", "", "certs/n1.key"),
        ("test/backup.env", "BACKUP_TO", "BACKUP", "can't back up"),
    ] {
        operator.assert_refused(INSTALL, &operator.edited_bundle(file, old, new), why);
    }
}

#[test]
fn a_machine_with_data_takes_only_a_bundle_that_goes_on_with_it() {
    let (operator, cluster) = (Operator::new(), Cluster::start(&Spec { nodes: 1, n: 1, ..Spec::default() }));
    let data = operator.path("machine/var/lib/quorate/n1");
    fs::create_dir_all(&data).unwrap();
    fs::copy(cluster.data_dir(1).join("identity"), data.join("identity")).unwrap();
    operator.ok(INSTALL, &operator.bundle("n1"));
    operator.ok("init staging n1=192.0.2.1", "");
    let namesake = Operator::new();
    let moved =
        operator.edited_bundle("test/cluster.toml", "id = \"n1\"", "id = \"n1\"\ndata_dir = \"other\"");
    for (bundle, why) in [
        (operator.bundle("n3"), "is for n3 of test"),
        (operator.ok("bundle staging n1", ""), "is for n1 of staging"),
        (namesake.bundle("n1"), "has another CA"),
        (moved, "would start it empty"),
    ] {
        operator.assert_refused(INSTALL, &bundle, why);
    }
    // The steps that change the CA.
    let [old, new] = [&operator, &namesake].map(|it| it.text("test/certs/ca.crt"));
    operator.ok(INSTALL, &operator.edited_bundle("test/certs/ca.crt", &old, &format!("{old}{new}")));
    operator.ok(INSTALL, &namesake.bundle("n1"));
}
