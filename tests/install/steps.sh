# Assertions for the installation tests. The output of the latest command is in $work/log.
# shellcheck shell=sh disable=SC2154 # The sourcing script sets $work.

heading() { printf '── %s\n' "$*"; }
fail() {
    printf 'FAIL: %s\n' "$*"
    tail -n 40 "$work/log"
    exit 1
}
succeeds() { "$@" >"$work/log" 2>&1 || fail "$*"; }
fails() { ! "$@" >"$work/log" 2>&1 || fail "expected a failure: $*"; }
printed() { grep -q -- "$1" "$work/log" || fail "expected in the output: $1"; }
# prints PATTERN COMMAND...: a condition for `succeeds`, `fails` or `eventually`.
prints() {
    pattern=$1
    shift
    output=$("$@" 2>&1) || :
    printf '%s\n' "$output"
    printf '%s\n' "$output" | grep -q -- "$pattern"
}
eventually() {
    deadline=$(($(date +%s) + ${patience_s:-60}))
    until "$@" >"$work/log" 2>&1; do
        [ "$(date +%s)" -lt "$deadline" ] || fail "timeout: $*"
        sleep 0.2
    done
}
