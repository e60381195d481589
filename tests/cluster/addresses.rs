//! Members whose addresses are names, change, or are wrong.

use quorate_test_support::http::request;

use crate::joining::{listed, unlisted};

/// casskop#170: nodes swap their addresses. consul#1580: all addresses change at once.
#[all_tests::only("long")]
#[test]
fn nodes_without_a_list_find_each_other_at_swapped_and_at_new_addresses() {
    let mut cluster = unlisted(3);
    for (hosts, flags) in [([2, 3, 1], ""), ([11, 12, 13], "--join @.11:7381")] {
        cluster.kill_all();
        for (k, host) in (1..).zip(hosts) {
            cluster.set_addr(k, &format!("@.{host}:7381"));
            cluster.set_flags(k, flags);
        }
        cluster.start_all();
        cluster.assert_keys(2);
    }
}

#[test]
fn a_listed_node_moves_to_a_host_name_and_then_all_move_by_a_new_list() {
    let mut cluster = listed(3);
    cluster.kill(3);
    let port = cluster.addresses().of(9, 7381).port();
    cluster.set_addr(3, &format!("localhost:{port}"));
    cluster.set_flags(3, &format!("--addr localhost:{port}"));
    cluster.start_all();
    cluster.await_log(1, "peer has a new address");
    cluster.assert_keys(1);

    cluster.kill_all();

    cluster.set_flags(3, "");
    for k in 1..=3 {
        let (old, new) = (cluster.listener(k, 7381), cluster.listener(k, 8381));
        cluster.edit_config(|text| text.replace(&old, &new));
        cluster.set_addr(k, &new);
    }
    cluster.start_all();
    cluster.assert_keys(3);
}

/// scylladb#11355, scylla-operator#1241: the name or the address of a removed node can't be used again.
#[all_tests::only("long")]
#[test]
fn the_address_and_the_name_of_a_lost_node_are_used_again() {
    let mut cluster = listed(3);
    cluster.destroy(3);
    (1..=2).for_each(|k| cluster.await_peers_up(k, 1));
    cluster.change("topology replace n3 --with n4 --lost --yes");
    cluster.add_node("--join @.1:7381");
    cluster.set_addr(4, "@.3:7381");
    cluster.spawn(4);
    cluster.await_members(&[1, 2, 4]);
    cluster.launch(3).has_no_file = true;
    cluster.set_addr(3, "@.13:7381");
    cluster.set_flags(3, "--join @.3:7381");
    cluster.spawn(3);
    cluster.await_members(&[1, 2, 3, 4]);
    cluster.assert_keys(1);
}

/// etcd#6114: a member with a wrong address costs the majority.
#[all_tests::only("long")]
#[test]
fn a_node_that_joins_with_a_wrong_address_says_so_and_is_corrected_by_a_restart() {
    let mut cluster = listed(1);
    cluster.add_node("--join @.1:7381 --listen @.2:7381 --http-addr @.2:7380");
    cluster.set_addr(2, "@.99:7381");
    cluster.spawn(2);
    cluster.await_log(2, "no member can connect to this node");
    assert_eq!(request(&cluster.listener(2, 7380), "GET /health/ready").0, 503);
    cluster.assert_keys(1);
    cluster.kill(2);
    cluster.set_addr(2, "@.2:7381");
    cluster.spawn(2);
    cluster.await_members(&[1, 2]);
    cluster.assert_keys(2);
}
