# Points the host's resolver at rollcalld: at the host's own server, or else at a local resolver that forwards to the
# servers. See rollcall-resolver(8) and docs/design/setup.md.
#
# A marked block of lines goes at the top of resolv.conf, and into the files from which its owner builds it. The host's
# own name servers stay below the block, where rollcalld finds them and where they remain if the block is removed.
# shellcheck shell=bash disable=SC2034,SC2154 # The parts share variables.

resolv_conf=/etc/resolv.conf
resolver_dir=$etc/resolver
resolver_config=$resolver_dir/rollcalld.conf # exists only on a host with a local resolver
resolver_owner=$resolver_dir/owner           # exists from the first change until the last is undone
resolver_verified=$resolver_dir/verified
resolver_unit=rollcall-resolver.service
# rollcalld or dnsmasq may have 127.0.0.1, or be installed later.
resolver_address=127.0.0.80

resolv_conf_head=/etc/resolv.conf.head # of dhcpcd and openresolv
resolvconf_head=/etc/resolvconf/resolv.conf.d/head
dhclient_hook=/etc/dhcp/dhclient-enter-hooks.d/rollcall
networkmanager_drop_in=/etc/NetworkManager/conf.d/zz-rollcall.conf
resolved_drop_in=/etc/systemd/resolved.conf.d/zz-rollcall_resolver.conf # It follows the file of release 1.0.
resolver_generated='# Written by rollcall resolver, which overwrites any change.'
block_begin='# Start of the lines that rollcall resolver maintains'
block_end='# End of the lines that rollcall resolver maintains'

# ── what the host should use ──

uses_own_server=''
name_servers=()     # for resolv.conf
resolver_domains=() # those that the servers serve, and then those that they forward

