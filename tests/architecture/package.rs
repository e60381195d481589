//! All crates can be packaged, and the log builds without any other crate of Quorate.

use std::path::Path;
use std::process::{Command, Output};

fn cargo(args: &[&str]) -> Output {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    Command::new(cargo).args(args).current_dir(env!("CARGO_MANIFEST_DIR")).output().unwrap()
}

fn packaged(more: &[&str]) -> Output {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join("package");
    let target = target.to_str().unwrap();
    let package = ["package", "-p", "quorate-wal", "--allow-dirty", "--target-dir", target];
    cargo(&[&package, more].concat())
}

#[all_tests::only("asks the registry")]
#[test]
fn the_log_packages_and_builds_alone_with_all_features() {
    let ran = packaged(&["--all-features"]);
    let said = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "{said}");
    assert!(said.contains("Verifying quorate-wal"), "{said}");
    // The corpus and its test stay with the fuzz targets, which are no part of the package.
    let warnings: Vec<&str> = said.lines().filter(|line| line.contains("warning")).collect();
    assert!(warnings.iter().all(|warning| warning.contains("ignoring test `corpus`")), "{said}");
}

#[all_tests::only("asks the registry")]
#[test]
fn the_package_has_what_its_readers_need() {
    let ran = packaged(&["--list"]);
    let files = String::from_utf8(ran.stdout).unwrap();
    for file in [
        "README.md",
        "CHANGELOG.md",
        "LICENSE-MIT",
        "LICENSE-APACHE",
        "examples/logbook.rs",
        "tests/golden/frames.bin",
    ] {
        assert!(files.lines().any(|line| line == file), "{file} is missing in\n{files}");
    }
}

#[test]
fn the_log_depends_on_no_crate_of_ours() {
    let ran =
        cargo(&["tree", "--offline", "-p", "quorate-wal", "--all-features", "-e", "all", "--prefix", "none"]);
    let tree = String::from_utf8(ran.stdout).unwrap();
    let ours: Vec<&str> = tree.lines().filter(|line| line.starts_with("quorate")).collect();
    assert!(!ours.is_empty() && ours.iter().all(|line| line.starts_with("quorate-wal ")), "{ours:?}");
}

#[all_tests::only("asks the registry")]
#[test]
fn all_crates_package_and_that_of_the_binaries_has_no_tests_or_documents() {
    let target = tempfile::tempdir().unwrap();
    let dir = target.path().to_str().unwrap();
    let ran = cargo(&["package", "--workspace", "--no-verify", "--allow-dirty", "--target-dir", dir]);
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    let list =
        |name| String::from_utf8(cargo(&["package", "--list", "--allow-dirty", "-p", name]).stdout).unwrap();
    let root = list("quorate");
    let nested: Vec<_> =
        root.lines().filter(|file| file.contains('/') && !file.starts_with("bins/")).collect();
    assert_eq!(nested, ["docs/operations/alerts.yml", "packaging/cluster.toml"]);
    assert!(list("quorate-sim").contains("\nregressions/one-way-link.toml\n"));
}
