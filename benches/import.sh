#!/usr/bin/env bash
# Loads the same keys into an empty cluster with `kvctl import` and with `redis-cli --pipe`, in turn, and exports them.
#
#   benches/import.sh BINARIES     KEYS (1000000), NODES (1) and ROUNDS (3) change the defaults
#
# Needs redis-cli and GNU time. Values have 100 bytes.
set -euo pipefail
PATH=$(realpath "${1:?the directory with replica and kvctl}"):$PATH
keys=${KEYS:-1000000} nodes=${NODES:-1} net=127.77.38 pids=()
work=$(mktemp -d)
cd "$work"
unset "${!KV_@}"

stop() {
    ((${#pids[@]} == 0)) || kill "${pids[@]}"
    wait
    pids=()
    rm -rf data
}
trap 'stop; rm -rf "$work"' EXIT

start() {
    for ((node = 1; node <= nodes; node++)); do
        replica --node "n$node" >>log 2>&1 &
        pids+=($!)
    done
    timeout 60 sh -c 'until kvctl status --exit-code; do sleep 0.2; done' >>log 2>&1
}

measure() {
    /usr/bin/time -o measured -f '%e %M %U %S' "$@" >>log
    awk -v name="$1 $2" -v keys="$keys" \
        '{ printf "%-18s %8d keys/s %5d MB %6.2f us of its own per key\n", name, keys / $1, $2 * 1024 / 1e6, ($3 + $4) * 1e6 / keys }' measured
}

{
    printf '[cluster]\nname = "import"\n[[keyspace]]\nn = %d\n' $((nodes < 3 ? nodes : 3))
    for ((node = 1; node <= nodes; node++)); do
        printf '[[node]]\nid = "n%d"\naddr = "%s:7381"\nresp_addr = "%s:7379"\n' "$node" "$net.$node" "$net.$node"
    done
} >cluster.toml
awk -v keys="$keys" 'BEGIN {
    for (i = 0; i < keys; i++) {
        printf "{\"key\":\"key:%012d\",\"value\":\"%0100d\"}\n", i, i >"keys.jsonl"
        printf "*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n$100\r\n%0100d\r\n", i, i >"keys.resp"
    }
}'
sync keys.*

for ((round = 0; round < ${ROUNDS:-3}; round++)); do
    start
    measure redis-cli --pipe -h $net.1 -p 7379 <keys.resp
    stop
    start
    measure kvctl import keys.jsonl
    measure kvctl export exported.jsonl
    [[ $(wc -c <exported.jsonl) == "$(wc -c <keys.jsonl)" ]]
    stop
done
