#!/bin/bash
# Shared helpers of rollcall-cluster(8), which sets up a cluster, and of rollcall-resolver(8), which sets up a host's
# resolver. See docs/design/host-setup.md.
#
# The build joins the files of src/setup, from base.sh to main.sh, into one script with both names. This part has
# the paths, the output, and the record of what this host is. Secrets travel only through files, pipes and builtins.
set -euo pipefail
shopt -s inherit_errexit nullglob
export LC_ALL=C
umask 077

etc=@sysconfdir@/rollcall
units=/etc/systemd/system
backups=/var/backups/rollcall
run=/run/rollcall-cluster
state=$etc/cluster
stamps=$state/applied # see when_changed
script=$(readlink -f "$0")
bin=${script%/*}
PATH=$bin:$PATH:@sbindir@:/usr/sbin:/sbin
unset "${!ROLLCALLD_OPT_@}" "${!ETCDCTL_@}"
unset https_proxy HTTPS_PROXY # etcdctl would reach the members through it.

subject=cluster
[[ ${0##*/} != *resolver* ]] || subject=resolver
program="rollcall $subject"
registry_port=5380 https_port=8501 client_port=2379 peer_port=2380
generated='# Written by rollcall cluster, which overwrites any change.'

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

# Asks on the terminal, because standard input may carry an invitation.
confirm() { # WARNING
    local answer=''
    say "$1"
    if [ -n "$is_confirmed" ] || [ -n "$is_dry_run" ]; then
        return
    fi
    { : </dev/tty; } 2>/dev/null || fail "there is no terminal to confirm this; add --yes"
    printf 'Continue? [y/N] ' >/dev/tty
    read -r answer </dev/tty || :
    [[ $answer == [yY]* ]] || fail "cancelled; nothing has changed"
}

# Runs a command, and shows its output only if it fails.
quietly() {
    local output
    output=$("$@" 2>&1 </dev/null) || fail "${1##*/} failed: $output"
}

# Unlike $SECONDS, this does not jump when a new host sets its clock.
uptime_s() { cut -d . -f 1 /proc/uptime; }

# retry SECONDS GOAL COMMAND...: repeats the command until it succeeds.
retry() {
    local deadline=$(($(uptime_s) + $1)) output
    until output=$("${@:3}" 2>&1 </dev/null); do
        [ "$(uptime_s)" -lt $deadline ] || fail "cannot $2: $(last_error "$output")"
        sleep 0.3
    done
}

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

# ── files ──

# put FILE MODE [GROUP]: replaces the file atomically with standard input, unless it is already the same.
put() {
    local content=$tmp/put.$BASHPID new=${1%/*}/.${1##*/}.new
    cat >"$content"
    [ -s "$content" ] || fail "cannot generate $1"
    if [ ! -L "$1" ] && cmp -s "$content" "$1" && [[ $(stat -c %a:%G "$1") == $2:${3:-*} ]]; then
        return
    fi
    note_change
    (umask 022 && mkdir -p "${1%/*}")
    install -m "$2" ${3:+-g "$3"} "$content" "$new"
    sync "$new"
    mv "$new" "$1"
}

# when_changed NAME FILE... -- COMMAND...: runs the command unless it has succeeded with these contents before. A flag
# in memory would be lost if the script were interrupted between writing a file and restarting its reader.
when_changed() {
    local stamp=$stamps/$1 sum
    shift
    local files=()
    while [ "$1" != -- ]; do
        files+=("$1")
        shift
    done
    sum=$(cat "${files[@]}" | sha256sum)
    if [ "$sum" != "$(cat "$stamp" 2>/dev/null)" ]; then
        note_change
        "${@:2}"
        mkdir -p "$stamps"
        echo "$sum" >"$stamp"
    fi
}

# put_unit FILE: installs standard input below the directory of systemd's units.
put_unit() {
    put "$units/$1" 644
    when_changed "unit-${1//\//-}" "$units/$1" -- systemctl daemon-reload
}

enable_unit() {
    ! systemctl --quiet is-enabled "$1" || return 0
    note_change
    quietly systemctl enable "$1"
}

activate_unit() {
    ! is_active "$1" || return 0
    note_change
    systemctl start "$1"
}

start_unit() {
    enable_unit "$1"
    activate_unit "$1"
}

is_active() { systemctl --quiet is-active "$1"; }

# ── names and addresses ──

name_pattern='[a-z0-9]([a-z0-9-]{0,48}[a-z0-9])?'
byte_pattern='(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])'
address_pattern="(($byte_pattern\\.){3}$byte_pattern|[0-9a-f]{1,4}(:[0-9a-f]{0,4}){2,7})"

# endpoints PREFIX PORT ADDRESS...: prints a comma-separated list.
endpoints() {
    local prefix=$1 each
    for each in "${@:3}"; do
        [[ $each != *:* ]] || each=[$each]
        printf '%s' "$prefix$each:$2"
        prefix=,$1
    done
    echo
}

endpoint() { endpoints '' "$2" "$1"; } # ADDRESS PORT

