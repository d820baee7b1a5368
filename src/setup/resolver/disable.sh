# disable: returns the host to its own name servers.

undo_resolver() {
    [ -e "$resolver_manager" ] || return 0
    rm -f "$resolver_verified" "$resolver_dir/applied" "$resolver_name_servers" "$resolved_needs_reload" "$open_networks"
    unswitch_resolver
    stop_local_resolver
    rm "$resolver_manager"
    rmdir --ignore-fail-on-non-empty "$resolver_dir"
}

# Succeeds if undo_resolver would leave the host without a name server.
depends_on_template() {
    is_resolver_enabled && lists_local_resolver && is_managed_elsewhere "$(cat "$resolver_manager")" &&
        [ -z "$(awk '/^nameserver/ { print $1, $2 }' "$resolv_conf" | sed "/$local_line/d")" ]
}

check_resolver_can_stop() {
    [ -z "$is_forced" ] && depends_on_template || return 0
    say "Another program manages $resolv_conf, which lists only the local resolver. Put the host's own name servers" \
        "into that program's template, in place of rollcall's lines:"
    say
    without_block "$resolv_conf" | grep '^nameserver' >&2 || say "nameserver ADDRESS"
    say
    say "Apply the template, and repeat the command. To have rollcall edit the file instead, add --force."
    fail "this host would lose DNS; nothing has changed"
}

# After --force, an edit that the manager may undo is better than no DNS.
disable_resolver() {
    if depends_on_template; then
        say "warning: another program manages $resolv_conf. Give its template the host's own name servers," \
            "or the host loses DNS when that program next runs."
        remove_block "$(readlink -f "$resolv_conf")"
        grep -q '^nameserver' "$resolv_conf" || say "warning: $resolv_conf had no marked name server, and now lists none."
    fi
    undo_resolver
    ! template_lists_local_resolver || say "warning: $resolv_conf still lists the local resolver; remove it from there."
}

undo_resolver_and_relay() {
    undo_resolver
    stop_relay
}

command_disable() {
    check_operands 0 0
    if ! is_resolver_enabled; then
        say "The resolver is not enabled."
        return
    fi
    begin_without_systemd
    # A package is removed in any case. It cannot pass --force, because its release may differ from this script's.
    [ "${DPKG_MAINTSCRIPT_NAME:-}" != prerm ] || is_forced=yes
    check_resolver_can_stop
    step "restore the resolver" disable_resolver
    if is_active "$relay_unit" && [ -n "$(ask_engines ps --quiet)" ]; then
        conclude "Running containers keep their DNS through $relay_unit, until the next boot."
    fi
}
