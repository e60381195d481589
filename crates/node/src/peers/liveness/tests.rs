use super::*;
use quorate_types::Generation;

const ME: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);

fn at(ms: u64) -> Mono {
    Mono(ms * 1_000_000)
}

fn far_end() -> LinkPeer {
    LinkPeer { node: PEER, generation: Generation(1), shard: 0, shards: 1 }
}

fn connected() -> FailureDetector {
    let mut peers = FailureDetector::new(ME, [ME, PEER], LivenessConfig::default());
    peers.on_time(at(0));
    peers.on_outbound_up(at(0), LinkId(1), far_end());
    assert_eq!(peers.take_changes(), [PeerChange { peer: PEER, down: None }]);
    peers
}

/// Runs to `to`, ticking as often as pings go out.
fn run(peers: &mut FailureDetector, from: u64, to: u64) -> Vec<LinkId> {
    let mut dead = Vec::new();
    for ms in (from..=to).step_by(250) {
        peers.on_time(at(ms));
        dead = peers.on_tick(at(ms));
    }
    dead
}

#[test]
fn a_silent_peer_is_down_after_two_seconds_and_alive_at_its_next_word() {
    let mut peers = connected();
    run(&mut peers, 0, 1_750);
    assert!(peers.is_alive(PEER));
    run(&mut peers, 2_000, 2_000);
    assert!(!peers.is_alive(PEER));
    assert_eq!(peers.take_changes(), [PeerChange { peer: PEER, down: Some(DownReason::Silent) }]);
    peers.on_answer_received(at(2_100), LinkId(1));
    assert!(peers.is_alive(PEER));
}

#[test]
fn a_pause_of_our_own_convicts_nobody() {
    let mut peers = connected();
    run(&mut peers, 0, 1_000);
    for pause_end in [31_000, 62_000] {
        run(&mut peers, pause_end, pause_end);
        assert!(peers.is_alive(PEER), "{pause_end}");
    }
    // Our own running time goes on counting.
    run(&mut peers, 62_250, 64_000);
    assert!(!peers.is_alive(PEER));
}

#[test]
fn a_refused_dial_and_the_loss_of_the_last_link_mean_down_at_once() {
    let mut peers = connected();
    peers.on_dial_failed(at(5), PEER, DialFailure::TimedOut);
    assert!(peers.is_alive(PEER), "one shard's dial timed out, another link is up");
    peers.on_dial_failed(at(6), PEER, DialFailure::Refused);
    assert!(!peers.is_alive(PEER));
    let mut peers = connected();
    peers.on_outbound_up(at(1), LinkId(2), far_end());
    peers.on_link_down(at(2), LinkId(1), LinkLoss::Reset);
    assert!(peers.is_alive(PEER));
    peers.on_link_down(at(3), LinkId(2), LinkLoss::Reset);
    assert!(!peers.is_alive(PEER));
    let view = peers.views().next().unwrap();
    assert_eq!(view.why_down, Some(DownReason::LinkLost(LinkLoss::Reset)));
}

#[test]
fn a_peer_that_is_down_and_talks_to_us_is_to_be_dialled_but_not_with_every_message() {
    let mut peers = FailureDetector::new(ME, [ME, PEER], LivenessConfig::default());
    let redialled: Vec<bool> = [0, 10, 249, 250].map(|ms| peers.on_inbound_message(at(ms), PEER)).into();
    assert_eq!(redialled, [true, false, false, true]);
    peers.on_outbound_up(at(300), LinkId(1), far_end());
    assert!(!peers.on_inbound_message(at(900), PEER));
    assert!(!peers.on_inbound_message(at(900), NodeId(77)), "no member");
}

#[test]
fn a_link_silent_for_very_long_is_to_be_closed() {
    let mut peers = connected();
    assert_eq!(run(&mut peers, 0, 9_750), []);
    assert_eq!(run(&mut peers, 10_000, 10_000), [LinkId(1)]);
}

