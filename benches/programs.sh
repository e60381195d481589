#!/usr/bin/env bash
# Measures collections and scripts beside INCR, GET and a Redis server: benches/programs.sh BINARIES [OLDER_BINARIES]
#
# Four nodes keep three copies and sync every write; Redis has one copy and `appendfsync always`. Both run at once and get bursts in
# turn, and the tables have the medians. With OLDER_BINARIES, a short run of compare.sh follows, for plain GET and SET.
# Environment: ROUNDS (7), WRITES of a burst (5000; a burst of reads has four times as many), CLIENTS (64).
# Needs redis-server, redis-benchmark, redis-cli and curl.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
unset "${!KV_@}" # replicas would read them
# shellcheck source=benches/servers.sh
. "$here/servers.sh"

[[ -x ${1:-}/replica ]] || give_up "usage: benches/programs.sh BINARIES [OLDER_BINARIES] (directories with a replica)"
writes=${WRITES:-5000}
written_keys=$((2 * writes)) read_keys=$((writes / 5 + 1))
sizes=(10 100 1000 10000 32000) # fields of 32 bytes; the last hash is just below value_bytes_max
random=__rand_int__
extend_lock='if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("PEXPIRE", KEYS[1], ARGV[2]) end
return redis.error_reply("ERR the lock is not held")'

# Sends a command for each key, with the names that redis-benchmark makes of PREFIX:__rand_int__.
fill() { # server, command, prefix, keys, arguments...
    local argument
    for argument in "${@:5}"; do printf '$%d\r\n%s\r\n' ${#argument} "$argument"; done |
        awk -v command="$2" -v prefix="$3" -v keys="$4" 'BEGIN { ORS = "" } { lines[NR] = $0 "\n" } END {
            for (key = 0; key < keys; key++) {
                printf "*%d\r\n$%d\r\n%s\r\n$%d\r\n%s:%012d\r\n", NR / 2 + 2, length(command), command, length(prefix) + 13, prefix, key
                for (line = 1; line <= NR; line++) print lines[line]
            }
        }' | redis-cli -p "$(redis_port "$1" 1)" --pipe >"$work/answer" 2>&1 ||
        give_up "$1 refused $2, nothing was measured: $(tail -n 4 "$work/answer")"
}

field() { # number
    printf 'field:%012d' "$1"
}

fill_hashes() { # server, prefix, keys, fields
    local pairs
    mapfile -t pairs < <(seq -f $'field:%012g\ntwelve-bytes' "$4")
    fill "$1" HSET "$2" "$3" "${pairs[@]}"
}

prepare() { # server
    local size members=(member:{10001..10010}) scored=() member
    for member in "${members[@]}"; do scored+=(1 "$member"); done
    fill "$1" INCR counter "$written_keys"
    fill "$1" SET lock "$written_keys" token NX
    fill "$1" SADD set "$written_keys" "${members[@]}"
    fill "$1" ZADD sorted "$written_keys" "${scored[@]}"
    fill_hashes "$1" hash "$written_keys" 10
    fill "$1" SET string "$read_keys" twelve-bytes
    fill_hashes "$1" wide "$read_keys" 100
    for size in "${sizes[@]}"; do fill_hashes "$1" "size$size" 1 "$size"; done
    sha=$(redis-cli -p "$(redis_port "$1" 1)" SCRIPT LOAD "$extend_lock")
}

# Appends requests per second, CPU microseconds per request and the median latency to the row. An error reply ends the run.
burst() { # row, clients, requests, range of random numbers, command...
    local server before
    for server in quorate redis; do
        before=$(spent_ns $server)
        client redis-benchmark -p "$(redis_port $server 1)" --csv -c "$2" -n "$3" -r "$4" "${@:5}"
        tail -n 1 "$work/answer" | awk -F '","' -v ns=$((($(spent_ns $server) - before) / $3)) \
            '{ printf "%.0f %.1f %s\n", $2, ns / 1000, $5 }' >>"$work/$server $1"
    done
}

median() { # server, row, column
    cut -d ' ' -f "$3" "$work/$1 $2" | quantile 0.5
}

# The median of the ratios within each round.
ratio() { # row, other row, column
    paste "$work/quorate $1" "$work/quorate $2" | awk -v at="$3" '{ printf "%.2f\n", $at / $(at + 3) }' | quantile 0.5
}

report() { # title, row, the row to compare it with
    echo "| $1 | $(median quorate "$2" 1) | $(ratio "$2" "$3" 1) of $3 | $(median quorate "$2" 2) | $(ratio "$3" "$2" 2) |" \
        "$(median redis "$2" 1) |"
}

program["quorate"]=$1/replica
start_replicas quorate 4
start_redis redis
prepare quorate
prepare redis

writing=("${CLIENTS:-64}" "$writes" "$written_keys") reading=("${CLIENTS:-64}" $((4 * writes)) "$read_keys")
# Each write changes its key. A set therefore gains one member in two rounds.
for _ in $(seq "${ROUNDS:-7}"); do
    burst HSET "${writing[@]}" HSET hash:$random "$(field 5)" $random
    burst SADD "${writing[@]}" SADD set:$random $random
    burst INCR "${writing[@]}" INCR counter:$random
    burst ZADD "${writing[@]}" ZADD sorted:$random $random member:10005
    burst script "${writing[@]}" EVALSHA "$sha" 1 lock:$random token 3600000
    burst GET "${reading[@]}" GET string:$random
    burst HGET "${reading[@]}" HGET wide:$random "$(field 50)"
done
# These come last, as their checkpoints would disturb the bursts above.
for _ in 1 2 3; do
    for size in "${sizes[@]}"; do
        burst "HSET $size" 1 20 1000000 HSET "size$size:000000000000" "$(field "$size")" $random
        burst "HGET $size" 1 20 1 HGET "size$size:000000000000" "$(field "$size")"
    done
done

printf '| | requests/s | ratio | CPU us/request | ratio by CPU time | Redis, requests/s |\n|---|---|---|---|---|---|\n'
report INCR INCR INCR
for row in HSET SADD ZADD; do report "$row on 10 elements" $row INCR; done
report "a script that extends a lock" script INCR
report GET GET GET
report "HGET among 100 fields" HGET GET

printf '\n| fields, one client | HSET ms | us/field | Redis ms | HGET ms | us/field | Redis ms |\n|---|---|---|---|---|---|---|\n'
for size in "${sizes[@]}"; do
    printf '| %s |' "$size"
    for row in {HSET,HGET}" $size"; do
        echo "$(median quorate "$row" 3) $size $(median redis "$row" 3)" | awk '{ printf " %.2f | %.3f | %.2f |", $1, 1000 * $1 / $2, $3 }'
    done
    echo
done

if (($# > 1)); then
    end quorate
    end redis
    echo
    STARTS=${STARTS:-1} PAIRS=${PAIRS:-20} REQUESTS=${REQUESTS:-40000} "$here/compare.sh" "$1" "$2"
fi
