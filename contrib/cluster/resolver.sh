# Points the host's resolver at the cluster, with the snippets of `rollcall doctor`. The file $state/resolver records
# the method and the service domain.
# shellcheck shell=bash disable=SC2034,SC2154 # The parts share variables.

resolv_conf=/etc/resolv.conf
saved_resolv_conf=$state/resolv.conf.before
resolver_verified=$state/resolver-verified # holds the method
resolvconf_unit=rollcall-resolvconf.service
declare -A resolver_files=(
    [resolved]=/etc/systemd/resolved.conf.d/zz-rollcall.conf
    [networkmanager]=/etc/NetworkManager/conf.d/rollcall.conf
    [resolvconf]=$state/resolvconf.conf
    [plain]=$resolv_conf
)

# Prints the method that suits the program that manages resolv.conf.
detect_resolver() {
    local origin
    origin=$(readlink -f $resolv_conf && grep -s '^#' $resolv_conf) || :
    if is_active systemd-resolved && grep -qsE '^nameserver +127\.0\.0\.53' $resolv_conf; then
        echo resolved
    elif [[ $origin == *NetworkManager* ]] && is_active NetworkManager; then
        echo networkmanager
    elif [[ $origin == *resolvconf* ]] && command -v resolvconf >/dev/null; then
        echo resolvconf
    elif [ -L $resolv_conf ]; then
        fail "an unknown program manages $resolv_conf; omit --resolver, and follow the advice of rollcall doctor"
    else
        echo plain
    fi
}

# A node uses only itself, because it would take other nodes in resolv.conf for upstreams.
name_servers() {
    if ! runs_node; then
        echo "${servers[*]}"
    elif [[ $(setting dns listen 127.0.0.1:53) =~ (127\.0\.0\.1|0\.0\.0\.0):53($|[ ,]) ]]; then
        echo 127.0.0.1
    else
        echo "$address"
    fi
}

# print_snippet NAME DOMAIN: the doctor would list the nodes that are running now, so it only supplies the form.
print_snippet() {
    echo "$generated"
    ROLLCALL_CONFIG=/dev/null rollcall doctor --snippet "$1" --domain "$2" --dns 192.0.2.1 |
        awk -v list="$(name_servers)" '
            /^#/ { next }
            !sub(/192\.0\.2\.1(:53)?$/, "") { print; next }
            /^servers=/ { gsub(/ /, ",", list); print $0 list; next }
            { n = split(list, each, " "); for (i = 1; i <= n; i++) print $0 each[i] }'
}

print_resolver_file() { # METHOD DOMAIN
    case $1 in
    resolved | networkmanager)
        print_snippet "$1" "$2"
        ;;
    resolvconf)
        print_snippet resolv "$2" | grep -v ^search
        ;;
    plain)
        # Of two options, the later one wins, so the operator's stay in effect.
        print_snippet resolv "$2"
        grep -sE '^(options|sortlist)' "$saved_resolv_conf" || :
        ;;
    esac
}

reload_resolver() { # METHOD
    case $1 in
    resolved) systemctl reload-or-restart systemd-resolved ;;
    networkmanager) systemctl reload NetworkManager ;;
    resolvconf) systemctl restart $resolvconf_unit ;;
    esac
}

# resolvconf keeps its records in /run, so a unit adds this one at each boot.
install_resolvconf_unit() {
    put_unit $resolvconf_unit <<END
$generated
[Unit]
Description=Add the rollcall servers to resolv.conf
After=resolvconf.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c 'resolvconf -a lo.rollcall <${resolver_files[resolvconf]}'
ExecStop=resolvconf -d lo.rollcall

[Install]
WantedBy=multi-user.target
END
    enable_unit $resolvconf_unit
}

is_generated() { [ "$(head -n 1 "$1" 2>/dev/null)" = "$generated" ]; }

# In a container, resolv.conf is a mount point, which cannot be replaced.
put_resolver_file() { # FILE
    if mountpoint -q "$1"; then
        cat >"$1"
    else
        put "$1" 644
    fi
}

