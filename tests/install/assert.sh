# shellcheck shell=bash
# Assertions. Any other command that fails ends the test too.

trap 'fail "$BASH_COMMAND"' ERR

fail() {
    local frame=0
    echo "failed: $1"
    while caller $((frame++)); do :; done
    exit 1
} >&2

# exits CODE PATTERN COMMAND...: its exit code, and a regular expression for all that it prints.
exits() {
    local code=0 output
    output=$(trap - ERR; "${@:3}" 2>&1) || code=$?
    [[ $code == "$1" && $output =~ $2 ]] || fail "${*:3}: expected $1 and /$2/, got $code and: $output"
}

# prints PATTERN COMMAND...
prints() {
    exits 0 "$@"
}

# await COMMAND...: repeats it until it succeeds, for two minutes at most.
await() {
    local deadline=$((SECONDS + 120))
    until "$@" >await.log 2>&1; do
        ((SECONDS < deadline)) || fail "timeout: $*"
        sleep 0.05
    done
}
