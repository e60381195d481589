#!/usr/bin/env bash
# The CPU time of an idle cluster without viewers, with ten at n1, and with ten at `kvctl dashboard`. Each asks once a second.
#
#     benches/viewers.sh [NODES [SECONDS]]      4 nodes and 30 s by default; BIN names the folder of the programs
#
# Needs curl 7.84 or newer.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
bin=${BIN:-$here/../target/release} nodes=${1:-4} seconds=${2:-30}
# shellcheck source=benches/servers.sh
source "$here/servers.sh"

# Nanoseconds of CPU time so far: clock ticks are too coarse here.
cpu_ns() { # name
    for process in ${processes[$1]}; do cat "/proc/$process/task/"*/schedstat; done | awk '{ sum += $1 } END { printf "%.0f ", sum }'
}

sample() {
    echo "$(date +%s%N) $(cpu_ns n1) $(cpu_ns cluster) $(cpu_ns kvctl)"
}

measure() { # label, viewers, port
    local before viewer viewers=()
    before=$(sample)
    for _ in $(seq "$2"); do
        curl -qsf --fail-early --noproxy '*' --rate 1/s "127.0.0.1:$3/api/v1/view?after=[1-$seconds]" >/dev/null &
        viewers+=($!)
        sleep 0.1
    done
    [ "$2" -gt 0 ] || sleep "$seconds"
    for viewer in "${viewers[@]}"; do wait "$viewer" || give_up "a viewer got no view, nothing was measured"; done
    echo "$before $(sample)" | awk -v label="$1" -v nodes="$nodes" '{
        t = ($5 - $1) / 100
        printf "| %s | %.2f | %.2f | %.2f |\n", label, ($6 - $2) / t, ($7 - $3) / t / nodes, ($8 - $4) / t
    }'
}

program[cluster]=$bin/replica
start_replicas cluster "$nodes"
read -r "processes[n1]" _ <<<"${processes[cluster]}"
free_ports kvctl 1
begin kvctl "$bin/kvctl" --endpoints "127.0.0.1:${base[cluster]}" dashboard --port "${base[kvctl]}"
await kvctl eval "fetch ${base[kvctl]} /api/v1/view | grep '\"equal\":true'"

printf '%s nodes, percent of one core\n\n| viewers | n1 | average node | kvctl |\n|---|---|---|---|\n' "$nodes"
measure none 0 0
measure "10 at n1" 10 "$(http_port cluster 1)"
measure "10 at kvctl" 10 "${base[kvctl]}"
