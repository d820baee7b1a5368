# Points the host's DNS configuration at rollcall's local resolver, and restores it. See rollcall-resolver(8) and
# docs/design/host-setup.md.
#
# Clients do not agree on the order of name servers, so resolv.conf may list none that would deny service names. The
# host's own become marked comments there, which the local resolver follows and `disable` restores.

resolv_conf=/etc/resolv.conf
resolver_manager=$resolver_dir/owner # exists from the first change until the last is undone
resolver_verified=$resolver_dir/verified
resolver_name_servers=$resolver_dir/name-servers

resolv_conf_head=/etc/resolv.conf.head # of dhcpcd and openresolv
resolvconf_head=/etc/resolvconf/resolv.conf.d/head
resolvconf_hook=/etc/resolvconf/update-libc.d/00rollcall
openresolv_hook=/lib/resolvconf/libc.d/00rollcall
dhclient_hook=/etc/dhcp/dhclient-enter-hooks.d/00rollcall # The operator's hooks come later, and override it.
dhcpcd_hook=/etc/dhcpcd.enter-hook
networkmanager_drop_in=/etc/NetworkManager/conf.d/zz-rollcall.conf
networkmanager_hook=/etc/NetworkManager/dispatcher.d/00rollcall
networkmanager_search=$resolver_dir/search
proxmox_flag=/etc/.pve-ignore.resolv.conf
postfix_copy=/var/spool/postfix/etc/resolv.conf
tailscale_backup=/etc/resolv.pre-tailscale-backup.conf

block_title='# rollcall resolver has added the local resolver, which forwards to the marked name servers.'
own_mark='#rollcall: '
local_line='^nameserver \(127\.0\.0\.80\|169\.254\.80\.5[345]\)$'
mark_own_servers="/$local_line/!s/^nameserver/$own_mark&/" # a sed script

name_servers=() # for resolv.conf

# ── the servers ──

is_this_host() { [[ $1 == 127.* ]] || is_among "$1" "::1 $(hostname -I)"; } # ADDRESS

# Sets `servers` from the client's settings, or empties it if they name this host.
load_servers_from_client() {
    local list each found=()
    list=$(ask_for_status | json_strings servers) || [ -n "$is_dry_run" ] || fail "cannot read the server's domains"
    servers=()
    for each in ${list//,/ }; do
        [[ $each != unix:* ]] || return 0
        [[ $each =~ ^$address_pattern$ || $each == ::1 ]] || each=$(address_of "$each")
        each=$(getent ahosts "$each" | awk 'NR == 1 { print $1 }') || fail "cannot resolve the servers $list"
        ! is_this_host "$each" || return 0
        found+=("$each")
    done
    servers=("${found[@]}")
}

ask_for_status() {
    if ! has_identity; then
        rollcall "${client_options[@]}" status --json
    elif runs_node; then
        ask_own_node status --json
    else
        as_host status --json
    fi
}

# ── generated files ──

# Of two search lists, the later one wins, so the host's own stays in effect.
print_block() {
    echo "$block_title"
    # The domain of the host's name is the default search domain, in which services could capture other names.
    [[ $(hostname) != *".${resolver_domains[0]}" ]] || echo 'search .'
    printf 'nameserver %s\n' "${name_servers[@]:0:2}"
}

# dhclient has no file like resolv.conf.head, but lets a hook replace the function that writes resolv.conf. As in the
# original, the latest lease of DHCPv4 or DHCPv6 wins, and one with only a search list keeps the name servers.
print_dhclient_hook() {
    cat <<END
$resolver_generated
[ -L $resolv_conf ] || grep -qs '^[^#]*make_resolv_conf' ${dhclient_hook%.d/*} || make_resolv_conf() {
    local servers="\${new_domain_name_servers:-\$new_dhcp6_name_servers}"
    local search="\${new_domain_search:-\$new_dhcp6_domain_search}"
    [ -n "\$servers\$new_domain_name\$search" ] || return 0
    {
        cat $resolv_conf_head
        [ -z "\$new_domain_name\$search" ] || echo search \$new_domain_name \$search
        if [ -n "\$servers" ]; then
            printf '${own_mark}nameserver %s\n' \$servers | sed "s/ fe80::.*/&%\$interface/I"
        else
            sed -n '$mark_own_servers; /^$own_mark/p' $resolv_conf | grep -vxFf $resolv_conf_head || :
        fi
    } >$resolv_conf.rollcall && chmod 644 $resolv_conf.rollcall && mv $resolv_conf.rollcall $resolv_conf
}
END
}

