//! `setup` with directories as machines. `tests/install/production.sh` runs it with the package.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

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

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    /// What `look` returns while `file` has `new` in place of `old`.
    fn while_edited<T>(&self, file: &str, (old, new): (&str, &str), look: impl FnOnce() -> T) -> T {
        let text = self.text(file);
        assert!(text.contains(old), "{file} lacks {old}");
        self.write(file, &text.replace(old, new));
        let seen = look();
        self.write(file, &text);
        seen
    }

    fn edited_bundle(&self, file: &str, old: &str, new: &str) -> String {
        self.while_edited(file, (old, new), || self.bundle("n1"))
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

/// `bundle` after an edit, with the right checksum.
fn resealed(bundle: &str) -> String {
    let body = bundle.split_once('\n').unwrap().1;
    format!("checksum = \"{}\"\n{body}", SecretHash::of(body.trim().as_bytes()))
}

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
        ("remove test n9", "does not list n9"),
        ("copy test drill n1=a N2=b", "exactly the nodes"),
        ("copy test drill n1=a N2=b n4=c", "n3 has no machine"),
        ("copy test drill n1=a N2=b n3=192.0.2.1", "192.0.2.1 is a machine of the original"),
        ("copy test test n1=a N2=b n3=c", "exists already"),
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
    operator.assert_refused(
        INSTALL,
        &resealed(&format!("{bundle}\"../other\" = \"\"")),
        "has an unknown one",
    );
    let without_tls = operator.edited_bundle("test/cluster.toml", "\"required\"", "\"off\"");
    operator.assert_refused(INSTALL, &without_tls, "without TLS");
    // `install` checks these too, because the bundle may come from release 0.6.0.
    for (file, old, new, why) in [
        ("test/users.toml", "observe", "obsreve", "users.toml"),
        ("test/cluster.toml", "192.0.2.1", "192.0.2.9", "not valid for 192.0.2.9"),
        ("test/certs/n1.key", "END PRIVATE", "", "certs/n1.key"),
        ("test/backup.env", "BACKUP_TO", "BACKUP", "can't back up"),
        ("test/backup.env", "KEEP=7", "KEEP=90d", "invalid value '90d'"),
        ("test/backup.env", "KEEP=7", "KEEP=90 # three months", "invalid value '90 # three months'"),
        ("test/backup.env", "BACKUP_KEEP", "export BACKUP_KEEP", "ignore line 2"),
        ("test/backup.env", "KEEP", "KEPE", "BACKUP_KEPE is none of"),
        ("test/backup.env", "KEEP=7", "FLAGS=--limit 1", "at least 16KiB"),
    ] {
        operator.while_edited(file, (old, new), || operator.assert_refused("bundle test n1", "", why));
        operator.assert_refused(INSTALL, &resealed(&bundle.replace(old, new)), why);
    }
    let unusual = "# Three months.\n\nBACKUP_FLAGS=\"--limit 1MiB --verify\"\nBACKUP_KEEP = '90'";
    operator.ok(INSTALL, &operator.edited_bundle("test/backup.env", "BACKUP_KEEP=7", unusual));
}

#[test]
fn a_bundle_names_each_file_that_contradicts_another() {
    let (operator, namesake) = (Operator::new(), Operator::new());
    assert_eq!(operator.run("bundle test N2", "").err, "");
    let with_other = |file: &str| {
        let file = format!("test/{file}");
        let edit = (&*operator.text(&file), &*namesake.text(&file));
        operator.while_edited(&file, edit, || operator.run("bundle test N2", ""))
    };
    let with =
        |file, old, new| operator.while_edited(file, (old, new), || operator.run("bundle test N2", ""));
    for (ran, code, why) in [
        (with_other("app.secret"), 2, "test/app.secret is not a secret of app"),
        (with_other("prometheus/quorate/monitor.secret"), 2, "is not a secret of monitor"),
        (with_other("certs/ca.crt"), 2, "N2 would not start"),
        (with_other("certs/N2.key"), 2, "N2 would not start"),
        (with("test/cluster.toml", "\"test\"", "\"other\""), 2, "is for cluster test"),
        (with_other("certs/ca.key"), 0, "WARN  no certificate can be renewed"),
        (with_other("prometheus/quorate/ca.crt"), 0, "ca.crt differs from certs/ca.crt"),
        (with("test/prometheus/quorate/targets.json", "192.0.2.1", "gone"), 0, "list 192.0.2.1:7380, "),
        (with("test/cluster.toml", "[cluster]", "[cluster]\nseeds = \"gone:1\""), 0, "the seed gone:1"),
        (with("test/users.toml", "operate = true", ""), 0, "needs a user backup"),
    ] {
        assert!(
            ran.code == code && ran.err.contains(why) && ran.out.is_empty() == (code != 0),
            "{why}: {}",
            ran.err
        );
    }
    // The advice for a secret that release 0.6.0 has rotated.
    let hash = |it: &Operator| SecretHash::of(it.text("test/app.secret").as_bytes()).to_string();
    assert!(with_other("app.secret").err.contains(&format!("secret = \"{}\"", hash(&namesake))));
    let mended = operator
        .while_edited("test/users.toml", (&hash(&operator), &hash(&namesake)), || with_other("app.secret"));
    assert_eq!((mended.code, &*mended.err), (0, ""));
}

