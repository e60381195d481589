//! A script runs, however it declares its keys.

use super::{Client, start, start_with_users};

const INCR_ARGUMENT: &str = "EVAL return(redis.call('incr',ARGV[1]))";
const INCR_COMPUTED: &str = "EVAL return{redis.call('incr',KEYS[1]..':x'),KEYS,ARGV}";

#[test]
fn a_script_finds_its_keys() {
    let cluster = start(3, "");
    let mut client = Client::at(&cluster, 1);
    // The second call of each script starts from what the node has learnt in the first.
    for count in 1..=2 {
        for (script, key, reply) in [
            ("EVAL return(redis.call('incrby',KEYS[1],KEYS[2])) 2 a 1", "a", ":#"),
            ("EVAL return{redis.call('incr',KEYS[2]),KEYS,ARGV} 3 1 b  x", "b", "*[:# *[1 b ] *[x]]"),
            (&format!("{INCR_ARGUMENT} 0 ç"), "ç", ":#"),
            (&format!("{INCR_COMPUTED} 1 d y z"), "d:x", "*[:# *[d] *[y z]]"),
            ("EVAL return(redis.call('incr','e')) 0", "e", ":#"),
        ] {
            client.check(
                &format!("{script}; GET {key}"),
                &format!("{reply}; #").replace('#', &count.to_string()),
            );
        }
        for keys in ["0", "1 f", "1 g", "2 f g"] {
            let script = "redis.call('set','f',1)pcall(redis.call,'set','g',1)";
            client.check(&format!("EVAL {script} {keys}; DEL f g"), "$-1; :2");
        }
    }
    client.check("EVAL_RO return(redis.call('get',ARGV[1])) 0 a", "2");
    client.check("EVAL_RO return(redis.call('del',ARGV[1])) 0 a; GET a", "-…read-only scripts…; 2");
    client.check(&format!("{INCR_ARGUMENT} 0 {}", "k".repeat(40_000)), "-UNSUPPORTED …key_bytes_max…");
    client.check("EVAL \n\nerror(KEYS[2]) 2 a b", "-ERR user_script:3: b…");
}

#[test]
fn a_transaction_of_scripts_finds_its_keys() {
    let cluster = start(1, "");
    let mut client = Client::at(&cluster, 1);
    for (first, second, replies) in [
        (format!("{INCR_ARGUMENT} 0 a"), format!("{INCR_ARGUMENT} 0 a"), "*[:1 :2]"),
        (format!("{INCR_COMPUTED} 1 b"), format!("{INCR_ARGUMENT} 0 b:x"), "*[*[:1 *[b] *[]] :2]"),
        ("INCR a".to_owned(), format!("{INCR_ARGUMENT} 2 a 7 a"), "*[:3 :4]"),
        (format!("{INCR_ARGUMENT} 0 a"), format!("{INCR_ARGUMENT} 0 c"), "*[:5 :1]"),
        ("INCR a".to_owned(), format!("{INCR_ARGUMENT} 0 c"), "*[:6 :2]"),
    ] {
        client
            .check(&format!("MULTI; {first}; {second}; EXEC"), &format!("+OK; +QUEUED; +QUEUED; {replies}"));
    }
    client.check("MGET a b:x c", "*[6 2 2]");
}

#[test]
fn the_key_that_a_script_finds_is_audited_and_needs_the_permission() {
    let cluster = start_with_users(&["support --read default"]);
    cluster.write("users.toml", &cluster.text("users.toml").replace("audit = \"none\"", "audit = \"all\""));
    cluster.reload(1);
    Client::logged_in(&cluster, "support").check(&format!("{INCR_ARGUMENT} 0 denied"), "-NOPERM…");
    Client::logged_in(&cluster, "admin").check(&format!("{INCR_ARGUMENT} 0 found; EXISTS denied"), ":1; :0");
    let on_two_keys = "EVAL redis.call('incr',ARGV[1]);return(redis.call('incr',ARGV[1]..2)) 0";
    Client::logged_in(&cluster, "admin").check(&format!("{on_two_keys} x; {on_two_keys} y"), ":1; :1");
    let is_audited = |user: &str, key: &str| {
        cluster
            .audit()
            .iter()
            .any(|line| line["user"] == user && line["verb"] == "eval" && line["key"] == key)
    };
    cluster.await_that("all keys are audited", || {
        is_audited("support", "denied")
            && ["found", "x", "x2", "y", "y2"].iter().all(|key| is_audited("admin", key))
    });
}

#[test]
fn a_computed_key_has_14_digits_of_a_number_until_the_setting_asks_for_all() {
    let cluster = start(1, "");
    let Client(mut redis) = Client::at(&cluster, 1);
    let script = "local n = 1798538400123456 redis.call('set', 'id:' .. n, 1) \
                  return table.concat({n, 0.1 + 0.2, string.format('%s', n), tostring(n)}, ' ')";
    let eval = format!("EVAL \"{script}\" 0");
    let short = "1.7985384001235e+15";
    assert_eq!(redis.redis(&eval).unwrap(), format!("{short} 0.3 {short} {short}"));
    assert_eq!(redis.redis(&format!("GET id:{short}")).unwrap(), "1");
    cluster.edit_config(|text| text + "\n[limits]\nscript_all_digits = true\n");
    cluster.reload(1);
    let all = format!("1798538400123456 0.30000000000000004 1798538400123456 {short}");
    cluster.await_that("all digits are written", || redis.redis(&eval).unwrap() == all);
    assert_eq!(redis.redis("GET id:1798538400123456").unwrap(), "1");
}
