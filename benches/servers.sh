# Servers on loopback for the scripts that source this: free ports, start, readiness, CPU time, end.
# `here` is the folder benches.
# shellcheck shell=bash disable=SC2154

declare -A program   # of each server or cluster, by name: the path of a replica, or redis, etcd, cassandra
declare -A base      # its first port
declare -A processes # its process ids
declare -A endpoints # where the clients of etcd and Cassandra find it
next_port=$((20000 + RANDOM % 8000))
work=$(mktemp -dt quorate-bench.XXXXXX)

# Data folders go anyway, so no server is given time to end in good order.
clean_up() {
    trap '' INT TERM HUP
    # shellcheck disable=SC2046
    kill -KILL $(jobs -p) 2>/dev/null || true
    wait 2>/dev/null || true
    rm -rf "$work"
}
trap clean_up EXIT
trap 'exit 130' INT TERM HUP

give_up() { # why
    echo "$1" >&2
    exit 2
}

# Runs a client; its output is in $work/answer. In the background, because bash handles no signal while it waits for a program in
# the foreground.
client() { # command...
    "$@" >"$work/answer" 2>"$work/errors" &
    wait $! || give_up "$1 failed, nothing was measured: $(tail -n 3 "$work/errors" "$work/answer")"
}

free_ports() { # name, how many in a row
    local free=0
    while [ $free -lt "$2" ]; do
        next_port=$((next_port + 1))
        free=$((free + 1))
        ! grep -qs "$(printf ':%04X ' $next_port)" /proc/net/tcp /proc/net/tcp6 || free=0
    done
    base[$1]=$((next_port - $2 + 1))
}

begin() { # name, command...
    local name=$1
    shift
    "$@" >>"$work/$name.log" 2>&1 &
    processes[$name]="${processes[$name]:-} $!"
}

# Until the command succeeds, for a minute at most and while all processes of the server run.
await() { # name, command...
    local name=$1 tries=0
    shift
    until "$@" >/dev/null 2>&1; do
        tries=$((tries + 1))
        # shellcheck disable=SC2086
        { [ $tries -lt 3000 ] && kill -0 ${processes[$name]} 2>/dev/null; } ||
            give_up "$name does not answer, nothing was measured: $(tail -n 5 "$work/$name.log")"
        sleep 0.1
    done
}

end() { # name
    # shellcheck disable=SC2086
    kill ${processes[$1]}
    # shellcheck disable=SC2086
    wait ${processes[$1]} || true
    processes[$1]=""
}

# CPU time of all processes of a server so far, in clock ticks.
spent() { # name
    for process in ${processes[$1]}; do sed 's/.*) //' "/proc/$process/stat"; done | awk '{ sum += $12 + $13 } END { print sum }'
}

# The same in nanoseconds, of the threads that still run; with THREADS, of those whose names match that regular expression.
spent_ns() { # name
    local process task thread ns sum=0
    for process in ${processes[$1]}; do
        for task in "/proc/$process/task/"*; do
            read -r thread <"$task/comm" && [[ $thread =~ ${THREADS:-.} ]] && read -r ns _ <"$task/schedstat" && sum=$((sum + ns))
        done
    done
    echo $sum
}

# Of the numbers on standard input, one a line.
quantile() { # share
    sort -g | awk -v share="$1" '{ of[NR] = $1 } END { print of[int(share * (NR - 1) + 1.5)] }'
}

fetch() { # port, path
    curl -qsf --noproxy '*' --max-time 5 "127.0.0.1:$1$2"
}

# Node i (from 1) of a cluster of replicas listens at three ports: for nodes, Redis clients and HTTP clients.
redis_port() { # name, node
    echo $((base[$1] + 3 * $2 - 2))
}

http_port() { # name, node
    echo $((base[$1] + 3 * $2 - 1))
}

begin_node() { # name, node
    begin "$1" "${program[$1]}" --config "$work/$1/cluster.toml" --node "n$2"
}

# Three copies of each key, or one on a single node; each write is synced before it is acknowledged.
start_replicas() { # name, nodes, more lines for [[keyspace]]
    local node port
    free_ports "$1" $((3 * $2))
    mkdir "$work/$1"
    {
        printf '[cluster]\nname = "bench"\n[wal]\nsync = "always"\n[[keyspace]]\nname = "default"\n'
        printf 'n = %s\nread = "QUORUM"\nwrite = "QUORUM"\n%s\n' $(($2 < 3 ? $2 : 3)) "${3:-}"
        for node in $(seq "$2"); do
            port=$(redis_port "$1" "$node")
            printf '[[node]]\nid = "n%s"\ndata_dir = "n%s"\naddr = "127.0.0.1:%s"\n' "$node" "$node" $((port - 1))
            printf 'resp_addr = "127.0.0.1:%s"\nhttp_addr = "127.0.0.1:%s"\n' "$port" $((port + 1))
        done
    } >"$work/$1/cluster.toml"
    for node in $(seq "$2"); do begin_node "$1" "$node"; done
    for node in $(seq "$2"); do await "$1" fetch "$(http_port "$1" "$node")" /health/ready; done
}

# Listens where a replica does for Redis clients.
start_redis() { # name, more arguments...
    free_ports "$1" 2
    mkdir "$work/$1"
    begin "$1" redis-server --port "$(redis_port "$1" 1)" --bind 127.0.0.1 --dir "$work/$1" --save "" --appendonly yes \
        --appendfsync always "${@:2}"
    await "$1" redis-cli -p "$(redis_port "$1" 1)" ping
}

# Three members at most. Member i listens for clients where a replica does for HTTP clients.
start_etcd() { # name, members
    local count=$(($2 < 3 ? $2 : 3)) member members="" peer url
    free_ports "$1" $((3 * count))
    for member in $(seq $count); do members="$members,m$member=http://127.0.0.1:$(redis_port "$1" "$member")"; done
    for member in $(seq $count); do
        peer=http://127.0.0.1:$(redis_port "$1" "$member")
        url=http://127.0.0.1:$(http_port "$1" "$member")
        begin "$1" etcd --name "m$member" --data-dir "$work/$1/m$member" --initial-cluster "${members#,}" --log-level error \
            --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" --listen-client-urls "$url" \
            --advertise-client-urls "$url" --quota-backend-bytes 8589934592
        endpoints[$1]=${endpoints[$1]:+${endpoints[$1]},}${url#http://}
    done
    await "$1" fetch "$(http_port "$1" 1)" /health
}

# Three nodes. CASSANDRA names the folder with its packages (benches/peers/README.md).
start_cassandra() { # name
    local node address
    for node in 1 2 3; do
        address=127.0.42.$node
        begin "$1" "$here/peers/cassandra/node.sh" "${CASSANDRA:?}" "$work/$1/c$node" "$address" 127.0.42.1
        # One joins after the other, as it asks for.
        await "$1" eval "[ \$(grep -ac 'Startup complete' '$work/$1.log') = $node ]"
        endpoints[$1]=${endpoints[$1]:+${endpoints[$1]},}$address:9042
    done
}
