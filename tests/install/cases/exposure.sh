# shellcheck shell=bash
# A node that listens beyond loopback.

a_configuration_of_0_1_0_needs_insecure_or_tls_and_users() {
    bare_root
    ip addr add 192.0.2.1/32 dev lo
    local file=$ROOT/home/cluster.toml
    sed 's/127\.0\.0\.1/192.0.2.1/' "$SOURCE/tests/released/0.1.0/cluster.toml" >released.toml
    cp released.toml "$file"
    export KV_CONFIG=/home/cluster.toml KV_NODE=n1

    local refusal=$'^error: [^\n]*192.0.2.1:7381[^\n]*without TLS and users[^\n]*insecure = true in \\[security\\](\n  [^\n]*)*$'
    exits 2 "$refusal" replica
    exits 2 "$refusal" replica --check-config
    exits 2 "$refusal" kvctl config check
    prints '^cluster.toml$' ls -A "$ROOT/home"

    printf '[security]\ninsecure = true\n' >>"$file"
    start
    prints 'WARN.*insecure = true: everyone' cat replica.log
    cp released.toml "$file"
    kill -HUP "${node:?}"
    await grep 'reload failed.*without TLS and users' replica.log
    prints '^PONG$' redis-cli -h 192.0.2.1 -p 7379 ping
    stop

    : >replica.log
    kvctl cert init
    kvctl user add admin --read '*' --write '*' --operate -o raw >"$ROOT/home/admin.secret"
    printf '[tls]\nmode = "required"\n[auth]\nusers_file = "users.toml"\n' >>"$file"
    for id in n1 n2 n3 n4; do start --node $id; done
    exits 3 'login|user' kvctl get hello
    export KV_USER=admin KV_SECRET_FILE=/home/admin.secret
    await kvctl status --exit-code
    kvctl put hello world
    prints '^world$' kvctl get hello
    prints '"client":"192.0.2.1:[0-9]+".*"tls":true' grep '"event":"login"' replica.log
    exits 1 '^$' grep insecure replica.log
}

kvctl_without_tls_sends_a_secret_only_to_loopback() {
    bare_root
    ip addr add 192.0.2.1/32 dev lo
    config /home/cluster.toml c n1
    export KV_CONFIG=/home/cluster.toml
    kvctl user add admin --read '*' --write '*' -o raw >"$ROOT/home/admin.secret"
    KV__AUTH__USERS_FILE=users.toml start
    # It forwards one port of all addresses to the node, and records what clients send.
    perl -MIO::Socket::INET -MIO::Select -e '
        my $listener = IO::Socket::INET->new(LocalPort => 9000, Listen => 8) or die;
        $| = 1;
        while (my $client = $listener->accept) {
            next if fork;
            my $node = IO::Socket::INET->new("127.0.0.1:8001") or die;
            while (1) {
                for my $from (IO::Select->new($client, $node)->can_read) {
                    sysread $from, my $bytes, 65536 or exit;
                    print $bytes if $from == $client;
                    print { $from == $client ? $node : $client } $bytes;
                }
            }
        } continue { close $client }' >sent &
    await bash -c ': </dev/tcp/127.0.0.1/9000'
    export KV_USER=admin KV_SECRET_FILE=/home/admin.secret

    exits 3 'TLS' kvctl --endpoints 192.0.2.1:9000 put hello world
    exits 1 '^0$' grep -acFf "$ROOT/home/admin.secret" sent
    kvctl --endpoints 127.0.0.1:9000 put hello world
    grep -aqFf "$ROOT/home/admin.secret" sent
}

the_image_starts_only_with_the_variables_of_a_documented_command() {
    bare_root
    install -Dm644 -t "$ROOT/etc/quorate" "$SOURCE/packaging/cluster.toml"
    printf '%b' "$(grep -oP "printf '\K[^']*" "$SOURCE/packaging/Containerfile")" >>"$ROOT/etc/quorate/cluster.toml"
    exits 1 '^$' grep '^ENV' "$SOURCE/packaging/Containerfile"
    exits 2 'without TLS and users' replica

    local page=$SOURCE/docs/operations/install.md variables
    mapfile -t variables < <(grep -oP -- '-e \KKV__SECURITY\S+' "$page")
    spawn env "${variables[@]}" "${as_user[@]:?}" replica
    kvctl put hello world
    stop

    ln -s "$SOURCE/packaging" .
    grep -E '^kvctl (cert|user) ' "$page" | PATH=$ROOT/usr/bin:$PATH sh -e
    mv certs/ca.key .
    chown 12345 certs/{n1.key,users.toml} admin.secret
    mv certs "$ROOT/etc/quorate"
    mv admin.secret "$ROOT"
    mapfile -t variables < <(grep -oP -- '-e \KKV__(TLS|AUTH)\S+' "$page")
    spawn env "${variables[@]}" "${as_user[@]}" replica
    prints '^world$' kvctl --ca /etc/quorate/certs/ca.crt --user admin --secret-file /admin.secret get hello
}