#[cfg(feature = "s3")]
#[test]
fn only_the_machine_that_backs_up_gets_credentials_and_only_those_of_its_profile() {
    let operator = Operator::new();
    let profile =
        |name| format!("[{name}]\naws_access_key_id = key\naws_secret_access_key = secret-of-{name}\n");
    operator.write("test/backup.credentials", &["default", "nightly", "root"].map(profile).concat());
    assert!(!operator.bundle("n1").contains("secret-of"));
    operator.write(
        "test/backup.env",
        "BACKUP_TO=s3://b/p\nAWS_PROFILE=nightly\nAWS_ENDPOINT_URL=http://192.0.2.9\n",
    );
    operator.ok(INSTALL, &operator.bundle("n1"));
    assert_eq!(operator.text("machine/etc/quorate/backup.credentials"), profile("nightly"));
    assert!(!operator.bundle("N2").contains("secret-of"));
    operator.while_edited("test/backup.env", ("nightly", "other"), || {
        operator.assert_refused("bundle test n1", "", "in [other]");
    });
    for (old, new, why) in
        [("http://", "", "not a valid URL"), ("s3://b", "s3://b:9000", "name of the bucket")]
    {
        operator.assert_refused(INSTALL, &operator.edited_bundle("test/backup.env", old, new), why);
    }
    operator.ok(INSTALL, &operator.bundle("N2"));
    for name in ["quorate/backup.credentials", "default/quorate-backup"] {
        assert!(!operator.path(&format!("machine/etc/{name}")).exists(), "{name}");
    }
}

/// thelastpickle/cassandra-medusa#506, cockroachdb/docs#8873
#[cfg(feature = "s3")]
#[test]
fn the_nightly_backup_gets_the_settings_for_s3_of_the_shell_or_a_warning() {
    let operator = Operator::new();
    let keys = "[default]\naws_access_key_id = a\naws_secret_access_key = b\naws_session_token = c\n";
    operator.write("aws.ini", keys);
    let inherited = [("KV_S3_ENCRYPTION", "aws:kms"), ("KV_S3_KMS_KEY", "key"), ("KV_S3_ADDRESSING", "path")];
    let output = Command::new(env!("CARGO_BIN_EXE_kvctl"))
        .args("setup init s3 n1=192.0.2.1 --backup-to s3://b/p --backup-credentials aws.ini".split(' '))
        .current_dir(operator.path(""))
        .env_clear()
        .envs(inherited)
        .envs([("CURL_CA_BUNDLE", "test/certs/ca.crt"), ("https_proxy", "http://192.0.2.9")])
        .output()
        .unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(said.contains("don't inherit https_proxy") && said.contains("is temporary"), "{said}");
    let bundle = operator.run("bundle s3 n1", "");
    assert!(bundle.err.contains("is temporary"), "{}", bundle.err);
    operator.ok(INSTALL, &bundle.out);
    let env = operator.text("machine/etc/default/quorate-backup");
    assert!(inherited.iter().all(|(name, value)| env.contains(&format!("{name}={value}\n"))), "{env}");
    let unit = operator.text("machine/etc/systemd/system/quorate-backup.service.d/setup.conf");
    assert!(unit.contains("AWS_CA_BUNDLE=/etc/quorate/backup-ca.crt"), "{unit}");
    assert_eq!(operator.text("machine/etc/quorate/backup-ca.crt"), operator.text("test/certs/ca.crt"));
}

