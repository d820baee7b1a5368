# Checks that the local resolver can work on this host without changing how names outside the servers' domains resolve.
# `enable` refuses after an error, and `check` repeats all of it for `rollcall doctor`, because hosts change.

# report error|warning PROBLEM REMEDY_LINE...: cli/doctor/local_resolver.c reads this format.
report() {
    echo "$1: $2"
    printf '  %s\n' "${@:3}"
}

# Prints the findings, and fails if one is an error.
print_findings() { awk '{ print } /^error: / { status = 1 } END { exit status }'; }

# ── before any change ──

# A node of kind or k3d runs in a container, and does not count.
is_kubernetes_node() {
    local file
    ! compgen -G '/var/lib/kubelet/*' >/dev/null || return 0
    while read -r file; do
        [ ! "${file%/*}/ns/net" -ef /proc/self/ns/net ] || return 0
    done < <(grep -lsxE 'kubelet|kubelite|k3s(-server|-agent)?' /proc/[0-9]*/comm)
    return 1
}

check_kubernetes() {
    local severity=error
    is_kubernetes_node || return 0
    ! is_resolver_enabled || severity=warning # The operator may have given kubelet a resolv.conf of its own.
    report $severity "this is a Kubernetes node, whose cluster DNS cannot use a local resolver" \
        "Instead, let CoreDNS forward the service domain; see: rollcall doctor --snippet coredns"
}

uses_dns_over_tls() {
    local link global
    global=$(resolved_setting DNSOverTLS)
    [ -z "$global" ] || is_among "${global##* }" 'no false off 0' || return 0
    for link in $(list_default_links); do
        [[ ! $(link_setting dnsovertls "$link") =~ yes|opportunistic ]] || return 0
    done
    return 1
}

check_resolved_transport() {
    if uses_dns_over_tls; then
        report error "systemd-resolved uses DNSOverTLS, but the local resolver sends queries unencrypted" \
            "Let unbound or stubby on 127.0.0.2 encrypt them, and set DNS=127.0.0.2, Domains=~. and DNSOverTLS=no." \
            "See \"Encrypted DNS\" in hosts.md."
    elif [[ $(list_sources "$(list_default_links)") =~ ([0-9.]+\.[0-9]+|\[[^]]*\]):[0-9]+ ]]; then
        report error "systemd-resolved has the name server ${BASH_REMATCH[0]}, but the local resolver drops its port" \
            "Remove it from DNS=, keep Domains=, and put these lines into $resolver_dir/conf.d/own.conf." \
            "Create that directory first. If the server is for all names, omit DOMAIN." \
            "  [forward DOMAIN]" "  upstreams = ${BASH_REMATCH[0]}"
    fi
}

# Tailscale must take the local resolver for the host's own name server.
check_tailscale() {
    is_owned_by_tailscale && ! is_behind_tailscale || return 0
    report error "Tailscale has replaced $resolv_conf, and must hand it back while rollcall changes it" \
        "sudo tailscale set --accept-dns=false" "sudo rollcall resolver enable" "sudo tailscale set --accept-dns=true"
}

