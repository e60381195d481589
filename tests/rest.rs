//! Checks the transcript in docs/http.md with a real node and `curl` (the scenario *rest-shapes*), and the README's commands
//! for HTTP and Redis clients with its four nodes. If a client is missing, the test is shown as ignored.

use std::process::{Command, ExitCode};

use libtest_mimic::{Arguments, Failed, Trial};
use quorate_test_support::one_node::{OneNode, shipped};
use quorate_test_support::pattern::matches;

const PROMPT: &str = "$ ";

fn main() -> ExitCode {
    let there = |client: &str| {
        Command::new(client).arg("--version").output().is_ok_and(|output| output.status.success())
    };
    let curl = there("curl");
    let redis = there("redis-cli") && there("redis-benchmark");
    let redis_name = "the_redis_lines_of_the_readme_are_what_its_four_nodes_answer";
    let redis_name =
        if redis { redis_name.to_owned() } else { format!("{redis_name} (no redis-cli and -benchmark)") };
    let name = |name: &str| if curl { name.to_owned() } else { format!("{name} (curl is not installed)") };
    let trials = vec![
        Trial::test(name("rest_shapes_the_transcript_is_what_a_node_answers"), transcript)
            .with_ignored_flag(!curl),
        Trial::test(name("a_terminated_node_shuts_down_and_closes_its_listener"), terminated)
            .with_ignored_flag(!curl),
        Trial::test(name("the_http_lines_of_the_readme_are_what_its_four_nodes_answer"), readme_http)
            .with_ignored_flag(!curl),
        Trial::test(redis_name, readme_redis).with_ignored_flag(!redis),
    ];
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

/// One command of the transcript, and its output.
struct Exchange {
    typed: String,
    expected: Vec<String>,
}

fn exchanges(text: &str) -> Vec<Exchange> {
    let (_, from_mark) = text.split_once("<!-- transcript -->").expect("the page marks its transcript");
    let block = from_mark.split("```").nth(1).expect("a block follows the mark");
    let mut exchanges: Vec<Exchange> = Vec::new();
    for line in block.lines().skip(1) {
        match (line.strip_prefix(PROMPT), exchanges.last_mut()) {
            (Some(typed), _) => exchanges.push(Exchange { typed: typed.to_owned(), expected: Vec::new() }),
            (None, Some(last)) => last.expected.push(line.to_owned()),
            (None, None) => panic!("output before any command: {line}"),
        }
    }
    exchanges
}

fn output_of(node: &OneNode, typed: &str) -> String {
    let line = typed.replace("127.0.0.1", &node.host);
    let output = Command::new("sh").args(["-c", &line]).output().expect("sh runs");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn transcript() -> Result<(), Failed> {
    let node = OneNode::start(249, 1, shipped);
    let exchanges = exchanges(include_str!("../docs/http.md"));
    if exchanges.len() < 15 {
        return Err(format!("only {} exchanges are in the transcript", exchanges.len()).into());
    }
    for Exchange { typed, expected } in exchanges {
        let output = output_of_all_pages(&node, &typed);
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
    let mut node = OneNode::start(249, 2, shipped);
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

/// The lines of the README's block after `heading`.
fn readme_lines(heading: &str) -> Vec<&'static str> {
    let (_, part) = include_str!("../README.md").split_once(heading).expect("the README has that part");
    let block =
        part.split("```sh").nth(1).and_then(|rest| rest.split("```").next()).expect("a block follows");
    block.lines().filter(|line| !line.is_empty()).collect()
}

/// The output of each of `lines` in bash, with the README's four nodes at `addr`; a line `--` separates the outputs.
fn run_on_four_nodes(addr: &str, lines: &[String]) -> Result<Vec<String>, Failed> {
    let folder = tempfile::tempdir()?;
    std::fs::write(
        folder.path().join("cluster.toml"),
        include_str!("../cluster.toml").replace("127.0.0.1", addr),
    )?;
    // Makes curl print the status after each response.
    std::fs::write(folder.path().join(".curlrc"), "silent\nwrite-out = \" %{http_code}\\n\"\n")?;
    let (replica, kvctl) = (env!("CARGO_BIN_EXE_replica"), env!("CARGO_BIN_EXE_kvctl"));
    let script = format!(
        "set -m\ntrap 'kill -9 $(jobs -p) 2>/dev/null' EXIT\n\
         for n in n1 n2 n3 n4; do '{replica}' --config cluster.toml --node $n >$n.out 2>&1 & done\n\
         tries=0; until '{kvctl}' status --exit-code >out 2>&1; do ((++tries < 600)) || exit 99; done\n{}\n",
        lines.join("\necho --\n")
    );
    let mut bash = Command::new("bash");
    let run =
        bash.args(["-c", &script]).current_dir(folder.path()).env("CURL_HOME", folder.path()).output()?;
    let output = String::from_utf8(run.stdout)?;
    if !run.status.success() {
        return Err(format!("{}: {output}{}", run.status, String::from_utf8_lossy(&run.stderr)).into());
    }
    Ok(output.split("--\n").map(str::to_owned).collect())
}

fn addr(host: u8) -> String {
    format!("127.{}.249.{host}", 1 + std::process::id() % 250)
}

/// Each command gets the response in its comment, or else any success.
fn readme_http() -> Result<(), Failed> {
    let addr = addr(3);
    let lines = readme_lines("\n## HTTP\n");
    let typed: Vec<String> = lines.iter().map(|line| line.replace("127.0.0.1", &addr)).collect();
    let output = run_on_four_nodes(&addr, &typed)?;
    let mut compared = 0;
    for (line, output) in lines.iter().zip(&output) {
        let (body, status) = output.trim_end().rsplit_once(' ').ok_or("no status")?;
        let fits = match line.split_once("    # ").and_then(|(_, comment)| comment.trim().split_once(' ')) {
            Some(expected) => {
                compared += 1;
                expected == (status, body.trim_end())
            }
            None => status.starts_with('2'),
        };
        if !fits {
            return Err(format!("{line}\ngot {output}").into());
        }
    }
    if (lines.len(), output.len(), compared) == (4, 4, 2) {
        Ok(())
    } else {
        Err(format!("{compared} of {output:?}").into())
    }
}

fn readme_redis() -> Result<(), Failed> {
    let addr = addr(4);
    let at = |line: &&str| {
        let (client, rest) = line.split_once(' ').unwrap_or((line, ""));
        // Only enough requests to show that it works.
        let few = if client == "redis-benchmark" { "-n 200" } else { "" };
        format!("{client} -h {addr} {rest} {few}")
    };
    let typed: Vec<String> = readme_lines("\n## Redis clients\n").iter().map(at).collect();
    let output = run_on_four_nodes(&addr, &typed)?;
    let [set, get, bench] = &output[..] else { return Err(format!("three lines: {output:?}").into()) };
    let benched =
        ["PING_INLINE: ", "SET: ", "GET: ", "MSET (10 keys): "].iter().all(|name| bench.contains(name));
    let fits = set.trim() == "OK" && get.trim() == "world" && benched && !bench.contains("Error");
    if fits { Ok(()) } else { Err(format!("{output:?}").into()) }
}