# Prints the address of an endpoint or URL.
address_of() {
    local text=${1#*://}
    text=${text%:*}
    echo "${text//[][]/}"
}

# Prints this host's addresses, except for link-local ones such as that of veth-rollcall.
own_addresses() { hostname -I | sed 's/169\.254\.[0-9.]* //g'; }

check_own_address() { # ADDRESS
    local own
    own=$(own_addresses)
    is_among "$1" "$own" || fail "this host does not have the address $1; it has ${own% }"
}

# ── this host ──

# The role is `server` (a node and an etcd member), `node` (a node without a member) or `host` (only clients).
cluster_id='' name='' role='' address=''
servers=() # the addresses of the servers, in the order in which this host uses them

has_identity() { [ -e "$state/identity" ]; }
runs_node() { [ "$role" != host ]; }

load_identity() {
    has_identity || fail "this host is not part of a cluster; start with init or join"
    read -r cluster_id name role address <"$state/identity"
    mapfile -t servers <"$state/servers"
    servers=("${servers[@]%% *}")
}

load_server_identity() {
    load_identity
    [ "$role" = server ] || fail "this host is not a server; run the command on one of ${servers[*]}"
}

save_identity() {
    save_servers 0
    put "$state/identity" 644 <<<"$cluster_id $name $role $address"
}

# Sets `servers` to the list. A server prefers itself. The other hosts spread over the servers. Those that share
# an invitation have one name, and clones of an image may have one machine ID or one host name.
order_servers() { # ADDRESSES
    local sorted first i
    mapfile -t sorted < <(tr ' ' '\n' <<<"$1" | sort -u)
    first=$(cksum <<<"$name $HOSTNAME $(cat /etc/machine-id 2>/dev/null)")
    first=$((${first%% *} % ${#sorted[@]}))
    for i in "${!sorted[@]}"; do
        [ "${sorted[i]}" != "$address" ] || first=$i
    done
    servers=("${sorted[@]:first}" "${sorted[@]:0:first}")
}

# Prints the Unix time since which this host knows the server, or nothing.
known_since() { # ADDRESS
    [ ! -e "$state/servers" ] || awk -v address="$1" '$1 "" == address { print $2 }' "$state/servers"
}

save_servers() { # TIME at which the new ones became known
    local each since
    for each in "${servers[@]}"; do
        since=$(known_since "$each")
        echo "$each ${since:-$1}"
    done | put "$state/servers" 644
}

# Prints GENERATION SERIAL of the installed credentials; see next_version.
installed_version() { cat "$state/version" 2>/dev/null || echo 0 0; }

other_servers() { printf '%s\n' "${servers[@]}" | grep -vxF "$address" || :; }

# ── the rollcall client ──

credentials=$state # the directory with this host's certificates and tokens

# ask SERVERS TOKEN_NAME ARGUMENT...: runs the client independently of the operator's settings.
ask() {
    env -u ROLLCALL_PASSWORD_FILE ROLLCALL_CONFIG=/dev/null \
        rollcall -s "$1" --tls-ca "$credentials/ca.pem" --token-file "$credentials/$2.token" "${@:3}"
}

ask_socket() { # SOCKET PASSWORD_FILE ARGUMENT...
    env -u ROLLCALL_TLS_CA -u ROLLCALL_PASSWORD_FILE ROLLCALL_CONFIG=/dev/null \
        rollcall -s "unix:$1" --token-file "$2" "${@:3}"
}

as_admin() { ask "$(endpoints '' $registry_port "${servers[@]}")" admin "$@"; }
as_host() { ask "$(endpoints '' $registry_port "${servers[@]}")" host "$@"; }
ask_own_node() { ask "$(endpoint "$address" "$registry_port")" host "$@"; }

# Deregisters each SERVICE ID on standard input. Hundreds in a row would outlast their leases, so several run at once.
deregister_all() {
    local service id n=0
    rm -f "$tmp/failed"
    while read -r service id; do
        [ -z "$id" ] || as_admin deregister -- "$service" "$id" >/dev/null || touch "$tmp/failed" &
        [ $((++n % 16)) -ne 0 ] || wait
    done
    wait
    [ ! -e "$tmp/failed" ]
}

# json_strings NAME: prints the members with that name, which have no escapes. An application host may lack jq.
json_strings() { grep -o "\"$1\":\"[^\"]*\"" | cut -d '"' -f 4 || :; }

# Definitions for jq programs that read instances or alerts, whose author is admin, local:TOKEN or remote:TOKEN.
jq_authors='
    def token: .author // "" | split(":")[1];
    def invitation: select(startswith("host-")) | ltrimstr("host-") | split(".")[0]; # from a token
    def is_remote: .author // "" | startswith("remote:");
    def is_container: .source // "" | startswith("container ");
    def is_of_local_agent: .host_name and (is_remote | not);'

# Prints NAME ADDRESS STATE for each node. A node that is down may have no address, which is printed as "-".
list_nodes() {
    as_admin status cluster --json |
        jq -r '.cluster.nodes[]? | "\(.name) \(.address // "-" | gsub(":[0-9]+$|\\[|\\]"; "")) \(.state)"'
}

# ── running a command ──

tmp='' bundle='' # The bundle is a directory with the certificates and tokens of one host.
on_failure=:

clean_up() {
    local status=$?
    trap '' HUP INT TERM PIPE
    [ $status -eq 0 ] || "$on_failure"
    rm -rf "$tmp"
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
    trap clean_up EXIT
    trap 'exit 1' HUP INT TERM PIPE
    bundle=$tmp/bundle
    mkdir "$bundle"
}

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

# Each command calls this once it has validated its arguments.
begin() {
    begin_without_systemd
    [ -n "$is_dry_run" ] || systemctl show -P Version >/dev/null 2>&1 || fail "$command needs systemd"
}
