#!/usr/bin/env bash
# The cost of TLS and users, beside Redis: benches/tls.sh BINARIES
#
# Servers with and without TLS get bursts in turn, and their CPU time is compared. Environment: ROUNDS (4), IDLE clients (10000).
# Needs redis-server, redis-benchmark and redis-cli with TLS, curl and python3.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
unset "${!KV_@}" # replicas would read them
# shellcheck source=benches/servers.sh
. "$here/servers.sh"

[[ -x ${1:-}/replica && -x ${1:-}/kvctl ]] || give_up "usage: benches/tls.sh BINARIES (a directory with replica and kvctl)"
binaries=$(cd "$1" && pwd)
rounds=${ROUNDS:-4}
ulimit -n "$(ulimit -Hn)"
cd "$work"
client "$binaries/kvctl" cert init --dir certs
client "$binaries/kvctl" cert node n1 n2 n3 n4 --dir certs --host 127.0.0.1
secret=$("$binaries/kvctl" user add bench --file users.toml --read default --write default -o raw 2>/dev/null)
tls=(--tls --cacert "$work/certs/ca.crt")
files=$'ca = "../certs/ca.crt"\ncert = "../certs/{node}.crt"\nkey = "../certs/{node}.key"'
secured=$'[resp]\nconnections_max = 20000\n[auth]\nusers_file = "../users.toml"\n[audit]\nfile = "audit"\n[tls]\nmode = "required"\n'$files

start() { # name
    program[$1]=$binaries/replica
    case $1 in
    quorate) start_replicas "$1" 1 $'[resp]\nconnections_max = 20000' ;;
    quorate-tls) start_replicas "$1" 1 "$secured" ;;
    four) start_replicas "$1" 4 ;;
    four-links) start_replicas "$1" 4 $'[tls]\nmode = "optional"\n'"$files" ;;
    redis) start_redis "$1" --maxclients 20000 ;;
    redis-tls)
        free_ports "$1-plain" 1
        start_redis "$1" --maxclients 20000 --tls-port "${base[$1-plain]}" --tls-cert-file "$work/certs/n1.crt" \
            --tls-key-file "$work/certs/n1.key" --tls-auth-clients no --user bench on ">$secret" '~*' +@all
        base[$1]=$((${base[$1-plain]} - 1))
        ;;
    esac
}

# Sets `cpu` (ns of the servers for each request), `rate` and `p99` (ms).
burst() { # name, command, pipeline, requests, connections
    local before flags=()
    [[ $1 != *-tls ]] || flags=("${tls[@]}" --user bench -a "$secret")
    before=$(spent_ns "$1")
    client redis-benchmark -p "$(redis_port "$1" 1)" "${flags[@]}" -t "$2" -P "$3" -n "$4" -c "${5:-50}" -r 20000 -d 100 --csv
    cpu=$((($(spent_ns "$1") - before) / $4))
    read -r rate p99 < <(tail -n 1 "$work/answer" | tr -d '"' | awk -F, '{ print $2, $7 }')
}

# Prints the cells of a pair of servers: CPU of both, and the factor.
pair() { # name without TLS, name with it, command, pipeline, requests
    local name order=("$1" "$2")
    rm -f "$work"/*.cpu "$work"/*.rate
    for _ in $(seq "$rounds"); do
        for name in "${order[@]}"; do
            burst "$name" "$3" "$4" "$5"
            echo "$cpu" >>"$work/$name.cpu"
            echo "$rate" >>"$work/$name.rate"
        done
        order=("${order[1]}" "${order[0]}")
    done
    awk -v a="$(quantile 0.5 <"$work/$1.cpu")" -v b="$(quantile 0.5 <"$work/$2.cpu")" \
        'BEGIN { printf " %.2f us | %.2f us | %.2f |", a / 1e3, b / 1e3, b / a }'
}

resident_kib() { # name
    awk '/^VmRSS/ { print $2 }' "/proc/${processes[$1]# }/status"
}

# Runs tls_clients.py in the background until `end clients`.
start_clients() { # name, idle | guessing, how many
    local flags=()
    [[ $1 != *-tls ]] || flags=(--ca "$work/certs/ca.crt")
    rm -f "$work/clients.log"
    begin clients python3 "$here/tls_clients.py" "$2" "$3" "$(redis_port "$1" 1)" "${flags[@]}"
    await clients grep -q connected "$work/clients.log"
}

singles=(quorate quorate-tls redis redis-tls)
for name in "${singles[@]}"; do
    start "$name"
    burst "$name" set 16 200000
done
printf '| pipeline | quorate | with TLS and a user | factor | Redis | with TLS and a user | factor |\n|---|---|---|---|---|---|---|\n'
for command in get set; do
    for pipeline in 1 16 64; do
        # So many that the handshakes of a burst weigh little.
        requests=$((pipeline == 1 ? 50000 : 640000))
        printf '| %s, %s |' "${command^^}" "$pipeline"
        pair quorate quorate-tls "$command" "$pipeline" $requests
        pair redis redis-tls "$command" "$pipeline" $requests
        echo
    done
done

printf '\n| p99 of GET on 4 connections | quiet | beside failing logins | factor | failed logins a second |\n|---|---|---|---|---|\n'
for _ in $(seq "$rounds"); do
    burst quorate-tls get 1 40000 4
    echo "$p99" >>"$work/quiet"
    start_clients quorate-tls guessing 1050
    burst quorate-tls get 1 80000 4
    echo "$p99" >>"$work/guessed"
    end clients
    tail -n 1 "$work/clients.log" >>"$work/guesses"
done
awk -v a="$(quantile 0.5 <"$work/quiet")" -v b="$(quantile 0.5 <"$work/guessed")" -v rate="$(quantile 0.5 <"$work/guesses")" \
    'BEGIN { printf "| quorate | %.3f ms | %.3f ms | %.2f | %d |\n", a, b, b / a, rate }'

idle=${IDLE:-10000}
printf '\n| %s idle clients | memory for each | CPU to accept one |\n|---|---|---|\n' "$idle"
for name in "${singles[@]}"; do
    # Anew: a server reuses the memory of earlier clients.
    end "$name"
    rm -r "${work:?}/$name"
    start "$name"
    read -r memory cpu <<<"$(resident_kib "$name") $(spent_ns "$name")"
    start_clients "$name" idle "$idle"
    awk -v name="$name" -v kib=$(($(resident_kib "$name") - memory)) -v ns=$(($(spent_ns "$name") - cpu)) -v n="$idle" \
        'BEGIN { printf "| %s | %.1f KiB | %d us |\n", name, kib / n, ns / n / 1e3 }'
    end clients
    end "$name"
done

printf '\n| four nodes, QUORUM, pipeline 16 | CPU of all | with TLS between them | factor | rate over that without |\n|---|---|---|---|---|\n'
for name in four four-links; do
    start "$name"
    burst "$name" set 16 100000
done
for command in get set; do
    printf '| %s |' "${command^^}"
    pair four four-links "$command" 16 100000
    awk -v a="$(quantile 0.5 <"$work/four.rate")" -v b="$(quantile 0.5 <"$work/four-links.rate")" 'BEGIN { printf " %.2f |\n", b / a }'
done
