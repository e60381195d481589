//! Replays the examples of docs/http.md with a real node and `curl`. Without `curl`, the tests are shown as ignored.

use std::process::{Command, ExitCode};

use libtest_mimic::{Arguments, Failed, Trial};
use quorate_test_support::one_node::{OneNode, SHIPPED};
use quorate_test_support::pattern::matches;

const PROMPT: &str = "$ ";

fn main() -> ExitCode {
    let curl = Command::new("curl").arg("--version").output().is_ok_and(|output| output.status.success());
    let name = |name: &str| if curl { name.to_owned() } else { format!("{name} (curl is not installed)") };
    let trials = vec![
        Trial::test(name("rest_shapes_the_transcript_is_what_a_node_answers"), transcript)
            .with_ignored_flag(!curl),
        Trial::test(name("a_terminated_node_shuts_down_and_closes_its_listener"), terminated)
            .with_ignored_flag(!curl),
    ];
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

/// One command of the transcript, and its output.
struct Exchange {
    typed: String,
    expected: Vec<String>,
}

fn exchanges(text: &str) -> Vec<Exchange> {
    let blocks = text.split("```console\n").skip(1).filter_map(|rest| rest.split("```").next());
    let mut exchanges: Vec<Exchange> = Vec::new();
    for line in blocks.flat_map(str::lines) {
        match (line.strip_prefix(PROMPT), exchanges.last_mut()) {
            (Some(typed), _) => exchanges.push(Exchange { typed: typed.to_owned(), expected: Vec::new() }),
            (None, Some(last)) => last.expected.push(line.to_owned()),
            (None, None) => panic!("output before any command: {line}"),
        }
    }
    exchanges
}

fn output_of(node: &OneNode, typed: &str) -> String {
    let line = node.addresses.translate(typed);
    let output = Command::new("sh").args(["-c", &line]).output().expect("sh runs");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn transcript() -> Result<(), Failed> {
    let node = OneNode::start(SHIPPED);
    let exchanges = exchanges(include_str!("../docs/http.md"));
    if exchanges.len() < 10 {
        return Err(format!("only {} exchanges are in the transcript", exchanges.len()).into());
    }
    // Each command has a shell of its own, so variables are passed on with the values that they got.
    let mut variables = String::new();
    for Exchange { typed, expected } in exchanges {
        if let Some((name, _)) = typed.split_once('=').filter(|(name, _)| !name.contains(' ')) {
            let value = output_of(&node, &format!("{variables}{typed}; printf %s \"${name}\""));
            variables.extend([name, "='", &value, "'; "]);
            continue;
        }
        let output = output_of_all_pages(&node, &format!("{variables}{typed}"));
        let lines: Vec<&str> = output.lines().collect();
        let fits = lines.len() == expected.len()
            && lines.iter().zip(&expected).all(|(line, pattern)| matches(line, pattern));
        if !fits {
            return Err(format!("{typed}\nexpected {expected:?}\ngot      {lines:?}").into());
        }
    }
    Ok(())
}

/// On a busy machine a page of a scan ends at its time limit. This follows its cursor, as a client would.
fn output_of_all_pages(node: &OneNode, typed: &str) -> String {
    let mut output = output_of(node, typed);
    while let Some((records, rest)) = output.rsplit_once("{\"next\":\"") {
        let cursor = rest.split('"').next().unwrap_or_default();
        output = records.to_owned() + &output_of(node, &format!("{typed} --get --data cursor={cursor}"));
    }
    output
}

fn terminated() -> Result<(), Failed> {
    let mut node = OneNode::start(SHIPPED);
    let put = "curl -s -o /dev/null -w '%{http_code}' -X PUT -d v http://127.0.0.1:7380/api/v1/store/k";
    if output_of(&node, put) != "201" {
        return Err("the put was not answered".into());
    }
    let signalled = Command::new("kill").args(["-TERM", &node.child.id().to_string()]).status();
    assert!(signalled.expect("kill runs").success());
    let ended = node.child.wait().expect("it ends");
    if !ended.success() {
        return Err(format!("it ended with {ended}").into());
    }
    match output_of(&node, put).as_str() {
        "000" => Ok(()),
        other => Err(format!("the port still answers: {other}").into()),
    }
}
