//! `explain`: the replicas of a key, their copies, and what a read returns.

use std::collections::BTreeMap;
use std::fmt::Write;

use quorate_types::{Level, Version};
use quorate_wire::{CopyView, Explanation, ReplicaView};
use serde_json::{Value, json};

use crate::cli::Get;
use crate::cluster::session::Session;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::text::{Names, bytes, counted, elapsed, json_bytes, time};

/// The levels that a verdict describes in a cluster with several data centres.
const LOCAL_LEVELS: &[Level] = &[Level::LocalOne, Level::LocalQuorum];

/// The replicas in one data centre.
#[derive(Default)]
struct Group<'a> {
    replicas: Vec<&'a ReplicaView>,
    /// How many of them are not incoming.
    n: u8,
    /// How many of them have the newest version.
    current: usize,
}

/// Explains a key.
pub async fn explain(session: &Session, args: &Get) -> Result<Answer, Answer> {
    let options = session.options(&args.request, None)?;
    let request = RequestInfo { verb: "explain", key: Some(&args.key.0), level: None };
    let reply = session.call(request, session.client.explain(args.key.0.clone(), &options)).await?;
    Ok(render(&args.key.0, &reply.value, &session.names.name(reply.coordinator), &session.names))
}

fn render(key: &[u8], explanation: &Explanation, coordinator: &str, names: &Names) -> Answer {
    let Explanation { token, partition, n, replicas, winner } = explanation;
    let list = names.list(replicas.iter().map(|replica| replica.node));
    let mut text = format!(
        "token {:016x}  partition {partition}  n = {n}  replicas {list}  coordinator {coordinator}\n",
        token.0
    );
    let width = replicas.iter().map(|replica| names.name(replica.node).chars().count()).max().unwrap_or(0);
    let mut rows = Vec::new();
    for (datacenter, group) in groups(explanation, names) {
        text.extend(datacenter.map(|name| format!("data centre {name}\n")));
        for (place, replica) in group.replicas.iter().enumerate() {
            let (name, role) = (names.name(replica.node), role(place, group.n));
            let _ =
                writeln!(text, "  {name:width$}  {role:9}  {}", replica_text(replica, explanation, names));
            rows.push(replica_json(replica, &role, explanation, names));
        }
        let levels = if datacenter.is_some() { LOCAL_LEVELS } else { &levels_for(group.n) };
        let _ = writeln!(text, "verdict: {}", verdict(explanation, &group, levels, names));
    }
    if current(explanation).any(|replica| replica.copy.is_in_transaction()) {
        text.push_str(
            "the key is in a transaction: reads at a majority and changes wait for its end. If that lasts, start the nodes \
             that are down, or overwrite the key\n",
        );
    }
    let fields = json!({
        "verb": "explain",
        "key": json_bytes(key),
        "token": format!("{:016x}", token.0),
        "partition": partition.0,
        "n": n,
        "coordinator": coordinator,
        "winner": winner.map_or(Value::Null, |version| names.version_json(version)),
        "current_replicas": current(explanation).count(),
        "replicas": rows,
    });
    Answer::new(Exit::Ok, text, fields)
}

/// The levels that a verdict describes with one data centre. `TWO` and `THREE` are among them if they are less than a majority.
fn levels_for(n: u8) -> Vec<Level> {
    let minorities = [Level::Two, Level::Three].into_iter().take(usize::from(n / 2).saturating_sub(1));
    [Level::One].into_iter().chain(minorities).chain([Level::Quorum, Level::All]).collect()
}

/// The replicas by data centre. If the cluster has only one, it has no name.
fn groups<'a>(explanation: &'a Explanation, names: &'a Names) -> BTreeMap<Option<&'a String>, Group<'a>> {
    let mut groups: BTreeMap<_, Group<'_>> = BTreeMap::new();
    for (place, replica) in explanation.replicas.iter().enumerate() {
        let group = groups.entry(names.datacenters.get(&replica.node)).or_default();
        group.replicas.push(replica);
        group.n += u8::from(place < usize::from(explanation.n));
        group.current += usize::from(is_current(replica, explanation));
    }
    groups
}

/// The name of a place in the preference list. While a partition moves, its future replicas follow the `n` present ones.
fn role(place: usize, n: u8) -> String {
    match place {
        _ if place >= usize::from(n) => "incoming".to_owned(),
        0 => "primary".to_owned(),
        1 => "secondary".to_owned(),
        2 => "tertiary".to_owned(),
        _ => format!("{}th", place + 1),
    }
}

