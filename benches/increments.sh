#!/usr/bin/env bash
# Measures INCR beside transactions of etcd and lightweight transactions of Cassandra (Paxos v2):
#
#   CASSANDRA=FOLDER benches/increments.sh BINARIES [OLDER_BINARIES]
#
# Three copies, every write synced; four replicas, three nodes of the others. All run at once and get bursts in turn from one client
# program. With OLDER_BINARIES, compare.sh runs first. Environment: ROUNDS (5), BURST (1500ms), CLIENTS (64), WARM_UP of Cassandra
# (60s). Needs etcd, Java 17, and what benches/peers/README.md says about clusters.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
unset "${!KV_@}" # replicas would read them
# shellcheck source=benches/servers.sh
. "$here/servers.sh"

[ -x "${1:-}/replica" ] || give_up "usage: CASSANDRA=FOLDER benches/increments.sh BINARIES [OLDER_BINARIES]"
[[ -x $here/peers/load/load && -d ${CASSANDRA:-} && -n $(command -v etcd) ]] ||
    give_up "etcd, benches/peers/load/load or CASSANDRA is missing: see benches/peers/README.md"
[ $# -lt 2 ] || "$here/compare.sh" "$1" "$2"

ask() { # server, load, keys, duration
    client "$here/peers/load/load" -store "${1/quorate*/redis}" -endpoints "${endpoints[$1]}" -clients "${CLIENTS:-64}" \
        -load "$2" -keys "$3" -size 8 -duration "$4"
}

median() { # row, column
    cut -d ' ' -f "$2" "$work/$1" | quantile 0.5
}

ratio() { # title, row, other row, aim
    awk -v title="$1" -v a="$(median "$2" 1)" -v b="$(median "$3" 1)" -v aim="$4" \
        'BEGIN { printf "| %s | %s | %s |\n", title, b ? sprintf("%.2f", a / b) : "the other made no progress", aim }'
}

many=100000000 burst=${BURST:-1500ms}
start_cassandra cassandra
ask cassandra incr $many "${WARM_UP:-60s}"
start_etcd etcd 3
program[quorate]=$1/replica
start_replicas quorate 4
endpoints["quorate-n1"]=127.0.0.1:$(redis_port quorate 1)
endpoints[quorate]=$(for node in 1 2 3 4; do echo "127.0.0.1:$(redis_port quorate $node)"; done | paste -sd ,)
for server in quorate etcd; do ask $server incr $many "$burst"; done

# A put of one key is the limit for any counter in etcd: it needs no retries.
rows=("quorate put $many" {quorate,etcd,cassandra}" incr $many" {quorate-n1,quorate,etcd}" incr 1" "etcd put 1" "cassandra incr 1")
for _ in $(seq "${ROUNDS:-5}"); do
    for row in "${rows[@]}"; do
        # shellcheck disable=SC2086
        ask $row "$burst"
        cat "$work/answer" >>"$work/$row"
        [[ $row != cassandra* ]] || client sleep 1 # It continues the transactions that were cut off.
    done
done

printf '\n| server | load | keys | operations/s | p50 ms | p99 ms | failed |\n|---|---|---|---|---|---|---|\n'
for row in "${rows[@]}"; do
    failed=$(awk '{ sum += $4 } END { print sum }' "$work/$row")
    echo "| ${row// / | } | $(median "$row" 1) | $(median "$row" 2) | $(median "$row" 3) | $failed |"
done
printf '\n| INCR | ratio | aim |\n|---|---|---|\n'
ratio "many keys, over SET at QUORUM" "quorate incr $many" "quorate put $many" 0.4
ratio "many keys, over etcd" "quorate incr $many" "etcd incr $many" 2
ratio "many keys, over Cassandra" "quorate incr $many" "cassandra incr $many" 20
ratio "one counter, one coordinator, over etcd" "quorate-n1 incr 1" "etcd incr 1" 2
ratio "one counter, four coordinators, over etcd" "quorate incr 1" "etcd incr 1" 1
ratio "one counter, one coordinator, over etcd's puts of one key" "quorate-n1 incr 1" "etcd put 1" ""
ratio "one counter, four coordinators, over etcd's puts of one key" "quorate incr 1" "etcd put 1" ""
