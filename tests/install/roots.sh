# shellcheck shell=bash
# The root directory of a test, and programs in it.

# The command before each program: a user without a name and without rights.
as_user=(chroot --userspec=12345:12345 "$ROOT")

# The binaries of the package and the libraries that they need. No shell, /etc, /dev or /proc.
bare_root() {
    dpkg-deb --fsys-tarfile "$PACKAGE" | tar -xC "$ROOT" ./usr/bin
    ldd "$ROOT"/usr/bin/* | grep -oP '\s\K/\S+' | sort -u | xargs cp -L --parents -t "$ROOT"
    install -d -o 12345 "$ROOT"/{home,var/lib/quorate}
}

# A minimal Debian without systemd.
debian_root() {
    tar -xf "$DEBIAN" -C "$ROOT"
    mount --bind /dev/null "$ROOT/dev/null"
    cp "$PACKAGE" "$ROOT/quorate.deb"
}

as_root() { chroot "$ROOT" "$@"; }
kvctl() { "${as_user[@]}" kvctl "$@"; }
replica() { "${as_user[@]}" replica "$@"; }

# spawn COMMAND...: starts a node and waits for its line in ready.log.
spawn() {
    rm -f ready.log
    "$@" >ready.log 2>>replica.log &
    node=$!
    await is_ready_or_ended
    prints 'ready on' cat ready.log
}

is_ready_or_ended() { [[ -s ready.log ]] || ! kill -0 "$node"; }

# start FLAG...
start() { spawn "${as_user[@]}" replica "$@"; }

# stop [PID]: the node must end with exit code 0.
stop() {
    kill "${1:-$node}"
    wait "${1:-$node}"
}

# unit KEY [SERVICE]: its values in the installed unit.
unit() { sed -n "s/^$1=//p" "$ROOT/usr/lib/systemd/system/${2:-quorate}.service"; }

# The unit's command, with its user, mask and environment.
start_service() {
    spawn env STATE_DIRECTORY="/var/lib/$(unit StateDirectory)" chroot --userspec="$(unit User)" "$ROOT" \
        sh -c "umask $(unit UMask); exec $(unit ExecStart)"
}

reload_service() { unit ExecReload | MAINPID=$node chroot --userspec="$(unit User)" "$ROOT" sh -e; }

# config FILE CLUSTER ID...: a configuration whose nodes have the ports 8001, 8002 and so on.
config() {
    local id port=8000
    mkdir -p "$(dirname "$ROOT$1")"
    {
        printf '[cluster]\nname = "%s"\n[[keyspace]]\nn = 1\n' "$2"
        for id in "${@:3}"; do
            printf '[[node]]\nid = "%s"\naddr = "127.0.0.1:%d"\n' "$id" $((++port))
        done
    } >"$ROOT$1"
}

# shows KEY VALUE ORIGIN [FLAG...]: a row of `kvctl config show --origin`.
shows() { prints "replica.$1 +\"$2\" +$3" kvctl config show --origin "${@:4}"; }

# starts_as PATTERN [FLAG...]: a node starts with this line, and stops.
starts_as() {
    start "${@:2}"
    prints "$1" cat ready.log
    stop "$node"
}

# stores_in DIR [FLAG...]: a node creates this data directory.
stores_in() {
    [[ ! -e $ROOT$1/wal ]]
    starts_as ready "${@:2}"
    [[ -d $ROOT$1/wal ]]
}

# Nothing here tests speed.
export KV_TIMEOUT=60s KV__LIMITS__REQUEST_DEADLINE=60s KV__LIVENESS__SILENT_AFTER=60s KV__WAL__SEGMENT_BYTES=4MiB
