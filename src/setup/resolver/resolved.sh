# Makes the local resolver the global name server of systemd-resolved.
#
# systemd-resolved has *sources* of name servers: its global DNS= and its links. It asks all of them at once and prefers
# a positive response. The local resolver asks one list, and so can stand in for only one source.

resolved_drop_in=/etc/systemd/resolved.conf.d/zz-rollcall_resolver.conf
resolved_needs_reload=$resolver_dir/needs-reload # It outlasts an interrupted run.
restart_resolved='sudo systemctl restart systemd-resolved'

# ── its settings ──

# Prints the operator's values of a key in resolved.conf and its drop-ins, on one line. An empty one resets the list.
resolved_setting() { # KEY
    systemd-analyze cat-config systemd/resolved.conf | awk -F '[ \t]*=[ \t]*' -v key="$1" '
        /^# \/.*\.conf/ { is_ours = /\/zz-rollcall(_resolver)?\.conf/ }
        !is_ours && $1 ~ "^[ \t]*" key "$" { all = $2 == "" ? "" : all " " $2 }
        END { print all }' | xargs
}

link_setting() { resolvectl "$1" "$2" | xargs | cut -s -d ' ' -f 4-; } # VERB LINK

# Removes the default port, the TLS name and the interface of an IPv4 address from the servers on standard input.
plain_servers() { sed -E 's/#[^ ]*//g; s/\[([^]]*)\]:53\b/\1/g; s/(\.[0-9]+):53\b/\1/g; s/(\.[0-9]+)%[^ ]*/\1/g'; }

# Prints the name of each link of systemd-networkd, and the path of a drop-in for it.
list_networkd_links() {
    local link file
    for link in /sys/class/net/*/ifindex; do
        file=$(sed -n 's/^NETWORK_FILE=//p' "/run/systemd/netif/links/$(<"$link")" 2>/dev/null) || continue
        link=${link%/*}
        [ -z "$file" ] || echo "${link##*/} /etc/systemd/network/${file##*/}.d/zz-rollcall.conf"
    done
}

list_hidden_links() {
    local link drop_in
    while read -r link drop_in; do
        [ ! -e "$drop_in" ] || echo "$link"
    done < <(list_networkd_links)
}

# Prints the links that would get all names without rollcall, unlike a VPN that serves only its own domains.
list_default_links() {
    list_hidden_links
    resolvectl default-route | awk -F '[()]' '/yes$/ { print $2 }'
}

# Prints the global servers and those of these links, a line for each distinct list.
list_sources() { # LINKS
    local link
    {
        resolved_setting DNS
        for link in $1; do
            link_setting dns "$link"
        done
    } | plain_servers | sed '/^$/d' | sort -u
}

# With hidden links, the local resolver would read one list for all those of systemd-networkd, so any of them counts.
has_several_sources() {
    if [ -n "$(resolved_setting DNS)" ] && is_among '~.' "$(resolved_setting Domains)"; then
        return 1 # All names go to the global servers.
    fi
    [ "$(list_sources "$(list_default_links && list_networkd_links | cut -d ' ' -f 1)" | wc -l)" -gt 1 ]
}

