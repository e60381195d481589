//! The demo's shell with typed input.

use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;

use crate::kvctl;
use crate::pty::Pty;

const PROMPT: &str = "demo> ";

/// A demo that waits for its first command.
fn demo(dir: &Path, env: &[(&str, &str)]) -> Pty {
    let mut demo = Pty::run(dir, &["demo", "--nodes", "3"], env);
    demo.wait_for(PROMPT);
    demo
}

/// The output for `line`.
fn asked(demo: &mut Pty, line: &str) -> String {
    demo.press(&format!("{line}\r"));
    demo.wait_for("\x1b[?2004l");
    demo.wait_for(PROMPT)
}

/// Folders of data below `dir`.
fn left(dir: &Path) -> usize {
    let names = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name());
    names.filter(|name| name.to_string_lossy().starts_with("quorate-demo")).count()
}

#[all_tests::only("long")]
#[test]
fn ctrl_c_ends_what_runs_and_never_the_cluster_and_the_terminal_is_left_as_it_was() {
    let dir = tempfile::tempdir().unwrap();
    let mut demo = demo(dir.path(), &[]);
    assert!(asked(&mut demo, "put hello world -w all").contains("ok  3/3 acks"));
    demo.press("\x03");
    assert!(demo.wait_for(PROMPT).contains("`quit` or Ctrl-D ends the demo"));

    for (endless, sign) in [
        ("status --watch", "healthy"),
        ("watch hello", "synced"),
        ("bench --duration 1h --keys 500", "]   0 %  running  "),
    ] {
        demo.press(&format!("{endless}\r"));
        demo.wait_for(sign);
        demo.press("\x03");
        demo.wait_for(PROMPT);
    }
    assert!(asked(&mut demo, "scan --keys-only").contains("\r\nhello\r\n\x1b"), "the bench left keys");
    // Two of three are paused: a read at ALL waits for them.
    asked(&mut demo, "fault pause n1");
    asked(&mut demo, "fault pause n2");
    demo.press("get hello -r all --coordinator n1 --timeout 1h\r");
    demo.wait_for("\x1b[?2004l");
    demo.press("\x03");
    demo.wait_for(PROMPT);
    asked(&mut demo, "fault resume n1");
    asked(&mut demo, "fault resume n2");
    assert!(asked(&mut demo, "get hello").contains("world"));

    demo.press("\x04");
    assert_eq!(demo.wait().code(), Some(0));
    assert!(demo.echoes());
    assert_eq!(left(dir.path()), 0);
}

#[test]
fn a_signal_that_ends_the_demo_leaves_neither_its_data_nor_a_terminal_without_echo() {
    for (name, code) in [("TERM", 143), ("HUP", 129)] {
        let dir = tempfile::tempdir().unwrap();
        let mut demo = demo(dir.path(), &[]);
        assert!(!demo.echoes(), "a line is being typed");
        demo.signal(name);
        let ended = demo.wait();
        assert_eq!((ended.code(), ended.signal()), (Some(code), None), "SIG{name}");
        assert!(demo.echoes(), "SIG{name}");
        assert_eq!(left(dir.path()), 0, "SIG{name}");
    }
}

#[test]
fn several_lines_that_are_pasted_with_their_prompts_are_run_one_by_one() {
    let dir = tempfile::tempdir().unwrap();
    // Without a home directory no history is saved, and there is no warning.
    let mut demo = demo(dir.path(), &[("HOME", "/dev/null/nowhere")]);
    demo.press("\x1b[200~demo> put a 'x\ny'\ndemo> get a\nput b 2\nget b\x1b[201~\r");
    demo.wait_for("\x1b[?2004l");
    let shown = demo.wait_for(PROMPT);
    assert!(shown.contains("\r\nx\r\ny\r\n") && shown.contains("\r\n2\r\n"), "{shown}");
}

#[test]
fn lines_that_are_typed_before_the_prompt_is_back_are_run_too() {
    let dir = tempfile::tempdir().unwrap();
    let mut demo = demo(dir.path(), &[]);
    demo.press("put a 1\rput b 2\rget b\rget a\r");
    demo.wait_for("\r\n2\r\n");
    demo.wait_for("\r\n1\r\n");
}

#[test]
fn ctrl_c_ends_a_watch_with_a_line_of_its_own() {
    let dir = tempfile::tempdir().unwrap();
    let _demo = demo(dir.path(), &[]);
    let folder = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path());
    let config = folder.map(|folder| folder.join("cluster.toml")).find(|file| file.exists()).unwrap();
    let mut watch = Pty::run(dir.path(), &["status", "--watch", "--config", config.to_str().unwrap()], &[]);
    watch.wait_for("healthy");
    watch.press("\x03");
    watch.wait_for("^C\r\n");
    assert_eq!(watch.wait().code(), Some(130));
}