# ConnMan takes even a dormant link for an uplink, unless its name begins with an entry of the blacklist. A list in the
# file replaces the default one.
check_connman() {
    local config=/etc/connman/main.conf key=NetworkInterfaceBlacklist list entry
    is_active connman 2>/dev/null || return 0
    list=$(grep -s "^\s*$key\s*=" $config | tail -n 1) || list=vmnet,vboxnet,virbr,ifb,ve-,vb-,ham
    list=$(sed 's/.*=\s*//; s/,\?\s*$//' <<<"$list")
    for entry in ${list//,/ }; do
        [[ $link_name != "$entry"* ]] || return 0
    done
    report error "ConnMan would move this host's default route to $link_name, the interface of the local resolver" \
        "Put this line under [General] in $config, in place of any with that key, and restart connman:" \
        "  $key = ${list:+$list,}$link_name"
}

check_prerequisites() { # MANAGER
    check_kubernetes
    check_connman
    check_consul
    check_internal_networks
    check_tailscale
    [ "$1" != resolved ] || check_resolved_transport
}

# ── once the local resolver runs ──

# The local resolver keeps other users from binding its address, but cannot evict one who came first. ss prints no uid
# for root.
check_loopback_address() {
    local uid
    [ -e "$loopback_flag" ] || return 0
    for uid in $(ss -Huane src "$loopback_address:53" | grep -oP ' uid:\K[0-9]+' | sort -u); do
        [ "$uid" = "$(systemctl show -P UID "$resolver_unit")" ] ||
            report error "user $uid has bound $loopback_address:53, and can answer this host's lookups" \
                "End the process of that user, which this command shows: sudo ss -uanpe src $loopback_address:53"
    done
}

# Joins the bridge as a container does, with its last address. Succeeds if there is no such bridge.
responds_on_bridge() (
    local gateway broadcast probe=rollcall-probe
    read -r gateway broadcast < <(ip -o -4 address show dev "$1" 2>/dev/null | awk '$5 == "brd" { print $4, $6 }') ||
        return 0
    exec 8>/run/$probe.lock
    flock 8
    trap 'ip link delete rollcall-probe; ip netns delete rollcall-probe' EXIT
    ip netns delete $probe 2>/dev/null || :
    ip netns add $probe
    # A bridge may borrow the lowest MAC address of its ports, and a change of it stalls the containers.
    ip link add $probe address fe:ff:ff:ff:ff:ff up master "$1" type veth peer name eth0 netns $probe
    ip -n $probe address add "${broadcast%.*}.$((${broadcast##*.} - 1))/${gateway#*/}" dev eth0
    ip -n $probe link set eth0 up
    ip -n $probe route add default via "${gateway%/*}"
    responds "${container_addresses[0]}" ip netns exec $probe
)

# Whatever the host masquerades gets responses, so the rules must not match its neighbours.
report_blocked_bridge() { # BRIDGE
    local subnet
    subnet=$(ip -4 route show dev "$1" proto kernel | awk 'NR == 1 { print $1 }')
    report error "containers on $1 cannot reach the local resolver" \
        "The firewall must forward and masquerade their traffic to it. With iptables, the rules are:" \
        "  sudo iptables -I FORWARD -i $1 -o $link_name -j ACCEPT" \
        "  sudo iptables -I FORWARD -i $link_name -o $1 -j ACCEPT" \
        "  sudo iptables -t nat -I POSTROUTING -s $subnet -o $link_name -j MASQUERADE" \
        "With nftables, use the names of your own tables and chains in:" \
        "  sudo nft insert rule inet filter forward iifname $1 oifname $link_name accept" \
        "  sudo nft insert rule inet filter forward iifname $link_name oifname $1 accept" \
        "  sudo nft insert rule ip nat postrouting ip saddr $subnet oifname $link_name masquerade" \
        "Also add the rules to the firewall's configuration, or containers lose DNS at its next start."
    lists_loopback_address || echo "  Without $loopback_address, each new network needs such rules too."
}

ask_docker() { is_active docker && timeout 10 docker "$@"; } 2>/dev/null # A request would start a stopped engine.

list_routed_networks() {
    ask_docker network ls --filter driver=bridge --format '{{.Internal}} {{.ID}}' | sed -n 's/^false //p'
}

# Docker's other networks use the loopback address, if there is one. Podman's older CNI masquerades only real
# containers, and so cannot be probed.
list_bridges() {
    echo docker0 podman0
    lists_loopback_address || list_routed_networks | sed 's/^/br-/'
}

check_firewall() {
    local bridge
    [ $EUID -eq 0 ] || return 0
    responds "${container_addresses[0]}" || return 0
    for bridge in $(list_bridges); do
        responds_on_bridge "$bridge" || report_blocked_bridge "$bridge"
    done
    iptables -t nat -C POSTROUTING -o "$link_name" -j MASQUERADE >/dev/null 2>&1 || return 0
    report warning "the firewall lets other hosts query the local resolver" \
        "Limit the rule \`-o $link_name -j MASQUERADE\` to the containers' subnet, as with -s 172.17.0.0/16."
}

# ── once the host uses it ──

list_own_servers() {
    without_block "$resolv_conf" | awk '$1 == "nameserver" && $2 != "127.0.0.53" { print $2 }'
    [ ! -e "$resolved_drop_in" ] || list_sources "$(list_default_links)"
}

list_servers_on_this_host() {
    local each
    for each in $(list_own_servers); do
        if is_this_host "$each" && ! is_rollcall_server "$each"; then
            echo "$each"
        fi
    done
}

is_rollcall_server() { grep -qxF "server $1 53" "$relay_routes"; }

# dnsmasq lists its upstreams in servers.bind. A test name could take another upstream, and miss the loop.
check_loops() {
    local each upstreams
    for each in $(list_servers_on_this_host); do
        sleep 2 # dnsmasq may read resolv.conf only once a second.
        upstreams=$(query_dns "$(endpoint "$each" 53)" servers.bind TXT) || continue
        [[ $upstreams =~ ("$loopback_address"|"${container_addresses[0]}")# ]] || continue
        report error "dnsmasq on $each takes its upstreams from resolv.conf, and forms a loop with the local resolver" \
            "Put \`no-resolv\` and a line \`server=ADDRESS\` for each upstream into its configuration, and restart it."
    done
}

# The operator may have replaced the host's name servers with rollcall's by hand.
check_own_servers() {
    local each
    for each in $(list_own_servers); do
        is_rollcall_server "$each" || return 0
    done
    report warning "this host has no name server besides rollcall, so other names fail too while rollcall is down" \
        "Put your network's name servers in place of rollcall's, in the marked lines of $resolv_conf or in DNS=."
}

check_effects() { # MANAGER
    check_loops
    check_own_servers
    if [ "$1" = resolved ] && has_container_engine && has_several_sources; then
        report warning "systemd-resolved has several sources of name servers, and the default bridge gets them all" \
            "Programs with c-ares, such as gRPC and Envoy, can miss services there. Start their containers" \
            "on another network, or with --dns ${container_addresses[0]}."
    fi
}

# ── later ──

check_set_up() { # MANAGER
    local remedy="Run \`sudo rollcall resolver enable\` again."
    if [ "$1" != "$(cat "$resolver_manager")" ]; then
        report warning "another program now manages $resolv_conf" "$remedy"
    elif [ "$1" = resolved ] && ! is_resolved_current; then
        report warning "the set-up does not match the name servers or cache settings of systemd-resolved" "$remedy" \
            "That can reload systemd-resolved, during which lookups fail for a moment."
    elif [ "$1" = resolved ] && ! has_search_routes; then
        report warning "systemd-resolved can send a service's name to the name server of a search domain" "$remedy" \
            "Then run \`$restart_resolved\`, during which lookups can fail for a moment."
    elif [ "$1" = file ] && is_replaced_by_proxmox; then
        report warning "Proxmox will replace $resolv_conf at this container's next start" "$remedy"
    elif is_dhclient_hook_outdated; then
        report warning "the hook of dhclient differs from the one that this release writes" "$remedy"
    fi
}

# Lookups do not show its absence, until the local resolver fails too. Without D-Bus, only root can ask systemd.
check_relay() {
    [ $EUID -ne 0 ] || is_active "$relay_unit" ||
        report warning "$relay_unit is not running, so all lookups will fail whenever the local resolver does" \
            "See \`sudo journalctl -u $relay_unit -n 20\`, and run \`sudo rollcall resolver enable\` again."
}

command_check() {
    local manager
    check_operands 0 0
    is_resolver_enabled || fail "the resolver is not enabled"
    [ ! -e "$resolver_name_servers" ] || read -r -a name_servers <"$resolver_name_servers"
    manager=$(detect_manager 2>/dev/null) # Without root, systemctl may complain.
    {
        check_set_up "$manager"
        check_prerequisites "$manager"
        check_relay
        check_loopback_address
        check_firewall
        check_published_ports
        check_effects "$manager"
    } | print_findings
}
