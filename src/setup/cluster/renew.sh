# renew: replaces this server's certificates, or prints new credentials for another host.

# apply_renewal FUNCTION: the function installs the credentials. If certificates have expired, the quorum returns only
# when most servers have been renewed, so its absence is an error only if this renewal has caused it.
apply_renewal() {
    if [ "$role" = host ] || has_quorum; then
        "$1"
        apply_all
        return
    fi
    "$1"
    [ "$role" != server ] || apply_etcd
    note_change
    if is_active rollcalld; then
        reload_node
    else
        systemctl --no-block restart rollcalld
    fi
    if (retry 10 "reach etcd" has_quorum) 2>/dev/null; then
        apply_all
    else
        say "  There is no etcd quorum yet. If the certificates of other servers have expired, renew those too."
    fi
}

# Only etcd knows for certain whether the host has been removed, and a certificate cannot be revoked.
renew_without_quorum() {
    check_own_certificate
    need_ca_key
    [ -z "$with_ca_key" ] || fail "--with-ca-key needs an etcd quorum"
    read -r known_name known_role known_address <<<"$(recall_host "$target")"
    [ -n "$known_name" ] || fail "there is no etcd quorum, and this server knows no server or node named $target"
    confirm "There is no etcd quorum, so this server cannot verify that $target ($known_address) is still a $known_role.
Do not continue if it has been removed: new certificates would give it full access again."
    step "create certificates for $target" issue_certificates "$known_role" "$target" "$known_address"
    step "print the renewal of the $known_role $target" print_invitation renew "$known_role" "$target" "$known_address"
}

# Like find_host, but fails unless the target can be renewed.
find_host_to_renew() {
    find_host "$target"
    [ -n "$known_name" ] || fail "there is no host named $target; see sudo rollcall cluster list"
    [ "$known_state" != removed ] || fail "$target has been removed; to take it back, invite it"
    [ -z "$with_ca_key" ] || [ "$known_role" = server ] || fail "--with-ca-key applies only to a server"
    [ "$known_role" != host ] && [ "$known_address" = - ] || return 0
    # A node whose certificate has expired is down.
    read -r _ _ known_address <<<"$(recall_host "$target")"
    if [ -z "$known_address" ] || [ "$known_state" = invited ]; then
        fail "the address of $target is unknown, because it is $known_state; start, invite or remove it"
    fi
}

renew_with_quorum() {
    load_servers_from_etcd
    # If the previous renewal has restored the quorum, the nodes need several seconds more to load the registry.
    wait_deadline=$(($(uptime_s) + 30))
    await "read the registry" list_tokens
    find_host_to_renew
    # Between `ca add` and `ca switch`, the hosts need only the list of CAs, and the old key may be lost.
    if [ ! -e "$next_ca_key" ] && [ "$known_role" != host ]; then
        need_ca_key
        step "create certificates for $target" issue_certificates "$known_role" "$target" "$known_address"
    fi
    [ ! -e "$outdated" ] || step "create new tokens for $target" renew_tokens "$known_role" "$target"
    step "print the renewal of the $known_role $target" print_invitation renew "$known_role" "$target" "$known_address"
    [ -n "$is_dry_run" ] || mark_renewed "$target"
}

command_renew() {
    check_operands 0 1 NAME
    if [ ${#operands[@]} -eq 1 ]; then
        parse_name "${operands[0]}"
        check_invitation_output
    fi
    begin
    load_server_identity
    if [ -z "$target" ]; then
        need_ca_key
        step "renew this host's certificates" apply_renewal renew_own_certificates
    elif has_quorum; then
        renew_with_quorum
    else
        renew_without_quorum
    fi
}
