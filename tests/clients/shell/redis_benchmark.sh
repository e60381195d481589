#!/usr/bin/env bash
# redis-benchmark with the tests that a store of strings has. It stops with exit code 1 at the first error of the server.
set -u
redis-benchmark --version | sed 's/redis-benchmark \([^ ]*\).*/version \1/'
at=$ENDPOINT
benchmark() { redis-benchmark -h "${at%:*}" -p "${at##*:}" -n 2000 -c 20 --csv "$@" 2>&1; }
run() { # NAME ARGUMENTS...
    local output
    if output=$(benchmark "${@:2}") && ! grep -q '^WARN' <<<"$output"; then echo "ok $1"; else fail "$1" "$output"; fi
}
refused() { # NAME WORDS ARGUMENTS...
    local output
    if ! output=$(benchmark "${@:3}") && [[ $output == *"$2"* ]]; then echo "ok $1"; else fail "$1" "$output"; fi
}
fail() { echo "FAILED $1: $(tail -n 2 <<<"$2" | tr '\n' ' ')"; }
if [ "${1:-}" = hello ]; then
    exec redis-benchmark -h "${ENDPOINT%:*}" -p "${ENDPOINT##*:}" -n 1 -c 1 -t set,get -q >/dev/null
fi
run unpipelined -t ping,set,get,incr,mset
run pipelined -t ping,set,get,incr,mset -P 16 -r 1000
run resp3 -t ping,set,get,incr,mset -3

at=$SECURED
tls=(--tls --cacert "$CA_FILE" -c 4 -n 320)
run tls_user "${tls[@]}" --user writer -a "$WRITER_SECRET" -t ping,set,get,incr,mset -P 16 -d 2000
refused tls_wrong_secret WRONGPASS "${tls[@]}" --user writer -a "$READER_SECRET" -t get
refused tls_no_permission NOPERM "${tls[@]}" --user reader -a "$READER_SECRET" -t set