/// The replicas with the newest version; without one, those without the key.
fn current(explanation: &Explanation) -> impl Iterator<Item = &ReplicaView> {
    explanation.replicas.iter().filter(|replica| is_current(replica, explanation))
}

fn is_current(replica: &ReplicaView, explanation: &Explanation) -> bool {
    match &replica.copy {
        CopyView::Present { version, expiry, .. } => {
            Some(*version) == explanation.winner && Some(expiry.version) == newest_expiry(explanation)
        }
        CopyView::Tombstone { version } => Some(*version) == explanation.winner,
        CopyView::Siblings { version, .. } => {
            Some(*version) == explanation.winner
                && explanation.replicas.iter().all(|other| includes(&replica.copy, &other.copy))
        }
        CopyView::Absent => explanation.winner.is_none(),
        CopyView::Refused(_) | CopyView::Silent => false,
    }
}

/// Whether `copy` has seen all writes of `other`, as far as their vector clocks show.
fn includes(copy: &CopyView, other: &CopyView) -> bool {
    let (CopyView::Siblings { clock: ours, .. }, CopyView::Siblings { clock: theirs, .. }) = (copy, other)
    else {
        return true;
    };
    let is_seen = |&(node, counter): &(_, u64)| ours.iter().any(|own| own.0 == node && own.1 >= counter);
    copy == other || (ours != theirs && theirs.iter().all(is_seen))
}

/// The newest version of the expiry. It has a version of its own, so the newest value may have an older one.
fn newest_expiry(explanation: &Explanation) -> Option<Version> {
    let expiry = |replica: &ReplicaView| match &replica.copy {
        CopyView::Present { expiry, .. } => Some(expiry.version),
        _ => None,
    };
    explanation.replicas.iter().filter_map(expiry).max()
}

fn replica_text(replica: &ReplicaView, explanation: &Explanation, names: &Names) -> String {
    let is_behind = is_answering(replica) && !is_current(replica, explanation);
    let stale = if is_behind { "  BEHIND" } else { "" };
    let copy = copy_text(&replica.copy, names);
    let alive = if replica.alive { "" } else { "  (down)" };
    let hints = match replica.hints_here {
        0 => String::new(),
        hints => format!("  {} at the coordinator", counted(hints, "hint")),
    };
    format!("{copy}{stale}  {}{alive}{hints}", elapsed(replica.elapsed_us.into()))
}

/// A replica's copy, as text.
pub fn copy_text(copy: &CopyView, names: &Names) -> String {
    match copy {
        CopyView::Present { version, .. } if copy.is_in_transaction() => {
            format!("in a transaction  {}", names.version(*version))
        }
        CopyView::Present { version, expiry, value_bytes } => {
            let expires = expiry.at_ms.map_or_else(String::new, |at_ms| format!("  expires {}", time(at_ms)));
            format!("present  {}  {}{expires}", names.version(*version), bytes(u64::from(*value_bytes)))
        }
        CopyView::Tombstone { version } => format!("deleted  {}", names.version(*version)),
        CopyView::Siblings { version, values, clock } => {
            let count = counted(values.len() as u64, "sibling");
            format!("{count}  {}  clock {}", names.version(*version), names.clock_text(clock))
        }
        CopyView::Absent => "absent".to_owned(),
        CopyView::Refused(why) => format!("refused  {why}"),
        CopyView::Silent => "no answer".to_owned(),
    }
}

fn verdict(explanation: &Explanation, group: &Group<'_>, levels: &[Level], names: &Names) -> String {
    if group.n == 0 {
        return "reads use the other data centres until the first copy has arrived".to_owned();
    }
    if levels == LOCAL_LEVELS && !group.replicas.iter().any(|replica| is_answering(replica)) {
        return "unknown; if it is only cut off, ask there with --local-datacenter".to_owned();
    }
    let state = match explanation.winner {
        Some(_) => format!("{} of {} replicas have the newest version", group.current, group.n),
        None => "no replica that answered has the key".to_owned(),
    };
    let result = |level: &Level| read_result(explanation, group, *level, names);
    let first = result(&levels[0]);
    if levels.iter().all(|level| result(level) == first) {
        let kind = if levels == LOCAL_LEVELS { "a local" } else { "any" };
        return format!("{state}; a read at {kind} level {first}");
    }
    let results: Vec<_> = levels.iter().map(|level| format!("at {level} {}", result(level))).collect();
    format!("{state}; a read {}", results.join(", "))
}

