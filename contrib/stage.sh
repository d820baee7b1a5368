# Sourced by contrib/try and contrib/try-cluster: how a tour tells, starts programs and ends them, and the build that it shows.
# The sourcing script's opening comment is its help. ROLLCALL_BUILD names a folder with built programs: then nothing is built.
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
work=$(mktemp -d "${TMPDIR:-/tmp}/rollcall-try.XXXXXX")
children=()

# ── telling ──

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

# Shows a command as typed, runs it, shows its answer and keeps it in $answer.
show() {
    printf '%s$ %s%s\n' "$dim" "$(typed "$@")" "$plain"
    answer=$("$@" 2>&1) || fail "this command failed: $(typed "$@"): $answer"
    printf '%s\n' "$answer" | sed 's/^/  /'
}
# The command without the folders of this run, quoted where a shell would need it.
typed() {
    local word line=
    for word; do
        word=${word#"$bin/"}
        case $word in *[!A-Za-z0-9_.,:/=@+-]*) word="'$word'" ;; esac
        line="$line${line:+ }$word"
    done
    printf '%s' "$line"
}

# Waits until a condition holds; what is waited for is part of the tour, so it has a bound and a reason to give up.
until_true() {
    local reason=$1 seconds=$2 end
    shift 2
    end=$(($(date +%s) + seconds))
    until "$@"; do
        [ "$(date +%s)" -lt $end ] || fail "waited $seconds s in vain: $reason"
        sleep 0.1
    done
}

# ── processes ──

spawn() { # NAME COMMAND...: in the background, its output in a log; its pid in $spawned
    local name=$1
    shift
    "$@" >>"$work/$name.log" 2>&1 &
    spawned=$!
    children+=("$spawned")
}
at_the_end() {
    local status=$? i
    trap - EXIT INT TERM
    cd /
    for ((i = ${#children[@]} - 1; i >= 0; i--)); do
        kill "${children[i]}" 2>/dev/null || true
    done
    wait 2>/dev/null || true
    rm -rf "$work"
    exit $status
}
trap at_the_end EXIT
trap 'exit 130' INT TERM

# ── the build ──

# shellcheck disable=SC2154 # The sourcing script sets $top and loads packages.sh.
build() {
    bin=$work/bin
    mkdir "$bin"
    if [ -n "${ROLLCALL_BUILD:-}" ]; then
        packages_need "$packages_try"
        cp "$ROLLCALL_BUILD"/{rollcalld,rollcall,contrib/demo} "$bin"
        cd "$work" || exit
        return
    fi
    caption "Building rollcall in $work"
    packages_need "$packages_build" "$packages_try"
    if ! { source_copy "$top" "$work/src" && mkdir "$work/build" && cd "$work/build" &&
        "$work/src/configure" -q --disable-tests && make -s -j"$(nproc)"; } >"$work/build.log" 2>&1; then
        tail -n 40 "$work/build.log" >&2
        fail "the build failed"
    fi
    cp rollcalld rollcall contrib/demo "$bin"
    cd "$work" || exit
    note "done: $("$bin/rollcalld" --version | head -n 1)"
}

free_port() { # one that nothing listens on at the three demo addresses
    local port
    for port in $(seq 8080 8180); do
        # column 2 is local address:port in hex, 0A is LISTEN
        if ! grep -qi ":$(printf %04X "$port") [0-9A-F]*:0000 0A" /proc/net/tcp; then
            echo "$port"
            return
        fi
    done
    fail "no free port between 8080 and 8180"
}
