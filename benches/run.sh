#!/usr/bin/env bash
# Measures replicas beside others: `benches/run.sh` lists the cases and options.
#
# All servers of a case run at the same time and are asked in turn, in bursts of a second; what counts are the medians. So a
# machine whose speed changes is the same for all. Clients and servers share it. Data are in a fresh folder under TMPDIR: set it to
# the disk that is to be measured.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
unset "${!KV_@}" # kvctl and replicas would read them

usage() {
    cat <<'TEXT'
benches/run.sh CASE [OPTION VALUE]... [SERVER]...

CASE      starts                               measures                                             needs
http      one node                             put and get of HTTP clients, JSON                    wrk
cluster   four nodes, three copies, QUORUM     writes and reads                                     jq
restart   one node                             load, then SIGKILL and the first GET, `--rounds` times
repair    four nodes, three copies, QUORUM     traffic when idle, catching up, keys that expire     redis-benchmark

SERVER    NAME=PATH, a replica (kvctl beside it), any number of them; default: quorate=target/release/replica
          redis (restart), etcd (http, cluster), cassandra (cluster)

--rounds N        bursts of each load at each server (8)
--seconds N       length of a burst, about (1); of idling in `repair`, whose keys expire for three times as long (40)
--connections N   of the clients (64)
--keys N          in `restart` and `repair` (1000000)
--loads "LOAD..." http: put, get; cluster: write:IN_FLIGHT, read:IN_FLIGHT, with :n1 at the end
                  if one node is to coordinate all

All need curl and redis-cli. etcd and Cassandra in `cluster` need benches/peers/load/load, see benches/peers/README.md.
benches/speed.py measures Redis clients and memory.
TEXT
}

# shellcheck source=benches/servers.sh
. "$here/servers.sh"

# One burst each: these set `result` to operations/s, p50 and p99 in ms, operations, how many failed.

declare -A written # keys, by server
ask_http() { # server, put or get
    local kind=quorate
    [ "${program[$1]}" != etcd ] || kind=etcd
    client wrk -t 2 -c "$connections" -d "${seconds}s" --timeout 10s -s "$here/http.lua" "http://127.0.0.1:$(http_port "$1" 1)" \
        -- $kind "$2" 2 "${written[$1]:-1}"
    result=$(sed -n 's/^result //p' "$work/answer")
    # The last ones may not have been answered.
    [ "$2" = get ] || written[$1]=$((${result##* } > connections + 1 ? ${result##* } - connections : 1))
    result=${result% *}
}

ask_cluster() { # server, load:in flight[:coordinator]
    local preset in_flight coordinator
    IFS=: read -r preset in_flight coordinator <<<"$2"
    case ${program[$1]} in
    etcd | cassandra)
        result="" # for their client has one request under way on each connection
        [ "$in_flight$coordinator" = 1 ] || return 0
        load_other "$1" "$([ "$preset" = read ] && echo get || echo put)" "$seconds"
        result=$(awk -v s="$seconds" '{ print $1, $2, $3, $1 * s, $4 }' "$work/answer")
        ;;
    *)
        load_replicas "$1" --preset "$preset" --connections "$connections" --in-flight "$in_flight" --duration "${seconds}s" \
            --no-load ${coordinator:+--coordinator "$coordinator"}
        result=$(jq -r '.failed as $failed | .ops[0] | "\(.per_second) \(.measured.p50_us / 1000) \(.measured.p99_us / 1000) \(
            .count) \($failed)"' "$work/answer")
        ;;
    esac
}

load_replicas() { # server, options of kvctl bench...
    local config=$work/$1/cluster.toml
    shift
    client "$kvctl" bench --config "$config" -o json "$@"
}

load_other() { # server, put or get, seconds
    client "$here/peers/load/load" -store "${program[$1]}" -endpoints "${endpoints[$1]}" -clients "$connections" -load "$2" \
        -duration "$3s"
}

# Writes the keys that are asked for later.
fill_cluster() { # server
    case ${program[$1]} in
    etcd) load_other "$1" put 5 ;;
    cassandra) load_other "$1" put 120 ;; # Its code gets fast by being used.
    *) load_replicas "$1" --preset read --duration 1s --keep ;;
    esac
}

