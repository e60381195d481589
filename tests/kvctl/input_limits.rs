//! No command reads more of an input than its limit before it refuses.

use std::io::Write as _;
use std::process::{Command, Stdio};

use quorate_test_support::binary;
use quorate_test_support::cluster::{Cluster, Spec};

#[all_tests::only("long")]
#[test]
fn an_endless_input_is_refused_at_its_limit() {
    let cluster = Cluster::start(&Spec { nodes: 1, n: 1, ..Spec::default() });
    let config = cluster.text("cluster.toml");
    cluster.write("with-users.toml", &format!("{config}\n[auth]\nusers_file = \"/dev/stdin\"\n"));
    let mebibyte = vec![b'x'; 1 << 20];
    for (line, limit_mib, why) in [
        ("kvctl put k -", 8, "8MiB, the limit for a value"),
        ("kvctl create k @/dev/stdin", 8, "8MiB, the limit for a value"),
        ("kvctl get k --user u --secret-file /dev/stdin", 0, "64KiB, the limit for a file with a secret"),
        ("kvctl get k --ca /dev/stdin", 1, "more than 1 MiB"),
        ("kvctl config check /dev/stdin", 16, "16MiB, the limit for a configuration"),
        ("kvctl user list --file /dev/stdin", 16, "16MiB, the limit for a users file"),
        ("kvctl sim run /dev/stdin", 64, "64MiB, the limit for a plan"),
        ("kvctl setup install --root machine", 64, "64MiB, the limit for a bundle"),
        ("kvctl shell", 16, "16MiB, the limit for a line"),
        ("kvctl bench --keys 1 --connections 1 --history h --events", 0, "4KiB, the limit for an event"),
        ("replica --config /dev/stdin", 16, "16MiB, the limit for a configuration"),
        ("replica --config with-users.toml", 16, "16MiB, the limit for a users file"),
    ] {
        let (program, args) = line.split_once(' ').unwrap();
        let mut command = Command::new(binary(program));
        command.args(args.split(' ')).current_dir(cluster.folder()).env_clear();
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let mut input = child.stdin.take().unwrap();
        // The pipe itself holds one mebibyte at most.
        let is_cut_off = (0..limit_mib + 2).any(|_| input.write_all(&mebibyte).is_err());
        drop(input);
        let ran = child.wait_with_output().unwrap();
        assert!(is_cut_off && !ran.status.success(), "{line} has read on");
        assert!(String::from_utf8_lossy(&ran.stderr).contains(why), "{line}: {ran:?}");
    }
}
