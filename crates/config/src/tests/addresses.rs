//! Which addresses and folders nodes may share.

use super::{parse, refused, two_nodes};

fn nodes(first: (&str, &str), second: (&str, &str)) -> String {
    let node = |id: &str, (addr, rest): (&str, &str)| format!("id = \"{id}\"\naddr = \"{addr}\"\n{rest}");
    two_nodes(&node("n1", first), &node("n2", second))
}

const ALIKE: &str = "resp_addr = \"0.0.0.0:7379\"\nhttp_addr = \"[::]:7380\"\nadmin_addr = \"127.0.0.1:7382\"\ndata_dir = \"/d\"";

#[test]
fn nodes_on_different_hosts_have_the_same_folder_and_client_addresses() {
    for (first, second) in [
        ("10.0.0.1:7381", "10.0.0.2:7381"),
        ("n1.db:7381", "n2.db:7381"),
        ("[fd00::1]:7381", "[fd00::2]:7381"),
    ] {
        let config = parse(&nodes((first, ALIKE), (second, ALIKE))).unwrap();
        assert_eq!(config.nodes[0].data_dir, config.nodes[1].data_dir);
    }
}

#[test]
fn nodes_on_one_host_have_their_own() {
    let one_host = [
        ("10.0.0.1:7381", "10.0.0.1:7391"),
        ("DB:7381", "db.:7391"),
        ("127.0.0.1:7381", "127.0.0.2:7381"),
        ("localhost:7381", "[::1]:7381"),
    ];
    for (first, second) in one_host {
        let text = refused(&nodes((first, ALIKE), (second, ALIKE)));
        let keys: Vec<&str> = text.lines().map(|line| line.split(" have ").nth(1).unwrap()).collect();
        for (at, key) in ["resp_addr", "http_addr", "admin_addr", "data_dir"].iter().enumerate() {
            assert!(keys[at].starts_with(key), "{text}");
        }
    }
}

#[test]
fn an_address_is_listened_on_once() {
    let (db, other) = ("10.0.0.1:7381", "10.0.0.1:7391");
    let cases = [
        (
            nodes((db, "http_addr = \"10.0.0.1:7381\""), (other, "")),
            "4:13: `http_addr` = \"10.0.0.1:7381\" overlaps with `addr` = \"10.0.0.1:7381\" (line 3); use another port",
        ),
        (
            nodes((db, ""), (other, "resp_addr = \"0.0.0.0:7381\"")),
            "8:13: `resp_addr` = \"0.0.0.0:7381\" overlaps with `addr` = \"10.0.0.1:7381\" (line 3); use another port",
        ),
        (
            // The second node means the first one's machine.
            nodes((db, "http_addr = \"10.0.0.1:1\""), ("10.0.0.2:7381", "http_addr = \"10.0.0.1:1\"")),
            "8:13: two [[node]]s have http_addr = \"10.0.0.1:1\" (the first is in line 4); each needs its own",
        ),
        (
            format!(
                "{}[server]\nlisten_host = \"0.0.0.0\"",
                nodes(("127.0.0.1:7381", ""), ("127.0.0.2:7381", ""))
            ),
            "7:8: `addr` = \"127.0.0.2:7381\" overlaps with `addr` = \"127.0.0.1:7381\" (line 3); use another port",
        ),
    ];
    for (text, wrong) in cases {
        assert_eq!(refused(&text), format!("cluster.toml:{wrong}"));
    }
}

#[test]
fn an_unspecified_address_is_refused_where_others_connect_to_it() {
    for all in ["0.0.0.0:7381", "[::]:7381", "[0:0::0]:7381"] {
        let text = refused(&nodes((all, ""), ("10.0.0.2:7381", "")));
        assert!(
            text.starts_with(&format!(
                "cluster.toml:3:8: `addr` = \"{all}\" is the address that others connect to"
            )),
            "{text}"
        );
        assert!(
            text.ends_with("and listen_host = \"0.0.0.0\" in [server] to listen on all addresses"),
            "{text}"
        );
        // The only node is never dialled, unless cluster clients are sent there.
        let alone = format!(
            "[[node]]\nid = \"n1\"\naddr = \"{all}\"\nresp_addr = \"0.0.0.0:1\"\n[[keyspace]]\nn = 1\n"
        );
        assert!(parse(&alone).is_ok(), "{all}");
        let clients = refused(&format!("{alone}[resp]\ncluster = true\n"));
        assert!(clients.starts_with("cluster.toml:4:13: `resp_addr` = "), "{clients}");
    }
    let named = nodes(("10.0.0.1:7381", "resp_addr = \"0.0.0.0:1\""), ("10.0.0.2:7381", ""));
    assert!(parse(&format!("{named}[resp]\ncluster = true\n")).is_ok());
}

#[test]
fn listen_host_takes_the_place_of_every_host_but_keeps_the_ports() {
    let with = |host: &str| {
        let text =
            format!("{}[server]\nlisten_host = \"{host}\"\n", nodes(("n1.db:7381", ""), ("n2.db:7381", "")));
        parse(&text)
    };
    for (host, bound) in [
        ("0.0.0.0", "0.0.0.0:7381"),
        ("::", "[::]:7381"),
        ("[::1]", "[::1]:7381"),
        ("eth0.db", "eth0.db:7381"),
        ("", "n1.db:7381"),
    ] {
        assert_eq!(with(host).unwrap().listen_addr("n1.db:7381"), bound);
    }
    assert_eq!(
        with("0.0.0.0:7381").unwrap_err().to_string(),
        "cluster.toml:12:15: `listen_host` = \"0.0.0.0:7381\" is not a valid host; write an IP address or a name, without a port, such as \"0.0.0.0\""
    );
}
