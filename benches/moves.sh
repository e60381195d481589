#!/usr/bin/env bash
# A fourth node joins three: the time until its share of the keys has moved, and what a client sees meanwhile, beside the slot
# migration of Redis Cluster. Values have 100 bytes, and both sync every write.
#
#     benches/moves.sh [KEYS]      the keys that move, 250000 by default
#
# BIN names the folder of replica and kvctl, REDIS_SERVER and REDIS_CLI the programs of Redis 7 or Valkey, PYTHON a Python with redis-py.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
bin=${BIN:-$here/../target/release} keys=${1:-250000}
server=${REDIS_SERVER:-redis-server} cli=${REDIS_CLI:-redis-cli} python=${PYTHON:-python3}
# shellcheck source=benches/servers.sh
source "$here/servers.sh"
"$python" -c 'import redis.cluster' || give_up "install redis-py (Debian: python3-redis), or set PYTHON"

load() { # port, keys
    awk -v keys="$2" 'BEGIN { for (k = 0; k < keys; k++) printf "SET key:%012d %0100d\r\n", k, k }' | "$cli" -p "$1" --pipe
}

# Runs the command beside the probe. Sets `seconds`, and `seen` to the probe's report.
probed() { # name, command...
    local name=$1 began
    shift
    rm -f "$work/report"
    begin probe "$python" "$here/probe.py" 127.0.0.1 "$(redis_port "$name" 1)" "$work/report"
    await probe test -e "$work/report"
    began=$(date +%s%N)
    "$@"
    seconds=$(awk -v ns=$(($(date +%s%N) - began)) 'BEGIN { printf "%.1f", ns / 1e9 }')
    end probe
    seen=$(<"$work/report")
}

# `move` and `count` are commands; `count NAME NODE` prints the keys on a node.
measure() { # label, name, move, count, copies of all keys
    local quiet node sum=0
    probed "$2" sleep 5
    quiet=$seen
    probed "$2" "$3" "$2"
    for node in 1 2 3 4; do sum=$((sum + $("$4" "$2" "$node"))); done
    [ "$sum" -ge "$5" ] || give_up "$1 has $sum of $5 copies, nothing was measured"
    echo "| $1 | $("$4" "$2" 4) | $seconds s | $quiet | $seen |"
    end "$2"
}

kvctl() { # name, arguments...
    "$bin/kvctl" --endpoints "127.0.0.1:${base[$1]}" "${@:2}"
}

replica_keys() { # name, node
    kvctl "$1" nodes -o ndjson | sed -n "$2"'s/.*"keys":\([0-9]*\).*/\1/p'
}

# Includes the start of the process.
join_replica() { # name
    free_ports new 3
    begin "$1" "$bin/replica" --config "$work/$1/cluster.toml" --node n4 --join "127.0.0.1:${base[$1]}" \
        --addr "127.0.0.1:${base[new]}" --resp-addr "127.0.0.1:$(redis_port new 1)"
    await "$1" kvctl "$1" gossip --coordinator n4
    client kvctl "$1" topology wait --timeout 20m
}

quorate() { # n
    local name=quorate$1 all=$((4 * keys / $1))
    program[$name]=$bin/replica
    start_replicas "$name" 3 $'[resp]\ncluster = true'
    client kvctl "$name" topology wait --timeout 1m
    client kvctl "$name" keyspace alter default -n "$1" --wait
    client load "$(redis_port "$name" 1)" "$all"
    measure "quorate, n = $1" "$name" join_replica replica_keys $((all * $1))
}

redis_keys() { # name, node
    "$cli" -p "$(redis_port "$1" "$2")" dbsize
}

has_all_slots() { # node
    "$cli" -p "$(redis_port redis "$1")" cluster info | tr -d '\n' | grep 'state:ok.*known_nodes:4'
}

migrate_slots() { # name
    client "$cli" --cluster rebalance "127.0.0.1:$(redis_port "$1" 1)" --cluster-use-empty-masters --cluster-pipeline 1000
}

redis() {
    local node port
    free_ports redis 12
    for node in 1 2 3 4; do
        port=$(redis_port redis "$node")
        mkdir -p "$work/redis/$node"
        begin redis "$server" --port "$port" --bind 127.0.0.1 --dir "$work/redis/$node" --save "" --appendonly yes \
            --appendfsync always --cluster-enabled yes --cluster-port $((port + 1))
        await redis "$cli" -p "$port" ping
        client "$cli" -p "$port" cluster set-config-epoch "$node"
        [ "$node" = 4 ] || client "$cli" -p "$port" cluster addslotsrange $((16384 * (node - 1) / 3)) $((16384 * node / 3 - 1))
        client "$cli" -p "$port" cluster meet 127.0.0.1 "$(redis_port redis 1)" $(($(redis_port redis 1) + 1))
    done
    for node in 1 2 3 4; do await redis has_all_slots "$node"; done
    # Each node refuses the keys of the others.
    for node in 1 2 3; do load "$(redis_port redis "$node")" $((4 * keys)) >/dev/null 2>&1 || true; done
    measure "$("$server" --version | cut -d ' ' -f 1,3), no replicas" redis migrate_slots redis_keys $((4 * keys))
}

printf '| | keys moved | time | client before: p50, p99, longest | client meanwhile |\n|---|---|---|---|---|\n'
redis
quorate 1
quorate 3
