# Checks that containers can connect to the ports that their own host publishes, because DNS sends them there.

ask_podman() { [ -S /run/podman/podman.sock ] && timeout 10 podman "$@"; } 2>/dev/null # The agent needs that socket.

# Prints ADDRESS:PORT/CONTAINER for each container that the agent registers.
list_container_endpoints() {
    timeout 10 rollcall agent --dry-run 2>/dev/null |
        awk '/  container / && $3 ~ /^[0-9.]+:/ && $3 !~ /^127/ { print $3 "/" substr($2, 1, 12) }'
}

print_first_pid() { # ASK_FUNCTION NETWORK
    "$1" inspect -f '{{.State.Pid}}' "$("$1" ps -q -f "network=$2" | sed 1q)" || :
}

# Prints the process ID of one container on each bridge that is not internal.
list_probing_pids() {
    local network
    for network in $(list_routed_networks); do
        print_first_pid ask_docker "$network"
    done
    for network in $(ask_podman network ls --filter driver=bridge --format '{{.Internal}} {{.Name}}' |
        sed -n 's/^false //p'); do
        print_first_pid ask_podman "$network"
    done
}

list_podman_bridges() { ask_podman network ls --filter driver=bridge --format '{{.NetworkInterface}} {{.Name}}' || :; }

# Prints nothing for a container of Docker, or one on the host's network.
list_podman_networks_of() { # CONTAINER
    # shellcheck disable=SC2016 # a template
    ask_podman inspect -f '{{range $name, $_ := .NetworkSettings.Networks}}{{println $name}}{{end}}' "$1" |
        grep -xFf <(list_podman_bridges | cut -d ' ' -f 2) | xargs || :
}

# Prints BRIDGE ADDRESS PORT if a port of this host is open, but not to the container of the process. If both ends are
# on Podman's bridges, the network of that container and those of the port follow.
print_if_blocked() { # ADDRESS:PORT/CONTAINER PID
    local source bridge network targets='' host port container enter=(nsenter --net --target "$2")
    IFS=:/ read -r host port container <<<"$1"
    is_this_host "$host" && connects "$host" "$port" && ! connects "$host" "$port" "${enter[@]}" 2>/dev/null || return 0
    source=$("${enter[@]}" ip route get "$host" 2>&1 | grep -oP 'src \K\S+') || return 0
    bridge=$(ip route get "$source" | grep -oP 'dev \K\S+')
    network=$(list_podman_bridges | awk -v bridge="$bridge" '$1 == bridge { print $2 }')
    [ -z "$network" ] || targets=$(list_podman_networks_of "$container")
    if [ -z "$targets" ]; then
        [[ ! $bridge =~ ^br-[0-9a-f]{12}$ ]] || bridge=br-+ # Compose creates its networks again under other names.
        echo "$bridge $host $port"
    elif ! is_among "$network" "$targets"; then # With Podman, a container may not reach its own published port.
        echo "$bridge $host $port $network $targets"
    fi
}

# Docker forwards a published port for other hosts, but a container's connection passes the host's input rules. Podman
# forwards that too, from one bridge to the other, which it blocks by default since release 6.
report_blocked_port() { # BRIDGE ADDRESS PORT SOURCE_NETWORK TARGET_NETWORKS
    if [ -z "$4" ]; then
        report warning "containers on $1 cannot connect to $2:$3, which this host publishes" \
            "The firewall must accept that as input. With ufw, run:" \
            "  sudo ufw prepend allow in on $1 to $2 port $3 proto tcp"
    else
        report warning "containers on Podman's network $4 cannot connect to $2:$3, which is published from ${5// /, }" \
            "Podman 6 isolates its networks from each other. Remove both, and create them again as in:" \
            "  sudo podman network create -o isolate=false NAME" \
            "The default network, podman, cannot be removed, so move its containers to such a network."
    fi
}

check_published_ports() {
    local pids endpoints pid each bridge address port source targets
    [ $EUID -eq 0 ] && is_active rollcall-agent || return 0
    pids=$(list_probing_pids)
    [ -n "$pids" ] || return 0
    endpoints=$(list_container_endpoints) || :
    for pid in $pids; do
        for each in $endpoints; do
            print_if_blocked "$each" "$pid" &
        done
        wait
    done | sort -u | while read -r bridge address port source targets; do
        report_blocked_port "$bridge" "$address" "$port" "$source" "$targets"
    done
}