fill_http() { :; }

fill_redis() { # server
    client set_all_keys "$(redis_port "$1" 1)"
    grep -q "errors: 0, replies: $keys" "$work/answer" || give_up "$1 did not take all keys: $(tail -n 1 "$work/answer")"
}

set_all_keys() { # port
    awk -v keys="$keys" 'BEGIN {
        value = sprintf("%100s", "")
        for (i = 0; i < keys; i++) printf "*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n$100\r\n%s\r\n", i, value
    }' | redis-cli -p "$1" --pipe
}

start() { # server, nodes
    case ${program[$1]} in
    redis | etcd | cassandra) "start_${program[$1]}" "$1" "$2" ;;
    *) start_replicas "$1" "$2" ;;
    esac
}

in_turn() { # nodes, loads
    local load server before
    for server in "${servers[@]}"; do
        start "$server" "$1"
        "fill_$case" "$server"
    done
    for _ in $(seq "$rounds"); do
        for load in ${loads:-$2}; do
            for server in "${servers[@]}"; do
                before=$(spent "$server")
                "ask_$case" "$server" "$load"
                [ -z "$result" ] || echo "$load $server $result $(($(spent "$server") - before))" >>"$work/bursts"
            done
        done
    done
    medians
}

medians() {
    awk -v ticks="$(getconf CLK_TCK)" '
        function median(column, row,    i, j, n, of, value) {
            n = count[row]
            for (i = 1; i <= n; i++) {
                value = seen[row, i, column]
                for (j = i; j > 1 && of[j - 1] > value; j--) of[j] = of[j - 1]
                of[j] = value
            }
            return of[int((n + 1) / 2)]
        }
        {
            row = $1 " | " $2
            if (!count[row]++) rows[++last] = row
            for (i = 3; i <= 5; i++) seen[row, count[row], i] = $i + 0
            seen[row, count[row], 6] = $8 / ticks * 1e6 / $6
            failed[row] += $7
        }
        END {
            print "| load | server | operations/s | p50 ms | p99 ms | CPU us/operation | failed |\n|---|---|---|---|---|---|---|"
            for (i = 1; i <= last; i++) printf "| %s | %d | %.2f | %.2f | %.2f | %d |\n", rows[i], median(3, rows[i]),
                median(4, rows[i]), median(5, rows[i]), median(6, rows[i]), failed[rows[i]]
        }' "$work/bursts"
}

resident() { # process
    awk '/^VmRSS/ { print $2 * 1024 }' "/proc/$1/status"
}

# Microseconds from starting a killed server to the first value that it returns.
first_read() { # server
    local began reply="" port command=("${program[$1]}" --config "$work/$1/cluster.toml" --node n1)
    port=$(redis_port "$1" 1)
    [ "${program[$1]}" != redis ] ||
        command=(redis-server --port "$port" --bind 127.0.0.1 --dir "$work/$1" --save "" --appendonly yes --appendfsync always)
    kill -KILL "${processes[$1]# }"
    wait "${processes[$1]# }" 2>/dev/null || true
    processes[$1]="" began=${EPOCHREALTIME/./}
    begin "$1" "${command[@]}"
    until [ "$reply" = $'$100\r' ]; do
        [ $((${EPOCHREALTIME/./} - began)) -lt 300000000 ] || give_up "$1 does not return its data: $(tail -n 5 "$work/$1.log")"
        { exec 3<>"/dev/tcp/127.0.0.1/$port" && printf 'GET key:%012d\r\n' $((keys / 2)) >&3 && read -r reply <&3; } 2>/dev/null || sleep 0.001
        exec 3>&-
    done
    echo $((${EPOCHREALTIME/./} - began)) >>"$work/$1.starts"
}

