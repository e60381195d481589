//! The commands of the README, and of the README of the log, work as printed.

use std::io::Write as _;
use std::process::{Command, Stdio};

use quorate_test_support::addresses::Addresses;
use quorate_test_support::pattern::matches;

const PROMPT: &str = "demo> ";

/// The lines of the transcript: what is typed, and what is answered.
fn transcript() -> (Vec<String>, Vec<String>) {
    let readme = include_str!("../../README.md");
    let (_, from_mark) = readme.split_once("<!-- transcript -->").expect("the README marks its transcript");
    let block = from_mark.split("```").nth(1).expect("a block follows the mark");
    let lines = block.lines().skip(1).map(str::to_owned);
    lines.partition(|line| line.starts_with(PROMPT))
}

#[test]
fn the_transcript_in_the_readme_is_what_a_demo_answers() {
    let (typed, expected) = transcript();
    assert!(typed.len() >= 5 && expected.len() >= 5, "the transcript is there: {typed:?} {expected:?}");
    let mut demo = Command::new(env!("CARGO_BIN_EXE_kvctl"))
        .arg("demo")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the demo starts");
    let lines: Vec<&str> = typed.iter().map(|line| line.trim_start_matches(PROMPT)).collect();
    let input = lines.join("\n") + "\n";
    demo.stdin.take().expect("piped").write_all(input.as_bytes()).expect("the demo reads");
    let output = demo.wait_with_output().expect("the demo ends");
    let said = String::from_utf8(output.stdout).expect("text");
    let errors = String::from_utf8(output.stderr).expect("text");
    let mut lines = said.lines().chain(errors.lines());
    for pattern in &expected {
        let found = lines.by_ref().any(|line| matches(line, pattern));
        assert!(found, "not said, or not in this order: {pattern:?}\n--- stdout\n{said}--- stderr\n{errors}");
    }
    assert_eq!(output.status.code(), Some(0));
}

/// Runs the shell lines below `heading` of the README, but for the build, beside the files of a clone. Returns the last line of their output.
fn last_line_of(heading: &str) -> String {
    let readme = include_str!("../../README.md");
    let (_, part) = readme.split_once(heading).expect("the README has that part");
    let block =
        part.split("```sh").nth(1).and_then(|rest| rest.split("```").next()).expect("a block follows");
    let script = block.lines().filter(|line| !line.starts_with("cargo build")).collect::<Vec<_>>().join("\n");
    let folder = tempfile::tempdir().expect("a temporary folder");
    for directory in ["target/release", "docs/configs"] {
        std::fs::create_dir_all(folder.path().join(directory)).expect("made");
    }
    for (name, path) in [("replica", env!("CARGO_BIN_EXE_replica")), ("kvctl", env!("CARGO_BIN_EXE_kvctl"))] {
        std::os::unix::fs::symlink(path, folder.path().join("target/release").join(name)).expect("linked");
    }
    let addresses = Addresses::reserve();
    for (file, config) in [
        ("cluster.toml", include_str!("../../cluster.toml")),
        ("docs/configs/classic-four.toml", include_str!("../../docs/configs/classic-four.toml")),
    ] {
        std::fs::write(folder.path().join(file), addresses.translate(config)).expect("written");
    }
    // The lines run as pasted. Only the timeout is longer, for a busy machine.
    let script = format!(
        "set -em\nexport KV_TIMEOUT=1m PATH=\"$PWD/target/release:$PATH\"\ntrap 'kill -9 $(jobs -p) 2>/dev/null' EXIT\n{script}"
    );
    let run =
        Command::new("bash").args(["-c", &script]).current_dir(folder.path()).output().expect("bash runs");
    println!("{run:?}");
    String::from_utf8_lossy(&run.stdout).lines().last().unwrap_or_default().to_owned()
}

#[test]
fn the_four_processes_in_the_readme_survive_the_loss_of_one() {
    assert_eq!(last_line_of("## Four processes"), "world");
}

#[test]
fn the_four_replicas_in_the_readme_answer_a_read_at_one() {
    assert_eq!(last_line_of("## Four replicas"), "world");
}

/// The first block in this language of the log's README.
fn block_of_the_log(language: &str) -> &'static str {
    let readme = include_str!("../../crates/wal/README.md");
    let (_, rest) = readme.split_once(&format!("```{language}\n")).expect("the README has such a block");
    rest.split("```").next().expect("it ends")
}

#[all_tests::only("uses git, cargo and a registry")]
#[test]
fn the_readme_of_the_log_is_enough_to_use_it_in_a_new_crate() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    std::fs::write(folder.path().join("main.rs"), block_of_the_log("rust,no_run")).expect("written");
    // The repository gets the files as they are now, committed or not. Cargo keeps a copy for each URL, so its place is fixed.
    let repository = concat!(env!("CARGO_TARGET_TMPDIR"), "/readme-of-the-log.git");
    let add = block_of_the_log("sh").replace("/path/to/quorate", "\"$REPOSITORY\"");
    let script = format!(
        r#"git init --quiet --bare "$REPOSITORY"
        snapshot() {{ git --git-dir "$REPOSITORY" --work-tree . -c user.name=test -c user.email= -c commit.gpgsign=false "$@"; }}
        (cd "$SOURCE" && snapshot add Cargo.toml bins crates && snapshot commit --quiet --allow-empty --message sources)
        cargo new --quiet --vcs none program && mv main.rs program/src && cd program
        {add}
        cargo run --quiet && cargo run --quiet"#
    );
    let run = Command::new("bash")
        .args(["-ec", &script])
        .envs([("REPOSITORY", repository), ("SOURCE", env!("CARGO_MANIFEST_DIR"))])
        .env_remove("CARGO_TARGET_DIR")
        .current_dir(folder.path())
        .output()
        .expect("bash runs");
    assert_eq!(
        String::from_utf8_lossy(&run.stdout),
        "appended 1\nreplayed 1: keyvalue\nappended 2\n",
        "{run:?}"
    );
}

#[test]
fn a_pattern_matches_only_what_it_says() {
    assert!(matches("ok  2/3 acks in 2ms by n3", "ok  2/3 acks in …"));
    assert!(matches("a 1 b 2 c", "a … b … c"));
    assert!(!matches("ok  1/3 acks", "ok  2/3 acks in …"));
    assert!(!matches("world again", "world"));
}
