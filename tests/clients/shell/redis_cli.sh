#!/usr/bin/env bash
# The test cases for redis-cli, see ../main.rs. The variables in capitals come from the environment.
set -u
unset REDISCLI_AUTH

at() { printf '%s\n' -h "${1%:*}" -p "${1##*:}"; }
mapfile -t open < <(at "$ENDPOINT")
mapfile -t locked < <(at "${LOCKED:?}")
mapfile -t secured < <(at "${SECURED:?}")
cli() { redis-cli "${open[@]}" "$@"; }
cli_as() { REDISCLI_AUTH=$2 redis-cli "${secured[@]}" --tls --cacert "$CA_FILE" --user "$1" "${@:3}"; } # USER SECRET ARGUMENTS...
writer() { cli_as writer "$WRITER_SECRET" "$@"; }
k=${PREFIX}k

expect() { # FOUND WANTED
    [ "$1" = "$2" ] || { why="'$1' instead of '$2'"; return 1; }
}
expect_contains() { # FOUND WORDS
    [[ $1 == *"$2"* ]] || { why="'$1' does not say '$2'"; return 1; }
}
expect_between() { # FOUND LOW HIGH
    [[ $1 =~ ^-?[0-9]+$ && $1 -ge $2 && $1 -le $3 ]] || { why="'$1' is not from $2 to $3"; return 1; }
}

hello() { cli set "${PREFIX}greeting" hello >/dev/null && expect "$(cli get "${PREFIX}greeting")" hello; }
connect() { expect "$(cli ping)" PONG && expect "$(cli -3 ping)" PONG && expect "$(cli -n 0 ping)" PONG; }
set_() { expect "$(printf 'a\0b\r\n' | cli -x set "$k")" OK && expect "$(cli strlen "$k")" 5; }
get() { expect "$(cli --no-raw get "$k")" '"a\x00b\r\n"' && expect "$(cli --no-raw get "${PREFIX}nobody")" '(nil)'; }
mget() {
    expect "$(cli mset "${PREFIX}a" 1 "${PREFIX}b" 2)" OK &&
        expect "$(cli --csv mget "${PREFIX}a" "${PREFIX}nobody" "${PREFIX}b")" '"1",NULL,"2"'
}
expire() {
    expect "$(cli set "$k" v ex 100)" OK && expect_between "$(cli ttl "$k")" 1 100 &&
        expect "$(cli expire "$k" 1000)" 1 && expect_between "$(cli ttl "$k")" 101 1000 &&
        expect "$(cli persist "$k")" 1 && expect "$(cli ttl "$k")" -1
}
scan() {
    local name
    for name in {1..25}; do echo "set ${PREFIX}scan:$name v"; done | cli >/dev/null
    expect "$(cli --scan --pattern "${PREFIX}scan:*" | sort -u | wc -l)" 25 &&
        expect_contains "$(cli --bigkeys 2>&1)" 'Biggest string found' && expect_contains "$(cli --memkeys 2>&1)" 'Biggest string'
}
pipeline() {
    local line
    local output
    output=$(for line in {1..100}; do printf 'SET %s %d\r\n' "$k" "$line"; done | cli --pipe 2>&1)
    expect_contains "$output" 'errors: 0, replies: 100' && expect "$(cli get "$k")" 100
}
password() {
    expect "$(redis-cli "${locked[@]}" -a "$PASSWORD" --no-auth-warning set "$k" v)" OK &&
        expect "$(redis-cli -3 "${locked[@]}" --user default --pass "$PASSWORD" --no-auth-warning get "$k")" v
}
wrong_password() {
    expect_contains "$(redis-cli "${locked[@]}" -a wrong get "$k" 2>&1)" WRONGPASS &&
        expect_contains "$(redis-cli "${locked[@]}" get "$k" 2>&1)" NOAUTH
}
quit() { expect "$(cli quit)" OK; }
lock() { expect "$(cli set "${k}lock" v nx)" OK && expect "$(cli --no-raw set "${k}lock" v nx)" '(nil)'; }
counter() { expect "$(cli incr "${k}counter")" 1; }
transaction() { expect "$(printf '%s\n' multi "set $k 41" "incr $k" exec | cli | xargs)" 'OK QUEUED QUEUED OK 42'; }
tls_user() {
    expect "$(writer set "$k" v)" OK && expect "$(writer -3 get "$k")" v &&
        expect "$(printf '%s ' {0..59999} | writer -x set "$k")" OK &&
        expect "$(writer get "$k" | cksum)" "$(echo {0..59999} '' | cksum)" &&
        expect_contains "$(printf "SET $k %d\r\n" {1..100} | writer --pipe 2>&1)" 'errors: 0, replies: 100' &&
        expect "$(writer get "$k")" 100
}
tls_verification() { expect_contains "$(redis-cli "${secured[@]}" --tls ping 2>&1)" 'certificate verify failed'; }
tls_wrong_secret() { expect_contains "$(cli_as writer "$READER_SECRET" get "$k" 2>&1)" WRONGPASS; }
tls_no_permission() {
    expect_contains "$(cli_as reader "$READER_SECRET" set "${k}denied" v 2>&1)" NOPERM &&
        expect "$(cli_as reader "$READER_SECRET" --no-raw get "${k}denied")" '(nil)'
}

redis-cli --version | sed 's/redis-cli \([^ ]*\).*/version \1/'
if [ "${1:-}" = hello ]; then
    hello
    exit
fi
for case in connect set_ get mget expire scan pipeline password wrong_password quit \
    lock counter transaction tls_user tls_verification tls_wrong_secret tls_no_permission; do
    why="a step failed"
    if "$case"; then echo "ok ${case%_}"; else echo "FAILED ${case%_}: $why"; fi
done
