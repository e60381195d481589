//! The demo: a cluster in one process, driven by lines.

use crate::kvctl;

/// The lines of the demo's output after its banner.
fn answers(out: &str) -> Vec<&str> {
    let banner_end = out.lines().position(|line| line == "                help").unwrap();
    out.lines().skip(banner_end + 1).collect()
}

#[test]
fn lines_are_run_without_a_prompt_to_the_end_of_input_and_the_temporary_folder_goes() {
    let dir = tempfile::tempdir().unwrap();
    let script = "# a comment\nput hello world -w all\nget hello\nput empty ''\nget empty\nget nope\ndel hello\nget hello\nbogus\n";
    let ran = kvctl(dir.path(), &["demo"], script);
    assert_eq!(ran.code, 0, "{}", ran.err);
    let answers = answers(&ran.out);
    assert!(answers[0].starts_with("ok  3/3 acks in "), "{answers:?}");
    assert_eq!(answers[1], "world");
    assert!(answers[2].starts_with("ok  "));
    assert_eq!(answers[3], "");
    assert!(answers[4].starts_with("ok  "));
    assert_eq!(answers.len(), 5);
    let notes: Vec<&str> = ran.err.lines().collect();
    assert_eq!(notes[0], "kvctl: the value of key \"empty\" is empty (0 bytes)");
    assert_eq!(notes[1], "kvctl: key \"nope\" not found (2 of 3 replicas answered, none has it)");
    assert!(notes[2].starts_with("kvctl: key \"hello\" was deleted, version "), "{}", ran.err);
    assert_eq!(notes[3], "error: unrecognized subcommand 'bogus'");
    let left: Vec<_> = std::fs::read_dir(dir.path()).unwrap().collect();
    assert!(left.is_empty(), "{left:?}");
}

#[test]
fn only_a_demo_that_opens_a_browser_and_keeps_no_data_has_sample_keys_and_a_load() {
    let dir = tempfile::tempdir().unwrap();
    let script =
        "load off\nget -k sample flag:search\nscan -k sample --to g --reverse --limit 1 --keys-only\nscan\n";
    let ran = kvctl(dir.path(), &["demo", "--nodes", "1", "--open"], script);
    assert_eq!(answers(&ran.out), ["the sample load is off", "on", "flag:search"], "{}", ran.err);
    for flags in [&[][..], &["--open", "--dir", "kept"]] {
        let ran = kvctl(dir.path(), &[&["demo", "--nodes", "1"], flags].concat(), script);
        assert!(!ran.out.contains("sample"), "{}", ran.out);
        assert!(ran.err.contains("unrecognized subcommand 'load'"), "{}", ran.err);
        assert!(ran.err.contains("no keyspace \"sample\""), "{}", ran.err);
    }
}

#[test]
fn a_dead_node_costs_nothing_but_the_levels_that_need_it_and_comes_back_with_what_it_missed() {
    let dir = tempfile::tempdir().unwrap();
    let script = "put hello world -w all\nfault kill n3\nfault kill n3\nput hello again\nput hello refused -w all\nget hello\n\
                  fault restart n3\nput hello last -w all\nget hello -r all\nfault pause n2\nfault resume n2\nput hello x -w all\n";
    let ran = kvctl(dir.path(), &["demo", "--nodes", "3"], script);
    assert_eq!(ran.code, 0);
    let answers = answers(&ran.out);
    let begins = [
        "ok  3/3",
        "n3 killed",
        "ok  2/3",
        "again",
        "n3 back from its disk",
        "ok  3/3",
        "last",
        "n2 paused",
        "n2 resumed",
        "ok  3/3",
    ];
    assert_eq!(answers.len(), begins.len(), "{answers:#?}\n{}", ran.err);
    for (answer, begin) in answers.iter().zip(begins) {
        assert!(answer.starts_with(begin), "{answer:?} does not begin with {begin:?}\n{}", ran.err);
    }
    assert!(ran.err.contains("n3 is down already"), "{}", ran.err);
    assert!(ran.err.contains("error: ALL needs 3 replicas, 2 are alive (n3 down "), "{}", ran.err);
    assert!(ran.err.contains("  state: nothing was sent, nothing has changed\n"), "{}", ran.err);
}