/// The result of a read at `level`, whichever replicas of `group` it asks.
fn read_result(explanation: &Explanation, group: &Group<'_>, level: Level, names: &Names) -> String {
    let silent = group.replicas.iter().filter(|replica| !is_answering(replica));
    let answering = group.replicas.len() - silent.clone().count();
    let behind = answering - group.current;
    match level.required(usize::from(group.n)) {
        Ok(required) if required > answering => {
            format!("fails without {}", names.list(silent.map(|replica| replica.node)))
        }
        _ if explanation.winner.is_none() => "finds nothing".to_owned(),
        _ if level.is_local() && group.current == 0 => "misses it".to_owned(),
        Ok(required) if required > behind || required == answering => "returns it".to_owned(),
        _ => "may miss it".to_owned(),
    }
}

fn is_answering(replica: &ReplicaView) -> bool {
    !matches!(replica.copy, CopyView::Silent | CopyView::Refused(_))
}

fn replica_json(replica: &ReplicaView, role: &str, explanation: &Explanation, names: &Names) -> Value {
    let mut fields = copy_json(&replica.copy, names);
    fields["role"] = json!(role);
    if let Some(name) = names.datacenters.get(&replica.node) {
        fields["datacenter"] = json!(name);
    }
    fields["node"] = json!(names.name(replica.node));
    fields["alive"] = json!(replica.alive);
    fields["elapsed_us"] = json!(replica.elapsed_us);
    fields["current"] = json!(is_current(replica, explanation));
    fields["hints_at_coordinator"] = json!(replica.hints_here);
    fields
}

