# The resolver as earlier releases set it up. An upgrade must not change how a host resolves, so their lists of name
# servers follow the cluster until `resolver enable` or `disable`.

# ── release 1.1, which put a block with two servers before the host's own ──

old_dhclient_hook=/etc/dhcp/dhclient-enter-hooks.d/rollcall
old_block_begin='# Start of the lines that rollcall resolver maintains'
old_block_end='# End of the lines that rollcall resolver maintains'

# A filter. The last line of the block may be missing, so the block ends where its own kinds of line do.
without_old_block() {
    awk -v begin="$old_block_begin" -v end="$old_block_end" '
        $0 == begin { expects = "servers"; n = 0; next }
        expects == "servers" && /^nameserver / && ++n <= 3 { next }
        expects != "" && /^(options timeout:1 attempts:5|search \.)$/ { expects = "end"; next }
        { expects = "" }
        $0 != end'
}

# Prints a file that has the block, or the drop-in of systemd-resolved, with the present servers and domains.
replace_old_servers() { # FILE
    awk -v begin="$old_block_begin" -v first="$loopback_address" -v second="${servers[0]}" \
        -v third="${servers[1]:-${servers[0]}}" -v domains="${resolver_domains[*]/#/\~}" '
        $0 == begin { at = NR }
        at && NR == at + 2 && /^nameserver / { $2 = second }
        at && NR == at + 3 && /^nameserver / { $2 = third }
        /^DNS=./ { $0 = "DNS=" first " " second " " third }
        /^Domains=/ { $0 = "Domains=" domains }
        { print }' "$1"
}

update_old_block() {
    local file
    write_resolver_config "$loopback_address"
    quietly systemctl try-reload-or-restart "$resolver_unit"
    for file in "$resolv_conf_head" "$resolvconf_head" "$(readlink -f "$resolv_conf")"; do
        ! grep -qsxF "$old_block_begin" "$file" || rewrite "$file" replace_old_servers "$file"
    done
    [ ! -e "$resolved_drop_in" ] || update_resolved_drop_in replace_old_servers "$resolved_drop_in"
}

# ── release 1.0, which replaced the host's name servers with the cluster's ──

old_resolver=$state/resolver # holds the method
old_resolvconf_unit=rollcall-resolvconf.service
declare -A old_resolver_files=(
    [resolved]=/etc/systemd/resolved.conf.d/zz-rollcall.conf
    [networkmanager]=/etc/NetworkManager/conf.d/rollcall.conf
    [resolvconf]=$state/resolvconf.conf
    [plain]=$resolv_conf
)

reload_old_resolver() { # METHOD
    reload_owner "$1"
    [ "$1" != resolvconf ] || systemctl try-restart $old_resolvconf_unit || :
}

refresh_old_resolver() {
    local method file
    [ -e "$old_resolver" ] && ! runs_node || return 0
    read -r method _ <"$old_resolver"
    file=${old_resolver_files[$method]}
    grep -qsxF "$generated" "$file" || return 0
    awk -v list="${servers[*]}" '
        /^servers=/ { gsub(/ /, ",", list); print "servers=" list; next }
        !/^(nameserver |DNS=.)/ { print; next }
        !n {
            n = split(list, each, " ")
            for (i = 1; i <= n; i++) print (/^DNS/ ? "DNS=" : "nameserver ") each[i]
        }' "$file" >"$tmp/refreshed"
    cmp -s "$tmp/refreshed" "$file" || rewrite "$file" cat "$tmp/refreshed"
    when_changed resolver "$file" -- reload_old_resolver "$method"
}

remove_old_resolver() {
    local method file
    [ -e "$old_resolver" ] || return 0
    read -r method _ <"$old_resolver"
    file=${old_resolver_files[$method]}
    if [ -e "$units/$old_resolvconf_unit" ]; then
        systemctl --quiet disable --now $old_resolvconf_unit || :
        rm "$units/$old_resolvconf_unit" "$file"
    elif [ "$method" = plain ] && grep -qsxF "$generated" "$file"; then
        if grep -qxF "$block_title" "$file"; then
            rewrite "$file" with_block "$state/resolv.conf.before"
        else
            rewrite "$file" cat "$state/resolv.conf.before"
        fi
    elif grep -qsxF "$generated" "$file"; then
        rm "$file"
        reload_old_resolver "$method"
    fi
    rm -f "$old_resolver" "$state"/{resolver-verified,applied/resolver,resolv.conf.before}
}
