//! Data and secrets are created for their owner only.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use quorate_types::Level;

use super::{TLS, USERS, prepare, secured};

const OPEN_WARNING: &str = "the data directory is open to other users of this machine";

fn mode(path: &Path) -> u32 {
    path.metadata().expect("it exists").permissions().mode() & 0o777
}

fn set_mode(path: &Path, mode: u32) {
    std::fs::set_permissions(path, Permissions::from_mode(mode)).expect("changed");
}

/// `path` and everything below it.
fn tree(path: PathBuf) -> Vec<PathBuf> {
    let below = path.read_dir().into_iter().flatten().flat_map(|entry| tree(entry.expect("listed").path()));
    below.chain([path]).collect()
}

/// k3s#2511: the directory stayed open after an upgrade. etcd#12144: the new release refused to start.
#[test]
fn a_new_data_directory_is_closed_to_others_and_an_open_one_starts_with_a_warning() {
    let mut cluster = prepare(1);
    cluster.launch(1).before = ["sh", "-c", "umask 0; exec \"$@\"", "sh"].map(Into::into).into();
    cluster.start_all();
    cluster.put(1, "k", "v", Level::All).expect("written");
    assert_eq!(cluster.terminate(1), Some(0));
    for path in tree(cluster.data_dir(1)) {
        assert_eq!(mode(&path), if path.is_dir() { 0o700 } else { 0o600 }, "{}", path.display());
        set_mode(&path, if path.is_dir() { 0o755 } else { 0o644 });
    }
    for of_directory in [0o755, 0o700] {
        set_mode(&cluster.data_dir(1), of_directory);
        cluster.start_all();
        assert_eq!(cluster.get(1, "k", Level::All).expect("read").as_deref(), Some("v"));
        assert_eq!(cluster.terminate(1), Some(0));
        assert_eq!(cluster.text("n1.log").matches(OPEN_WARNING).count(), 1);
    }
}

#[test]
fn a_secret_is_written_to_a_file_of_its_owner_and_is_not_printed() {
    let mut cluster = secured(1, &format!("{TLS}{USERS}"));
    let added = cluster.run("user add shop --write default --write-secret @first.secret -o json");
    let rotated = cluster.run("user rotate shop --write-secret @second.secret");
    cluster.start_all();
    for name in ["first", "second"] {
        cluster.run(&format!("put k v --user shop --secret-file @{name}.secret"));
        assert!(!format!("{added:?}{rotated:?}").contains(&cluster.secret(name)));
    }
    for file in ["first.secret", "second.secret", "certs/ca.key", "certs/n1.key", "certs/client.admin.key"] {
        assert_eq!(mode(&cluster.file(file)), 0o600, "{file}");
    }
}

#[test]
fn user_set_changes_only_what_it_names_in_the_file() {
    let cluster = secured(1, USERS);
    let before = cluster.text("users.toml").replace("read = [\"*\"]", "# for audits\nread = '*'  # all");
    cluster.write("users.toml", &format!("\u{feff}{}", before.replace('\n', "\r\n")));
    cluster.run("user set admin --read a,b --write= --observe");
    let expected = before.replace("'*'", "[\"a\", \"b\"]").replace("[\"*\"]", "[]").replace("false", "true");
    for words in ["admin", "admin --read a*", "nobody --observe"] {
        assert_eq!(cluster.attempt(&format!("user set {words}")).code, 2, "{words}");
    }
    assert_eq!(cluster.text("users.toml"), expected);
}

#[test]
fn a_secret_overwrites_no_file_and_no_user_is_added_without_it() {
    let cluster = secured(1, USERS);
    let files = || ["users.toml", "admin.secret", "new.toml"].map(|file| cluster.text(file));
    let before = files();
    for (target, why) in [
        ("@admin.secret", "exists already"),
        ("@missing/secret", "can't write"),
        ("@new.toml --file @new.toml", "is the users file"),
    ] {
        let refused = cluster.attempt(&format!("user add shop --write-secret {target}"));
        assert!(refused.code != 0 && refused.stderr.contains(why), "{refused:?}");
        assert_eq!(files(), before);
    }
}
