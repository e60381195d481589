# shellcheck shell=bash
# Follows docs/operations/production.md word for word. `.ci/nightly production` runs it, with Prometheus and MinIO on the PATH.
#
# Each machine is a minimal Debian with a network namespace of its own. `ssh`, `scp`, `sudo` and `systemctl` are stand-ins.
# shellcheck disable=SC2029 # This `ssh` has no remote shell.

page=$SOURCE/docs/operations/production.md
machines=(db1 db2 db3 db4 monitor)

# The mask is that of a hardened machine, which broke the installation in rancher/rke2#4313.
ssh() (
    umask 077
    ip netns exec "$1" chroot "$PWD/$1" env -i PATH=/usr/sbin:/usr/bin "${@:2}"
)
scp() { cp "$1" "${2%:}"; }

# block HEADING LANGUAGE: the code in that section of the page.
block() { sed -n "/^## $1/,/^## /p" "$page" | sed -n "/^\`\`\`$2/,/^\`\`\`$/{/^\`/!p}"; }
follow() {
    echo "== $1, after $SECONDS s"
    eval "$(block "$1" sh)"
}

make_machines() {
    local k name log
    mount -t tmpfs tmpfs /run
    ip link add lan address 02:00:00:00:00:09 up type bridge
    ip addr add 192.0.2.9/24 dev lan
    for k in "${!machines[@]}"; do echo "192.0.2.1$k ${machines[k]}"; done >hosts
    mount --bind hosts /etc/hosts
    for k in "${!machines[@]}"; do
        name=${machines[k]}
        mount --mkdir -t tmpfs -o mode=755 tmpfs "$name"
        mkdir -p "$name/run/systemd/system"
        ROOT=$PWD/$name debian_root
        rm "$name/quorate.deb"
        mount -t proc proc "$name/proc"
        ln -s env "$name/usr/bin/sudo"
        cp "$SOURCE/tests/install/systemctl" "$name/usr/bin"
        # Debian resolves a machine's own name to loopback.
        sed "s/.* $name$/127.0.1.1 $name/" hosts >"$name/etc/hosts"
        for log in quorate{,-backup}.log; do
            touch "$name-$log" "$name/var/log/$log"
            mount --bind "$name-$log" "$name/var/log/$log"
        done
        ip netns add "$name"
        ip link add name "$name" up master lan type veth peer name eth0 netns "$name"
        ip -n "$name" addr add "192.0.2.1$k/24" dev eth0
        ip -n "$name" link set eth0 up
        ip -n "$name" link set lo up
    done
}

start_prometheus_and_s3() {
    ssh monitor adduser --quiet --system prometheus
    install -m 755 "$(command -v prometheus)" monitor/usr/bin
    install -Dm644 /dev/null monitor/etc/prometheus/prometheus.yml
    ip netns exec monitor chroot --userspec=prometheus monitor /usr/bin/prometheus --config.file /etc/prometheus/prometheus.yml \
        --storage.tsdb.path /tmp/data 2>prometheus.log &
    echo $! >monitor/run/prometheus.pid
    mkdir -p s3/backups
    HOME=$PWD MINIO_UPDATE=off MINIO_BROWSER=off MINIO_ROOT_USER=operator MINIO_ROOT_PASSWORD=test-secret minio server s3 &>minio.log &
    printf '[default]\r\naws_access_key_id = operator\r\naws_secret_access_key = test-secret\r\n' >aws.ini
    export AWS_ENDPOINT_URL=http://192.0.2.9:9000
    await curl -f monitor:9090/-/ready
    await curl -f "$AWS_ENDPOINT_URL/minio/health/cluster"
}

# is_scraping NODE...: Prometheus has exactly these targets, and all are up.
is_scraping() {
    curl -fsS monitor:9090/api/v1/targets | ruby -rjson -e 'targets = JSON.parse(STDIN.read)["data"]["activeTargets"]
        exit targets.map { [_1["labels"]["instance"], _1["health"]] }.sort == ARGV.map { ["#{_1}:7380", "up"] }' "$@"
}

