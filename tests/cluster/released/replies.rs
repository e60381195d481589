//! Compares the replies of a node with those that `redis-cli` printed for a release.

use quorate_test_support::cluster::Cluster;
use quorate_test_support::connection::Connection;

/// The next reply as `redis-cli` prints it into a file, or its error. None of the values has a line break.
fn printed(redis: &mut Connection) -> Result<String, String> {
    let line = redis.line().expect("a reply");
    match line.split_at(1) {
        ("-", error) if error.starts_with("UNSUPPORTED") => panic!("{error}"),
        ("-", _) => Err(line),
        ("$" | "*", "-1") | ("*", "0") => Ok("\n".to_owned()),
        ("$", _) => Ok(redis.line().expect("a string") + "\n"),
        ("*", count) => (0..count.parse().expect("a count")).map(|_: usize| printed(redis)).collect(),
        (_, text) => Ok(format!("{text}\n")),
    }
}

/// The replies of n3 to `commands`, once it is ready for each.
pub(super) fn replies(cluster: &Cluster, commands: &str) -> String {
    let (mut redis, mut all) = (Connection::to(&cluster.at(7339), None), String::new());
    for command in commands.lines() {
        cluster.await_that(command, || {
            redis.send(format!("{command}\r\n").as_bytes()).expect("sent");
            printed(&mut redis).map(|reply| all += &reply).inspect_err(|error| eprintln!("{error}")).is_ok()
        });
    }
    all
}

pub(super) fn assert_same_lines(found: &str, expected: &str) {
    for (number, (found, expected)) in (1..).zip(found.lines().zip(expected.lines())) {
        assert_eq!(found, expected, "line {number}");
    }
    assert_eq!(found.lines().count(), expected.lines().count());
}