#[all_tests::only("long")]
#[test]
fn answers_fit_the_terminal_and_are_in_colours_unless_nobody_wants_them() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("long"), "v".repeat(9_000)).unwrap();
    let mut demo = demo(dir.path(), &[]);
    asked(&mut demo, "put long @long -w all");
    for (line, sign) in [
        ("nodes", "(too narrow for SHARDS"),
        ("scan", "vvv ... 8.8 KiB"),
        ("ring --tokens", "n3: "),
        ("status", "\x1b[32m   healthy   \x1b[0m"),
        ("fault kill n2", "its sockets were reset"),
    ] {
        let shown = asked(&mut demo, line);
        assert!(shown.contains(sign), "{line}: {shown:?}");
        let plain = |line: &str| line.replace("\x1b[32m", "").replace("\x1b[0m", "");
        let widest = shown.lines().map(|line| plain(line).chars().count()).max();
        assert!(widest <= Some(80), "{line}: {shown}");
    }
    demo.press("status --watch\r");
    demo.wait_for("Z  every 1s, Ctrl-C ends");
    demo.press("\x03");
    demo.wait_for(PROMPT);

    let listing = ["sim", "run", "tour"];
    let mut tour = Pty::run(dir.path(), &listing, &[("NO_COLOR", "1")]);
    let story = tour.wait_for("ok: every promise was kept in 1 run\r\n");
    assert!(!story.contains("operations:") && !story.contains('\x1b'), "{story}");
    let piped = kvctl(dir.path(), &listing, "").out;
    let (_, after_story) = piped.split_once("`kvctl sim list` shows the others.").unwrap();
    assert_eq!(after_story.trim().lines().count(), 2, "{after_story}");
}

#[test]
fn on_a_dumb_terminal_ctrl_c_at_the_prompt_says_how_to_leave_too() {
    let dir = tempfile::tempdir().unwrap();
    let mut demo = demo(dir.path(), &[("TERM", "dumb")]);
    demo.press("\x03");
    demo.wait_for("`quit` or Ctrl-D ends the demo");
    demo.wait_for(PROMPT);
    demo.press("put k v\n");
    demo.wait_for("ok  ");
    let shown = demo.wait_for(PROMPT);
    assert!(!shown.contains('\x1b'), "{shown:?}");
    demo.press("quit\n");
    assert_eq!(demo.wait().code(), Some(0));
}

#[test]
fn tab_completes_verbs_and_names_and_lines_are_there_again_in_the_next_demo() {
    let dir = tempfile::tempdir().unwrap();
    let mut first = demo(dir.path(), &[]);
    first.press("fault ki\t");
    first.wait_for("fault kill ");
    first.press("\t\t");
    first.wait_for("n1  n2  n3");
    first.press("2\r");
    first.wait_for("n2 killed");
    first.wait_for(PROMPT);
    first.press("quit\r");
    assert_eq!(first.wait().code(), Some(0));

    let mut next = demo(dir.path(), &[]);
    next.press("\x1b[A\x1b[A");
    next.wait_for("fault kill n2");
}

#[test]
fn the_demos_shell_accepts_kvctl_commands_with_and_without_its_name() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("value"), "of a file").unwrap();
    let lines = [
        "kvctl put 'a b' \"c \\d\" -w all",
        "get --timeout 9s a\\ b",
        "kvctl -o json get 'a b'",
        "kvctl put k @value",
        "get k",
        "target/release/kvctl status",
        "config check",
        "kvctl sim list",
        "get --help",
        "help put",
        "?",
        "kvctl",
        "put rest -",
        "quit",
    ];
    let ran = kvctl(dir.path(), &["demo", "--nodes", "3"], &lines.join("\n"));
    assert_eq!((ran.code, ran.err.as_str()), (0, ""), "{}", ran.out);
    let mut rest = ran.out.as_str();
    for said in [
        "ok  3/3 acks",
        "\nc \\d\n",
        "\"value\": {\n    \"utf8\": \"c \\\\d\"",
        "ok  ",
        "\nof a file\n",
        "cluster demo   healthy",
        "cluster demo, 3 nodes",
        "three-of-four",
        "Usage: kvctl get ",
        "Usage: kvctl put ",
        "fault kill NODE",
        "fault kill NODE",
        "ok  ",
    ] {
        let at = rest.find(said).unwrap_or_else(|| panic!("no {said:?} in {rest}"));
        rest = &rest[at + said.len()..];
    }
}

#[test]
fn with_all_nodes_dead_the_demo_says_how_to_start_one_of_its_own() {
    let dir = tempfile::tempdir().unwrap();
    let script = "fault kill n1\nfault kill n2\nget k\nstatus\nfault kill n9\nwal\nstauts\n\"\n";
    let ran = kvctl(dir.path(), &["demo", "--nodes", "2"], script);
    assert_eq!(
        ran.err.matches("  try:   `fault restart n1` starts a killed node again\n").count(),
        2,
        "{}",
        ran.err
    );
    assert!(!ran.err.contains("replica --config"), "{}", ran.err);
    assert!(
        ran.out.contains("n2 killed: nothing was flushed, its sockets were reset; no other node is up\n")
    );
    for said in ["no node \"n9\"; the nodes are n1, n2", "Usage: kvctl wal", "'status'", "a \" is not closed"]
    {
        assert!(ran.err.contains(said), "no {said:?} in {}", ran.err);
    }
}
