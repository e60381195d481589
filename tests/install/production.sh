# shellcheck shell=bash
# Follows production.md and recovery.md of docs/operations, with only names and numbers changed.
# `.ci/nightly production` runs it, with Prometheus and MinIO on the PATH.
#
# Each machine is a minimal Debian with a network namespace of its own. `ssh`, `scp`, `sudo` and `systemctl` are stand-ins.
# shellcheck disable=SC2029 # This `ssh` has no remote shell.

pages=("$SOURCE"/docs/operations/{production,recovery}.md)
machines=(db1 db2 db3 db4 monitor Fifth spare1 spare2 spare3)
# The nodes of the cluster, as `cluster.toml` lists them, and the number of its newest backup.
members=(db1 db2 db3)
backups=0

# The mask is that of a hardened machine, which broke the installation in rancher/rke2#4313.
ssh() (
    umask 077
    ip netns exec "$1" chroot "$PWD/$1" env -i PATH=/usr/sbin:/usr/bin "${@:2}"
)
scp() { cp "$1" "${2%:}"; }

# block HEADING LANGUAGE: the code in that section of the pages.
block() { sed -sn "/^## $1/,/^## /p" "${pages[@]}" | sed -n "/^\`\`\`$2/,/^\`\`\`$/{/^\`/!p}"; }

# follow HEADING [EDIT]: runs that section for the current members, after an edit by sed.
follow() {
    local code
    echo "== $1, after $SECONDS s"
    code=$(block "$1" sh | sed "${2-}" | sed "s/db1 db2 db3/${members[*]}/")
    [[ -n $code ]]
    eval "$code"
}

make_machines() {
    local k
    mount -t tmpfs tmpfs /run
    ip link add lan address 02:00:00:00:00:09 up type bridge
    ip addr add 192.0.2.9/24 dev lan
    for k in "${!machines[@]}"; do echo "192.0.2.1$k ${machines[k]}"; done >hosts
    mount --bind hosts /etc/hosts
    for k in "${!machines[@]}"; do
        ip netns add "${machines[k]}"
        ip link add name "${machines[k]}" up master lan type veth peer name eth0 netns "${machines[k]}"
        ip -n "${machines[k]}" addr add "192.0.2.1$k/24" dev eth0
        ip -n "${machines[k]}" link set eth0 up
        ip -n "${machines[k]}" link set lo up
        install_debian "${machines[k]}"
    done
}

# install_debian MACHINE
install_debian() {
    local log
    mount --mkdir -t tmpfs -o mode=755 tmpfs "$1"
    mkdir -p "$1/run/systemd/system"
    ROOT=$PWD/$1 debian_root
    rm "$1/quorate.deb"
    mount -t proc proc "$1/proc"
    ln -s env "$1/usr/bin/sudo"
    cp "$SOURCE/tests/install/systemctl" "$1/usr/bin"
    # Debian resolves a machine's own name to loopback.
    sed "s/.* $1$/127.0.1.1 $1/" hosts >"$1/etc/hosts"
    for log in quorate{,-backup}.log; do
        touch "$1-$log" "$1/var/log/$log"
        mount --bind "$1-$log" "$1/var/log/$log"
    done
}

