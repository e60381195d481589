//! The Debian package of this build, as users install and start it. Each function in `cases/` is a test.
//!
//! A test has its own root directory, network, host name and processes, so it may use default ports and paths. That needs
//! `QUORATE_TESTS=all`, root and some tools of Debian. Without them the tests are shown as ignored, with the reason; with `INSTALL_REQUIRED=1`
//! they fail. `INSTALL_PACKAGE` names another package to test.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::LazyLock;
use std::{env, fs};

use libtest_mimic::{Arguments, Completion, Failed, Trial};
use quorate_test_support::NOT_ASKED_FOR;

const SOURCE: &str = env!("CARGO_MANIFEST_DIR");
const RUN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/install/run");
const CACHE: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/install");

static REQUIREMENTS: LazyLock<Result<String, String>> = LazyLock::new(|| {
    if !all_tests::enabled!() {
        return Err(NOT_ASKED_FOR.to_owned());
    }
    run(Command::new(RUN).arg("check"))
});

static PACKAGE: LazyLock<Result<String, String>> = LazyLock::new(|| {
    let binaries = Path::new(env!("CARGO_BIN_EXE_replica")).parent().expect("it is in a directory");
    let mut build = Command::new(Path::new(SOURCE).join("packaging/deb"));
    build
        .arg(binaries)
        .arg(CACHE)
        .env("DPKG_DEB_COMPRESSOR_TYPE", "gzip")
        .env("DPKG_DEB_COMPRESSOR_LEVEL", "1");
    env::var("INSTALL_PACKAGE").or_else(|_| run(&mut build))
});

fn main() -> ExitCode {
    let trials = cases().into_iter().map(|(file, name)| {
        let group = file.file_stem().unwrap_or_default().display();
        Trial::ignorable_test(format!("{group}::{name}"), move || case(&file, &name))
    });
    libtest_mimic::run(&Arguments::from_args(), trials.collect()).exit_code()
}

/// The file and name of each test.
fn cases() -> Vec<(PathBuf, String)> {
    let mut cases = Vec::new();
    for entry in fs::read_dir(Path::new(SOURCE).join("tests/install/cases")).expect("it exists").flatten() {
        let source = fs::read_to_string(entry.path()).expect("it has only text files");
        let names = source.lines().filter_map(|line| line.strip_suffix("() {"));
        cases.extend(names.map(|name| (entry.path(), name.to_owned())));
    }
    assert!(!cases.is_empty(), "no tests were found");
    cases.sort();
    cases
}

fn case(file: &Path, name: &str) -> Result<Completion, Failed> {
    if let Err(why) = &*REQUIREMENTS {
        let is_required = env::var_os("INSTALL_REQUIRED").is_some();
        return if is_required { Err(why.into()) } else { Ok(Completion::ignored_with(why.trim())) };
    }
    let figures = run(Command::new(RUN).args(["case", &PACKAGE.clone()?, CACHE]).arg(file).arg(name))?;
    figures.lines().filter_map(|line| line.strip_prefix("measured: ")).for_each(|line| eprintln!("{line}"));
    Ok(Completion::Completed)
}

/// The output of `command`; with its standard error if it fails.
fn run(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(|error| error.to_string())?;
    let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    if output.status.success() { Ok(out.trim().to_owned()) } else { Err(format!("{out}{err}")) }
}
