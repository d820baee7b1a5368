# The resolver of a host that joined with release 1.0, which replaced the host's name servers with the cluster's. An
# upgrade must not change how a host resolves, so that list follows the servers until `resolver enable` or `disable`.
# shellcheck shell=bash disable=SC2034,SC2154 # The parts share variables.

old_resolver=$state/resolver # holds the method
old_resolvconf_unit=rollcall-resolvconf.service
declare -A old_resolver_files=(
    [resolved]=/etc/systemd/resolved.conf.d/zz-rollcall.conf
    [networkmanager]=/etc/NetworkManager/conf.d/rollcall.conf
    [resolvconf]=$state/resolvconf.conf
    [plain]=$resolv_conf
)

reload_old_resolver() { # METHOD
    case $1 in
    resolved) systemctl try-reload-or-restart systemd-resolved || : ;;
    networkmanager) systemctl try-reload-or-restart NetworkManager || : ;;
    resolvconf) systemctl try-restart $old_resolvconf_unit || : ;;
    esac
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
        }' "$file" >"$tmp/edited"
    cmp -s "$tmp/edited" "$file" || put_resolver_file "$file" <"$tmp/edited"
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
        sed -n "/^$block_begin\$/,/^$block_end\$/p" "$file" | cat - "$state/resolv.conf.before" >"$tmp/edited"
        put_resolver_file "$file" <"$tmp/edited"
    elif grep -qsxF "$generated" "$file"; then
        rm "$file"
        reload_old_resolver "$method"
    fi
    rm -f "$old_resolver" "$state"/{resolver-verified,applied/resolver,resolv.conf.before}
}
