//! `top` on a terminal and in a pipe.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::Command;

use crate::dashboard::demo;
use crate::kvctl;
use crate::pty::{Pty, await_exit, open_terminal};

const RESTORED: &str = "\x1b[?25h\x1b[?1049l";

#[test]
fn top_restores_the_terminal_however_it_ends() {
    let dir = tempfile::tempdir().unwrap();
    let _demo = demo(dir.path());
    for (end, code) in [("q", 0), ("\x03", 130), ("TERM", 130), ("HUP", 130), ("QUIT", 130)] {
        let mut top = Pty::run(dir.path(), &["top"], &[]);
        top.wait_for("\x1b[32m healthy");
        assert!(!top.echoes());
        if end.len() == 1 {
            top.press(end);
        } else {
            top.signal(end);
        }
        top.wait_for(RESTORED);
        assert_eq!((top.wait().code(), top.echoes()), (Some(code), true), "{end:?}");
    }
}

#[test]
fn top_follows_faults_and_keys_and_has_no_colours_with_no_color() {
    let dir = tempfile::tempdir().unwrap();
    let (mut shell, _) = demo(dir.path());
    let mut top = Pty::run(dir.path(), &["top", "--interval", "100ms"], &[("NO_COLOR", "1")]);
    top.wait_for("demo  healthy  3 of 3 nodes up");
    shell.press("fault kill n2\r");
    assert!(!top.wait_for("DN  n2").contains("\x1b[0m"));
    top.press("s ");
    top.wait_for("s sort (REQ/S)  space continue (PAUSED)");
    top.press("\x1a");
    top.wait_for(RESTORED);
    top.wait_for_echo();
}

#[test]
fn top_in_a_pipe_prints_plain_samples_and_ends() {
    let dir = tempfile::tempdir().unwrap();
    let _demo = demo(dir.path());
    for (args, samples) in [(&["top"][..], 1), (&["top", "-n", "3", "--interval", "100ms"], 3)] {
        let ran = kvctl(dir.path(), args, "");
        assert_eq!((ran.code, ran.out.matches("\n0 requests/s").count()), (0, samples), "{}", ran.out);
        assert!(ran.out.lines().all(|line| line.len() <= 80 && !line.contains('\x1b')), "{}", ran.out);
    }
}

#[test]
fn a_paused_top_ends_when_its_terminal_closes_without_a_signal() {
    let dir = tempfile::tempdir().unwrap();
    let _demo = demo(dir.path());
    let (mut controller, terminal) = open_terminal();
    let mut top = Command::new(env!("CARGO_BIN_EXE_kvctl"))
        .arg("top")
        .current_dir(&dir)
        .env("TERM", "xterm")
        .stdin(terminal.try_clone().unwrap())
        .stdout(terminal)
        .spawn()
        .unwrap();
    controller.write_all(b" ").unwrap();
    // Drops the controller, which closes the terminal.
    assert!(BufReader::new(controller).split(b')').any(|shown| shown.unwrap().ends_with(b"PAUSED")));
    assert_eq!(await_exit(&mut top).unwrap().code(), Some(130));
}