#[test]
fn the_alert_rules_of_an_earlier_release_are_renewed_and_edits_of_the_current_ones_stay() {
    let (operator, file) = (Operator::new(), "test/prometheus/quorate/alerts.yml");
    let current = operator.text(file);
    operator.write(file, "edited");
    assert_eq!((&*operator.run("bundle test n1", "").err, &*operator.text(file)), ("", "edited"));
    fs::remove_file(operator.path("test/prometheus/alerts.yml.unedited")).unwrap();
    assert!(operator.run("bundle test n1", "").err.contains("alerts.yml now has the rules of this release"));
    assert_eq!(operator.text(file), current);
    assert_eq!(operator.text("test/prometheus/alerts.yml.previous"), "edited");
}

#[test]
fn the_secrets_of_an_installation_are_removed_once_it_has_been_interrupted() {
    let (operator, left) = (Operator::new(), "machine/etc/quorate/.tmpAb12Cd");
    fs::create_dir_all(operator.path(left)).unwrap();
    operator.write(&format!("{left}/backup.credentials"), "secret");
    let running = fs::File::open(operator.path("machine/etc/quorate")).unwrap();
    running.lock().unwrap();
    assert!(operator.run(INSTALL, &operator.bundle("n1")).err.contains("is running"));
    assert!(operator.path(left).exists());
    running.unlock().unwrap();
    operator.ok(INSTALL, &operator.bundle("n1"));
    assert!(!operator.path(left).exists());
}

/// k3s-io/k3s#10369
#[test]
fn the_certificates_of_a_new_ca_keep_the_name_of_the_load_balancer() {
    let operator = Operator::new();
    let cert = |args: [&str; 4]| kvctl(&operator.path("test"), &args, "").out;
    cert(["cert", "renew", "--host", "kv.example.com"]);
    assert_eq!(cert(["cert", "init", "--dir", "new"]).matches("kv.example.com").count(), 3);
}

#[all_tests::only("needs bash")]
#[test]
fn the_login_follows_a_directory_that_is_moved_also_from_release_0_6() {
    let operator = Operator::new();
    let config = |dir: &str| {
        let mut bash = Command::new("bash");
        bash.args([
            "-uc",
            ". \"$0/env\"; cd /; cat \"$KV_SECRET_FILE\" \"$KV_CACERT\" >/dev/null && echo \"$KV_CONFIG\"",
            dir,
        ]);
        let output = bash.current_dir(operator.path("")).output().unwrap().stdout;
        Path::new(String::from_utf8(output).unwrap().trim_end()).canonicalize().unwrap()
    };
    for dir in ["it's moved", "moved-again"] {
        fs::rename(operator.path("test"), operator.path(dir)).unwrap();
        assert_eq!(config(dir), operator.path(dir).join("cluster.toml").canonicalize().unwrap());
        fs::rename(operator.path(dir), operator.path("test")).unwrap();
        operator.write("test/env", "unset KV_ENDPOINTS\nexport KV_CONFIG=/gone/cluster.toml KV_USER=admin\n");
        operator.bundle("n1");
    }
}

#[test]
fn a_copy_has_the_users_but_neither_the_addresses_nor_the_ca_nor_the_nightly_backup() {
    let operator = Operator::new();
    let seeds = ("[cluster]", "[cluster]\nseeds = \"192.0.2.1:7381\"");
    operator.while_edited("test/cluster.toml", seeds, || operator.ok("copy test drill n3=c n1=a N2=b", ""));
    let ran = operator.run("bundle drill n1", "");
    assert_eq!(ran.err, "");
    assert!(
        ran.out.contains("a:7381, b:7381, c:7381") && ran.out.contains(&operator.text("test/users.toml"))
    );
    for text in ["192.0.2.", "BACKUP_TO", &operator.text("test/certs/ca.crt")] {
        assert!(!ran.out.contains(text), "{text}");
    }
    assert_eq!(operator.text("drill/admin.secret"), operator.text("test/admin.secret"));
    let restoring = operator.ok("bundle drill n1 --restore 3", "");
    assert!(restoring.contains("BACKUP_TO=/mnt/backup") && !restoring.contains("backup.secret"));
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