/// A replica's copy, as JSON.
pub fn copy_json(copy: &CopyView, names: &Names) -> Value {
    match copy {
        CopyView::Present { version, .. } if copy.is_in_transaction() => {
            json!({ "copy": "in_transaction", "version": names.version_json(*version) })
        }
        CopyView::Present { version, expiry, value_bytes } => json!({
            "copy": "present",
            "version": names.version_json(*version),
            "value_bytes": value_bytes,
            "expires_at": expiry.at_ms.map(time),
        }),
        CopyView::Tombstone { version } => {
            json!({ "copy": "deleted", "version": names.version_json(*version) })
        }
        CopyView::Siblings { version, values, clock } => {
            let value =
                |&(version, bytes)| json!({ "version": names.version_json(version), "value_bytes": bytes });
            json!({
                "copy": "siblings",
                "version": names.version_json(*version),
                "siblings": values.iter().map(value).collect::<Value>(),
                "clock": names.clock(clock),
            })
        }
        CopyView::Absent => json!({ "copy": "absent" }),
        CopyView::Refused(why) => json!({ "copy": "refused", "reason": why.to_string() }),
        CopyView::Silent => json!({ "copy": "silent" }),
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::{Expiry, NodeId, PartitionId, Timestamp, Token, Version};

    use super::*;

    fn view(node: u32, copy: CopyView) -> ReplicaView {
        ReplicaView {
            node: NodeId(node),
            alive: copy != CopyView::Silent,
            elapsed_us: 200,
            copy,
            hints_here: 0,
        }
    }

    #[test]
    fn a_replica_that_missed_a_change_of_the_expiry_is_behind() {
        let version = |ms| Version::new(Timestamp::from_parts(ms, 0), NodeId(4));
        let present = |expired, at_ms| CopyView::Present {
            version: version(1_000),
            expiry: Expiry { version: version(expired), at_ms },
            value_bytes: 24,
        };
        let explanation = Explanation {
            token: Token(1),
            partition: PartitionId(0),
            n: 2,
            replicas: vec![view(4, present(2_000, Some(9_000))), view(1, present(1_000, None))],
            winner: Some(version(1_000)),
        };
        let answer = render(b"k", &explanation, "n4", &Names::default());
        assert_eq!(answer.json["current_replicas"], json!(1));
        let lines: Vec<&str> = answer.text.lines().collect();
        assert!(lines[1].contains("expires 1970-01-01T00:00:09.000Z  200us"), "{}", answer.text);
        assert!(lines[2].contains("BEHIND"), "{}", answer.text);
    }

    #[test]
    fn a_replica_that_is_behind_and_one_that_does_not_answer_are_distinguished() {
        let version = |ms| Version::new(Timestamp::from_parts(ms, 0), NodeId(4));
        let present = |ms| CopyView::Present {
            version: version(ms),
            expiry: Expiry { version: version(ms), at_ms: None },
            value_bytes: 24,
        };
        let mut silent = view(3, CopyView::Silent);
        silent.hints_here = 1;
        let explanation = Explanation {
            token: Token(0x9f3c_0000_0000_0001),
            partition: PartitionId(2547),
            n: 3,
            replicas: vec![view(4, present(2_000)), view(1, present(1_000)), silent],
            winner: Some(version(2_000)),
        };
        let answer = render(b"user:42", &explanation, "n4", &Names::default());
        assert_eq!(
            answer.text,
            "token 9f3c000000000001  partition 2547  n = 3  replicas 00000004, 00000001, 00000003  coordinator n4\n\
             \x20 00000004  primary    present  1970-01-01T00:00:02.000Z/0 00000004  24 B  200us\n\
             \x20 00000001  secondary  present  1970-01-01T00:00:01.000Z/0 00000004  24 B  BEHIND  200us\n\
             \x20 00000003  tertiary   no answer  200us  (down)  1 hint at the coordinator\n\
             verdict: 1 of 3 replicas have the newest version; a read at ONE may miss it, at QUORUM returns it, at ALL fails without 00000003\n"
        );
        assert_eq!(answer.json["current_replicas"], json!(1));
        assert_eq!(answer.json["replicas"][2]["copy"], json!("silent"));
        assert_eq!(answer.json["replicas"][2]["role"], json!("tertiary"));
        assert_eq!([role(3, 4), role(3, 3)], ["4th", "incoming"]);
    }

    #[test]
    fn a_key_in_a_transaction_is_shown_with_a_way_out_and_without_the_reserved_expiry() {
        let version = Version::new(Timestamp::from_parts(2_000, 0), NodeId(4));
        let expiry = Expiry { version, at_ms: Some(quorate_types::intent::UNFINISHED_AT_MS) };
        let replicas = vec![view(4, CopyView::Present { version, expiry, value_bytes: 40 })];
        let explanation =
            Explanation { token: Token(1), partition: PartitionId(0), n: 1, replicas, winner: Some(version) };
        let Answer { text, json, .. } = render(b"k", &explanation, "n4", &Names::default());
        assert!(
            text.contains("primary    in a transaction  1970-01-01T00:00:02.000Z/0 00000004  200us\n"),
            "{text}"
        );
        assert!(text.ends_with("start the nodes that are down, or overwrite the key\n"), "{text}");
        assert_eq!(json["replicas"][0]["copy"], json!("in_transaction"));
    }

    /// What a read may return is tried with every set of replicas that it may ask.
    #[test]
    fn the_verdict_is_true_for_each_level_whichever_replicas_are_asked() {
        let version = Version::new(Timestamp::from_parts(2_000, 0), NodeId(4));
        let held = || CopyView::Present { version, expiry: Expiry { version, at_ms: None }, value_bytes: 1 };
        let said = |copies: &[CopyView]| {
            let n = copies.len() as u8;
            let views = (1..).zip(copies).map(|(node, copy)| view(node, copy.clone())).collect::<Vec<_>>();
            let winner = views.iter().any(|view| view.copy == held()).then_some(version);
            let (token, partition) = (Token(1), PartitionId(0));
            let (explanation, names) =
                (Explanation { token, partition, n, replicas: views, winner }, Names::default());
            verdict(&explanation, &groups(&explanation, &names)[&None], &levels_for(n), &names)
        };
        let (absent, silent) = (CopyView::Absent, CopyView::Silent);
        let state = "of 3 replicas have the newest version; a read";
        assert_eq!(said(&[held(), held(), held()]), format!("3 {state} at any level returns it"));
        assert_eq!(
            said(&[held(), absent.clone(), held()]),
            format!("2 {state} at ONE may miss it, at QUORUM returns it, at ALL returns it")
        );
        assert_eq!(
            said(&[absent.clone(), held(), absent.clone()]),
            format!("1 {state} at ONE may miss it, at QUORUM may miss it, at ALL returns it")
        );
        assert_eq!(
            said(&[held(), silent.clone(), silent]),
            format!(
                "1 {state} at ONE returns it, at QUORUM fails without 00000002, 00000003, \
                 at ALL fails without 00000002, 00000003"
            )
        );
        assert_eq!(
            said(&[held(), held(), absent.clone(), held()]),
            "3 of 4 replicas have the newest version; a read at ONE may miss it, at TWO returns it, \
             at QUORUM returns it, at ALL returns it"
        );
        let nothing = "no replica that answered has the key; a read at any level finds nothing";
        assert_eq!(said(&[absent.clone(), absent.clone(), absent]), nothing);
    }
}
