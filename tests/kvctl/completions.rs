//! Shell completion, and closed pipes.

use std::io::Read as _;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::kvctl;

const CONFIG: &str = "[[node]]\nid = \"east\"\naddr = \"127.0.0.1:1\"\n[[node]]\nid = \"west\"\naddr = \"127.0.0.1:2\"\n\
                      [[keyspace]]\nname = \"carts\"\nn = 2\n";

/// What bash is offered for the last of `words` in a folder with a `cluster.toml`.
fn offered(words: &[&str]) -> Vec<String> {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("cluster.toml"), CONFIG).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_kvctl"))
        .current_dir(dir.path())
        .args(["--", "kvctl"])
        .args(words)
        .envs([("KVCTL_COMPLETE", "bash"), ("_CLAP_COMPLETE_INDEX", &words.len().to_string())])
        .env_remove("KV_ENDPOINTS")
        .output()
        .unwrap();
    String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
}

#[test]
fn completions_know_the_verbs_and_the_nodes_and_keyspaces_of_the_configuration() {
    assert_eq!(offered(&["expl"]), ["explain"]);
    assert_eq!(offered(&["get", "k", "--coordinator", ""])[..2], ["east", "west"]);
    assert_eq!(offered(&["ring", "--node", "w"]), ["west"]);
    assert_eq!(offered(&["put", "k", "v", "--keyspace", "c"]), ["carts"]);
}

#[test]
fn every_shell_gets_a_script_that_asks_kvctl() {
    let dir = tempfile::tempdir().unwrap();
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        let ran = kvctl(dir.path(), &["completions", shell], "");
        assert_eq!((ran.code, ran.err.as_str()), (0, ""), "{shell}");
        assert!(ran.out.contains("KVCTL_COMPLETE"), "{shell}: {}", ran.out);
    }
}

#[test]
fn a_zsh_without_completion_of_its_own_gets_it_before_the_script_adds_to_it() {
    let script = kvctl(Path::new("/"), &["completions", "zsh"], "").out;
    let place = |what: &str| script.find(what).unwrap_or_else(|| panic!("no {what:?} in {script}"));
    assert_eq!(place("#compdef kvctl\n"), 0);
    assert!(place("|| { autoload -Uz compinit && compinit -i }\n") < place("\ncompdef "));
}

#[all_tests::only("long")]
#[test]
fn a_reader_that_goes_away_is_no_error_to_any_verb() {
    let dir = tempfile::tempdir().unwrap();
    for args in [
        &["completions", "zsh"][..],
        &["config", "print-default"],
        &["sim", "list"],
        &["sim", "run", "tour"],
        &["demo"],
        &["help"],
        &["--help"],
    ] {
        let mut child = Command::new(env!("CARGO_BIN_EXE_kvctl"))
            .current_dir(dir.path())
            .args(args)
            .env("TMPDIR", dir.path())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        drop(child.stdout.take());
        let mut said = String::new();
        child.stderr.take().unwrap().read_to_string(&mut said).unwrap();
        assert_eq!((child.wait().unwrap().code(), said.as_str()), (Some(0), ""), "{args:?}");
    }
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0, "the demo left something");
}