#[test]
fn every_key_is_deleted_by_what_a_scan_prints_of_it_as_text_and_as_json() {
    let dir = tempfile::tempdir().unwrap();
    let demo = ["demo", "--nodes", "1", "--dir", "kept"];
    let keys = [r"\xac\xed\x00\x05t", r"a\b", r"C:\temp", "grün", r"\x0a", r"App\x5cxdebug"];
    let put: String = keys.iter().map(|key| ["put ", key, " v\n"].concat()).collect();
    for (scan, typed) in [("scan --keys-only", None), ("scan -o ndjson", Some("key"))] {
        let listed = kvctl(dir.path(), &demo, &format!("{put}{scan}\n"));
        let listed = &answers(&listed.out)[keys.len()..];
        assert_eq!(listed.len(), keys.len(), "{listed:?}");
        let word = |line: &&str| match typed {
            Some(field) => {
                let entry: serde_json::Value = serde_json::from_str(line).unwrap();
                format!("'{}'", entry[field])
            }
            None => (*line).to_owned(),
        };
        let words: Vec<String> = listed.iter().map(word).collect();
        if typed.is_none() {
            assert!(keys.iter().all(|key| listed.contains(key)), "{listed:?}");
        }
        let left = kvctl(dir.path(), &demo, &format!("del {}\nscan\n", words.join(" ")));
        assert_eq!(answers(&left.out).len(), keys.len(), "{}", left.out);
    }
}

#[test]
fn a_bench_deletes_its_keys_unless_they_are_to_stay() {
    let dir = tempfile::tempdir().unwrap();
    let bench = "bench --preset a --duration 100ms --keys 300 --connections 3";
    let script = format!("put mine v\n{bench}\nscan --keys-only\n{bench} --keep\nscan --keys-only\n");
    let ran = kvctl(dir.path(), &["demo", "--nodes", "3"], &script);
    assert_eq!((ran.code, ran.err.as_str()), (0, ""), "{}", ran.out);
    let listed = |lines: &[&str]| lines.iter().filter(|line| line.starts_with("bench-")).count();
    let answers = answers(&ran.out);
    let mine = answers.iter().position(|line| *line == "mine").unwrap();
    assert_eq!((listed(&answers[..=mine]), listed(&answers)), (0, 300));
}

#[test]
fn a_named_folder_is_kept_and_its_log_can_be_looked_into() {
    let dir = tempfile::tempdir().unwrap();
    let demo = ["demo", "--nodes", "1", "--dir", "kept"];
    assert_eq!(kvctl(dir.path(), &demo, "put k v1\nput k v2\n").code, 0);
    let again = kvctl(dir.path(), &demo, "get k\n");
    assert_eq!(answers(&again.out), ["v2"], "{}", again.err);

    let verified = kvctl(dir.path(), &["wal", "verify", "kept/n1"], "");
    assert_eq!(verified.code, 0, "{}", verified.err);
    assert!(verified.out.ends_with("the end is closed in good order\n"), "{}", verified.out);
    let listed = kvctl(dir.path(), &["wal", "ls", "kept/n1", "-o", "ndjson"], "");
    assert!(listed.out.contains("\"state\":\"begun\""), "{}", listed.out);
    let shown = kvctl(dir.path(), &["config", "show", "kept/cluster.toml", "--origin"], "");
    assert!(shown.out.contains("file:"), "{}", shown.out);

    let refused = kvctl(dir.path(), &["demo", "--nodes", "2", "--dir", "kept"], "");
    assert_eq!(refused.code, 2);
    assert!(refused.err.contains("of cluster \"demo\" with 1 nodes"), "{}", refused.err);
}

#[test]
fn a_damaged_log_exits_with_12_and_names_file_and_offset_and_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(
        kvctl(dir.path(), &["demo", "--nodes", "1", "--dir", "kept"], "put key the-value\nput k 2\n").code,
        0
    );
    let dumped = kvctl(dir.path(), &["wal", "dump", "kept/n1"], "").out;
    assert!(dumped.contains(" n1  keyspace default\n"), "{dumped}");
    let segment = dir.path().join("kept/n1/wal/0000000001.seg");
    let mut bytes = std::fs::read(&segment).unwrap();
    let value = bytes.windows(9).position(|window| window == b"the-value").unwrap();
    bytes[value] ^= 1;
    std::fs::write(&segment, &bytes).unwrap();

    let verified = kvctl(dir.path(), &["wal", "verify", "kept/n1", "-o", "json"], "");
    assert_eq!(verified.code, 12, "{}", verified.err);
    assert!(verified.err.contains("0000000001.seg, byte "), "{}", verified.err);
    let json: serde_json::Value = serde_json::from_str(&verified.out).unwrap();
    let offset = json["offset"].as_u64().unwrap();
    assert!(offset <= value as u64 && value as u64 - offset < 200, "byte {offset} for damage at {value}");
    // What is before it is shown.
    let dumped = kvctl(dir.path(), &["wal", "dump", "kept/n1"], "");
    assert!(dumped.code == 12 && dumped.out.contains("clock  ceiling"), "{}", dumped.out);
    assert_eq!(std::fs::read(&segment).unwrap(), bytes);
}