has_backups() { [[ $(AWS_SHARED_CREDENTIALS_FILE=aws.ini kvctl backup list --from s3://backups/prod) == *"$1 backup"* ]]; }

# install_bundle DIR NODE MACHINE
install_bundle() { kvctl setup bundle "$1" "$2" | ssh "$3" kvctl setup install; }

three_machines_become_a_monitored_cluster_and_one_is_replaced() {
    unset "${!KV_@}"
    unset -f kvctl
    export KV_TIMEOUT=60s
    dpkg-deb -x "$PACKAGE" "$ROOT"
    PATH=$ROOT/usr/bin:$PATH
    cp "$PACKAGE" quorate.deb
    make_machines
    start_prometheus_and_s3

    (($({ block Start sh; block Monitor sh; } | grep -cv '^done') <= 10))
    follow 'Start the nodes'
    block Monitor yaml | diff - "$SOURCE/bins/kvctl/commands/setup/job.yml"
    block Monitor yaml >>monitor/etc/prometheus/prometheus.yml
    follow 'Monitor and back up'
    ssh db1 systemctl is-enabled quorate-backup.timer
    exits 1 '' ssh db2 systemctl is-enabled quorate-backup.timer
    await has_backups 1
    await is_scraping db1 db2 db3
    prints QuorateBackupOld curl -fsS monitor:9090/api/v1/rules
    kvctl user add shop --read default --write-secret shop.secret

    local before client
    before=$(cat db?/run/quorate.pid)
    kvctl cert renew
    printf '[log]\nslow_request = "9s"\n' >>prod/cluster.toml
    follow 'Change a setting'
    await grep 'reloaded; changed log.slow_request' db3-quorate.log
    [[ $(cat db?/run/quorate.pid) == "$before" ]]
    sed -i 's/^\[server\]/&\nshards = 1/' prod/cluster.toml
    prints 'db3 of the cluster prod; the service was restarted' follow 'Change a setting'

    ruby "$SOURCE/tests/install/sentinel_client.rb" >acknowledged 2>client.log &
    client=$!
    await grep db1 acknowledged
    ip link set db1 down
    kill -9 "$(<db1/run/quorate.pid)"
    await sh -c 'tail -1 acknowledged | grep "db[23]"'
    # In this copy, the command is repeated after it has changed only the cluster.
    cp -r prod interrupted
    exits 2 'add --yes' kvctl setup add prod db4 --replace db1 --lost
    diff -r prod interrupted
    follow 'Replace or add'
    kvctl setup add interrupted db4 --replace db1 --lost --yes
    diff {prod,interrupted}/cluster.toml
    await kvctl status --exit-code
    kill $client
    wait $client
    prints '^0$' kvctl --user shop --secret-file shop.secret get key0 -r all --coordinator db4
    ssh db4 systemctl is-enabled quorate-backup.timer
    ssh db4 systemctl start quorate-backup
    await has_backups 2
    await is_scraping db2 db3 db4
    damaged_files_are_refilled
    mistakes_are_refused_and_a_reinstalled_machine_returns

    # The cluster grows by a node that has only an IP address.
    kvctl setup add prod Fifth=192.0.2.14
    scp quorate.deb monitor:
    ssh monitor dpkg -i quorate.deb
    install_bundle prod Fifth monitor
    prints '4 members' kvctl topology wait Fifth
}

damaged_files_are_refilled() {
    echo "== refill, after $SECONDS s"
    ssh db2 systemctl stop quorate
    truncate --no-create --size 10 db2/var/lib/quorate/db2/{MANIFEST,topology}
    ssh db2 systemctl start quorate
    await grep 'the damaged data was moved aside' db2-quorate.log
    await kvctl status --exit-code
    prints '^0$' kvctl --user shop --secret-file shop.secret get key0 -r all --coordinator db2
    await grep 'the members differ from the' db2-quorate.log
    exits 1 '' grep 'kvctl topology \(add db1\|remove db4\)' db2-quorate.log
}

mistakes_are_refused_and_a_reinstalled_machine_returns() {
    echo "== mistakes, after $SECONDS s"
    # mbert/kubeadm2ha#5: only root can read the key.
    chmod 600 db3/etc/quorate/certs/db3.key
    exits 2 'belongs to root, so run .chown quorate /etc/quorate/certs/db3.key' ssh db3 systemctl reload quorate

    # etcd#5422: a machine is installed again under its old name.
    ssh db3 dpkg --purge quorate
    rm -r db3/{etc,etc/default,var/lib}/quorate
    ssh db3 dpkg -i quorate.deb
    exits 2 'this machine is db3, but the bundle is for db2' install_bundle prod db2 db3
    # etcd#3710: the machine has data from before its configuration.
    ssh db3 kvctl --timeout 60s put early 1
    exits 2 'has the data of n1 of the cluster quorate' install_bundle prod db3 db3
    prints '^1$' ssh db3 kvctl --timeout 60s get early
    ssh db3 systemctl stop quorate
    mv db3/var/lib/quorate/n1 db3/srv
    install_bundle prod db3 db3
    await kvctl status --exit-code
    prints '^0$' kvctl get key0 -r all --coordinator db3
}