write_resolver_file() { # METHOD DOMAIN
    local file=${resolver_files[$1]}
    print_resolver_file "$1" "$2" >"$tmp/resolver"
    cmp -s "$tmp/resolver" "$file" || put_resolver_file "$file" <"$tmp/resolver"
    when_changed resolver "$file" -- reload_resolver "$1"
}

# Follows a change of the servers, unless someone has since replaced the file.
apply_resolver() {
    local method domain
    [ -e "$state/resolver" ] || return 0
    read -r method domain <"$state/resolver"
    ! is_generated "${resolver_files[$method]}" || write_resolver_file "$method" "$domain"
}

restore_resolver() {
    local method file
    [ -e "$state/resolver" ] || return 0
    rm -f "$resolver_verified"
    read -r method _ <"$state/resolver"
    file=${resolver_files[$method]}
    if [ "$method" = resolvconf ]; then
        [ ! -e "$units/$resolvconf_unit" ] || quietly systemctl disable --now $resolvconf_unit
        rm -f "$units/$resolvconf_unit" "$file"
    elif [ "$method" = plain ]; then
        ! is_generated "$file" || put_resolver_file "$file" <"$saved_resolv_conf"
    else
        ! is_generated "$file" || rm "$file"
        reload_resolver "$method"
    fi
    rm -f "$state/resolver" "$state/applied/resolver" "$saved_resolv_conf"
}

resolves() { timeout 15 getent ahosts "$1" >/dev/null; }

check_verified_names() {
    local each
    for each in "${verified_names[@]}"; do
        resolves "$each" || fail "--verify $each: the name does not resolve even now"
    done
}

# Finds what would make --resolver fail, before the command changes anything.
check_resolver_options() {
    [ -n "$with_resolver" ] || return 0
    # An interrupted attempt may have broken the names, so configure_resolver undoes it before it checks them.
    if [ ! -e "$state/resolver" ] || [ -e "$resolver_verified" ]; then
        check_verified_names
    fi
    detect_resolver >/dev/null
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

# Prints what is wrong with resolution, or nothing.
find_resolver_problem() { # DOMAIN NAME...
    local each
    for each in "ns.$1" "${@:2}"; do
        if ! resolves "$each" && ! { sleep 2 && resolves "$each"; }; then
            echo "$each does not resolve"
            return
        fi
    done
}

save_resolv_conf() {
    if [ -s $resolv_conf ]; then
        put "$saved_resolv_conf" 644 <$resolv_conf
    else
        put "$saved_resolv_conf" 644 <<<'# This file was empty.'
    fi
}

configure_resolver() {
    local method domain names problem file
    if [ -e "$resolver_verified" ] && is_generated "${resolver_files[$(cat "$resolver_verified")]}"; then
        apply_resolver
        return
    fi
    method=$(detect_resolver)
    file=${resolver_files[$method]}
    if [ "$method" != plain ] && [ -e "$file" ] && ! is_generated "$file"; then
        fail "$file is your own; remove it, or omit --resolver"
    fi
    domain=$(as_host status dns --json | json_strings domain_0)
    restore_resolver # An interrupted attempt may have broken the names that are compared.
    names=$(names_to_keep)
    [ "$method" != plain ] || save_resolv_conf
    put "$state/resolver" 644 <<<"$method $domain"
    on_failure=restore_resolver
    [ "$method" != resolvconf ] || install_resolvconf_unit
    write_resolver_file "$method" "$domain"
    # shellcheck disable=SC2086 # Names contain no spaces.
    problem=$(find_resolver_problem "$domain" $names)
    if [ -n "$problem" ]; then
        as_host doctor 2>&1 | grep -v '^ok' >&2 || :
        fail "with the cluster as name server, $problem. The host has joined, but its resolver is as before"
    fi
    on_failure=:
    put "$resolver_verified" 644 <<<"$method"
}