restart() {
    local server began
    declare -A load
    for server in "${servers[@]}"; do
        start "$server" 1
        began=${EPOCHREALTIME/./}
        fill_redis "$server"
        load[$server]="$((keys * 1000 / (${EPOCHREALTIME/./} - began))) k/s"
    done
    for _ in $(seq "$rounds"); do
        for server in "${servers[@]}"; do
            first_read "$server"
            client sleep "$seconds"
            client redis-benchmark -p "$(redis_port "$server" 1)" -t set -n 50000 -P 16 -d 100 -r "$keys" -q
        done
    done
    printf '| server | load | ms to the first GET after SIGKILL: median | most |\n|---|---|---|---|\n'
    for server in "${servers[@]}"; do
        echo "| $server | ${load[$server]} | $(($(quantile 0.5 <"$work/$server.starts") / 1000)) | $(($(quantile 1 <"$work/$server.starts") / 1000)) |"
    done
}

loopback_bytes() {
    awk '$1 == "lo:" { print $2 }' /proc/net/dev
}

metrics() { # server, node
    fetch "$(http_port "$1" "$2")" /metrics
}

pulled() { # server: records and bytes that node 4 has read from others since its start, and partitions that it does not answer for yet
    metrics "$1" 4 | awk '{ of[$1] = $2 } END { print of["quorate_repair_pulled_records_total"] + 0,
        of["quorate_repair_pulled_bytes_total"] + 0, of["quorate_partitions_behind"] + 0 }'
}

