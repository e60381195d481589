//! Sections, keys and values of features that this version does not have: refused with an explanation instead of ignored.

use super::error::ProblemKind;

const COLD_TIER: &str = "a separate cold tier";
const INSTEAD_OF_COLD_TIER: &str =
    "remove it; values that don't fit into `memory_bytes_max` are read from disk";

/// The error for a section of this name, if it belongs to such a feature.
pub(super) fn section(name: &str) -> Option<ProblemKind> {
    let problem = ProblemKind::NotYet { what: COLD_TIER, instead: INSTEAD_OF_COLD_TIER };
    matches!(name, "cold" | "lsm").then_some(problem)
}

/// The same for a key or its value.
pub(super) fn value(section: &str, key: &str, text: &str) -> Option<ProblemKind> {
    let (what, instead) = match (section, key) {
        ("keyspace", "read" | "write") if text.eq_ignore_ascii_case("serial") => {
            ("level SERIAL", "use LINEARIZABLE, at which each key is a register")
        }
        ("keyspace", "compare_and_set") => ("a switch for compare-and-set", "remove it; it is always on"),
        ("keyspace", "linearizable") => {
            ("a switch for linearizability", "write read = \"LINEARIZABLE\" and write = \"LINEARIZABLE\"")
        }
        ("keyspace", "siblings_max") => ("another limit of siblings", "remove it; a key has at most 64"),
        ("keyspace" | "checkpoint", "cold_tier") => (COLD_TIER, INSTEAD_OF_COLD_TIER),
        ("limits", "script_publish_returns_0") => {
            ("a fixed reply of PUBLISH", "remove it; scripts and transactions get the number of subscribers")
        }
        ("cluster", "vnodes") => {
            ("a number of vnodes", "remove it; it follows from the `capacity` of each node")
        }
        ("node", "vnodes") => {
            ("a number of vnodes", "write `capacity`, above 0; the number of vnodes follows from it")
        }
        _ => return None,
    };
    Some(ProblemKind::NotYet { what, instead })
}
