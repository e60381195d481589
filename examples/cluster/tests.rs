//! What the example prints, for each network and each mechanism.

use super::{USAGE, run};

const READ_REPAIR: &str = "\
put fruit apple at TWO: answered after 2 acknowledgements
    n1 has apple    n2 has apple    n3 has apple    n4 has apple
stop n4
put fruit pear at TWO: answered after 2 acknowledgements
    n1 has pear    n2 has pear    n3 has pear
restart n4: replayed 1 record of its log
    n1 has pear    n2 has pear    n3 has pear    n4 has apple
get fruit at TWO: found pear, then repaired n4
    n1 has pear    n2 has pear    n3 has pear    n4 has pear
deliver the hints for n4: 0 delivered
    n1 has pear    n2 has pear    n3 has pear    n4 has pear
";

const HINTED_HANDOFF: &str = "\
put fruit apple at TWO: answered after 2 acknowledgements
    n1 has apple    n2 has apple    n3 has apple    n4 has apple
stop n4
put fruit pear at TWO: answered after 2 acknowledgements, then stored a hint for n4
    n1 has pear    n2 has pear    n3 has pear
restart n4: replayed 1 record of its log
    n1 has pear    n2 has pear    n3 has pear    n4 has apple
get fruit at TWO: found pear
    n1 has pear    n2 has pear    n3 has pear    n4 has apple
deliver the hints for n4: 1 delivered
    n1 has pear    n2 has pear    n3 has pear    n4 has pear
";

/// The output, or the error.
async fn printed(network: &str, mechanism: &str) -> String {
    let mut out = Vec::new();
    match run(network, mechanism, &mut out).await {
        Ok(()) => String::from_utf8_lossy(&out).into_owned(),
        Err(error) => error.to_string(),
    }
}

#[tokio::test]
async fn with_read_repair_the_replica_catches_up_at_the_read_on_both_networks() {
    assert_eq!(printed("memory", "read-repair").await, READ_REPAIR);
    assert_eq!(printed("tcp", "read-repair").await, READ_REPAIR);
}

#[tokio::test]
async fn with_hinted_handoff_the_replica_stays_behind_until_its_hint_arrives_on_both_networks() {
    assert_eq!(printed("memory", "hinted-handoff").await, HINTED_HANDOFF);
    assert_eq!(printed("tcp", "hinted-handoff").await, HINTED_HANDOFF);
}

#[tokio::test]
async fn an_unknown_network_or_mechanism_is_answered_with_the_usage() {
    assert_eq!(printed("udp", "read-repair").await, USAGE);
    assert_eq!(printed("tcp", "gossip").await, USAGE);
}
