#!/usr/bin/env bash
# redis-benchmark with the tests that a store of strings has. It stops with exit code 1 at the first error of the server.
set -u
redis-benchmark --version | sed 's/redis-benchmark \([^ ]*\).*/version \1/'
run() { # NAME ARGUMENTS...
    local name=$1 output
    shift
    if output=$(redis-benchmark -h "${ENDPOINT%:*}" -p "${ENDPOINT##*:}" -n 2000 -c 20 --csv "$@" 2>&1) && ! grep -q '^WARN' <<<"$output"; then
        echo "ok $name"
    else
        echo "FAILED $name: $(tail -n 2 <<<"$output" | tr '\n' ' ')"
    fi
}
if [ "${1:-}" = hello ]; then
    exec redis-benchmark -h "${ENDPOINT%:*}" -p "${ENDPOINT##*:}" -n 1 -c 1 -t set,get -q >/dev/null
fi
run unpipelined -t ping,set,get,incr,mset
run pipelined -t ping,set,get,incr,mset -P 16 -r 1000
run resp3 -t ping,set,get,incr,mset -3
