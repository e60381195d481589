//! The order of a script whose key is not known beforehand. `tests/cluster/redis/script_keys.rs` runs real scripts.

use quorate_commands::{Environment, Error, Host, Interpreter, OwnedArgs, Reply, Script};
use quorate_wire::RequestBody;

use super::node::TestClient;

/// Increments the key in the last argument that begins with a letter. A script that ends in `all` increments each such key.
#[derive(Debug)]
struct Increment;

impl Interpreter for Increment {
    fn run(&mut self, script: &Script, host: &mut Host<'_>) -> Result<Reply, Error> {
        let keys =
            script.arguments.iter().filter(|argument| argument.first().is_some_and(u8::is_ascii_lowercase));
        let count = if script.source.ends_with(b"all") { usize::MAX } else { 1 };
        keys.rev().take(count).try_fold(Reply::Null, |_, key| {
            let words: OwnedArgs = [&b"INCR"[..], key].into_iter().collect();
            host.call(&words.args())
        })
    }
}

pub(super) fn environment() -> Environment {
    let mut environment = Environment::default();
    environment.interpreter = Some(Box::new(Increment));
    environment
}

/// The keys of the requests in progress, with `-` for none.
fn waiting(client: &TestClient) -> String {
    let key = |body: &RequestBody| body.key().map_or('-', |key| char::from(key[0]));
    client.waiting.iter().map(|request| key(&request.body)).collect()
}

#[test]
fn a_script_that_looks_for_its_key_keeps_its_place_among_the_commands_on_it() {
    let mut client = TestClient::new();
    client.sends("SET b 5\r\nEVAL s 1 a b\r\nGET b\r\n".into());
    for (expected, answered) in [("ba", 1), ("b-", 1), ("b", 0), ("b", 0), ("b", 0)] {
        assert_eq!(waiting(&client), expected);
        client.answer(answered);
    }
    assert_eq!(client.output(), "+OK\r\n:6\r\n$1\r\n6\r\n");
}

#[test]
fn a_script_that_has_used_its_first_key_takes_one_request_and_delays_nothing() {
    for keys in ["1 a", "2 a 7"] {
        let mut client = TestClient::new();
        assert_eq!(client.call(&format!("EVAL s {keys} a")), ":1\r\n");
        client.sends(format!("EVAL s {keys} a\r\nEVAL s 1 b b\r\nGET c\r\n").into());
        assert_eq!(waiting(&client), "abc");
    }
}

#[test]
fn a_script_that_was_overtaken_on_its_way_to_another_key_is_refused_once() {
    let mut client = TestClient::new();
    assert_eq!(client.call("EVAL s 1 a a"), ":1\r\n");
    let replies = client.call("EVAL s 1 a b\r\nGET b");
    assert!(replies.starts_with("-TRYAGAIN ") && replies.ends_with("$-1\r\n"), "{replies}");
    assert_eq!(client.call("EVAL s 1 a b\r\nGET b"), ":1\r\n$1\r\n1\r\n");
}

#[test]
fn new_scripts_that_mention_their_only_key_delay_nothing() {
    let mut client = TestClient::new();
    client.sends("EVAL s(KEYS[1]) 1 a a\r\nEVAL t(KEYS[1]) 1 b b\r\nGET c\r\n".into());
    assert_eq!(waiting(&client), "abc");
}

#[test]
fn transactions_of_known_scripts_overlap_until_one_uses_another_key() {
    let transaction = |keys: &str| format!("MULTI\r\nEVAL s 1 {keys}\r\nEXEC\r\n");
    let mut client = TestClient::new();
    assert!(client.call(&transaction("a a")).ends_with(":1\r\n"));
    client.sends((transaction("a a") + &transaction("b c") + "GET c\r\n").into());
    assert_eq!(waiting(&client), "abc");
    assert!(client.call("PING").contains("TRYAGAIN"));
    assert!(client.call(&(transaction("b c") + "GET c")).ends_with(":1\r\n$1\r\n1\r\n"));
}

#[test]
fn a_script_that_returned_before_its_first_command_still_delays_later_ones() {
    let mut client = TestClient::new();
    assert_eq!(client.call("EVAL call 0"), "$-1\r\n");
    assert_eq!(client.call("EVAL call 0 b\r\nGET b"), ":1\r\n$1\r\n1\r\n");
}

#[test]
fn a_script_whose_first_key_is_empty_starts_without_a_key() {
    let mut client = TestClient::new();
    client.sends("EVAL s 1 \"\" b\r\n".into());
    assert_eq!(waiting(&client), "-");
}
