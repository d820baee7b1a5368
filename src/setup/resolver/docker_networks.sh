# Keeps Docker's internal networks from reaching other name servers through the local resolver.
#
# Before release 26, Docker asks a loopback name server from the host, even for an internal network (CVE-2024-29018).
# It asks any other from the container, which an internal network prevents. So does a macvlan or ipvlan network.
# The queries of both kinds look alike, so no list of name servers suits both. The agent raises an alert if a network
# of the other kind comes later; see agent/container/io/network_watch.c.

internal_networks='^true '
lan_networks='^false (macvlan|ipvlan) '
open_networks=$resolver_dir/open-networks

lists_loopback_address() { is_among "$loopback_address" "${name_servers[*]}"; }

docker_version() { ask_docker version -f '{{.Server.Version}} {{.Server.BuildTime}}'; }

# Debian 12 has the fix since its revision deb12u2, which the engine shows only by the time of its build.
has_old_docker() {
    local version built
    read -r version built <<<"$(docker_version)"
    [[ $version != 20.10.24+dfsg1 || ${built:0:10} < 2026-12-22 ]] && [[ $version =~ ^(1?[0-9]|2[0-5])\. ]]
}

list_networks() { # PATTERN
    { ask_docker network ls --format '{{.Internal}} {{.Driver}} {{.Name}}' || :; } | sed -En "/$1/s/.* //p"
}

# Succeeds if the network has containers, and each has its own name servers.
has_own_dns() { # NETWORK
    local containers
    mapfile -t containers < <(ask_docker ps --all --quiet --filter "network=$1")
    [ ${#containers[@]} -gt 0 ] && ! is_among 0 "$(ask_docker inspect -f '{{len .HostConfig.DNS}}' "${containers[@]}")"
}

list_dependent_networks() { # PATTERN
    local network
    for network in $(list_networks "$1"); do
        has_own_dns "$network" || echo "$network"
    done | xargs
}

# The choice outlasts a stop of Docker, and a network that Compose has removed for now.
must_omit_loopback_address() {
    local was_omitted=''
    [ ! -e "$resolver_name_servers" ] || grep -qF "$loopback_address" "$resolver_name_servers" || was_omitted=yes
    if ! docker_version >/dev/null; then
        is_installed dockerd && [ -n "$was_omitted" ]
    else
        has_old_docker && [ -z "$(list_dependent_networks "$lan_networks")" ] &&
            [ -n "$was_omitted$(list_networks "$internal_networks")" ]
    fi
}

# Tells the agent which internal networks `enable --force` has left open, so that they raise no alert.
record_open_networks() {
    local internal=''
    docker_version >/dev/null || return 0
    if [ -n "$is_forced" ] && has_old_docker && lists_loopback_address; then
        internal=$(list_dependent_networks "$internal_networks")
    fi
    if [ -n "$internal" ]; then
        put "$open_networks" 644 <<<"$internal"
    else
        rm -f "$open_networks"
    fi
}

check_internal_networks() {
    local internal='' lan remedy="Run \`sudo rollcall resolver enable\` again, and restart its containers."
    ! is_port_53_taken || return 0
    ! has_old_docker || internal=$(list_dependent_networks "$internal_networks")
    lan=$(list_dependent_networks "$lan_networks")
    if [ -n "$internal" ] && [ -n "$lan" ]; then
        [ "$command$is_forced" = enableyes ] ||
            report error "Docker before 26 cannot give DNS to the network $lan and keep the network $internal closed" \
                "Upgrade Docker, or start the containers of $internal with --dns ${container_addresses[0]}," \
                "which they cannot reach. To let them resolve outside names instead, give \`resolver enable\` --force."
    elif [ "$command" != check ]; then
        return 0
    elif [ -n "$internal" ] && lists_loopback_address; then
        report error "Docker before 26 lets the internal network $internal resolve outside names" "$remedy"
    elif [ -n "$lan" ] && [ -e "$loopback_flag" ] && ! lists_loopback_address; then
        report error "Docker's network $lan cannot reach the local resolver" "$remedy"
    fi
}
