#!/usr/bin/env bash
# Compares the cost of SET and GET in two builds: benches/compare.sh BINARIES OLDER_BINARIES
#
# Rates on a shared machine vary too much to show a few percent. So two clusters of three nodes get short bursts in alternating
# order, and the CPU time of each pair of bursts is compared. Environment: STARTS of the clusters (3), PAIRS after each start (16),
# REQUESTS of a burst (16000). Needs redis-benchmark, redis-cli and curl.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
unset "${!KV_@}" # replicas would read them
# shellcheck source=benches/servers.sh
. "$here/servers.sh"

[[ -x ${1:-}/replica && -x ${2:-}/replica ]] || give_up "usage: benches/compare.sh BINARIES OLDER_BINARIES (directories with a replica)"
program=([new]=$1/replica [old]=$2/replica)
requests=${REQUESTS:-16000}
declare -A cost

spent_ns() { # name
    local process file ns sum=0
    for process in ${processes[$1]}; do
        for file in "/proc/$process/task/"*/schedstat; do read -r ns _ <"$file" && sum=$((sum + ns)); done
    done
    echo $sum
}

burst() { # name, command
    local before
    before=$(spent_ns "$1")
    client redis-benchmark -p "$(redis_port "$1" 1)" -t "$2" -n "$requests" -P 16 -r 20000 -d 100 -q
    cost[$1]=$(($(spent_ns "$1") - before))
}

for _ in $(seq "${STARTS:-3}"); do
    order=(new old)
    for name in "${order[@]}"; do
        start_replicas "$name" 3
        burst "$name" set
        # Other keys have promises, in a build with compare-and-set.
        seq -f 'INCR counter:%g' 100 | redis-cli -p "$(redis_port "$name" 1)" >/dev/null
    done
    for _ in $(seq "${PAIRS:-16}"); do
        for command in set get; do
            for name in "${order[@]}"; do burst "$name" $command; done
            echo "${cost[new]} ${cost[old]}" >>"$work/$command"
        done
        order=("${order[1]}" "${order[0]}")
    done
    for name in "${order[@]}"; do
        end "$name"
        rm -r "${work:?}/$name"
    done
done

of() { awk "{ print $1 }" "$work/$command" | quantile "$2"; }
printf '| | CPU us/request | older build | speed over the older build | quartiles |\n|---|---|---|---|---|\n'
for command in set get; do
    printf '| %s | %.2f | %.2f | %.3f | %.3f, %.3f |\n' "${command^^}" "$(of "\$1 / ${requests}000" 0.5)" \
        "$(of "\$2 / ${requests}000" 0.5)" "$(of "\$2 / \$1" 0.5)" "$(of "\$2 / \$1" 0.25)" "$(of "\$2 / \$1" 0.75)"
done
