//! A keyspace with siblings, through Redis commands.

use super::{Client, Cluster};

/// The values of the key `cart`, sorted, and its context.
fn read(client: &mut Client) -> (String, String) {
    client.send(b"KV.GET cart META\r\nPING\r\n");
    let reply = client.until("+PONG\r\n");
    let lines: Vec<&str> = reply.lines().collect();
    let fields = |name| lines.windows(3).filter(move |field| field[0] == name).map(|field| field[2]);
    let mut values: Vec<_> = fields("value").collect();
    values.sort_unstable();
    (values.join(" "), fields("context").collect())
}

#[test]
fn a_write_replaces_only_the_siblings_that_its_client_has_received() {
    let cluster = Cluster::start(3, "[[keyspace]]\nconflict = \"siblings\"\n");
    cluster.wait_for_links();
    let [mut plain, mut session] = ["n1", "n2"].map(|node| Client::new(cluster.resp_addr(node)));
    plain.assert_reply("SET cart a\r\nSET cart b\r\nGET cart", "+OK\r\n+OK\r\n$1\r\nb\r\n");
    plain.send(b"KV.GET cart META\r\nPING\r\n");
    assert!(plain.until("+PONG\r\n").contains("clock\r\n*1\r\n*2\r\n$2\r\nn1\r\n:2\r\n"));
    let (values, context) = read(&mut plain);
    assert_eq!(values, "a b");
    session.assert_reply(
        "KV.SESSION ON\r\nGET cart\r\nSET cart c\r\nSET cart d",
        "+OK\r\n$1\r\nb\r\n+OK\r\n+OK\r\n",
    );
    assert_eq!(read(&mut plain).0, "a b d");
    plain.assert_reply(&format!("KV.PUT cart ab CONTEXT {context}"), "+OK\r\n");
    assert_eq!(read(&mut session).0, "ab d");
    session.assert_reply("SET cart abd\r\nWAIT 2 0", "+OK\r\n:2\r\n");
    assert_eq!(read(&mut plain).0, "abd");
    plain.assert_reply("SET cart e", "+OK\r\n");
    session.assert_reply("DEL cart\r\nGET cart", ":1\r\n$-1\r\n");
}
