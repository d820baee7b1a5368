# leave: takes this host out of the cluster.

# The member leaves while it still votes, which a cluster of two needs. Stopping a leader first hands over its role.
leave_etcd() {
    if [ "$member_kind" = voter ] && [ ${#servers[@]} -eq 1 ]; then
        systemctl start etcd
    else
        [ ! -e "$units/$etcd_drop_in" ] || systemctl stop etcd
    fi
    remove_member "$address"
}

# The node's files have the cluster's instances, token hashes and settings.
# The standalone store has the tokens of the time of init, so the server admits no client until they are up to date.
remove_node() {
    local directory
    directory=$(server_state_dir)
    if [ -e "$node_config" ] || [ -e "$state/applied/node" ] || [ -e "$confirmed_tokens" ]; then
        [ ! -e "$tmp/confirmed" ] || mv "$tmp/confirmed" "$confirmed_tokens"
        systemctl stop rollcalld
        rm -f "$directory/snapshot-$name"-* "$directory/shared-settings-$name"
        if [ -e "$was_open" ]; then
            rm -f "$directory/closed"
            say "  As before, the server needs no token unless its configuration requires one."
        fi
        [ ! -e "$confirmed_tokens" ] || configure_pause
        rm -f "$node_config"
        systemctl start rollcalld
        [ ! -e "$confirmed_tokens" ] || revoke_unconfirmed_tokens
        rm -f "$state/applied/node" "$confirmed_tokens"
    fi
    resume_standalone
}

# The agent stops first, so that it can still deregister its instances.
stop_services() {
    ! is_resolver_enabled || step "restore the resolver" resolver_step stop
    step "stop the agent and the timer, and remove $client_config" remove_clients
    ! runs_node || step "run rollcalld as a standalone server again" remove_node
}

# Sets `others_remain` unless the cluster needs no notice, or ends with this host.
others_remain=''
plan_departure() {
    # A join may have stopped before it installed these. The token is invalid if this host has been removed already.
    [ -e "$state/admin.token" ] && [ -e "$state/node.pem" ] && [ -e "$state/ca.pem" ] || return 0
    ! is_rejected as_admin || return 0
    if [ -n "$(other_servers)" ] || member_responds "$address"; then
        has_quorum || fail "cannot reach an etcd quorum; add --force to clean up this host anyway"
        load_servers_from_etcd
    fi
    if [ "${servers[*]}" = "$address" ]; then
        confirm "This is the last server. Leaving deletes the cluster with all its registrations, tokens and settings."
        return
    fi
    if is_working_server "$address"; then
        check_other_members "$address"
        wait_for_successors "$address"
    fi
    mapfile -t servers < <(other_servers)
    need_quorum
    find_member "$address"
    others_remain=yes
}

# The keys of the CAs stay, because they may be the only copies.
remove_state() {
    local key
    for key in "$state"/ca-key*.pem; do
        mv --backup=numbered "$key" "$etc/former-${key##*/}"
        say "  The key of a CA is kept as $etc/former-${key##*/}."
    done
    find "$state" -mindepth 1 ! -name identity ! -name servers -delete
    rm "$state/identity"
    rm -r "$state"
}

# This host's own list may be a minute behind etcd's.
current_other_servers() (
    if has_quorum; then
        load_servers_from_etcd
    fi
    other_servers
)

leave_cluster() {
    local advice='' heirs='' clients unit
    ! is_resolver_enabled || resolver_step check-stop
    clients=$(cat "$enabled_clients" 2>/dev/null) || :
    if [ -e "$ca_key" ] || [ -e "$next_ca_key" ]; then
        heirs=$(current_other_servers)
    fi
    if [ -n "$heirs" ] && [ -e "$next_ca_key" ]; then
        confirm "This host has begun to replace the CA, and only it has the new key, $next_ca_key.
First finish with sudo rollcall cluster ca switch and retire, or else start again with ca add on another server."
    elif [ -n "$heirs" ]; then
        confirm "This host has the CA key. Unless another server has it too, first pass it on with:
    sudo rollcall cluster renew --with-ca-key NAME | ssh NAME sudo rollcall cluster join"
    fi
    if [ "$role" != server ] || { [ -n "$is_forced" ] && ! has_quorum; }; then
        advice=" Unless you have done so, run on a server: sudo rollcall cluster remove $name"
    else
        plan_departure
    fi
    ask_for_valid_tokens
    [ -z "$others_remain" ] || step "forget the node $name, so that it raises no alert" forget_node "$name"
    stop_services
    if [ -n "$others_remain" ]; then
        step "remove this host from etcd" leave_etcd
        step "revoke the tokens of $name" revoke_tokens_of "$name"
    fi
    [ "$role" != server ] || step "stop etcd, and delete its data" remove_etcd
    step "delete the certificates and tokens in $state" remove_state
    for unit in $clients; do
        step "start $unit again, which this host used before" start_unit "$unit"
    done
    conclude "$name has left the cluster.$advice"
    [ -z "$others_remain" ] || advise_new_invitations
    ! runs_node || conclude "rollcalld has its earlier registrations and settings again, and no token that was added since."
    [ -z "$(ls -A $backups 2>/dev/null)" ] || conclude "The backups in $backups are kept, and contain secrets."
}

command_leave() {
    check_operands 0 0
    begin
    if has_identity; then
        load_identity
        leave_cluster
    else
        say "This host is not part of a cluster."
    fi
}
