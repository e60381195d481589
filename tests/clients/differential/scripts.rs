//! Sends the same generated scripts to Quorate and to a real Redis, and compares their replies and what they wrote.

mod grammar;

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng, SeedableRng};
use libtest_mimic::Failed;

use self::grammar::{ONLY_IN_REDIS_8, RULES};
use super::connection::{Command, Connection};
use super::peer::{NOT_INSTALLED, Peer};
use crate::reply::Reply;
use crate::settings::Settings;

const SCRIPTS_PER_SEQUENCE: u32 = 2;
const CASES_PER_SCRIPT: usize = 10;
/// From this depth on, a rule takes one of its first two alternatives, which end the recursion.
const DEPTH_MAX: usize = 4;
const DIFFERENCES_SHOWN_MAX: usize = 30;

/// Defines `record`, which appends exact descriptions of its arguments to the key, and `try`, which hides the wording of errors.
const PROLOGUE: &str = "
    local function show(value)
        if type(value) == 'number' then return value ~= value and 'nan' or string.format('%.17g', value) end
        if type(value) == 'string' then return '<' .. value .. '>' end
        if type(value) ~= 'table' then return type(value) == 'function' and 'function' or tostring(value) end
        local entries = {}
        for key, item in pairs(value) do entries[#entries + 1] = show(key) .. '=' .. show(item) end
        table.sort(entries)
        return '{' .. table.concat(entries, ' ') .. '}'
    end
    local function record(...) redis.call('RPUSH', KEYS[1], select('#', ...) .. show({...})) return ... end
    local function try(succeeded, ...) if succeeded then record(...) else record('error') end end
    local function without_position(succeeded, text) return succeeded and text or text:gsub('^[^ ]*:%d+: ', '') end
    -- The pcall of Redis adds a nil to an error that is a table.
    local function two(first, second) return first, second end
    local json = cjson.new()
";

/// `Ok(Some)`: there is no Redis here, and why.
pub fn generated_scripts(settings: &Settings) -> Result<Option<String>, Failed> {
    let Some(peer) = Peer::start(&[])? else { return Ok(Some(NOT_INSTALLED.to_owned())) };
    let (_cluster, endpoint) = crate::endpoints::start(1, "");
    let (mut ours, mut theirs) = (Connection::new(&endpoint)?, Connection::new(&peer.addr)?);
    let mut generator = Generator { random: ChaCha8Rng::seed_from_u64(settings.seed), peer: &peer };
    let (count, mut differences, mut errors) = (settings.sequences * SCRIPTS_PER_SEQUENCE, Vec::new(), 0);
    for _ in 0..count {
        let cases: Vec<_> = (0..CASES_PER_SCRIPT).map(|_| generator.case()).collect();
        let source = script(&cases);
        let (our_results, their_results) = (results(&mut ours, &source)?, results(&mut theirs, &source)?);
        errors += their_results.iter().filter(|result| result.contains("<error>")).count();
        if let Some(at) = (0..=CASES_PER_SCRIPT).find(|at| our_results.get(*at) != their_results.get(*at)) {
            let case = &cases[at.min(CASES_PER_SCRIPT - 1)];
            differences.push(format!(
                "{case}\n  ours   {:?}\n  theirs {:?}",
                our_results.get(at),
                their_results.get(at)
            ));
        }
    }
    let cases = count as usize * CASES_PER_SCRIPT;
    println!("  Redis {}: {count} scripts with {cases} cases, of which {errors} were errors", peer.version);
    if differences.is_empty() {
        return Ok(None);
    }
    let shown = differences[..differences.len().min(DIFFERENCES_SHOWN_MAX)].join("\n");
    Err(format!("CLIENTS_SEED={}: {} scripts differ:\n{shown}", settings.seed, differences.len()).into())
}

/// Records the results of each case. The last one is not protected, and its first result is the reply.
fn script(cases: &[String]) -> String {
    let (last, others) = cases.split_last().expect("a script has cases");
    let others: Vec<_> = others.iter().map(|case| format!("try(pcall(function() {case} end))\n")).collect();
    format!("{PROLOGUE}{}return show(record((function() {last} end)(), nil))", others.concat())
}

/// What the script wrote, and then its reply. Of an error, only the code counts.
fn results(connection: &mut Connection, source: &str) -> Result<Vec<String>, Failed> {
    connection.ask(&Command::of(&["DEL", "k"]))?;
    let reply = match connection.ask(&Command::of(&["EVAL", source, "1", "k", "7", "1798538400.123456"]))? {
        Reply::Error(error) if error.contains("Error compiling") => {
            return Err(format!("{error}: {source}").into());
        }
        Reply::Error(error) => error.split(' ').take(1).collect(),
        reply => reply.to_string(),
    };
    match connection.ask(&Command::of(&["LRANGE", "k", "0", "-1"]))? {
        Reply::Array(written) => Ok(written.iter().map(Reply::to_string).chain([reply]).collect()),
        other => Err(format!("LRANGE got {other} after {reply}: {source}").into()),
    }
}

struct Generator<'a> {
    random: ChaCha8Rng,
    peer: &'a Peer,
}

impl Generator<'_> {
    /// The body of a function.
    fn case(&mut self) -> String {
        loop {
            let case = self.expand("case", 0);
            if !(self.peer.is_before(8, 0) && ONLY_IN_REDIS_8.iter().any(|name| case.contains(name))) {
                return case;
            }
        }
    }

    fn expand(&mut self, rule: &str, depth: usize) -> String {
        let (_, alternatives) =
            RULES.iter().find(|(name, _)| *name == rule).unwrap_or_else(|| panic!("no rule {rule}"));
        let alternatives: Vec<_> = alternatives.split('|').map(str::trim).collect();
        let is_recursive = alternatives.iter().any(|alternative| alternative.contains('‹'));
        let choices =
            if is_recursive && depth >= DEPTH_MAX { alternatives.len().min(2) } else { alternatives.len() };
        let parts = alternatives[self.random.next_u32() as usize % choices].split(['‹', '›']).enumerate();
        parts
            .map(|(at, part)| if at % 2 == 0 { part.to_owned() } else { self.expand(part, depth + 1) })
            .collect()
    }
}

/// Every global of Redis is there, and every field of its libraries.
pub fn every_function_is_there() -> Result<Option<String>, Failed> {
    const NAMES: &str = "
        local names = {}
        for name, value in pairs(_G) do
            names[#names + 1] = name
            for field in pairs(type(value) == 'table' and value or {}) do names[#names + 1] = name .. '.' .. field end
        end
        return names";
    const NOT_FOR_SCRIPTS: [&str; 3] = ["__redis__err__handler", "_COPYRIGHT", "_DESCRIPTION"];
    let Some(peer) = Peer::start(&[])? else { return Ok(Some(NOT_INSTALLED.to_owned())) };
    let (_cluster, endpoint) = crate::endpoints::start(1, "");
    let names = |addr: &str| match Connection::new(addr)?.ask(&Command::of(&["EVAL", NAMES, "0"]))? {
        Reply::Array(names) => Ok(names),
        other => Err(Failed::from(format!("{addr} answered {other}"))),
    };
    let (ours, theirs) = (names(&endpoint)?, names(&peer.addr)?);
    let missing = theirs.iter().filter(|name| !ours.contains(name)).filter_map(Reply::text);
    let missing: Vec<_> =
        missing.filter(|name| !NOT_FOR_SCRIPTS.iter().any(|end| name.ends_with(end))).collect();
    if missing.is_empty() { Ok(None) } else { Err(format!("scripts lack {missing:?}").into()) }
}
