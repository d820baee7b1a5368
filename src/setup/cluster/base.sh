# The paths and helpers that all parts of rollcall-cluster use.

program='rollcall cluster'
backups=/var/backups/rollcall
stamps=$state/applied
https_port=8501 client_port=2379 peer_port=2380
generated='# Written by rollcall cluster, which overwrites any change.'

unset "${!ETCDCTL_@}"
unset https_proxy HTTPS_PROXY # etcdctl would reach the members through it.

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

# retry SECONDS GOAL COMMAND...: repeats the command until it succeeds.
retry() {
    local deadline=$(($(uptime_s) + $1)) output
    until output=$("${@:3}" 2>&1 </dev/null); do
        [ "$(uptime_s)" -lt $deadline ] || fail "cannot $2: $(last_error "$output")"
        sleep 0.3
    done
}

# put_unit FILE: installs standard input below the directory of systemd's units.
put_unit() {
    put "$units/$1" 644
    when_changed "unit-${1//\//-}" "$units/$1" -- systemctl daemon-reload
}

start_unit() {
    enable_unit "$1"
    activate_unit "$1"
}

bundle='' # a directory with the certificates and tokens of one host

make_bundle() {
    make_temporary_directory
    bundle=$tmp/bundle
    mkdir -p "$bundle"
}

begin() {
    make_bundle
    begin_with_systemd
}