are_copies_equal() { # server: whether all partitions are identical on all replicas
    for node in 1 2 3 4; do metrics "$1" $node; done | awk '
        /^quorate_repair_partitions\{/ { compared += $2 }
        /^quorate_repair_partitions_identical\{/ { identical += $2 }
        END { exit compared < 4096 || identical < compared }'
}

end_node_4() { # server
    local process=${processes[$1]##* }
    kill "$process"
    wait "$process" || true
    processes[$1]=${processes[$1]% *}
}

# Starts node 4 and waits until it has read from others, answers for all partitions, and the command succeeds.
catch_up() { # server, what happened, command
    local began now records=0 bytes=0 behind=1 last=-1 took=0
    began=$(date +%s%3N)
    begin_node "$1" 4
    await "$1" fetch "$(http_port "$1" 4)" /health/live
    client sleep 1 # By then its peers have told it whether its disk is the one that they know.
    until [ "$records" -gt 0 ] && [ "$behind" = 0 ] && "$3" "$1"; do
        client sleep 0.1
        read -r records bytes behind <<<"$(pulled "$1")"
        [ "$records" = "$last" ] || took=$(($(date +%s%3N) - began))
        last=$records
    done
    awk -v what="$2" -v n="$records" -v bytes="$bytes" -v ms="$took" \
        'BEGIN { printf "| %s | %d copies in %.1f s, %d/s, %d bytes each |\n", what, n, ms / 1000, n / ms * 1000, bytes / n }'
}

repair() {
    local server port data used sent
    for server in "${servers[@]}"; do
        printf '| %s | |\n|---|---|\n' "$server"
        start_replicas "$server" 4 "hinted_handoff = false"
        port=$(redis_port "$server" 1) data=$work/$server
        fill_redis "$server"
        until are_copies_equal "$server"; do client sleep 0.1; done
        client sleep 65 # The checkpoint of what was loaded is written by then.

        used=$(spent "$server") sent=$(loopback_bytes)
        client sleep "$seconds"
        awk -v used=$(($(spent "$server") - used)) -v ticks="$(getconf CLK_TCK)" -v sent=$(($(loopback_bytes) - sent)) \
            -v s="$seconds" 'BEGIN { printf "| idle | %.2f %% of a core and %.1f kB/s a node |\n", used / ticks / s / 4 * 100,
                sent / s / 4 / 1000 }'

        end_node_4 "$server"
        cp -r "$data/n4" "$data/old"
        for i in $(seq 1000); do echo "SET missed:$i $i"; done | redis-cli -p "$port" >/dev/null
        client sleep 11 # Until their next round the others still report equal copies.
        catch_up "$server" "a node that missed 1,000 keys while it was down" are_copies_equal

        end_node_4 "$server"
        rm -r "$data/n4"
        catch_up "$server" "a node with an empty disk" true

        fill_redis "$server"
        end_node_4 "$server"
        rm -r "$data/n4"
        mv "$data/old" "$data/n4"
        catch_up "$server" "a node with an older copy of its disk" true
        end "$server"
        rm -r "$data"
        start_replicas "$server" 4
        expiring_keys "$server" "$(redis_port "$server" 1)"
        end "$server"
    done
}

# New keys that live for half a second, one after the other.
expiring_keys() { # server, port
    local load process now=0 most=0 until=$((SECONDS + 3 * seconds))
    read -r process _ <<<"${processes[$1]}"
    redis-benchmark -p "$2" -n 1000000000 -c 20 -P 16 -r 1000000000 SET key:__rand_int__ "$(printf '%0100d' 0)" PX 500 \
        >/dev/null 2>&1 &
    load=$!
    while [ $SECONDS -lt $until ]; do
        now=$(resident "$process")
        most=$((now > most ? now : most))
        client sleep 1
    done
    kill $load
    client sleep 2
    printf '| new keys that expire after half a second, for %s s | %s written, %s MB at most, DBSIZE %s two seconds later |\n' \
        $((3 * seconds)) "$(metrics "$1" 1 | awk '/^quorate_requests_total.*"written"/ { sum += $2 } END { print sum }')" \
        $((most / 1000000)) "$(redis-cli -p "$2" dbsize)"
}

case=${1:-} rounds=8 seconds=1 connections=64 keys=1000000 loads="" servers=()
[ $# -gt 0 ] || { usage; exit; }
[ "$case" != repair ] || seconds=40
shift
while [ $# -gt 0 ]; do
    case $1 in
    --rounds | --seconds | --connections | --keys)
        [[ ${2:-} =~ ^[1-9][0-9]{0,8}$ ]] || give_up "$1 takes a number above 0"
        printf -v "${1#--}" %s "$2"
        shift
        ;;
    --loads) loads=${2:?"--loads takes loads"} && shift ;;
    -*) give_up "there is no option $1; benches/run.sh alone lists them" ;;
    *) servers+=("$1") ;;
    esac
    shift
done

quorate=quorate=target/release/replica
case $case in
http) others=etcd default="$quorate etcd" ;;
cluster) others="etcd cassandra" default=$quorate ;;
restart) others=redis default="$quorate redis" ;;
repair) others="" default=$quorate ;;
*) give_up "there is no case $case; benches/run.sh alone lists them" ;;
esac
[ ${#servers[@]} -gt 0 ] || read -ra servers <<<"$default"
for i in "${!servers[@]}"; do
    name=${servers[i]%%=*} path=${servers[i]#*=}
    [[ $name =~ ^[A-Za-z0-9_.-]+$ && -z ${program[$name]:-} ]] || give_up "$name: each server needs a name of its own, of letters and digits"
    if [ "$name" != "$path" ]; then
        [[ -f $path && -x $path ]] || give_up "$path is not a program; cargo build --release makes target/release/replica"
        kvctl=${kvctl:-$(dirname "$path")/kvctl}
    else
        [[ " $others " = *" $name "* ]] || give_up "$case takes NAME=REPLICA${others:+ or $others}, not $name"
    fi
    program[$name]=$path servers[i]=$name
done

case $case in
http) in_turn 1 "put get" ;;
cluster) in_turn 4 "write:16 read:16 write:16:n1 read:16:n1 write:1 read:1 write:1:n1 read:1:n1" ;;
*) "$case" ;;
esac
