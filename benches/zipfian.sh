#!/usr/bin/env bash
# Compares two builds under a zipfian load of gets and puts through all nodes: benches/zipfian.sh BINARIES OLDER_BINARIES
#
# Puts of a hot key meet each other, and some need a second phase. Two clusters get bursts of `kvctl bench --preset a` in
# alternating order. Environment: NODES (3), PAIRS of bursts (20), DURATION of a burst (1s), KEYS (20000). Needs curl and jq.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
unset "${!KV_@}" # replicas would read them
# shellcheck source=benches/servers.sh
. "$here/servers.sh"

[[ -x ${1:-}/replica && -x ${2:-}/replica ]] || give_up "usage: benches/zipfian.sh BINARIES OLDER_BINARIES (directories with a replica)"
program=([new]=$1/replica [old]=$2/replica)
kvctl=$1/kvctl nodes=${NODES:-3}

bench() { # name, more arguments...
    "$kvctl" --config "$work/$1/cluster.toml" -o json bench --preset a --keys "${KEYS:-20000}" --duration "${DURATION:-1s}" "${@:2}"
}

# One client for each node: a client that may choose sends all puts of a key to the same node.
burst() { # name
    local before node pid clients=()
    before=$(spent_ns "$1")
    for node in $(seq "$nodes"); do
        bench "$1" --no-load --coordinator "n$node" --seed "$RANDOM" >"$work/answer$node" &
        clients+=($!)
    done
    for pid in "${clients[@]}"; do wait "$pid" || give_up "kvctl bench has failed"; done
    jq -rs --argjson ns $(($(spent_ns "$1") - before)) \
        'map(.ops[] | select(.op == "all")) | "\(map(.per_second) | add) \($ns / 1000 / (map(.count) | add))"' "$work"/answer[0-9]*
}

total() { # counter
    for node in $(seq "$nodes"); do fetch "$(http_port new "$node")" /metrics; done |
        awk -v name="quorate_$1_total" '$1 == name { sum += $2 } END { print sum }'
}

order=(new old)
for name in "${order[@]}"; do
    start_replicas "$name" "$nodes"
    client bench "$name" --keep
done
for _ in $(seq "${PAIRS:-20}"); do
    for name in "${order[@]}"; do burst "$name" >>"$work/$name.bursts"; done
    order=("${order[1]}" "${order[0]}")
done

printf '| | this build | older build | speed over the older build |\n|---|---|---|---|\n'
paste "$work/new.bursts" "$work/old.bursts" | awk '{ for (i = 1; i <= 4; i++) sum[i] += $i } END {
    printf "| requests a second | %d | %d | %.3f |\n", sum[1] / NR, sum[3] / NR, sum[1] / sum[3]
    printf "| CPU us/request | %.2f | %.2f | %.3f |\n", sum[2] / NR, sum[4] / NR, sum[4] / sum[2] }'
echo "of $(total writes_written) puts, $(total writes_restamped) got a new version and $(total writes_as_changes) needed a round"