#[test]
fn pings_go_out_at_their_pace_and_pongs_measure_the_round_trip_and_the_clock() {
    let mut peers = connected();
    let now = |ms| Now { mono: at(ms), wall_ms: 5_000 + ms };
    let mut sends = Vec::new();
    for ms in [0, 100, 249, 250] {
        peers.pings(now(ms), &mut sends);
        peers.on_pong(now(ms + 4), LinkId(1), 1, 5_000 + ms + 700);
    }
    let numbers: Vec<_> = sends
        .iter()
        .map(|(_, m)| match m {
            PeerMessage::Ping { number, .. } => *number,
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(numbers, [1, 2]);
    let view = peers.views().next().unwrap();
    assert_eq!((view.rtt_us, view.clock_ahead_ms), (4_000, 698));
}

#[test]
fn a_slow_answer_says_nothing_of_a_clock_and_one_that_was_set_back_is_followed_at_once() {
    let mut peers = connected();
    let mut shown = Vec::new();
    // Round by round: how long the answer took on its way back, and how far the peer's clock is ahead.
    for (round, (took_ms, ahead_ms)) in (1..).zip([(1, 3_000), (60, 3_000), (0, 3_000), (1, 1_000)]) {
        let sent = Now { mono: at(round * 250), wall_ms: 5_000 + round * 250 };
        peers.pings(sent, &mut Vec::new());
        let received =
            Now { mono: sent.mono + Duration::from_millis(took_ms), wall_ms: sent.wall_ms + took_ms };
        peers.on_pong(received, LinkId(1), round, sent.wall_ms + ahead_ms);
        shown.push(peers.clocks().fastest_us(received, 5_000) / 1_000 - received.wall_ms);
    }
    assert_eq!(shown, [2_998, 2_998, 2_999, 998]);
}

#[test]
fn it_takes_two_peers_to_outvote_our_own_clock_and_a_jump_of_it_shows_at_once() {
    let nodes = [ME, PEER, NodeId(3), NodeId(4)];
    let mut peers = FailureDetector::new(ME, nodes, LivenessConfig::default());
    let now = Now { mono: at(1_000), wall_ms: 500_000 };
    for (link, node) in (1..).zip(nodes).skip(1) {
        peers.on_outbound_up(at(1_000), LinkId(link), LinkPeer { node, ..far_end() });
    }
    peers.pings(now, &mut Vec::new());
    let lead = |peers: &FailureDetector, ms, wall_ms| peers.clocks().ahead_of_most(at(ms), wall_ms);
    peers.on_pong(now, LinkId(2), 1, 500_000);
    assert_eq!(lead(&peers, 1_000, 900_000), None, "one against one");
    peers.on_pong(now, LinkId(3), 1, 500_200);
    assert_eq!(lead(&peers, 1_000, 500_700), Some(500), "behind both");
    assert_eq!(lead(&peers, 1_000, 500_100), None, "behind one of two");
    peers.on_pong(now, LinkId(4), 1, 100_000);
    assert_eq!(lead(&peers, 1_000, 500_700), Some(500), "a slow clock marks no other one wrong");
    assert_eq!(lead(&peers, 3_000, 502_000), None);
    assert_eq!(lead(&peers, 3_000, 4_102_200), Some(3_600_000));
    peers.on_link_down(at(3_000), LinkId(3), LinkLoss::Closed);
    assert_eq!(lead(&peers, 3_000, 4_102_000), Some(3_600_000));
    peers.on_link_down(at(3_000), LinkId(2), LinkLoss::Closed);
    assert_eq!(lead(&peers, 3_000, 4_102_000), None);
}

/// Answers each ping after `rtt_ms`. Returns the links that were pinged in each of so many `intervals`.
fn pinged_links(peers: &mut FailureDetector, rtt_ms: u64, intervals: u64) -> Vec<Vec<u64>> {
    let now = |ms| Now { mono: at(ms), wall_ms: ms };
    let pinged = (0..intervals).map(|interval| {
        let (ms, mut sends) = (interval * 250, Vec::new());
        peers.on_time(at(ms));
        peers.pings(now(ms), &mut sends);
        for (link, ping) in &sends {
            let PeerMessage::Ping { number, .. } = ping else { panic!("{ping:?}") };
            peers.on_answer_received(at(ms + rtt_ms), *link);
            peers.on_pong(now(ms + rtt_ms), *link, *number, ms);
        }
        sends.iter().map(|(link, _)| link.0).collect()
    });
    pinged.collect()
}

#[test]
fn the_links_to_a_peer_are_pinged_in_turn_and_each_within_four_seconds() {
    let mut peers = connected();
    for link in 2..=20 {
        peers.on_outbound_up(at(0), LinkId(link), far_end());
    }
    let pinged = pinged_links(&mut peers, 1, 18);
    assert_eq!(pinged[0].len(), 20);
    assert_eq!(pinged[1..4], [[1], [2], [3]]);
    assert_eq!(pinged[15..], [vec![15], vec![16, 17, 18, 19, 20], vec![1]]);
}

#[test]
fn a_long_link_is_pinged_once_a_second_and_may_be_silent_for_four_more_round_trips() {
    let mut peers = connected();
    let counts: Vec<usize> = pinged_links(&mut peers, 250, 10).iter().map(Vec::len).collect();
    assert_eq!(counts, [1, 1, 0, 0, 0, 1, 0, 0, 0, 1]);
    run(&mut peers, 2_500, 5_250);
    assert!(peers.is_alive(PEER));
    run(&mut peers, 5_500, 5_500);
    assert!(!peers.is_alive(PEER));
}

#[test]
fn a_first_ping_that_was_held_up_does_not_make_the_distance_unlimited() {
    let mut peers = connected();
    peers.pings(Now { mono: at(250), wall_ms: 250 }, &mut Vec::new());
    peers.on_pong(Now { mono: at(5_250), wall_ms: 5_250 }, LinkId(1), 1, 5_250);
    assert_eq!(peers.distance(PEER), DISTANCE_MAX);
}

#[test]
fn the_clock_in_a_ping_over_a_long_link_is_half_a_round_trip_old() {
    let mut peers = connected();
    pinged_links(&mut peers, 250, 10);
    run(&mut peers, 2_500, 5_500);
    peers.on_ping(at(6_000), PEER, 5_875);
    assert_eq!(peers.wall_ms(at(6_000), PEER), Some(6_000));
}

#[test]
fn a_pong_changes_the_estimate_of_a_clock_only_as_far_as_its_delay_cannot_explain() {
    let mut peers = connected();
    let now = |ms| Now { mono: at(ms), wall_ms: 50_000 + ms };
    // How long the ping and the pong take, how far the peer's clock is ahead, and the estimate of that.
    // The second estimate is one less, because the age of a pong is rounded down to whole milliseconds.
    let rounds =
        [(0, 0, 700, 700), (0, 900, 700, 699), (900, 0, 700, 700), (400, 400, 9_000, 8_600), (0, 0, -5, -5)];
    for (round, (ping_ms, pong_ms, ahead_ms, estimate_ms)) in (1..).zip(rounds) {
        peers.pings(now(round * 1_000), &mut Vec::new());
        let theirs_ms = now(round * 1_000 + ping_ms).wall_ms.saturating_add_signed(ahead_ms);
        peers.on_pong(now(round * 1_000 + ping_ms + pong_ms), LinkId(1), round, theirs_ms);
        assert_eq!(peers.views().next().unwrap().clock_ahead_ms, estimate_ms, "round {round}");
    }
}

#[test]
fn pings_that_were_held_up_do_not_make_our_clock_seem_ahead() {
    let others = [(LinkId(2), PEER), (LinkId(3), NodeId(3))];
    let mut peers = FailureDetector::new(ME, others.map(|(_, node)| node), LivenessConfig::default());
    for (link, node) in others {
        peers.on_outbound_up(at(0), link, LinkPeer { node, ..far_end() });
    }
    pinged_links(&mut peers, 0, 1);
    run(&mut peers, 250, 8_000);
    for (link, node) in others {
        peers.on_ping(at(8_000), node, 250);
        peers.on_answer_received(at(8_000), link);
    }
    assert_eq!(peers.clocks().ahead_of_most(at(8_000), 8_000), Some(0));
}

#[test]
fn a_clock_is_corrected_as_far_as_it_is_ahead_of_two_peers_beyond_the_error_of_the_estimate() {
    let others = [(LinkId(2), PEER), (LinkId(3), NodeId(3))];
    for (rtt_ms, ahead_ms, left_ms) in
        [(0, 3, 3), (0, 20, 5), (0, 4_000, 5), (200, 90, 90), (200, 4_000, 105)]
    {
        let mut peers = FailureDetector::new(ME, others.map(|(_, node)| node), LivenessConfig::default());
        let now = |ms| Now { mono: at(ms), wall_ms: 50_000 + ahead_ms + ms };
        for (link, node) in others {
            peers.on_outbound_up(at(0), link, LinkPeer { node, ..far_end() });
        }
        peers.pings(now(0), &mut Vec::new());
        let leads = others.map(|(link, _)| {
            peers.on_pong(now(rtt_ms), link, 1, 50_000 + rtt_ms / 2);
            peers.clocks().corrected(now(1_000)).wall_ms - 51_000
        });
        assert_eq!(leads, [ahead_ms, left_ms], "with a round trip of {rtt_ms} ms");
        let time = peers.clocks_mut().judge_clock(now(1_000));
        assert_eq!(
            peers.clocks().fastest_us(time, 5_000) / 1_000,
            51_000 + ahead_ms,
            "versions keep the clock"
        );
    }
}
