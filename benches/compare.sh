#!/usr/bin/env bash
# Compares the cost of SET and GET in two builds: benches/compare.sh BINARIES OLDER_BINARIES
#
# Rates on a shared machine vary too much to show a few percent. So two clusters get bursts in alternating
# order, and their CPU time is compared, that of checkpoints and merges between the bursts included. Environment: STARTS of the
# clusters (3), NODES (3), PAIRS of bursts after each start (24), REQUESTS of a burst (100000), KEYS (20000), VALUE_BYTES (100),
# MEMORY of the first build, to compare cold keys with resident ones, THREADS that count (all).
# Needs redis-benchmark, redis-cli and curl.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
unset "${!KV_@}" # replicas would read them
# shellcheck source=benches/servers.sh
. "$here/servers.sh"

[[ -x ${1:-}/replica && -x ${2:-}/replica ]] || give_up "usage: benches/compare.sh BINARIES OLDER_BINARIES (directories with a replica)"
program=([new]=$1/replica [old]=$2/replica)
requests=${REQUESTS:-100000} keys=${KEYS:-20000}
declare -A cost spent limits=([new]=${MEMORY:+$'[limits]\n'"memory_bytes_max = \"$MEMORY\""})

burst() { # name, command, requests
    local before=${spent[$1]}
    client redis-benchmark -p "$(redis_port "$1" 1)" -t "$2" -n "${3:-$requests}" -P 16 -r "$keys" -d "${VALUE_BYTES:-100}" -q
    spent[$1]=$(spent_ns "$1")
    cost[$1]=$((spent[$1] - before))
}

for _ in $(seq "${STARTS:-3}"); do
    order=(new old)
    for name in "${order[@]}"; do
        start_replicas "$name" "${NODES:-3}" "${limits[$name]:-}"
        spent[$name]=0
        burst "$name" set $((5 * keys))
        # Other keys have promises, in a build with compare-and-set.
        seq -f 'INCR counter:%g' 100 | redis-cli -p "$(redis_port "$name" 1)" >/dev/null
    done
    for command in get set; do
        # The first pair pays for what came before.
        for pair in $(seq 0 "${PAIRS:-24}"); do
            for name in "${order[@]}"; do burst "$name" $command; done
            ((pair == 0)) || echo "${cost[new]} ${cost[old]}" >>"$work/$command"
            order=("${order[1]}" "${order[0]}")
        done
    done
    for name in "${order[@]}"; do
        end "$name"
        rm -r "${work:?}/$name"
    done
done

of() { awk '{ print $2 / $1 }' "$work/$command" | quantile "$1"; }
printf '| | CPU us/request | older build | speed over the older build | quartiles of the pairs |\n|---|---|---|---|---|\n'
for command in set get; do
    read -r new old ratio < <(awk -v n="$requests" '{ a += $1; b += $2 } END { print a / NR / n / 1e3, b / NR / n / 1e3, b / a }' "$work/$command")
    printf '| %s | %.2f | %.2f | %.3f | %.3f, %.3f |\n' "${command^^}" "$new" "$old" "$ratio" "$(of 0.25)" "$(of 0.75)"
done
