# shellcheck shell=bash
# The pods of docs/operations/kubernetes.yaml: each has a network namespace and a host name. /etc/hosts stands in for DNS.

manifest=$SOURCE/docs/operations/kubernetes.yaml

# Runs the commands at the top of the manifest, and takes the variables of its container.
apply_manifest() {
    (
        # shellcheck disable=SC2317 # The commands call it.
        kvctl() { "$ROOT/usr/bin/kvctl" "$@"; }
        # The certificates are also valid for the first pod's address, so that tests can connect by it.
        eval "$(sed -n "s/--host quorate-clients$/& --host ${prefix}10/; s/^#   //p" "$manifest")"
    )
    eval "$(sed -n 's/.*{name: \(KV_.*\), value: \(.*\)}/export \1=\2/p' "$manifest")"
}

# Stands in for kubectl and the projected volume.
kubectl() {
    case $1 in
    apply) sed -n '/cluster.toml: |/,/^---/s/^    //p' "$manifest" >"$ROOT/etc/quorate/cluster.toml" ;;
    get) cat "$ROOT/etc/quorate/cluster.toml" ;;
    create)
        shift 4
        install -m 440 -g 12345 -t "$ROOT/etc/quorate" "${@#--from-file=}"
        ;;
    esac
}

# redis_as_admin HOST ARGUMENT...
redis_as_admin() { REDISCLI_AUTH=$(<admin.secret) redis-cli --tls --cacert ca.crt --user admin -p 7379 -h "$@"; }

# pods PREFIX LENGTH: starts all four on a bridge with these addresses. The test itself has PREFIX9.
pods() {
    prefix=$1 length=$2
    bare_root
    mkdir -p "$ROOT/etc/quorate"
    touch "$ROOT/etc/hosts"
    apply_manifest
    # For `ip netns`.
    mount -t tmpfs tmpfs /run
    ip link add pods address 02:00:00:00:00:09 up type bridge
    ip addr add "${prefix}9/$length" dev pods nodad 2>/dev/null
    local k
    for k in 0 1 2 3 4; do
        ip netns add "host$k"
        ip link add "host$k" up master pods type veth peer name eth0 netns "host$k"
        ip -n "host$k" addr add "${prefix}1$k/$length" dev eth0 nodad 2>/dev/null
        ip -n "host$k" link set eth0 up
        ip -n "host$k" link set lo up
    done
    for k in 0 1 2 3; do
        start_pod $k $k
        publish $k $k
    done
    await kvctl status --exit-code
}

# start_pod POD HOST: with the variables that Kubernetes sets for services named kv and kv-node.
start_pod() {
    KV_PORT=tcp://kv:7379 KV_SERVICE_HOST=kv KV_NODE_PORT=tcp://kv:7379 spawn ip netns exec "host$2" unshare --uts \
        sh -c "hostname quorate-$1; exec chroot --userspec=12345:12345 '$ROOT' replica"
    pids[$1]=$!
}

stop_pod() { stop "${pids[$1]}"; }

kill_pod() {
    kill -9 "${pids[$1]}"
    wait "${pids[$1]}" || (($? == 137))
}

# publish POD HOST: the pod's name resolves to this host from now on.
publish() {
    sed -i "/quorate-$1/d" "$ROOT/etc/hosts"
    echo "${prefix}1$2 quorate-$1.quorate" >>"$ROOT/etc/hosts"
}

# Pod 2 moves to a new address, and pod 1 to the old one of pod 2. Their names follow later.
move_pods() {
    kvctl put before 1 -w all
    kill_pod 2
    kvctl put meanwhile 2
    kill_pod 1
    start_pod 2 4
    start_pod 1 2
    exits 9 quorate-2 kvctl status --exit-code
    publish 2 4
    publish 1 2
    await kvctl status --exit-code
    prints '^1$' kvctl get before -r all --coordinator quorate-1
    prints '^2$' redis_as_admin "${prefix}14" get meanwhile
}
