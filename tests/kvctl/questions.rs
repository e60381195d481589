//! The questions before a change of a keyspace that can't be undone.

use crate::dashboard::demo;
use crate::kvctl;
use crate::pty::Pty;

#[test]
fn a_terminal_is_asked_before_keys_become_serial_or_lose_copies_and_a_script_is_warned() {
    let dir = tempfile::tempdir().unwrap();
    let _demo = demo(dir.path());
    let run = |line: &str| kvctl(dir.path(), &line.split(' ').collect::<Vec<_>>(), "");
    let alter = |name, flag| Pty::run(dir.path(), &["keyspace", "alter", name, flag], &[]);
    assert_eq!((run("put k v").code, run("keyspace create empty").code), (0, 0));
    let before = run("keyspace list").out;
    for flag in ["--serial", "-n2"] {
        let mut asked = alter("default", flag);
        asked.wait_for("Type default to confirm: ");
        asked.press("no\r");
        assert_eq!(asked.wait().code(), Some(2));
    }
    assert_eq!(run("keyspace list").out, before);
    assert_eq!(alter("empty", "--serial").wait().code(), Some(0));
    let script = run("keyspace alter default -n2");
    assert!(script.code == 0 && script.err.contains("deletes copies"), "{}", script.err);
}
