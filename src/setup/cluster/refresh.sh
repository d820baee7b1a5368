# refresh: follows changes of the servers. A timer runs it on every host, and the agent of an application host starts
# it when it sees a change; see agent/io/refresher.h.

refresh_unit=rollcall-cluster-refresh
refresh_interval_s=60
two_refreshes_s=$((2 * refresh_interval_s + 30)) # with time for the commands themselves

# The timer of a server or a node fires more often than it refreshes; see is_refresh_due.
declare -A timer_interval_s=([server]=5 [node]=10 [host]=$refresh_interval_s)

put_refresh_units() {
    put_unit $refresh_unit.service <<END
$generated
[Unit]
Description=Update the list of rollcall servers
Documentation=man:rollcall-cluster(8)
ConditionFileIsExecutable=$bin/rollcall-cluster

[Service]
Type=oneshot
Environment=ROLLCALL_CLUSTER_TIMER=yes
ExecStart=$bin/rollcall-cluster refresh
TimeoutStartSec=5min
SyslogLevel=notice
LogLevelMax=notice
END
    put_unit $refresh_unit.timer <<END
$generated
[Timer]
OnActiveSec=${timer_interval_s[$role]}
OnUnitInactiveSec=${timer_interval_s[$role]}
AccuracySec=1

[Install]
WantedBy=timers.target
END
}

start_refresh_timer() {
    put_refresh_units
    start_unit $refresh_unit.timer
}

# Other hosts learn the servers from the etcd endpoints of a server's node, which any token may read.
list_etcd_hosts() { as_host --json status server | json_strings etcd_hosts | tr , '\n'; }

load_servers_from_node() {
    local found=() each
    for each in $(list_etcd_hosts); do
        [[ $each =~ ^$address_pattern$ ]] || fail "a server reports an etcd endpoint that is not an address"
        found+=("$each")
    done
    [ ${#found[@]} -gt 0 ] || fail "no server responds at ${servers[*]}; use: sudo rollcall cluster refresh ADDRESS"
    order_servers "${found[*]}"
}

# Brings the files and services of a host that has joined in line with `servers`. It starts nothing that is stopped.
apply_servers() {
    save_servers "$EPOCHSECONDS"
    if runs_node && is_active rollcalld; then
        apply_node
    elif runs_node; then
        configure_node
    fi
    apply_clients
    ! is_resolver_enabled || resolver_step refresh
}

apply_all() {
    if [ "$role" = server ]; then
        apply_etcd
        wait_for_quorum
    fi
    apply_servers
    ! runs_node || wait_for_node
}

# New endpoints would replace the node's process, and the cluster would take the new one for a node that has returned.
check_not_removed() {
    if ! is_among "$address" "${servers[*]}"; then
        fail "this server is no longer a member; run sudo rollcall cluster leave here, or replace on another server"
    fi
}

follow_servers() {
    if [ "$role" = server ]; then
        need_quorum
        load_servers_from_etcd
        check_not_removed
    else
        load_servers_from_node
    fi
    apply_servers
}

# Prints a checksum of what a refresh reads and writes, with few processes. Fails if a server does not respond.
refresh_sum() {
    local status file files=()
    status=$(as_host status --json) || return
    ! runs_node || status+=$(ask_own_node status --json) || return
    for file in "$script" "$bin/rollcall-resolver" "$main_config" "$etc"/conf.d/* "$client_config" "$state"/* \
        "$resolver_dir"/*; do
        [ ! -f "$file" ] || files+=("$file")
    done
    grep -oE '"(etcd_hosts|dns_listen|(forwarded_)?domain_[0-9]+)":"[^"]*"' <<<"$status" | cksum - "${files[@]}"
}

# The time and the refresh_sum of the last refresh that found nothing to do. It expires, because the sum cannot tell
# whether that refresh has got the same replies.
idle_refresh=$run/idle-refresh
idle_refresh_max_s=1800

is_refresh_redundant() { # SUM
    local since sum
    [ -r "$idle_refresh" ] || return
    read -r -d '' since sum <"$idle_refresh" || :
    [ "$sum" = "$1" ] && [ $((EPOCHSECONDS - since)) -lt $idle_refresh_max_s ]
}

# Asks one question. Without a reply, nothing counts as changed.
have_servers_changed() {
    local current
    if [ "$role" = server ]; then
        current=$(voter=$address list_voters 2>/dev/null) || return
    else
        current=$(list_etcd_hosts 2>/dev/null) || return
    fi
    [ -n "$current" ] && [ "$(sort -u <<<"$current")" != "$(printf '%s\n' "${servers[@]}" | sort)" ]
}

last_refresh=$run/last-refresh # the uptime at which the timer last ran one, or first fired

is_refresh_due() {
    local now last
    read -r -d . now </proc/uptime
    if [ ! -s $last_refresh ]; then
        install -d -m 711 $run
        echo "$now" >$last_refresh
    fi
    read -r last <$last_refresh
    [ $((now - last)) -ge $refresh_interval_s ] || have_servers_changed || return
    echo "$now" >$last_refresh
}

command_refresh() {
    local before sum=''
    check_operands 0 1 ADDRESS
    [[ ${operands[0]:-10.0.0.1} =~ ^$address_pattern$ ]] || usage_error "refresh: invalid address \"${operands[0]}\""
    if [ -w "$state" ] && [ -z "${operands[*]}$with_resolver$is_dry_run" ]; then
        load_identity
        if [ -n "${ROLLCALL_CLUSTER_TIMER:-}" ] && runs_node && ! is_refresh_due; then
            return 0
        fi
        if [ "$role" != server ] && sum=$(refresh_sum 2>/dev/null) && is_refresh_redundant "$sum"; then
            return
        fi
    fi
    begin
    load_identity
    check_resolver_options
    before=${servers[*]}
    [ ${#operands[@]} -eq 0 ] || servers=("${operands[0]}")
    if [ -n "$is_dry_run" ]; then
        say "would ask ${servers[*]} for the list of servers, and apply it"
        return
    fi
    follow_servers
    [ ! -e "$units/$refresh_unit.timer" ] || put_refresh_units # An upgrade may have changed them.
    [ "$role" != server ] || update_known_hosts 2>/dev/null || : # It needs a running node, which the rest does not.
    if [ -n "$sum" ] && [ "$sum" = "$(refresh_sum 2>/dev/null)" ]; then
        put "$idle_refresh" 600 <<<"$EPOCHSECONDS $sum"
    fi
    [ "${servers[*]}" = "$before" ] || say "The servers are now ${servers[*]}."
    [ -z "$with_resolver" ] || resolver_step start
}