# lose MACHINE...: their processes and disks are gone.
lose() {
    local name
    for name; do ip netns pids "$name" | xargs -r kill -9; done
    umount --lazy "$@"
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

# is_scraping TIME: Prometheus has exactly the members as targets, and has scraped each since that time.
is_scraping() {
    curl -fsS monitor:9090/api/v1/targets | ruby -rjson -rtime -e 'since = ARGV.shift.to_i
        targets = JSON.parse(STDIN.read)["data"]["activeTargets"].map do
            [_1["labels"]["instance"], _1["health"] == "up" && Time.parse(_1["lastScrape"]).to_i > since]
        end
        exit targets.sort == ARGV.map { ["#{_1}:7380", true] }.sort' "$1" "${members[@]/Fifth/192.0.2.15}"
}

newest_backup() {
    (unset AWS_ENDPOINT_URL; export KV_OUTPUT=json; eval "$(block 'Go back' sh | grep 'backup list')") |
        ruby -rjson -e 'puts JSON.parse(STDIN.read)["backups"].map { _1["number"] }.max'
}

has_written_more() { (($(wc -l <acknowledged) > $1)); }
# slowly COMMAND...: for `await`, so that the attempts leave the processor to the nodes.
slowly() { "$@" || { sleep 1 && false; }; }

# has_keys COUNT: the cluster has the first keys of the client.
has_keys() {
    kvctl scan --all --prefix key --keys-only -o raw | sort >found
    prints '^$' comm -13 found <(seq -f key%.0f 0 $(($1 - 1)) | sort)
}

# A client that knows only the name of the load balancer can use each member.
balancer_works() {
    local node
    for node in "${members[@]}"; do
        prints '"value":"0"' curl -sS --cacert prod/certs/ca.crt -u "app:$(<prod/app.secret)" \
            --connect-to "kv.example.com::$node:" https://kv.example.com:7380/api/v1/store/key0
    done
}

# The client writes, users log in, Prometheus scrapes, and the one machine with the timer makes the next backup.
everything_works() {
    local began=$EPOCHSECONDS node
    await slowly kvctl status --exit-code
    await has_written_more "$(wc -l <acknowledged)"
    prints '^0$' kvctl --user app --secret-file prod/app.secret get key0 -r all
    prints '^0$' kvctl --user shop --secret-file shop.secret get key0
    balancer_works
    ssh "${members[0]}" systemctl is-enabled quorate-backup.timer
    for node in "${members[@]:1}"; do exits 1 '' ssh "$node" systemctl is-enabled quorate-backup.timer; done
    backed_up_keys=$(wc -l <acknowledged)
    ssh "${members[0]}" systemctl restart quorate-backup
    prints "^$((++backups))$" newest_backup
    await slowly is_scraping "$began"
    for node in "${members[@]}"; do prints '^$' sh -c "kvctl setup bundle prod $node >/dev/null"; done
}

start_client() {
    : >acknowledged
    ruby "$SOURCE/tests/install/sentinel_client.rb" db{1..4} 192.0.2.15 >acknowledged 2>>client.log &
    client=$!
}

# install_bundle DIR NODE MACHINE [FLAG...]
install_bundle() { kvctl setup bundle "$1" "$2" "${@:4}" | ssh "$3" kvctl setup install; }

a_cluster_lives_through_all_recipes_of_the_manual() {
    unset "${!KV_@}"
    unset -f kvctl
    export KV_TIMEOUT=60s
    dpkg-deb -x "$PACKAGE" "$ROOT"
    PATH=$ROOT/usr/bin:$PATH
    cp "$PACKAGE" quorate.deb
    make_machines
    start_prometheus_and_s3

    three_machines_become_a_monitored_cluster
    settings_and_certificates_change
    a_setting_changes_while_a_node_is_down
    a_backup_is_restored_on_the_same_machines_and_that_is_undone
    secrets_are_rotated
    follow 'Change the CA'
    [[ $(grep -c BEGIN db3/etc/quorate/certs/ca.crt) == 1 ]]
    everything_works
    a_lost_machine_is_replaced
    damaged_files_are_refilled
    mistakes_are_refused_and_a_reinstalled_machine_returns
    a_machine_is_added_and_the_first_is_removed
    a_drill_leaves_the_cluster_and_its_backups_alone
    all_machines_are_lost_and_restored
    a_lost_directory_is_rebuilt
    expired_certificates_are_renewed
    kill "$client"
    wait "$client"
    echo "== all recipes work, after $SECONDS s"
}

three_machines_become_a_monitored_cluster() {
    (($({ block Start sh; block Monitor sh; } | grep -cv '^done') <= 10))
    follow 'Start the nodes'
    block Monitor yaml | diff - "$SOURCE/bins/kvctl/commands/setup/job.yml"
    block Monitor yaml >>monitor/etc/prometheus/prometheus.yml
    follow 'Monitor and back up'
    prints "^$((++backups))$" newest_backup
    sed -i s/test-secret/wrong-key/ db1/etc/quorate/backup.credentials
    exits 1 '' ssh db1 systemctl restart quorate-backup
    kvctl cert renew --host kv.example.com
    follow 'Change a setting'
    prints QuorateBackupOld curl -fsS monitor:9090/api/v1/rules
    kvctl user add shop --read default --write-secret shop.secret
    start_client
    everything_works
}

settings_and_certificates_change() {
    local before
    before=$(cat db?/run/quorate.pid)
    kvctl cert renew
    printf '[log]\nslow_request = "9s"\n' >>prod/cluster.toml
    follow 'Change a setting'
    await grep 'reloaded; changed log.slow_request' db3-quorate.log
    [[ $(cat db?/run/quorate.pid) == "$before" ]]
    everything_works
    sed -i 's/^\[server\]/&\nshards = 1/' prod/cluster.toml
    prints 'db3 of the cluster prod; the service was restarted' follow 'Change a setting'
}

a_setting_changes_while_a_node_is_down() {
    local before
    before=$(<db1/run/quorate.pid)
    ssh db3 systemctl stop quorate
    await slowly sh -c 'kvctl status | grep "db3 down"'
    sed -i 's/^shards = 1/shards = 2/' prod/cluster.toml
    exits 2 'would leave too few replicas, without db3' install_bundle prod db1 db1
    [[ $(<db1/run/quorate.pid) == "$before" ]]
    grep -q '^shards = 1' db1/etc/quorate/cluster.toml
    prints 'db3 of the cluster prod; the service was started.*db1 of the cluster prod; the service was restarted' \
        follow 'Change a setting'
    everything_works
    ssh db3 systemctl stop quorate
    sed -i 's/^shards = 2/shards = 1/' prod/cluster.toml
    kvctl setup bundle prod db1 | prints restarted ssh db1 kvctl setup install --allow-outage
    install_bundles
    everything_works
}

a_backup_is_restored_on_the_same_machines_and_that_is_undone() {
    kvctl put deployed good
    everything_works
    kvctl put deployed bad
    kvctl put added bad
    # k3s-io/k3s#2337: one machine after the other.
    mv db1/var/lib/quorate/db1/identity db1/srv
    kvctl setup bundle prod db1 --restore "$backups" | exits 2 'still runs' ssh db1 kvctl setup install --one-node
    mv db1/srv/identity db1/var/lib/quorate/db1
    ssh db1 systemctl stop quorate
    mv db1/var/lib/quorate/{db1,.kept}
    exits 2 'would be undone.*db2, db3' install_bundle prod db1 db1 --restore "$backups"
    mv db1/var/lib/quorate/{.kept,db1}
    ssh db1 systemctl start quorate

    follow 'Go back to a backup' "s/ 12 / $backups /"
    await has_written_more "$(wc -l <acknowledged)"
    prints '^good$' kvctl get deployed -r all
    exits 1 'not found' kvctl get added -r all
    has_keys "$backed_up_keys"
    balancer_works
    follow 'Undo a restore'
    prints '^bad$' kvctl get deployed -r all
    prints '^bad$' kvctl get added -r all
    # The keys that it has written to the restored cluster are gone, so it ends without its check.
    kill -9 "$client"
    start_client
    everything_works
}

# The secret in leaked.secret is no longer that of app.
rotate_app() {
    cp prod/app.secret leaked.secret
    follow 'Rotate a secret'
    exits 3 refused kvctl --user app --secret-file leaked.secret get key0
}

secrets_are_rotated() {
    rotate_app
    follow 'Rotate a secret' 's/app/admin/'
    follow 'Rotate a secret' 's/app/backup/; /^mv/a install_bundles'
    follow 'Rotate a secret' 's|prod/|&prometheus/quorate/|; s/app/monitor/; /^mv/a update_prometheus'
    everything_works
}

a_lost_machine_is_replaced() {
    await sh -c 'tail -1 acknowledged | grep db1'
    ip link set db1 down
    lose db1
    await sh -c 'tail -1 acknowledged | grep "db[23]"'
    # In this copy, the command is repeated after it has changed only the cluster.
    cp -r prod interrupted
    exits 2 'add --yes' kvctl setup add prod db4 --replace db1 --lost
    diff -r prod interrupted
    follow 'Replace a machine'
    kvctl setup add interrupted db4 --replace db1 --lost --yes
    diff {prod,interrupted}/cluster.toml
    members=(db4 db2 db3)
    everything_works
    prints '^0$' kvctl --user shop --secret-file shop.secret get key0 -r all --coordinator db4
}

a_machine_is_added_and_the_first_is_removed() {
    # The new node has only an IP address.
    follow 'Replace a machine' 's/db4 --replace.*/Fifth=192.0.2.15/; s/db4/Fifth/g'
    members+=(Fifth)
    everything_works
    follow 'Add or remove' 's/db1/db4/'
    members=(db2 db3 Fifth)
    exits 1 '' ssh db4 systemctl is-active quorate
    everything_works
}

a_drill_leaves_the_cluster_and_its_backups_alone() {
    follow 'Hold a drill' "s/db1=/Fifth=/; s/ 12 / $backups /"
    (
        # shellcheck source=/dev/null
        . drill/env
        has_keys "$backed_up_keys"
        prints '3 nodes: 3 up.*a copy for a drill' kvctl status
        prints 'spare1:7381' kvctl nodes
        kvctl put drill 1
        exits 3 certificate kvctl --endpoints db2 get key0
    )
    exits 1 '' kvctl get drill
    exits 1 '' sh -c 'kvctl status | grep drill'
    exits 1 '' grep -rl test-secret spare?/etc
    exits 2 '' ls spare?/run/quorate-backup.timer.enabled
    # No spare machine has even tried to connect to one of the cluster.
    for node in spare{1..3}; do exits 1 '' sh -c "ip -n $node neighbour | grep '^192.0.2.1[0-35] '"; done
    exits 2 'has another CA' install_bundle drill db2 db2
    exits 2 'has data of db2 already' install_bundle prod db2 db2 --restore "$backups"
    everything_works
    # A backup by hand is refused as well, now that the original has made another.
    exits 2 'another copy of cluster prod' bash -c '. drill/env; AWS_SHARED_CREDENTIALS_FILE=aws.ini kvctl backup --to s3://backups/prod'
    lose spare{1..3}
}

all_machines_are_lost_and_restored() {
    # The newest backup has the old secrets.
    rotate_app
    follow 'Rotate a secret' 's/app/admin/'
    has_keys "$(wc -l <acknowledged)"
    lose "${members[@]}"
    kill -9 "$client"
    for node in "${members[@]}"; do install_debian "$node"; done
    follow 'Restore all machines' "s/ 12 / $backups /"
    has_keys "$backed_up_keys"
    exits 3 refused kvctl --user app --secret-file leaked.secret get key0
    start_client
    everything_works
}

a_lost_directory_is_rebuilt() {
    # The application still has its secret and the CA.
    cp prod/app.secret app.secret
    rm -r prod
    unset KV_CONFIG KV_CACERT KV_USER KV_SECRET_FILE
    follow 'Rebuild a lost' 's/ssh db1/ssh db2/'
    mv app.secret prod
    follow 'Change a setting' '/^install_bundles$/d'
    follow 'Replace a lost secret' 's/ && rm rescue.secret//'
    # shellcheck disable=SC2154 # The recipe sets it.
    exits 3 refused kvctl --user "$rescue" --secret-file rescue.secret status
    follow 'Change the CA'
    everything_works
}

is_unreachable() { ! kvctl status; }

expired_certificates_are_renewed() {
    kvctl cert renew --valid-for 60s
    install_bundles
    await slowly is_unreachable
    # A node can't start with an expired certificate, so one that has stopped stays down.
    ssh db2 systemctl stop quorate
    kvctl cert renew
    prints 'db2 of the cluster prod; the service was started' follow 'Change a setting'
    everything_works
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