# Sets `servers` from the client's settings, or empties it if they name this host.
load_servers_from_client() {
    local list each found=()
    list=$(ask_for_status | json_strings servers) || [ -n "$is_dry_run" ] || fail "cannot read the server's domains"
    list=${given_server:-${ROLLCALL_SERVER:-$list}}
    servers=()
    for each in ${list//,/ }; do
        [[ $each != unix:* ]] || return 0
        [[ $each =~ ^$address_pattern$ || $each == ::1 ]] || each=$(address_of "$each")
        each=$(getent ahosts "$each" | awk 'NR == 1 { print $1 }') || fail "cannot resolve the servers $list"
        [[ $each != 127.* && " ::1 $(hostname -I) " != *" $each "* ]] || return 0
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

# Prints the addresses of a server's DNS listeners on port 53. Containers can use those that are not loopback.
own_name_servers() { # LISTENERS
    local each
    for each in ${1//,/ }; do
        case $each in
        0.0.0.0:53 | '[::]:53') echo 127.0.0.1 ;;
        *:53) address_of "$each" ;;
        esac
    done
}

# Sets the three variables above from the output of ask_for_status.
plan_resolver() { # STATUS
    local domain_pattern='[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*'
    mapfile -t resolver_domains < <(json_strings '\(forwarded_\)\?domain_[0-9]*' <<<"$1" | grep -xE "$domain_pattern")
    [ ${#resolver_domains[@]} -gt 0 ] || fail "the server reports no domain"
    if [ "$role" = server ] || [ "$role" = node ] || [ ${#servers[@]} -eq 0 ]; then
        uses_own_server=yes
        mapfile -t name_servers < <(own_name_servers "$(json_strings dns_listen <<<"$1")")
        [ ${#name_servers[@]} -gt 0 ] || fail "resolv.conf supports only port 53; add 127.0.0.1:53 to [dns] listen"
        command -v dockerd podman >/dev/null || name_servers=("${name_servers[0]}")
    else
        name_servers=("$resolver_address" "${servers[@]}")
    fi
    # Clients use three servers, and some query them all, so the host's own would deny service names. They are left
    # within reach only after a sole address on this host, which responds first and has no other substitute.
    if [ ${#name_servers[@]} -gt 1 ] || grep -qsE '^options.*\<rotate\>' $resolv_conf; then
        name_servers+=("${name_servers[-1]}" "${name_servers[-1]}")
    fi
    name_servers=("${name_servers[@]:0:3}")
}

# ── generated files ──

print_resolver_config() {
    local domain
    cat <<END
$resolver_generated
# Put your own settings in the directory conf.d beside this file.
[server]
workers = 1
state_dir = /var/lib/rollcall-resolver
[dns]
listen = $resolver_address:53
domain = rollcall-resolver.invalid
[registry]
listen =
services_dir =
[http]
listen =
[store]
type = memory
[forward]
serve_stale = 1d
END
    for domain in $(printf '%s\n' "${resolver_domains[@],,}" in-addr.arpa ip6.arpa | sort -u); do
        printf '[forward %s]\nupstreams = %s\nlive = yes\n' "$domain" "$(endpoints '' 53 "${servers[@]}")"
    done
}

# Of two options or search lists, the later one wins, so the host's own stay in effect.
print_block() {
    echo "$block_begin"
    printf 'nameserver %s\n' "${name_servers[@]}"
    echo 'options timeout:1 attempts:5'
    # The domain of the host's name is the default search domain, in which services could capture other names.
    [[ $(hostname) != *".${resolver_domains[0]}" ]] || echo 'search .'
    echo "$block_end"
}

print_resolved_drop_in() {
    printf '%s\n[Resolve]\nDNS=\nDNS=%s\nDomains=%s\n' "$resolver_generated" "${name_servers[*]}" \
        "${resolver_domains[*]/#/\~}"
}

# dhclient has no file like resolv.conf.head, but lets a hook replace the function that writes resolv.conf.
print_dhclient_hook() {
    cat <<END
$resolver_generated
[ -L $resolv_conf ] || make_resolv_conf() {
    [ -n "\$new_domain_name_servers" ] || return 0
    {
        cat $resolv_conf_head
        [ -z "\$new_domain_search\$new_domain_name" ] || echo "search \$new_domain_name \$new_domain_search"
        printf 'nameserver %s\n' \$new_domain_name_servers
    } >$resolv_conf.rollcall && chmod 644 $resolv_conf.rollcall && mv $resolv_conf.rollcall $resolv_conf
}
END
}

# In a container, resolv.conf is a mount point, which cannot be replaced.
put_resolver_file() { # FILE
    if mountpoint -q "$1"; then
        cat >"$1"
    else
        put "$1" 644
    fi
}

without_block() { [ ! -e "$1" ] || sed "/^$block_begin\$/,/^$block_end\$/d" "$1"; }

add_block() { # FILE
    { print_block && without_block "$1"; } >"$tmp/edited"
    put_resolver_file "$1" <"$tmp/edited"
}

remove_block() { # FILE
    grep -qsxF "$block_begin" "$1" || return 0
    without_block "$1" >"$tmp/edited"
    if [ -s "$tmp/edited" ]; then
        put_resolver_file "$1" <"$tmp/edited"
    else
        : >"$1"
    fi
}

# ── the owner of resolv.conf ──

# Prints the program that manages resolv.conf. With "file", that is dhcpcd, dhclient or none.
detect_owner() {
    local origin
    origin=$(readlink -f $resolv_conf && without_block $resolv_conf | grep '^[#;]') || :
    if is_active systemd-resolved &&
        { [[ $origin == /run/systemd/resolve/* ]] || grep -qsE '^nameserver +127\.0\.0\.53' $resolv_conf; }; then
        echo resolved
    elif [[ $origin == *resolvconf* ]] && command -v resolvconf >/dev/null; then
        echo resolvconf
    elif [[ $origin == *NetworkManager* ]] && is_active NetworkManager; then
        echo networkmanager
    elif [ ! -L $resolv_conf ] && [[ $origin == *dhcpcd* || ! ${origin,,} =~ generated|managed|do\ not\ edit ]]; then
        echo file
    else
        fail "$resolv_conf is a link or has a comment that shows an unknown program to manage it. Either make that" \
            "program write the lines of \`rollcall doctor --snippet resolv\`, or stop it, replace the file with a" \
            "plain one without that comment, and run: rollcall resolver enable"
    fi
}

configure_owner() { # OWNER
    if [ "$1" = resolved ]; then
        print_resolved_drop_in | put $resolved_drop_in 644
        systemctl reload-or-restart systemd-resolved
        return
    fi
    add_block $resolv_conf_head
    case $1 in
    resolvconf)
        [ ! -e $resolvconf_head ] || add_block $resolvconf_head
        quietly resolvconf -u
        ;;
    networkmanager)
        # It cannot add servers to those from DHCP, but still records them if it leaves resolv.conf alone.
        printf '%s\n[main]\nrc-manager=unmanaged\n' "$resolver_generated" | put $networkmanager_drop_in 644
        systemctl try-reload-or-restart NetworkManager
        [ ! -L $resolv_conf ] || cp -P --remove-destination $resolv_conf "$resolver_dir/link"
        add_block $resolv_conf
        ;;
    file)
        [ ! -d ${dhclient_hook%/*} ] || print_dhclient_hook | put $dhclient_hook 644
        [ -L $resolv_conf ] || add_block $resolv_conf
        ;;
    esac
}

# A package may be removed while systemd or the owner is not running, so their failures do not stop this.
restore_owner() { # OWNER
    rm -f $dhclient_hook $networkmanager_drop_in $resolved_drop_in
    remove_block $resolv_conf_head
    [ -s $resolv_conf_head ] || rm -f $resolv_conf_head
    remove_block $resolvconf_head
    remove_block "$(readlink -f $resolv_conf)"
    [ ! -L "$resolver_dir/link" ] || mv "$resolver_dir/link" $resolv_conf
    case $1 in
    resolved) systemctl try-reload-or-restart systemd-resolved || : ;;
    networkmanager) systemctl try-reload-or-restart NetworkManager || : ;;
    esac
}

# ── the local resolver ──

start_local_resolver() {
    print_resolver_config >"$tmp/resolver.conf"
    quietly rollcalld -t -c "$tmp/resolver.conf" -o server.user=root
    put "$resolver_config" 644 <"$tmp/resolver.conf"
    enable_unit $resolver_unit
    quietly systemctl reload-or-restart $resolver_unit
}

stop_local_resolver() {
    [ -e "$resolver_config" ] || return 0
    systemctl --quiet disable $resolver_unit || :
    systemctl stop $resolver_unit || :
    rm -rf /var/lib/{private/,}rollcall-resolver "$resolver_config"
}

# The local resolver starts before the switch and stops after it, so that no lookup depends on it in between.
switch_resolver() {
    [ -n "$uses_own_server" ] || start_local_resolver
    configure_owner "$(cat "$resolver_owner")"
    [ -z "$uses_own_server" ] || stop_local_resolver
}

switch_resolver_if_changed() {
    local stamps=$resolver_dir
    echo "${name_servers[*]}, ${servers[*]}, ${resolver_domains[*]}" >"$tmp/plan"
    when_changed applied "$tmp/plan" -- switch_resolver
}

# ── verification ──

resolves() { timeout 15 getent ahosts "$1" >/dev/null; }

check_verified_names() {
    local each
    for each in "${verified_names[@]}"; do
        resolves "$each" || fail "--verify $each: the name does not resolve even now"
    done
}

# Finds what would make enable_resolver fail, before the command changes anything.
check_resolver_options() {
    [ -n "$with_resolver" ] || return 0
    # An interrupted attempt may have broken the names, so enable_resolver undoes it before it checks them.
    if [ ! -e "$resolver_owner" ] || [ -e "$resolver_verified" ]; then
        check_verified_names
    fi
    detect_owner >/dev/null
    need rollcalld rollcall-server-core
}

# Prints the names that resolve now and must still resolve afterwards.
names_to_keep() {
    local each
    check_verified_names
    printf '%s\n' "${verified_names[@]}"
    # shellcheck disable=SC2013 # Domains contain no spaces.
    for each in example.com "$(hostname)" $(sed -n 's/^\(search\|domain\)[ \t]//p' $resolv_conf); do
        ! resolves "$each" || echo "$each"
    done
}

verify_resolver() { # NAME...
    local each
    for each; do
        if ! resolves "$each" && ! { sleep 2 && resolves "$each"; }; then
            rollcall "${client_options[@]}" doctor 2>&1 | grep -v '^ok' >&2 || :
            [ ! -e "$resolver_verified" ] || fail "$each does not resolve; to undo: rollcall resolver disable"
            fail "with rollcall as name server, $each does not resolve. The host's resolver is as before"
        fi
    done
}

# The README of release 1.0 replaced the host's name servers by hand.
warn_without_own_servers() {
    local each
    for each in $(without_block $resolv_conf | awk '$1 == "nameserver" { print $2 }'); do
        [[ " ${name_servers[*]} ${servers[*]} " == *" $each "* ]] || return 0
    done
    say "warning: this host has no name server besides rollcall, so other names fail too while rollcall is down." \
        "Put your network's name servers below the marked lines of $resolv_conf, in place of rollcall's."
}

# ── commands ──

undo_resolver() {
    [ -e "$resolver_owner" ] || return 0
    rm -f "$resolver_verified" "$resolver_dir/applied"
    restore_owner "$(cat "$resolver_owner")"
    stop_local_resolver
    rm "$resolver_owner"
    rmdir --ignore-fail-on-non-empty "$resolver_dir"
}

enable_resolver() {
    local status owner names
    status=$(ask_for_status 2>&1) || fail "cannot read the server's domains: $status"
    plan_resolver "$status"
    owner=$(detect_owner)
    if [ ! -e "$resolver_verified" ] || [ "$owner" != "$(cat "$resolver_owner")" ]; then
        undo_resolver
    fi
    names=$(names_to_keep)
    # In release 1.0, the name server's own name has no address if it listens only on wildcard addresses.
    if [[ ! $(json_strings dns_listen <<<"$status") =~ ^((0\.0\.0\.0|\[::\]):[0-9]+,?)+$ ]]; then
        names="ns.${resolver_domains[0]} $names"
    fi
    [ -e "$resolver_verified" ] || on_failure=undo_resolver
    put "$resolver_owner" 644 <<<"$owner"
    rm -f "$resolver_dir/applied"
    switch_resolver_if_changed
    # shellcheck disable=SC2086 # Names contain no spaces.
    verify_resolver $names
    on_failure=:
    put "$resolver_verified" 644 <<<"$owner"
    remove_old_resolver
    warn_without_own_servers
}

disable_resolver() {
    remove_old_resolver
    undo_resolver
}

is_resolver_enabled() { [ -e "$resolver_owner" ] || [ -e "$old_resolver" ]; }

# Follows a change of the servers or their domains. Nothing changes while they cannot be asked.
refresh_resolver() {
    local status
    refresh_old_resolver
    if [ -e "$resolver_verified" ] && status=$(ask_for_status 2>/dev/null); then
        plan_resolver "$status"
        switch_resolver_if_changed
    fi
}
