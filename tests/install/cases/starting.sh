# shellcheck shell=bash
# Where a node finds its configuration, its id and its data.

single_keeps_a_value_over_a_restart_in_an_empty_root() {
    bare_root
    export HOME=/home
    start --single
    prints '^n1 ready on 127.0.0.1:7381, redis 127.0.0.1:7379, http://127.0.0.1:7380; data in /home/.local/share/quorate
try:   redis-cli -p 7379 set hello world
kind:  ordinary keyspace' cat ready.log
    kvctl put hello world
    stop
    start --single
    prints '^world$' kvctl get hello
    prints '^world$' redis-cli -p 7379 get hello
}

single_uses_the_users_data_directory_and_no_file() {
    bare_root
    config /cluster.toml other a b
    exits 2 'no home directory.*--data-dir' replica --single
    exits 2 'cannot be used with' replica --single --config /cluster.toml
    export HOME=/home KV_CONFIG=/cluster.toml KV_NODE=a
    XDG_DATA_HOME=relative stores_in /home/.local/share/quorate --single
    XDG_DATA_HOME=/home/xdg stores_in /home/xdg/quorate --single
    KV__NODE__N1__DATA_DIR=/home/variable stores_in /home/variable --single
    stores_in /home/flag --single --data-dir /home/flag
}

without_a_configuration_nothing_starts_and_the_error_says_how_to_get_one() {
    bare_root
    HOME=/home exits 2 'no configuration.*nothing was started.*replica --single.*print-default' replica
    exits 2 'no configuration.*kvctl config print-default > cluster.toml' kvctl config check
    prints '^$' ls -A "$ROOT/home"
}

the_file_is_that_of_the_flag_the_variable_the_working_directory_or_the_system() {
    bare_root
    config /etc/quorate/cluster.toml system n1
    KV_CONFIG='' shows config /etc/quorate/cluster.toml default
    KV_CONFIG='' start
    # Its port is not the default one.
    prints system kvctl status
    stop
    ln -s missing "$ROOT/cluster.toml"
    exits 2 "can't read the configuration cluster.toml" replica
    config /cluster.toml here n1
    shows config cluster.toml default
    starts_as 'cluster here' --data-dir /home/1
    config /variable.toml variable n1
    export KV_CONFIG=/variable.toml
    shows config /variable.toml 'env KV_CONFIG'
    starts_as 'cluster variable' --data-dir /home/2
    config /flag.toml flag n1
    shows config /flag.toml 'flag --config' --config /flag.toml
    starts_as 'cluster flag' --data-dir /home/3 --config /flag.toml
    KV_CONFIG=/typo.toml exits 2 "can't read the configuration /typo.toml" replica
}

the_node_is_that_of_the_flag_the_variable_the_only_one_or_that_of_the_host_name() {
    bare_root
    hostname laptop
    config /etc/quorate/cluster.toml c only
    shows node only 'only node'
    starts_as '^only '
    KV_NODE=db9 exits 2 '"db9" of KV_NODE' replica
    KV_NODE=db9 exits 2 '"db9" of KV_NODE' replica --check-config
    config /etc/quorate/cluster.toml c db1 db2 db3
    exits 2 'host name "laptop".*db1, db2, db3.*--node ID or KV_NODE' replica
    shows node '' 'no node has the host name'
    hostname DB1.example.org
    shows node db1 'host name'
    KV_NODE='' starts_as '^db1 '
    export KV_NODE='"db2"'
    shows node db2 'env KV_NODE'
    starts_as '^db2 '
    starts_as '^db3 ' --node db3
}

the_data_is_where_the_flag_the_file_or_systemd_says_or_in_the_default_directory() {
    bare_root
    config /etc/quorate/cluster.toml c n1
    shows data_dir /var/lib/quorate/n1 default
    stores_in /var/lib/quorate/n1
    config /home/c.toml c n1
    export KV_CONFIG=/home/c.toml
    shows data_dir /home/data/n1 default
    stores_in /home/data/n1
    export STATE_DIRECTORY=/home/state:/home/other
    # As for a node of release 0.1.0 in a unit with StateDirectory.
    shows data_dir /home/data/n1 default
    chmod 0 "$ROOT/home/data"
    exits 11 'Permission denied' replica
    rm -r "$ROOT/home/data"
    shows data_dir /home/state/n1 'env STATE_DIRECTORY'
    stores_in /home/state/n1
    echo 'data_dir = "named"' >>"$ROOT/home/c.toml"
    shows data_dir /home/named file:8
    stores_in /home/named
    stores_in /home/flag --data-dir /home/flag
}

a_node_starts_on_a_new_volume_and_explains_one_that_it_cannot_write() {
    bare_root
    config /etc/quorate/cluster.toml c n1
    mkdir -m 700 "$ROOT/home/lost+found"
    stores_in /home --data-dir /home
    mount --bind -o ro "$ROOT/home" "$ROOT/home"
    exits 11 'Read-only.*ReadWritePaths' replica --data-dir /home
    exits 11 'Read-only.*ReadWritePaths' replica --data-dir /home/new
    chown 0 "$ROOT/var/lib/quorate"
    exits 11 'Permission denied.*chown -R.*fsGroup' replica
}

root_leaves_no_file_that_the_service_cannot_open() {
    bare_root
    config /etc/quorate/cluster.toml c n1
    exits 2 'belongs to another user.*sudo -u quorate' as_root replica
    start
    kvctl put hello world
    stop
    as_root kvctl wal verify /var/lib/quorate/n1
    as_root kvctl wal truncate /var/lib/quorate/n1 --at 1 --yes-i-typed 1
    prints '^$' find "$ROOT/var/lib/quorate" ! -uid 12345
}

manual_pages_and_completions_end_quietly_in_a_closed_pipe() {
    bare_root
    # The reader has ended before the first write; `| head` may not have.
    exec 3> >(true)
    wait $!
    {
        kvctl man
        replica --man
        for shell in bash zsh fish; do kvctl completions $shell; done
    } >&3 2>errors.log
    prints '^$' cat errors.log
    exits 2 "can't write to /man" kvctl man /man
}