#[test]
fn at_linearizable_a_put_tells_both_of_its_phases_and_a_scan_is_refused_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let script = "put reg 1 -w linearizable\nput reg 2 -w linearizable\nfault kill n3\nput reg 3 -w linearizable\n\
                  get reg -r linearizable\nscan -r linearizable\n";
    let ran = kvctl(dir.path(), &["demo", "--nodes", "3"], script);
    let answers = answers(&ran.out);
    for place in [0, 1, 3] {
        assert!(answers[place].starts_with("ok  ") && answers[place].contains("(asked n"), "{answers:?}");
    }
    assert_eq!(answers[4], "3", "{answers:?} {}", ran.err);
    assert!(ran.err.contains("a page at LINEARIZABLE; read it at QUORUM"), "{}", ran.err);
}

#[all_tests::only("long")]
#[test]
fn an_added_node_is_started_replaces_another_as_advised_and_is_there_in_the_next_demo() {
    let dir = tempfile::tempdir().unwrap();
    let demo = ["demo", "--nodes", "2", "--dir", "kept"];
    let script = "put k v\nfault start n3\ntopology add n3\nfault start n3\ntopology replace n1 --with n3\n\
                  topology remove n1 --wait\nfault kill n3\nfault restart n3\n";
    let ran = kvctl(dir.path(), &demo, script);
    for advice in
        ["`topology add n3` first", "`fault start n3` starts", "`kvctl topology remove n1` completes"]
    {
        assert!(ran.err.contains(advice), "{}{}", ran.out, ran.err);
    }
    assert!(
        ran.out.contains("n3 started; ") && ran.out.contains("n3 back from its disk"),
        "{}{}",
        ran.out,
        ran.err
    );
    let next = kvctl(dir.path(), &demo, "get k -r all --coordinator n3 --timeout 30s\n");
    assert_eq!(next.out.lines().last(), Some("v"), "{}", next.err);
}

#[test]
fn both_data_centres_of_a_demo_write_while_their_link_is_cut() {
    let dir = tempfile::tempdir().unwrap();
    let script = "fault cut usa\nfault cut us\nput k west --local-datacenter us\nget k\nstatus\nring\nfault heal\n\
                  get k -r each_quorum\nget k --local-datacenter usa\n";
    let ran = kvctl(dir.path(), &["demo", "--datacenters", "eu:1,us:1", "--rtt", "10ms"], script);
    for part in [
        "by us1 (0/1 in eu, 1/1 in us; ",
        "degraded   2 nodes: 2 up",
        "no link to us\n",
        "data centre us\nNODE",
        "\nwest\n",
    ] {
        assert!(ran.out.contains(part), "no {part:?} in {}{}", ran.out, ran.err);
    }
    for part in ["\"usa\"; they are eu, us", "key \"k\" not found", "\"usa\"; connect to one of eu, us"] {
        assert!(ran.err.contains(part), "no {part:?} in {}", ran.err);
    }
}

#[test]
fn the_status_says_that_a_cut_stops_a_serial_keyspace_in_both_data_centres() {
    let dir = tempfile::tempdir().unwrap();
    let script = "status\nfault cut us\nstatus\nput k v\n";
    let ran = kvctl(dir.path(), &["demo", "--serial", "--datacenters", "eu:1,us:1", "--rtt", "10ms"], script);
    let (before, after) = ran.out.split_once("   impaired   ").unwrap_or_else(|| panic!("{}", ran.out));
    assert_eq!(before.matches("its loss stops all requests in keyspace default").count(), 2, "{before}");
    assert!(after.contains("a serial keyspace needs in data centre eu and in data centre us"), "{after}");
    assert!(!after.contains("OK  ") && !after.contains("\nok "), "{after}");
}
