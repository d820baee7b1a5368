# remove and replace: take another host out of the cluster.

try_forget_node() {
    local nodes
    nodes=$(list_nodes) || return
    ! grep -q "^$1 " <<<"$nodes" || as_admin forget "$1"
}

forget_node() { retry 60 "forget the node $1" try_forget_node "$1"; }

# Removing a working server while another is down would cost the quorum, or leave no margin.
check_other_members() { # ADDRESS of the one that goes
    local each
    for each in "${servers[@]}"; do
        if [ "$each" != "$1" ] && ! member_responds "$each"; then
            fail "the server $each does not respond; start or remove it first"
        fi
    done
}

# A host without a running agent learns of a server only within two refreshes. It would be cut off if all the servers
# that it knows left sooner.
wait_for_successors() { # ADDRESS of the one that goes
    local each since oldest=$EPOCHSECONDS left
    for each in "${servers[@]}"; do
        since=$(known_since "$each")
        if [ "$each" != "$1" ] && [ "${since:-$oldest}" -lt "$oldest" ]; then
            oldest=$since
        fi
    done
    left=$((oldest + two_refreshes_s - EPOCHSECONDS))
    [ $left -gt 0 ] || return 0
    # Hosts ask this server for the list too, and its timer cannot run while this command does.
    step "update this host's list of servers" apply_servers
    step "wait $left s, until all hosts know another server (--force skips this)" sleep $left
}

is_working_server() { # ADDRESS
    [ -z "$is_forced" ] && is_among "$1" "${servers[*]}" && member_responds "$1"
}

advise_new_invitations() {
    conclude "Stored invitations and images know only the servers of their time." \
        "Create them again once the new servers have joined."
}

remove_known_host() { # after find_host
    local is_working=''
    if [ "$known_role" = server ] && [ "$known_state" != invited ] && [ ! -e "$ca_key" ]; then
        say "warning: this host does not have the CA key, so $known_name may have the only copy, in $ca_key"
    fi
    if [ "$known_role" = server ] && is_working_server "$known_address"; then
        is_working=yes
        check_other_members "$known_address"
    fi
    step "revoke the tokens of $known_name, and deregister its leased instances" revoke_host "$known_name"
    [ -z "$is_working" ] || wait_for_successors "$known_address"
    [ "$known_role" = host ] || step "forget the node $known_name, so that it raises no alert" forget_node "$known_name"
    [ "$known_role" != server ] || step "remove the etcd member $known_name" remove_member "$known_address"
    [ "$known_role" != server ] || step "update this host's list of servers" follow_servers
    [ -n "$is_dry_run" ] || update_known_hosts
    [ "$known_role" != server ] || advise_new_invitations
}

# The leases would expire and raise alerts. While the token is valid, an agent would register the instances again.
# Deregistering an instance that is gone ends its alert.
revoke_host() { # NAME
    local instances
    instances=$(list_lost_instances && list_leases)
    revoke_tokens_of "$1"
    select_tokens host "$1" <<<"$instances" | cut -d ' ' -f 2,3 | deregister_all || :
    mark_renewed "$1"
    handle_remains "$1"
}

confirm_shared_removal() { # NAME
    local addresses
    addresses=$(list_heard_hosts | awk -v name="$1" '$1 == name { print $2 }' | paste -s -d ' ')
    [[ $addresses != *' '* ]] || confirm "These hosts share the invitation of $1, and all lose their access: $addresses"
}

command_remove() {
    local key=${operands[0]:-} client_name
    check_operands 1 1 NAME
    [[ $key =~ ^$address_pattern$ ]] || parse_name "$key"
    begin_on_server
    find_host "$key"
    if [ -z "$known_name" ]; then
        client_name=$(list_clients | awk -v address="$key" '$2 "" == address && !n++ { print $1 }')
        [ -z "$client_name" ] || find_host "$client_name"
    fi
    if [ -z "$known_name" ]; then
        say "$key is not part of the cluster, or has been removed already."
        [ -n "$is_dry_run" ] || handle_remains "$key"
    elif [ "$known_name" = "$name" ]; then
        leave_cluster
    else
        [ "$known_role" != host ] || confirm_shared_removal "$known_name"
        remove_known_host
        if [ "$known_state" != down ] && [ "$known_state" != invited ]; then
            say "If $known_name is still running, run there: sudo rollcall cluster leave"
        fi
        if [ "$known_role" != host ]; then
            say "If $known_name is in the wrong hands, replace the CA and all tokens;" \
                "start with: sudo rollcall cluster ca add"
        fi
    fi
}

fail_to_replace_self() { # NEW_ADDRESS PROBLEM
    local other
    other=$(other_servers | sed -n 1p)
    [ -n "$other" ] || fail "$2. As the only server, it moves with: sudo rollcall cluster init $name=$1"
    say "$program: $2. Take these steps:"
    [ ! -e "$ca_key" ] || say "  Here, to give another server the CA key:
    ssh $other sudo install -m 600 /dev/null $ca_key
    sudo cat $ca_key | ssh $other sudo tee $ca_key >/dev/null"
    say "  On a server that has the CA key:
    sudo rollcall cluster replace $name=$1 | ssh $1 sudo rollcall cluster join"
    exit 1
}

command_replace() {
    check_operands 1 1 NAME=ADDRESS
    parse_host "${operands[0]}"
    check_invitation_output
    load_server_identity
    [ "$target" != "$name" ] || fail_to_replace_self "$target_address" "a server cannot replace itself"
    begin_on_server
    need_ca_key
    check_role_is_kept server
    check_address_is_free
    find_host "$target"
    if [ -z "$known_name" ] || [[ $known_state =~ ^(invited|removed)$ ]]; then
        say "There is no server $target to replace, so this only invites one." \
            "To undo: sudo rollcall cluster remove $target"
    elif [ "$known_state" = detached ]; then
        say "$target has no etcd member to remove, so this only invites it again."
    elif ! member_responds "$known_address"; then
        confirm_loss_of_leases "$(tokens_of "$target")"
        remove_known_host
    elif [ "$known_address" != "$target_address" ]; then
        fail "$target is working at $known_address; to move it, first run there: sudo rollcall cluster leave"
    fi
    invite server
}
