#!/bin/bash
# The start of rollcall-cluster(8), which sets up a cluster, and of rollcall-resolver(8), which sets up a host's
# resolver. See docs/design/host-setup.md.
#
# The build joins the files of this directory with those of cluster/ or resolver/. This part has the paths, the output
# and the steps. Secrets travel only through files, pipes and builtins.
set -euo pipefail
shopt -s inherit_errexit nullglob
export LC_ALL=C
umask 077

etc=@sysconfdir@/rollcall
units=/etc/systemd/system
run=/run/rollcall-cluster
state=$etc/cluster
resolver_dir=$etc/resolver
resolver_manager=$resolver_dir/owner # exists from the first change until the last is undone
script=$(readlink -f "$0")
bin=${script%/*}
PATH=$bin:$PATH:@sbindir@:/usr/sbin:/sbin
unset "${!ROLLCALLD_OPT_@}"

# ── output ──

# Standard output is reserved for invitations and lists.
say() { printf '%s\n' "$*" >&2; }

fail() {
    say "$program: $*"
    exit 1
}

usage_error() {
    say "$program: $*; see $program --help"
    exit 2
}

# ── steps ──

# A variable would not outlast the subshell of a pipeline.
has_changed() { [ -e "$tmp/changed" ]; }

# step DESCRIPTION COMMAND...: every change is made in a step, so that a dry run only has to skip the command.
step() {
    : >"$tmp/changed"
    if [ -n "$is_dry_run" ]; then
        say "would $1"
        return
    fi
    say "- $1"
    "${@:2}"
}

# ensure DESCRIPTION COMMAND...: a step that may find nothing to do, and is then not announced. Its command must call
# note_change before it changes anything, because a dry run executes it up to there.
ensure() {
    if has_changed; then
        step "$@"
    elif [ -n "$is_dry_run" ]; then
        "${@:2}" <&0 &>/dev/null & # In a condition, the command would continue after an error.
        wait $! || step "$@"
    else
        echo "- $1" >"$tmp/announcement"
        "${@:2}"
        rm "$tmp/announcement"
    fi
}

note_change() {
    [ -z "$is_dry_run" ] || exit 1
    has_changed || [ ! -e "$tmp/announcement" ] || cat "$tmp/announcement" >&2
    : >"$tmp/changed"
}

conclude() { [ -n "$is_dry_run" ] || say "$@"; }

print_json_result() {
    local changed=true
    has_changed || changed=false
    [ -z "$is_json" ] || echo "{\"changed\":$changed}"
}

# Ends a command that configuration management repeats. It looks for this sentence.
report_changes() { # [CONCLUSION if there were any]
    if ! has_changed; then
        say "Nothing has changed."
    elif [ $# -gt 0 ]; then
        conclude "$1"
    fi
    print_json_result
}

# Runs a command, and shows its output only if it fails.
quietly() {
    local output
    output=$("$@" 2>&1 </dev/null) || fail "${1##*/} failed: $output"
}

# Unlike $SECONDS, this does not jump when a new host sets its clock.
uptime_s() { cut -d . -f 1 /proc/uptime; }

last_error() { tail -n 1 <<<"${1#"$program: "}"; } # OUTPUT

wait_deadline=0 # for await, as uptime_s; usually the end of --max-wait

# await GOAL COMMAND...: repeats the command until it succeeds or --max-wait is over, and says why it is waiting.
# The caller then makes its usual attempt, which reports any error.
await() {
    local output reported=-
    while [ "$(uptime_s)" -lt $wait_deadline ] && ! output=$("${@:2}" 2>&1 </dev/null); do
        [ "$output" = "$reported" ] || say "waiting to $1${output:+: $(last_error "$output")}"
        reported=$output
        sleep 2
    done
}

# is_among WORD LIST: spaces or newlines separate the words of the list.
is_among() { [[ " ${2//$'\n'/ } " == *" $1 "* ]]; }

is_installed() { command -v "$1" >/dev/null; }

need() { # PROGRAM PACKAGE
    is_installed "$1" || fail "$1 is not installed; run: sudo apt-get install $2"
}

# ── running a command ──

tmp=''
on_failure=:

clean_up() { # [DIRECTORY]
    local status=$?
    trap '' HUP INT TERM PIPE
    [ $status -eq 0 ] || "$on_failure"
    rm -rf "$@"
}

# Root's directory is in /run, which keeps keys off the disk even if the script is killed.
make_temporary_directory() {
    local parent=${TMPDIR:-/tmp}
    [ -z "$tmp" ] || return 0
    if [ -w "${run%/*}" ]; then
        parent=$run
        install -d -m 711 "$run"
    fi
    tmp=$(mktemp -d "$parent/rollcall-cluster.XXXXXX")
    trap 'clean_up "$tmp"' EXIT
    trap 'exit 1' HUP INT TERM PIPE
}

# A command calls this or the next function once it has validated its arguments.
begin_without_systemd() {
    make_temporary_directory
    if has_identity && [ ! -w "$state" ]; then
        fail "$command needs root"
    fi
    [ -z "$is_dry_run" ] || return 0
    [ -w "${run%/*}" ] || fail "$command needs root"
    exec 9>"$run/lock"
    flock -w 300 9 || fail "another rollcall cluster or resolver command is still running"
}

begin_with_systemd() {
    begin_without_systemd
    [ -n "$is_dry_run" ] || systemctl show -P Version >/dev/null 2>&1 || fail "$command needs systemd"
}