put_dhclient_hook() { print_dhclient_hook | put $dhclient_hook 644; }
is_dhclient_hook_outdated() { [ -r $dhclient_hook ] && [ "$(print_dhclient_hook)" != "$(<$dhclient_hook)" ]; }

# dhcpcd calls this function with the old and the new file. An edit afterwards would make it truncate and rewrite
# resolv.conf at every renewal. The hook is the operator's file, so all of this is on one line that can be found again.
print_dhcpcd_hook() {
    # shellcheck disable=SC2016 # dhcpcd expands them.
    printf 'comp_file() { [ "$1" != %s ] || sed -i %s "$2"; cmp -s "$1" "$2"; } %s\n' \
        $resolv_conf "'$mark_own_servers'" "$resolver_generated"
}

print_resolvconf_hook() {
    printf '#!/bin/sh\n%s\nsed -i --follow-symlinks %s %s\n' "$resolver_generated" "'$mark_own_servers'" $resolv_conf
}

# NetworkManager runs this after each change of a connection, and keeps its own version of resolv.conf up to date. A
# search line that differs from the previous one of that version is the operator's, and stays.
print_networkmanager_hook() {
    cat <<END
#!/bin/sh
$resolver_generated
record=/run/NetworkManager/resolv.conf
[ -s \$record ] && [ ! -L $resolv_conf ] && grep -q '^$block_title' $resolv_conf || exit 0
search=\$(grep '^search [^.]' \$record)
previous=\$(cat $networkmanager_search 2>/dev/null) || previous=unknown
[ "\$search" != "\$previous" ] || exit 0
set -e
if [ "\$previous" = "\$(grep '^search [^.]' $resolv_conf)" ]; then
    grep -v '^search [^.]' $resolv_conf >$resolv_conf.rollcall
    [ -z "\$search" ] || printf '%s\n' "\$search" >>$resolv_conf.rollcall
    chmod 644 $resolv_conf.rollcall
    mv $resolv_conf.rollcall $resolv_conf
fi
printf '%s\n' "\$search" >$networkmanager_search
END
}

# ── editing files ──

# Prints the file, if it exists, as it would be without rollcall.
without_block() { # FILE
    [ -e "$1" ] || return 0
    sed -e "/^$block_title\$/,+1{/^search \.\$/d}" -e "/^$block_title\$/d" \
        -e "/$local_line/d" -e "s/^$own_mark//" -e "/$resolver_generated\$/d" "$1"
}

with_block() { # FILE
    print_block
    without_block "$1" | sed "$mark_own_servers"
}

# rewrite FILE COMMAND...: replaces the file with the command's output, which may be made from it. In a container,
# resolv.conf is a mount point, which cannot be replaced.
rewrite() {
    "${@:2}" >"$tmp/edited"
    if mountpoint -q "$1" || [ ! -s "$tmp/edited" ]; then
        note_change
        cat "$tmp/edited" >"$1"
    else
        put "$1" "$(stat -L -c %a "$1" 2>/dev/null || echo 644)" <"$tmp/edited"
    fi
}

# dhcpcd puts its own title above the block, and would rewrite any other layout at its next renewal.
add_block() { # FILE
    if [ -L "$1" ] || ! diff -I '^# Generated by dhcpcd' "$1" <(with_block "$1") >/dev/null 2>&1; then
        rewrite "$1" with_block "$1"
    fi
}

remove_block() { [ ! -e "$1" ] || cmp -s "$1" <(without_block "$1") || rewrite "$1" without_block "$1"; }

# ── the manager of resolv.conf ──

