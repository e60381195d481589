//! Commands in a keyspace that evicts.

use std::fmt::Write as _;

use super::node::TestClient;

const DELETED: &str = "-UNSUPPORTED value is too large (limit 100): the key was deleted.";
const REFUSED: &str = "-UNSUPPORTED value is too large (limit 100): nothing was done.";

/// The replies to commands that arrive in small pieces. `*` stands for a value of `bytes`.
fn call(client: &mut TestClient, lines: &[&str], bytes: usize) -> String {
    let (mut input, value) = (String::new(), "v".repeat(bytes));
    for line in lines {
        write!(input, "*{}\r\n", line.split(' ').count()).unwrap();
        for word in line.split(' ').map(|word| if word == "*" { &value } else { word }) {
            write!(input, "${}\r\n{word}\r\n", word.len()).unwrap();
        }
    }
    for piece in input.as_bytes().chunks(7) {
        client.sends(piece.to_vec().into());
    }
    client.answer_all();
    client.output()
}

#[test]
fn an_unconditional_set_of_too_large_a_value_deletes_its_key() {
    // The second value is too large to be read at all.
    for bytes in [101, 300] {
        for line in ["SET k *", "set k * EX 60", "SET k * KEEPTTL", "SETEX k 60 *", "PSETEX k 60 *"] {
            let replies = call(&mut TestClient::of_cache(100), &["SET k old", line, "GET k"], bytes);
            assert!(
                replies.starts_with(&format!("+OK\r\n{DELETED}")) && replies.ends_with("$-1\r\n"),
                "{line}: {replies}"
            );
        }
    }
}

#[test]
fn another_command_with_too_large_an_argument_leaves_the_key() {
    let many_options = format!("SET k *{} NX", " KEEPTTL".repeat(8));
    for line in
        ["SET k * NX", "SET k * XX", "SET k v EX *", "SET * v", "SET k * EX *", "APPEND k *", &many_options]
    {
        let replies = call(&mut TestClient::of_cache(100), &["SET k old", line, "GET k"], 300);
        assert!(replies.contains(REFUSED) && replies.ends_with("old\r\n"), "{line}: {replies}");
    }
}

#[test]
fn such_a_set_aborts_its_transaction_and_still_deletes_its_key() {
    let lines = ["SET k old", "MULTI", "SET k *", "SET k new", "EXEC", "GET k"];
    let replies = call(&mut TestClient::of_cache(100), &lines, 300);
    assert!(
        replies.contains(DELETED) && replies.contains("-EXECABORT") && replies.ends_with("$-1\r\n"),
        "{replies}"
    );
}

#[test]
fn a_cache_reports_its_size_and_that_it_evicts() {
    let info = TestClient::of_cache(100).call("INFO memory");
    assert!(info.contains("maxmemory:1048576\r\nmaxmemory_policy:allkeys-lrm\r\n"), "{info}");
}
