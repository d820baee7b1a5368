# join: applies an invitation or a renewal to this host.

need_programs() { # ROLE
    local packages=()
    [ "$1" != host ] || return 0
    # rollcalld alone may be from rollcall-server-core, which has neither the unit nor the configuration.
    { is_installed rollcalld && [ -e "$main_config" ]; } || packages+=(rollcall-server)
    is_installed openssl || packages+=(openssl)
    is_installed jq || packages+=(jq)
    if [ "$1" = server ]; then
        is_installed etcd || packages+=(etcd-server)
        is_installed etcdctl || packages+=(etcd-client)
    fi
    [ ${#packages[@]} -eq 0 ] || fail "a $1 needs more packages; run: sudo apt-get install ${packages[*]}"
}

check_invitation_is_for_this_host() {
    # After a total loss, `init` gives the cluster a new ID, but can keep its CA.
    if [ "$cluster_id" != "${invitation[cluster]}" ] && ! cmp -s "$state/ca.pem" "$bundle/ca.pem"; then
        fail "this host is part of another cluster; run sudo rollcall cluster leave first"
    fi
    if [ "$name $role" != "${invitation[name]} ${invitation[role]}" ]; then
        fail "this host is the $role $name, but the invitation is for the ${invitation[role]} ${invitation[name]};" \
            "to change that, first run: sudo rollcall cluster leave"
    fi
    if [ "$address" != "${invitation[address]}" ] && [ "${invitation[kind]}" = renew ]; then
        fail "this host has joined at $address, but the renewal is for ${invitation[address]}"
    fi
}

adopt_invitation() {
    if has_identity; then
        load_identity
        check_invitation_is_for_this_host
    elif [ "${invitation[kind]}" = renew ]; then
        fail "this host has not joined, so there is nothing to renew; use sudo rollcall cluster invite"
    fi
    check_invitation_is_current
    cluster_id=${invitation[cluster]} name=${invitation[name]} role=${invitation[role]} address=${invitation[address]}
    # Configuration management repeats an invitation for years, while the servers change.
    if has_identity && [ "$(invitation_sum)" = "$(cat "$applied_invitation" 2>/dev/null)" ]; then
        return
    fi
    order_servers "${invitation[servers]}"
}

confirm_standalone_is_unused() {
    local services
    if is_standalone; then
        read_standalone
        services=$(services_in_backup true | paste -s -d ' ')
        [ -z "$services" ] || confirm "This host's server has instances of: $services
Only those in service files will move to the cluster. Save the others with rollcall backup."
    fi
}

applied_invitation=$state/applied/invitation
invitation_sum() { tail -n 1 "$tmp/received"; }

install_invitation() {
    choose_routable_only
    note_enabled_clients
    save_identity
    put "$state/version" 644 <<<"${invitation[version]}"
    install_credentials
    # This record is no change of the host, since each invitation of a server or a node differs.
    [ -z "$is_dry_run" ] || return 0
    mkdir -p "$stamps"
    invitation_sum >"$applied_invitation"
}

join_as_server() {
    local kind
    check_etcd_version
    check_etcd_unused
    await "reach an etcd quorum" has_quorum
    need_quorum
    find_member "$address"
    kind=$member_kind
    if [ "$kind" != voter ]; then
        check_members
    elif [ ! -d "$etcd_data/member" ]; then
        fail "this server has lost its etcd data; use: sudo rollcall cluster replace $name=$address"
    fi
    ensure "install the certificates and tokens in $state" install_invitation
    [ "$kind" = voter ] || step "add this host to etcd as a learner, which has no vote" add_learner
    ensure "start etcd" start_member
    ensure "run rollcalld as a node, with $node_config" start_node
    [ "$kind" = voter ] || step "promote this host to a voting member" promote_learner
    ensure "update this host's list of servers" follow_servers
}

# The last steps of `init` and `join`.
finish_joining() {
    ensure "write $client_config, and start the agent" start_agent
    [ ! -e "$own_instances" ] || step "hand this host's instances to the agent" hand_over_instances
    ! is_restoring || step "wait for the hosts and the check results, and then serve DNS to other hosts" open_dns
    ensure "start the timer that follows changes of the servers" start_refresh_timer
    [ -z "$with_resolver" ] || resolver_step start
}

# Fails unless a server accepts the token, or clearly rejects the invitation. A certificate that is only out of its
# period may be due to this host's clock.
has_verdict_on_invitation() {
    local output
    output=$(as_host status server 2>&1) && return
    [[ $output =~ WRONGPASS|NOAUTH|NOPERM ]] && return
    [[ $output == *'invalid peer certificate'* && ! $output =~ not\ yet\ valid|has\ expired ]] || fail "$output"
}

# A token that has just been created may take a second to reach the other nodes.
check_invited_token() {
    [ -e "$bundle/host.token" ] || return 0
    credentials=$bundle
    await "reach a server" has_verdict_on_invitation
    retry 2 "use the invitation" as_host status server
}

# A node may lack etcdctl.
server_has_quorum() { as_host status cluster --json | jq -e '.cluster.fresh == 1' >/dev/null; }

join_cluster() {
    if runs_node; then
        check_settings
        confirm_standalone_is_unused
        ! has_identity || keep_own_certificates
    fi
    if [ "$role" = server ]; then
        join_as_server
    else
        ! runs_node || await "reach an etcd quorum" server_has_quorum
        ensure "install the certificates and the token in $state" install_invitation
        ! runs_node || ensure "run rollcalld as a node, with $node_config" start_node
    fi
    finish_joining
    has_changed || return 0
    conclude "$name has joined as a $role."
    if [ "$role" = server ] && [ $((${#servers[@]} % 2)) -eq 0 ]; then
        conclude "${#servers[@]} servers tolerate no more failures than $((${#servers[@]} - 1)); add another."
    fi
}

command_join() {
    check_operands 0 1 FILE
    make_bundle
    # Read before locking, because the command at the other end of the pipe may hold the lock.
    if [ "${operands[0]:--}" != - ]; then
        [ -r "${operands[0]}" ] || fail "cannot read ${operands[0]}"
        read_invitation <"${operands[0]}"
    else
        [ ! -t 0 ] || usage_error "join: expected an invitation on standard input, or its file"
        read_invitation
    fi
    begin
    adopt_invitation
    need_programs "$role"
    if runs_node; then
        check_own_address "$address"
        check_certificates
    fi
    check_invited_token
    check_resolver_options
    if [ "${invitation[kind]}" = join ]; then
        join_cluster
    else
        ensure "install the renewed credentials in $state, and apply them" apply_renewal install_invitation
    fi
    report_changes
}
