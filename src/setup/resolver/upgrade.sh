# upgrade: updates the set-up of an earlier release.

# The package runs this, so it needs no server and interrupts no lookup. What would do so is left to `enable`.
command_upgrade() {
    check_operands 0 0
    [ -e "$resolver_verified" ] || return 0
    begin_without_systemd
    ! is_dhclient_hook_outdated || step "update the hook of dhclient" put_dhclient_hook
    ensure "keep the resolver enabled in systemd's presets" put_resolver_preset
    {
        check_set_up "$(cat "$resolver_manager")"
        check_connman
    } >&2
}
