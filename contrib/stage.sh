# Output, process management and build functions for the demos contrib/try and contrib/try-cluster. --help prints the
# opening comment of the sourcing script. Set ROLLCALL_BUILD to an existing build directory to skip the build.
# shellcheck shell=bash

once=
# shellcheck disable=SC2034 # The sourcing script reads $once.
for argument; do
    case $argument in
    --once) once=yes ;;
    *)
        sed -n '2,${/^#/!q; s/^# \{0,1\}//p}' "$0"
        [ "$argument" = --help ] && exit 0
        exit 2
        ;;
    esac
done

bold='' dim='' green='' plain=''
# shellcheck disable=SC2034 # The sourcing script reads $green.
if [ -t 1 ] && [ -z "${NO_COLOR:-}" ]; then
    bold=$'\e[1m' dim=$'\e[2m' green=$'\e[32m' plain=$'\e[0m'
fi
work=$(make_work_directory rollcall-try)

# ── output ──

caption() { printf '\n%s%s%s\n' "$bold" "$*" "$plain"; }
note() { printf '%s\n' "$*"; }
fail() {
    local log
    printf '\n%s\n' "$0: $*" >&2
    for log in "$work"/server*.log; do
        [ ! -s "$log" ] || tail -n 20 "$log" | sed 's/^/    | /' >&2
    done
    exit 1
}

# Prints a command, runs it, and prints its output, which is also stored in $output.
show() {
    printf '%s$ %s%s\n' "$dim" "$(format_command "$@")" "$plain"
    output=$("$@" 2>&1) || fail "this command failed: $(format_command "$@"): $output"
    printf '%s\n' "$output" | sed 's/^/  /'
}
# Formats a command for display, with shell quoting and without the temporary directory.
format_command() {
    local word line=
    for word; do
        word=${word#"$bin/"}
        case $word in *[!A-Za-z0-9_.,:/=@+-]*) word="'$word'" ;; esac
        line="$line${line:+ }$word"
    done
    printf '%s' "$line"
}

# wait_until DESCRIPTION SECONDS COMMAND...: polls until COMMAND succeeds, and aborts the demo on timeout.
wait_until() {
    local reason=$1 seconds=$2 end
    shift 2
    end=$(($(date +%s) + seconds))
    until "$@"; do
        [ "$(date +%s)" -lt $end ] || fail "timed out after $seconds s waiting until $reason"
        sleep 0.1
    done
}

# ── processes ──

spawn() { # NAME COMMAND...: runs COMMAND in the background, logs to NAME.log and sets $spawned to its PID
    local name=$1
    shift
    "$@" >>"$work/$name.log" 2>&1 &
    # shellcheck disable=SC2034 # The sourcing script reads it.
    spawned=$!
}
cleanup() {
    local status=$?
    trap - EXIT
    trap '' INT TERM # A second Ctrl-C must not leave the directory behind.
    cd /
    # A child that has only just been forked can miss the first signal.
    # shellcheck disable=SC2046 # This is a list of PIDs.
    while kill $(jobs -pr); do sleep 0.5; done 2>/dev/null
    rm -rf "$work"
    exit $status
}
trap cleanup EXIT
trap 'exit 130' INT TERM

# ── the build ──

programs=(rollcalld rollcall contrib/demo)

# build_copy LOG [CONFIGURE_OPTION...]: builds the programs from a copy of the source in $work/build, for one use and
# without optimization. Prints the progress, and writes all other output to LOG.
# shellcheck disable=SC2154 # The sourcing script sets $top.
build_copy() {
    note "preparing the source"
    source_copy "$top" "$work/src" >>"$1" 2>&1 && mkdir "$work/build" && cd "$work/build" || return 1
    note "configuring"
    "$work/src/configure" -q --disable-tests --disable-dependency-tracking CFLAGS="${CFLAGS:--O0 -pipe}" "${@:2}" \
        >>"$1" 2>&1 || return 1
    note "compiling"
    # Only the default target generates the headers first, so it stays, but without the agent and its libraries.
    make -s -j"$(count_jobs)" bin_PROGRAMS=rollcall noinst_LIBRARIES= 2>&1 | tee -a "$1" |
        show_progress "$(find "$work/src/src" -name '*.c' | wc -l)"
    return "${PIPESTATUS[0]}"
}

# shellcheck disable=SC2154 # The sourcing script loads packages.sh.
build() { # [CONFIGURE_OPTION...]
    bin=$work/bin
    mkdir "$bin"
    if [ -n "${ROLLCALL_BUILD:-}" ]; then
        packages_need "$packages_try"
        cp "${programs[@]/#/$ROLLCALL_BUILD/}" "$bin"
        cd "$work" || exit
        return
    fi
    caption "Building rollcall in $work; this takes about a minute"
    packages_need "$packages_build" "$packages_try"
    programs_need dig redis-cli
    if ! build_copy "$work/build.log" "$@"; then
        tail -n 40 "$work/build.log" >&2
        fail "the build failed"
    fi
    cp "${programs[@]}" "$bin"
    cd "$work" || exit
    note "done: $("$bin/rollcalld" --version | head -n 1)"
}

free_port() { # prints a TCP port that has no listener; one on [::] also takes the IPv4 port
    local port
    for port in $(seq 8080 8180); do
        # column 2 is local address:port in hex, 0A is LISTEN
        if ! grep -qsi ":$(printf %04X "$port") [0-9A-F]*:0000 0A" /proc/net/tcp /proc/net/tcp6; then
            echo "$port"
            return
        fi
    done
    fail "no free port between 8080 and 8180"
}
