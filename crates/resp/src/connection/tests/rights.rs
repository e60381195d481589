//! Every command against every right.

use std::sync::Arc;

use quorate_auth::{SecretHash, Users};

use super::node::TestClient;
use crate::Effects;
use crate::handlers::table::COMMANDS;

const READ: &str = "bitcount bitfield_ro bitpos dbsize dump eval eval_ro evalsha evalsha_ro exists expiretime get getbit \
    getrange hexists hget hgetall hkeys hlen hmget hrandfield hscan hstrlen hvals keys kv.explain kv.get kv.range kv.scan lcs \
    lindex llen lpos lrange memory|usage mget object pexpiretime psubscribe pttl pubsub|channels pubsub|numpat \
    pubsub|numsub pubsub|shardchannels pubsub|shardnumsub scan scard script|exists script|load sdiff sinter sintercard \
    sismember smembers smismember sort_ro srandmember sscan ssubscribe strlen subscribe substr sunion touch ttl type watch \
    xinfo xlen xpending xrange xread xrevrange zcard zcount zdiff zinter zintercard zlexcount zmscore zrandmember zrange \
    zrangebylex zrangebyscore zrank zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion geodist \
    geohash geopos georadius_ro georadiusbymember_ro geosearch pfcount randomkey";
const WRITE: &str = "del expire expireat flushall flushdb kv.del kv.put mset persist pexpire pexpireat psetex publish \
    script|flush set setex spublish unlink xack xackdel xadd xdel xdelex xgroup xsetid xtrim";
const BOTH: &str = "append bitfield bitop blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin copy decr decrby \
    delex getdel getex getset hdel hincrby hincrbyfloat hmset hset hsetnx incr incrby incrbyfloat linsert lmove lmpop lpop \
    lpush lpushx lrem lset ltrim msetex msetnx rename renamenx restore restore-asking rpop rpoplpush rpush rpushx sadd \
    sdiffstore setbit setnx setrange sinterstore smove sort spop srem sunionstore xautoclaim xclaim xreadgroup zadd \
    zdiffstore zincrby zinterstore zmpop zpopmax zpopmin zrangestore zrem zremrangebylex zremrangebyrank zremrangebyscore \
    zunionstore geoadd georadius georadiusbymember geosearchstore hgetdel hsetex pfadd pfmerge";
const OBSERVE: &str = "client|list slowlog|get slowlog|len";
const OPERATE: &str = "acl|getuser acl|list acl|users client|kill slowlog|reset";

fn set_rights(client: &mut TestClient, rights: &str) {
    let users =
        Users::parse(&format!("[[user]]\nname = \"u\"\nsecret = \"{}\"\n{rights}", SecretHash::of(b"s")))
            .unwrap();
    client.connection.set_users(Arc::new(users), &mut Effects::default());
}

/// A client whose key `1` has a value, and that has logged in as a user with these rights.
fn client_with(rights: &str) -> TestClient {
    let mut client = TestClient::new();
    assert_eq!(client.call("SET 1 hidden"), "+OK\r\n");
    let users = format!("[[user]]\nname = \"u\"\nsecret = \"{}\"\n{rights}", SecretHash::of(b"s"));
    client
        .connection
        .set_users(Arc::new(Users::parse(&users).unwrap().with_anonymous()), &mut Effects::default());
    assert_eq!(client.call("AUTH u s"), "+OK\r\n");
    client
}

/// The name of each command and subcommand, and a call of it.
fn calls() -> Vec<(String, String)> {
    let all = COMMANDS
        .iter()
        .flat_map(|of| of.subcommands.iter().map(move |sub| (sub, Some(of))).chain([(of, None)]));
    let call = |(command, of): (&crate::call::Command, _)| {
        let name = command.full_name(of);
        let arguments = usize::from(command.arity.unsigned_abs()) - name.split('|').count();
        (name.clone(), name.replace('|', " ") + &" 1".repeat(arguments))
    };
    all.map(call).collect()
}