# Succeeds if systemd-resolved would cache without rollcall. By default, it does not for a name server on loopback.
has_own_cache() {
    [[ ! $(resolved_setting Cache) =~ (^| )(no|false|off|0)$ ]] || return 1
    [[ ! $(resolved_setting CacheFromLocalhost) =~ (^| )(yes|true|on|1)$ ]] || return 0
    [[ ! $(resolved_setting DNS) =~ ^(127\.|\[?::1\b) ]]
}

# ── changing them ──

# The local resolver reads the marked line. Cache=yes would keep its SERVFAIL for 10 s, where a silent name server
# leaves no entry.
print_cache_settings() {
    if has_own_cache; then
        printf '%s\n' Cache=no-negative CacheFromLocalhost=yes "${own_mark}cache on"
    else
        printf '%s\n' Cache=no "${own_mark}cache off"
    fi
}

# Tells the local resolver and the relay for which servers they stand in; see platform/net/name_servers.c.
print_replaced_servers() {
    local each
    if has_several_sources; then
        echo "${own_mark}links visible"
    else
        echo "${own_mark}links hidden"
    fi
    for each in $(resolved_setting DNS | plain_servers); do
        echo "${own_mark}nameserver $each"
    done
}

# systemd-resolved forgets those of a static resolv.conf once it has a global server, but the clients still add them.
list_search_domains() {
    grep -Ehs '^(search|domain)[[:blank:]]' "$resolv_conf" /run/systemd/resolve/resolv.conf |
        awk '{ for (i = 2; i <= NF && $i ~ /^[A-Za-z0-9_.-]+$/; i++) print tolower($i) }' | sed 's/\.$//' | sort -u
}

# Prints a routing domain for each served domain that a search domain may follow. Otherwise such a name would go to the
# link that has the search domain, and not to the local resolver, which denies it.
print_search_routes() { # SERVED_DOMAIN...
    local search served
    for search in $(list_search_domains); do
        for served in "${@,,}"; do
            [[ ! $served =~ \.(local|internal|consul)$ ]] || echo "~$served.$search"
        done
    done
}

# Succeeds if the running systemd-resolved has them all. `enable` writes them, but does not reload it only for that.
has_search_routes() {
    local served active each
    mapfile -t served < <(awk '$1 == "served" || ($1 == "domain" && !n++) { print $2 }' "$relay_routes")
    active=$(resolvectl domain 2>/dev/null | xargs) || return 0
    for each in $(print_search_routes "${served[@]}"); do
        is_among "$each" "$active" || return 1
    done
}

# A global search domain is routed already, and a routing domain of the same name would replace it.
print_routes() {
    local own each
    own=$(resolved_setting Domains)
    for each in "${resolver_domains[@]}"; do
        is_among "${each,,}" "${own,,}" || is_among "${each,,}." "${own,,}" || echo "~${each,,}"
    done
}

# Docker gives containers the servers of systemd-resolved. Most clients use only three, so these hide any that follow.
print_resolved_drop_in() {
    printf '%s\n[Resolve]\nDNS=\nDNS=%s\n' "$resolver_generated" "${name_servers[*]}"
    print_routes | xargs -r echo | sed 's/^/Domains=/'
    print_search_routes "${served_domains[@]}" | sed 's/^/Domains=/'
    print_cache_settings
    print_replaced_servers
}

print_networkd_drop_in() { printf '%s\n[Network]\nDNSDefaultRoute=no\n' "$resolver_generated"; }

# c-ares uses every server that Docker gives it. systemd-resolved omits those of a link that is no default route.
hide_networkd_servers() {
    local link drop_in
    while read -r link drop_in; do
        [ "$(link_setting default-route "$link")" = yes ] || continue
        note_change
        print_networkd_drop_in | put "$drop_in" 644
        resolvectl default-route "$link" no # A reload of systemd-networkd would interrupt the link.
    done < <(list_networkd_links)
}

restore_networkd_servers() {
    local link drop_in
    for link in $(list_hidden_links); do
        note_change
        resolvectl default-route "$link" yes || :
    done
    for drop_in in /etc/systemd/network/*.d/zz-rollcall.conf; do
        note_change
        rm "$drop_in"
        rmdir --ignore-fail-on-non-empty "${drop_in%/*}"
    done
}

# It closes its sockets meanwhile, so lookups fail for a moment. After a few restarts in a row, systemd would refuse to
# start it again.
reload_resolved() {
    systemctl reset-failed systemd-resolved
    systemctl try-reload-or-restart systemd-resolved
}

# Omits the comments, and the lines of print_search_routes. The case of a domain makes no difference.
print_essential_settings() {
    sed -E '/^#/d; /^Domains=~[^ ]+\.(local|internal|consul)\.[^ ]+$/d; s/.*/\L&/' "$1" 2>/dev/null
}

# systemd-resolved needs a reload only if those settings change. when_changed would also reload where it finds no stamp.
put_resolved_drop_in() {
    if [ "$(print_essential_settings "$tmp/drop-in")" != "$(print_essential_settings $resolved_drop_in)" ]; then
        note_change
        touch "$resolved_needs_reload"
    fi
    put $resolved_drop_in 644 <"$tmp/drop-in"
}

update_resolved_drop_in() {
    put_resolved_drop_in
    [ -e "$resolved_needs_reload" ] || return 0
    note_change
    reload_resolved
    rm "$resolved_needs_reload"
}

configure_resolved() {
    local is_changed=''
    print_resolved_drop_in >"$tmp/drop-in"
    cmp -s "$tmp/drop-in" $resolved_drop_in || is_changed=yes
    if grep -q 'links visible$' "$tmp/drop-in"; then
        restore_networkd_servers
        update_resolved_drop_in
    else
        update_resolved_drop_in
        hide_networkd_servers
    fi
    # The local resolver would notice the marked lines only after a while.
    [ -z "$is_changed" ] || quietly systemctl try-reload-or-restart "$resolver_unit"
    [ -z "$is_changed" ] || has_search_routes || say "New search domains apply once you run: $restart_resolved"
}

# Fails if the host's sources or its cache settings have changed since configure_resolved.
is_resolved_current() {
    [ "$(print_cache_settings | grep "^$own_mark" && print_replaced_servers)" = \
        "$(grep -s "^$own_mark" $resolved_drop_in)" ]
}
