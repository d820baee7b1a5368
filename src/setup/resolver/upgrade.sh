# upgrade: writes the generated files anew, for the servers and domains that `enable` has found. The packages run it, so
# it needs no server, and leaves to `enable` whatever could interrupt a lookup.

# The operator may have removed a hook on purpose.
put_again() { [ ! -e "$1" ] || "$3" | put "$1" "$2"; } # FILE MODE FUNCTION

rewrite_hooks() {
    local file
    put_again "$dhclient_hook" 644 print_dhclient_hook
    put_again "$resolvconf_hook" 755 print_resolvconf_hook
    put_again "$openresolv_hook" 755 print_resolvconf_hook
    put_again "$networkmanager_hook" 755 print_networkmanager_hook
    put_again "$networkmanager_drop_in" 644 print_networkmanager_drop_in
    for file in /etc/systemd/network/*.d/zz-rollcall.conf; do
        put_again "$file" 644 print_networkd_drop_in
    done
    if grep -qsF "$resolver_generated" "$dhcpcd_hook" && ! grep -qxF "$(print_dhcpcd_hook)" "$dhcpcd_hook"; then
        rewrite "$dhcpcd_hook" with_dhcpcd_hook
    fi
}

# systemd-resolved refuses queries while it reloads, so it reads the file at its next start. The marked lines must
# describe the running one, so the file stays if they would change; check_set_up then asks for `enable`.
rewrite_resolved_drop_in() {
    [ -e "$resolved_drop_in" ] && is_active systemd-resolved 2>/dev/null && is_resolved_current || return 0
    print_resolved_drop_in >"$tmp/drop-in"
    put_resolved_drop_in
}

# A reload discards the stale responses, on which the host depends while no server responds.
reload_if_safe() {
    is_active "$resolver_unit" 2>/dev/null || return 0
    if runs_replaced_program; then
        ! has_changed || say "  The resolver still runs the previous program, and reads the files when it restarts."
    elif any_server_responds; then
        reload_local_resolver
    elif has_changed; then
        say "  No server responds, so the resolver is not reloaded. Repeat the command once one does."
    fi
}

upgrade_resolver() {
    read -r -a name_servers <"$resolver_name_servers"
    recall_plan
    configure_local_resolver
    put_resolver_preset
    rewrite_hooks
    rewrite_resolved_drop_in
    reload_if_safe
}

command_upgrade() {
    check_operands 0 0
    [ -e "$resolver_verified" ] || return 0
    begin_without_systemd
    need rollcalld rollcall-server-core
    # The present files suit the other release. Its package runs this command again.
    if ! is_one_release; then
        say "The resolver's files stay as they are until rollcalld and rollcall are of the same release."
        return
    fi
    ensure "write the resolver's files anew" upgrade_resolver
    {
        check_set_up "$(cat "$resolver_manager")"
        check_connman
    } >&2
}
