# enable: points the host at the local resolver, and undoes that if a name no longer resolves.

# ── the switch ──

has_container_engine() { command -v dockerd podman >/dev/null; }

# Sets `name_servers` to the addresses of the local resolver that work, and fails if containers would have none.
find_name_servers() {
    name_servers=()
    if [ -e "$loopback_flag" ] && ! must_omit_loopback_address && responds "$loopback_address"; then
        name_servers=("$loopback_address")
    fi
    if responds "${container_addresses[0]}"; then
        name_servers+=("${container_addresses[@]}")
    elif has_container_engine || [ ${#name_servers[@]} -eq 0 ]; then
        say "A firewall must let the host send to the interface $link_name, and accept the replies." \
            "For other causes, see: sudo journalctl -u 'rollcall-*'"
        refuse_resolver "the local resolver does not respond on ${container_addresses[0]}"
    fi
}

switch_resolver() {
    configure_manager "$(cat "$resolver_manager")"
    put "$resolver_name_servers" 644 <<<"${name_servers[*]}"
}

unswitch_resolver() { restore_manager "$(cat "$resolver_manager")"; }

# Runs the command unless it has succeeded for the present servers and domains.
when_plan_changed() { # COMMAND...
    echo "${resolver_upstreams[*]}, ${resolver_domains[*]}" "${served_domains[@]:1}" >"$tmp/plan"
    when_changed applied "$tmp/plan" -- "$@"
}

update_local_resolver() {
    read -r -a name_servers <"$resolver_name_servers"
    drop_refused_domains
    configure_local_resolver
    reload_local_resolver
    switch_resolver
}

# ── verification ──

resolves() { timeout 15 getent ahosts "$1" >/dev/null; }

template_lists_local_resolver() { lists_local_resolver && [ "$(detect_manager)" = unknown ]; }

# A template may bring our lines to a new host, which then has no DNS until the local resolver starts.
lacks_its_resolver() { [ ! -e "$resolver_verified" ] && template_lists_local_resolver; }

check_verified_names() {
    local each
    ! lacks_its_resolver || return 0
    for each in "${verified_names[@]}"; do
        await "resolve $each" resolves "$each"
        resolves "$each" || fail "--verify $each: the name does not resolve even now"
    done
}

# refuse_resolver REASON: ends the command, and says what remains.
refuse_resolver() {
    if [ "$command" = join ] || [ "$command" = init ]; then
        if has_identity; then
            say "This host stays in the cluster. After the remedy, run: sudo rollcall resolver enable"
            print_json_result
        else
            say "Nothing has changed. To go on without the resolver, omit --resolver."
        fi
    fi
    if is_resolver_enabled && template_lists_local_resolver; then
        fail "$1. The resolver stays enabled, because $resolv_conf lists it"
    fi
    [ ! -e "$resolver_verified" ] || fail "$1. The resolver stays enabled; to undo that: sudo rollcall resolver disable"
    fail "$1. The host's resolver is as before"
}

require() { "$@" | print_findings >&2 || refuse_resolver "this host needs the remedy above"; } # CHECK...

# Finds what would make enable_resolver fail, before the command changes anything.
check_resolver_can_start() {
    local manager
    # An interrupted attempt may have broken the names, so enable_resolver undoes it before it checks them.
    if [ ! -e "$resolver_manager" ] || [ -e "$resolver_verified" ]; then
        check_verified_names
    fi
    manager=$(detect_manager)
    require check_prerequisites "$manager"
    need rollcalld rollcall-server-core
    need ip iproute2
}

# Prints the names that resolve now and must still resolve afterwards.
names_to_keep() {
    local each
    check_verified_names
    printf '%s\n' "${verified_names[@]}"
    ! lacks_its_resolver || return 0
    # shellcheck disable=SC2013 # Domains contain no spaces.
    for each in example.com "$(hostname)" $(sed -n 's/^\(search\|domain\)[ \t]//p' $resolv_conf); do
        ! resolves "$each" || echo "$each"
    done
}

verify_resolver() { # NAMES
    local each
    for each in $1; do
        if ! resolves "$each" && ! { sleep 2 && resolves "$each"; }; then
            rollcall "${client_options[@]}" doctor 2>&1 | grep -v '^ok' >&2 || :
            refuse_resolver "with rollcall as name server, $each does not resolve"
        fi
    done
}

ask_engines() { # ARGUMENT...
    ask_docker "$@" || :
    timeout 10 podman "$@" 2>/dev/null || :
}

may_have_lan_guests() {
    command -v lxc-start lxd incus systemd-nspawn >/dev/null ||
        [[ $(ask_engines network ls --format '{{.Driver}}') =~ macvlan|ipvlan ]]
}

# These concern only the switch, so `check` does not repeat them.
print_notices() {
    local each
    [ -z "$(ask_engines ps --quiet)" ] || say "Restart the running containers, which keep their name servers."
    if [ -e $postfix_copy ] && ! cmp -s $postfix_copy $resolv_conf; then
        say "Postfix has a copy of the old resolv.conf. Run: sudo systemctl restart postfix"
    fi
    if may_have_lan_guests; then
        say "A guest with its own LAN address, as with LXC or macvlan, cannot reach the local resolver. If it" \
            "copies this host's resolv.conf, give it your network's name servers instead, as with --dns."
    fi
    for each in $(list_servers_on_this_host); do
        say "The name server on $each must not take its upstreams from $resolv_conf when it next starts."
    done
}

# ── commands ──

enable_resolver() {
    local status manager names
    status=$(ask_for_status 2>&1) || fail "cannot read the server's domains: $status"
    plan_resolver "$status"
    await "reach a server's DNS port" any_server_responds
    manager=$(detect_manager)
    if [ ! -e "$resolver_verified" ]; then
        note_change
        template_lists_local_resolver || undo_resolver # an interrupted attempt
    fi
    names="ns.${resolver_domains[0]} $(names_to_keep)"
    if [ ! -e "$resolver_verified" ]; then
        on_failure=undo_resolver_and_relay
        ! is_active "$relay_unit" || on_failure=undo_resolver # Containers may still depend on it.
        ! template_lists_local_resolver || on_failure=: # The host would have no DNS.
        [ -e "$resolver_manager" ] || put "$resolver_manager" 644 <<<"$manager"
    elif [ "$manager" != resolved ] && ! lists_local_resolver && ! is_behind_tailscale; then
        on_failure=unswitch_resolver # Something has replaced the file, which works as it is.
    fi
    drop_refused_domains
    start_local_resolver
    find_name_servers
    require check_loopback_address
    [ -n "$is_dry_run" ] || require check_firewall # It attaches an interface.
    if [ "$manager" != "$(cat "$resolver_manager")" ]; then
        note_change
        unswitch_resolver
        put "$resolver_manager" 644 <<<"$manager"
    fi
    switch_resolver
    record_open_networks
    when_plan_changed :
    [ "$manager" != unknown ] || keep_resolver "$manager"
    ! needs_our_lines || return 0
    require check_effects "$manager"
    verify_resolver "$names"
    keep_resolver "$manager"
    any_server_responds || refuse_resolver "no server responds to DNS queries at ${resolver_upstreams[*]}"
    ! has_changed || print_notices
}

# Sets what ask_for_our_lines needs, for a dry run, which starts nothing. A host that would join has no identity.
predict_our_lines() {
    local status
    status=$(as_host status --json 2>/dev/null || ask_for_status 2>/dev/null) || :
    resolver_domains=("$(json_strings 'domain_[0-9]*' <<<"$status" | sed -n 1p)")
    if [ -e "$resolver_name_servers" ]; then
        read -r -a name_servers <"$resolver_name_servers"
    else
        is_port_53_taken || must_omit_loopback_address || name_servers=("$loopback_address")
        name_servers+=("${container_addresses[@]}")
    fi
}

ensure_resolver() { # TARGET
    ensure "point the resolver at $1, and verify it" enable_resolver
    [ "$(detect_manager)" = unknown ] || return 0
    [ -z "$is_dry_run" ] || predict_our_lines
    ! needs_our_lines || ask_for_our_lines
}

keep_resolver() { # MANAGER
    on_failure=:
    put "$resolver_verified" 644 <<<"$1"
}

# Follows a change of the servers or their domains. Nothing changes while they cannot be asked or serve no DNS, because
# a reload discards the responses that the host then depends on.
refresh_resolver() {
    local status
    [ -e "$resolver_verified" ] || return 0
    status=$(ask_for_status 2>/dev/null) || return 0
    plan_resolver "$status"
    any_server_responds || return 0
    when_plan_changed update_local_resolver
}

command_enable() {
    check_operands 0 0
    begin_with_systemd
    if has_identity; then
        [ ${#client_options[@]} -eq 0 ] || usage_error "${client_options[0]} does not apply to a host of a cluster"
        load_identity
    else
        load_servers_from_client
    fi
    check_resolver_can_start
    ensure_resolver rollcall
    report_changes "Names in ${resolver_domains[0]:-} now resolve through ${name_servers[0]:-}."
}