#[test]
fn every_command_needs_its_rights() {
    for (rights, denied) in [
        ("read = \"other\"\nwrite = \"other\"", &[READ, WRITE, BOTH, OBSERVE, OPERATE][..]),
        ("read = \"default\"", &[WRITE, BOTH, OBSERVE, OPERATE]),
        ("write = \"default\"", &[READ, BOTH, OBSERVE, OPERATE]),
        ("read = \"*\"\nwrite = \"*\"", &[OBSERVE, OPERATE]),
        ("observe = true", &[READ, WRITE, BOTH, OPERATE]),
        ("operate = true", &[READ, WRITE, BOTH]),
    ] {
        for (name, call) in calls() {
            let mut client = client_with(rights);
            let (asked, reply) = (client.asked, client.call(&call));
            let is_denied = denied.iter().any(|names| names.split(' ').any(|one| one == name));
            assert_eq!(reply.starts_with("-NOPERM"), is_denied, "{call} with {rights}: {reply}");
            assert!(!is_denied || client.asked == asked, "{call} was sent");
            assert!(
                !reply.contains("hidden") || rights.starts_with("read") && !is_denied,
                "{call} with {rights}"
            );
        }
    }
}

#[test]
fn only_four_commands_work_before_a_login() {
    for (name, call) in calls() {
        let reply = TestClient::with(crate::Limits::default(), Some("s")).call(&call);
        assert_eq!(
            reply.starts_with("-NOAUTH A"),
            !["auth", "hello", "quit", "reset"].contains(&&*name),
            "{call}: {reply}"
        );
    }
}

#[test]
fn options_and_transactions_show_no_value_to_a_user_that_may_only_write() {
    let mut client = client_with("write = \"default\"");
    let denied =
        "-NOPERM User u has no permissions to run this command: it needs read in keyspace default\r\n";
    for call in ["SET 1 v GET", "SET 1 v IFEQ hidden", "SET 1 v NX", "EXPIRE 1 9 GT"] {
        assert_eq!(client.call(call), denied, "{call}");
    }
    assert_eq!(client.call("MULTI\r\nSET 1 v GET\r\nEXEC"), format!("+OK\r\n+QUEUED\r\n{denied}"));
    assert!(client.call("MULTI\r\nGET 1\r\nEXEC").contains("-EXECABORT"));
}

#[test]
fn a_transaction_fails_if_its_right_was_taken_before_exec() {
    let mut client = client_with("read = \"*\"\nwrite = \"*\"");
    assert_eq!(client.call("MULTI\r\nSET 1 v"), "+OK\r\n+QUEUED\r\n");
    set_rights(&mut client, "read = \"*\"");
    assert!(client.call("EXEC").starts_with("-NOPERM"));
    assert_eq!(client.call("GET 1"), "$6\r\nhidden\r\n");
}

#[test]
fn a_transaction_does_not_look_for_its_key_once_the_right_to_read_was_taken() {
    let mut client = client_with("read = \"*\"");
    assert_eq!(client.call("MULTI\r\nEVAL s 0 k"), "+OK\r\n+QUEUED\r\n");
    set_rights(&mut client, "write = \"*\"");
    assert!(client.call("EXEC").starts_with("-NOPERM"));
}

#[test]
fn acl_shows_users_without_hashes_and_info_hides_what_needs_observe() {
    let mut client = client_with("read = \"default\"\noperate = true");
    assert_eq!(client.call("ACL WHOAMI\r\nACL USERS"), "$1\r\nu\r\n*1\r\n$1\r\nu\r\n");
    assert!(
        client.call("ACL LIST").ends_with("user u on ~* &* -@all +@connection +@read +@observe +@admin\r\n")
    );
    assert_eq!(
        client.call("ACL GETUSER nobody\r\nACL CAT observe"),
        "$-1\r\n*3\r\n$11\r\nclient|list\r\n$11\r\nslowlog|get\r\n$11\r\nslowlog|len\r\n"
    );
    assert!(client.call("ACL SETUSER u on").contains("use `kvctl user` to change users"));
    assert!(client.call("INFO").contains("# Keyspace"));
    set_rights(&mut client, "");
    let info = client.call("INFO");
    assert!(
        info.contains("role:master") && info.contains("loading:0") && !info.contains("# Keyspace"),
        "{info}"
    );
    assert!(client.call("RESET\r\nPING").ends_with("-NOAUTH Authentication required.\r\n"));
}