# Proxmox writes a container's resolv.conf at each start, unless the flag exists.
is_replaced_by_proxmox() { grep -qs '^# --- BEGIN PVE ---' $resolv_conf && [ ! -e $proxmox_flag ]; }

# While Tailscale runs, it keeps the host's file as a backup, and forwards to the name servers that it has read there.
is_owned_by_tailscale() { grep -qs 'generated by tailscale' $resolv_conf; }
is_behind_tailscale() { is_owned_by_tailscale && grep -qs "^$block_title" $tailscale_backup; }

# Prints the program that manages resolv.conf. With "file", that is dhcpcd, dhclient or none. An "unknown" one, such as
# Ansible, would undo any edit, so the operator must give it our lines.
detect_manager() {
    local origin notice='(^|[^a-z])((auto|re)?generated|managed|do not edit)([^a-z]|$)'
    origin=$(readlink -f $resolv_conf && without_block $resolv_conf | grep '^[#;]') || :
    if is_resolver_enabled && is_behind_tailscale; then
        cat "$resolver_manager"
    elif is_active systemd-resolved &&
        { [[ $origin == /run/systemd/resolve/* ]] || grep -qsE '^nameserver +127\.0\.0\.53' $resolv_conf; }; then
        echo resolved
    elif [[ $origin == *resolvconf* ]] && is_installed resolvconf; then
        echo resolvconf
    elif [[ $origin == *NetworkManager* ]] && is_active NetworkManager; then
        echo networkmanager
    elif [ ! -L $resolv_conf ] && [[ $origin == *dhcpcd* || ! ${origin,,} =~ $notice ]]; then
        echo file
    else
        echo unknown
    fi
}

lists_local_resolver() { grep -qsE '^nameserver\s+(127\.0\.0\.80|169\.254\.80\.5[345])\s*$' $resolv_conf; }

# Succeeds if resolv.conf lists only addresses of the local resolver that work, including one for any containers.
has_our_lines() {
    local listed each
    listed=$(awk '/^nameserver/ { print $2 }' $resolv_conf) || return
    for each in ${listed:-none}; do
        is_among "$each" "${name_servers[*]}" || return
    done
    ! has_container_engine || is_among "${container_addresses[0]}" "$listed"
}

# With this comment, the local resolver reads NetworkManager's records instead of the marked lines.
names_networkmanager() { grep -qs '^[#;].*NetworkManager' $resolv_conf; }

needs_our_lines() {
    [ "$(detect_manager)" = unknown ] && ! is_behind_tailscale && { ! has_our_lines || names_networkmanager; }
}

# The local resolver keeps running, because the host would otherwise lose DNS as soon as it gets these lines.
ask_for_our_lines() {
    say "Another program manages $resolv_conf, so rollcall does not edit it. Put these lines at the top of that" \
        "program's template, in place of the nameserver lines:"
    say
    { print_block && with_block $resolv_conf | grep "^$own_mark"; } >&2 || :
    say
    ! names_networkmanager || say "Also remove the comment that names NetworkManager, which is not running."
    say "If nothing manages the file, make it a plain one without a comment that says so. Afterwards, run:" \
        "sudo rollcall resolver enable"
    ! has_identity || conclude "This host has joined the cluster, and stays in it."
    conclude "The local resolver is running."
    print_json_result
    fail "$resolv_conf needs that change"
}

with_dhcpcd_hook() {
    without_block $dhcpcd_hook
    print_dhcpcd_hook
}

configure_manager() { # MANAGER
    [ "$1" != unknown ] && ! is_behind_tailscale || return 0
    if [ "$1" = resolved ]; then
        configure_resolved
        return
    fi
    add_block $resolv_conf_head
    case $1 in
    resolvconf)
        [ ! -d ${openresolv_hook%/*} ] || print_resolvconf_hook | put $openresolv_hook 755
        [ ! -e $resolvconf_head ] || print_resolvconf_hook | put $resolvconf_hook 755
        [ ! -e $resolvconf_head ] || add_block $resolvconf_head
        has_our_lines || note_change
        ! has_changed || quietly resolvconf -u
        ;;
    networkmanager)
        # It cannot add servers to those from DHCP, but still records them if it leaves resolv.conf alone.
        printf '%s\n[main]\nrc-manager=unmanaged\n' "$resolver_generated" | put $networkmanager_drop_in 644
        if [ -L $resolv_conf ] || ! has_our_lines; then
            note_change
        fi
        ! has_changed || systemctl try-reload-or-restart NetworkManager
        [ ! -L $resolv_conf ] || cp -P --remove-destination $resolv_conf "$resolver_dir/link"
        add_block $resolv_conf
        print_networkmanager_hook | put $networkmanager_hook 755
        # A search line that cannot be updated must not keep the resolver from working.
        ! has_changed || $networkmanager_hook || :
        ;;
    file)
        [ ! -d ${dhclient_hook%/*} ] || put_dhclient_hook
        ! is_installed dhcpcd || rewrite $dhcpcd_hook with_dhcpcd_hook
        [ -L $resolv_conf ] || [ "$(detect_manager)" = unknown ] || add_block $resolv_conf
        if is_replaced_by_proxmox; then
            # The link's target distinguishes our flag from the operator's own, which must outlast `disable`.
            ln -sfn "$resolver_manager" $proxmox_flag
            note_change
            say "Proxmox's DNS settings no longer apply to this container, until you disable the resolver."
        fi
        ;;
    esac
}

# A package may be removed while systemd or the manager is not running, so their failures are ignored.
reload_manager() { # MANAGER
    case $1 in
    resolved) reload_resolved || : ;;
    networkmanager) systemctl try-reload-or-restart NetworkManager || : ;;
    esac
}

# A manager that we know also counts as unknown while it is not running, but its comment is still there.
is_managed_elsewhere() { # MANAGER that was configured
    [ "$(detect_manager)" = unknown ] || return
    [[ ! $1 =~ ^(resolvconf|networkmanager)$ ]] || ! grep -qsi "^#.*$1" $resolv_conf
}

# Turning its DNS off and on makes it read the file again. A restart would end the operator's Tailscale SSH session.
restore_tailscale_backup() {
    remove_block $tailscale_backup
    is_active tailscaled || return 0
    tailscale set --accept-dns=false && tailscale set --accept-dns=true || systemctl restart tailscaled || :
}

restore_resolv_conf() { # MANAGER
    if is_behind_tailscale; then
        restore_tailscale_backup
    elif is_managed_elsewhere "$1"; then
        rm -f "$resolver_dir/link"
    else
        remove_block "$(readlink -f $resolv_conf)"
        [ ! -L "$resolver_dir/link" ] || mv "$resolver_dir/link" $resolv_conf
    fi
}

restore_manager() { # MANAGER
    local file
    restore_networkd_servers
    rm -f $dhclient_hook $resolvconf_hook $openresolv_hook
    rm -f $networkmanager_drop_in $networkmanager_hook "$networkmanager_search" "$resolved_drop_in"
    [ "$(readlink $proxmox_flag)" != "$resolver_manager" ] || rm $proxmox_flag
    for file in $resolv_conf_head $dhcpcd_hook; do
        remove_block "$file"
        [ -s "$file" ] || rm -f "$file"
    done
    remove_block $resolvconf_head
    restore_resolv_conf "$1"
    reload_manager "$1"
}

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
        say "A firewall must let the host send to the interface $(list_link_names | paste -sd /), and accept the" \
            "replies. For other causes, see: sudo journalctl -u 'rollcall-*'"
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
    local stamps=$resolver_dir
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

# Refuses a set-up whose record is elsewhere or incomplete. This script cannot undo it, and would lose that record.
refuse_old_resolver() {
    if [ -e "$state/resolver" ] || { [ -e "$resolver_verified" ] && [ ! -e "$resolver_name_servers" ]; }; then
        fail "this release can neither convert nor undo the set-up of this host's resolver, and has left it as it is." \
            "Undo it with the release that made it. Then upgrade, and run: sudo rollcall resolver enable"
    fi
}

# Finds what would make enable_resolver fail, before the command changes anything.
check_resolver_options() {
    local manager
    [ -n "$with_resolver" ] || return 0
    refuse_old_resolver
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

undo_resolver() {
    [ -e "$resolver_manager" ] || return 0
    rm -f "$resolver_verified" "$resolver_dir/applied" "$resolver_name_servers" "$resolved_needs_reload"
    unswitch_resolver
    stop_local_resolver
    rm "$resolver_manager"
    rmdir --ignore-fail-on-non-empty "$resolver_dir"
}

# Succeeds if undo_resolver would leave the host without a name server.
depends_on_template() {
    is_resolver_enabled && lists_local_resolver && is_managed_elsewhere "$(cat "$resolver_manager")" &&
        [ -z "$(awk '/^nameserver/ { print $1, $2 }' $resolv_conf | sed "/$local_line/d")" ]
}

check_resolver_can_stop() {
    [ -z "$is_forced" ] && depends_on_template || return 0
    say "Another program manages $resolv_conf, which lists only the local resolver. Put the host's own name servers" \
        "into that program's template, in place of rollcall's lines:"
    say
    without_block $resolv_conf | grep '^nameserver' >&2 || say "nameserver ADDRESS"
    say
    say "Apply the template, and repeat the command. To have rollcall edit the file instead, add --force."
    fail "this host would lose DNS; nothing has changed"
}

# After --force, an edit that the manager may undo is better than no DNS.
disable_resolver() {
    if depends_on_template; then
        say "warning: another program manages $resolv_conf. Give its template the host's own name servers," \
            "or the host loses DNS when that program next runs."
        remove_block "$(readlink -f $resolv_conf)"
        grep -q '^nameserver' $resolv_conf || say "warning: $resolv_conf had no marked name server, and now lists none."
    fi
    undo_resolver
    ! template_lists_local_resolver || say "warning: $resolv_conf still lists the local resolver; remove it from there."
}

undo_resolver_and_relay() {
    undo_resolver
    stop_relay
}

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
    when_plan_changed :
    [ "$manager" != unknown ] || keep_resolver "$manager"
    ! needs_our_lines || return 0
    require check_effects "$manager"
    verify_resolver "$names"
    keep_resolver "$manager"
    any_server_responds || refuse_resolver "no server responds to DNS queries at ${resolver_upstreams[*]}"
    ! has_changed || print_notices
}

# Sets what ask_for_our_lines needs, for a dry run, which starts nothing. A host that would join has only $bundle.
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

is_resolver_enabled() { [ -e "$resolver_manager" ]; }

# Follows a change of the servers or their domains. Nothing changes while they cannot be asked or serve no DNS, because
# a reload discards the responses that the host then depends on.
refresh_resolver() {
    local status
    [ -e "$resolver_verified" ] && [ -e "$resolver_name_servers" ] || return 0
    status=$(ask_for_status 2>/dev/null) || return 0
    plan_resolver "$status"
    any_server_responds || return 0
    when_plan_changed update_local_resolver
}

command_enable() {
    check_operands 0 0
    begin
    if has_identity; then
        [ ${#client_options[@]} -eq 0 ] || usage_error "${client_options[0]} does not apply to a host of a cluster"
        load_identity
    else
        load_servers_from_client
    fi
    check_resolver_options
    ensure_resolver rollcall
    report_changes "Names in ${resolver_domains[0]:-} now resolve through ${name_servers[0]:-}."
}

# The package runs this, so it needs no server and interrupts no lookup. What would do so is left to `enable`.
command_upgrade() {
    check_operands 0 0
    refuse_old_resolver
    [ -e "$resolver_verified" ] || return 0
    begin_without_systemd
    ! is_dhclient_hook_outdated || step "update the hook of dhclient" put_dhclient_hook
    ensure "keep the resolver enabled in systemd's presets" put_resolver_preset
    {
        check_set_up "$(cat "$resolver_manager")"
        check_connman
        check_old_rules
    } >&2
}

command_disable() {
    check_operands 0 0
    refuse_old_resolver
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
