# The commands that add, renew and remove hosts.

fail_to_list() { # WHAT
    if is_rejected as_admin; then
        fail "cannot list the $1: this server's token is refused; invite the server again from another one"
    fi
    fail "cannot list the $1. If etcd has only just returned, try again; otherwise see sudo rollcall doctor"
}

# Prints NAME ROLE ADDRESS STATE for each host. The list is derived from etcd's members, the nodes and the tokens, so
# there is no record that could disagree with them. See rollcall-cluster(8) for the states.
list_hosts() {
    local learner members nodes tokens
    need_quorum
    learner=$(etcd_at "$voter" get --print-value-only "$learner_key") || fail "cannot read from etcd"
    members=$(list_members) || fail "cannot list etcd's members"
    nodes=$(list_nodes) || fail_to_list nodes
    tokens=$(list_tokens) || fail_to_list tokens
    {
        echo "learner $learner"
        awk 'NF { print "member", $0 }' <<<"$members"
        awk 'NF { print "node", $0 }' <<<"$nodes"
        awk 'NF { sub(/\.[0-9]+$/, "", $1); print "token", $1 }' <<<"$tokens"
    } | awk '
        function role_of(host) {
            if (host in member) return "server"
            if (("admin-" host) in token && ("host-" host) in token) return "server"
            if (host in node || ("host-" host ".node") in token) return "node"
            return "host"
        }
        function state_of(host) {
            if (host in member && member[host] == "learner") return "joining"
            if (host in member && !(host in node)) return "down"
            if (host in member) return node[host]
            if (!(host in has_token)) return "removed"
            if (role_of(host) == "host") return "-"
            if (!(host in node)) return "invited"
            if (role_of(host) == "server") return "detached"
            return node[host]
        }
        $1 == "learner" { learner[$2] = $3 }
        $1 == "member" {
            host = $5
            if (host == "") host = learner[$3]
            if (host == "") host = $3
            member[host] = $4
            address[host] = $3
        }
        $1 == "node" { node[$2] = $4 }
        $1 == "node" && !($2 in address) { address[$2] = $3 }
        $1 == "token" { token[$2] = 1 }
        $1 == "token" && $2 ~ /^host-[a-z0-9-]+(\.node)?$/ {
            host = substr($2, length("host-") + 1)
            sub(/\.node$/, "", host)
            has_token[host] = 1
            if (!(host in address)) address[host] = "-"
        }
        END { for (host in address) print host, role_of(host), address[host], state_of(host) }' | sort
}

# Sets known_name, known_role, known_address and known_state for the host with that name or address, or empties them.
find_host() {
    local hosts
    hosts=$(list_hosts)
    read -r known_name known_role known_address known_state \
        <<<"$(awk -v key="$1" '$1 "" == key || $3 "" == key' <<<"$hosts")"
}

# The servers and nodes that have not been removed, as NAME ROLE ADDRESS. `renew` reads it when etcd cannot tell.
known_hosts=$state/known-hosts

# list_hosts lacks the address of a host that is down or has only been invited, so the one in the file stays.
update_known_hosts() {
    local hosts
    hosts=$(list_hosts) || return
    touch "$known_hosts"
    awk 'FILENAME != "-" { address[$1] = $3; next }
        $3 != "-" { address[$1] = $3 }
        $2 != "host" && $4 != "removed" && $1 in address { print $1, $2, address[$1] }' "$known_hosts" - <<<"$hosts" |
        put "$known_hosts" 644
}

# Prints the host's line of that file, or nothing.
recall_host() { grep -s "^$1 " "$known_hosts" || :; } # NAME

# Prepares a command that manages other hosts.
begin_on_server() {
    begin
    load_server_identity
    need_quorum
    load_servers_from_etcd
}

departed_s=3600

# Adds SECONDS since a host was last heard to the output of list_hosts, and a line for each host that shares a name.
# It omits those that have departed, but every name keeps a line, because its token is still valid.
add_last_heard() { # HEARD_HOSTS
    awk -v departed_s=$departed_s '
        FILENAME != "-" {
            n = ++n_heard[$1]
            address[$1, n] = $2
            idle[$1, n] = $3
            if (n == 1 || $3 < idle[$1, latest[$1]]) latest[$1] = n
            next
        }
        !($1 in latest) { print $0, "-"; next }
        $2 != "host" { print $0, idle[$1, latest[$1]]; next }
        {
            for (n = 1; n <= n_heard[$1]; n++)
                if (idle[$1, n] < departed_s || n == latest[$1]) print $1, $2, address[$1, n], $4, idle[$1, n]
        }' <(echo "$1") -
}

# Prints NAME CLIENT VERSION RESOLVER HOST_NAME for each agent with a host's token.
list_agents() {
    as_admin hosts --json 2>/dev/null |
        jq -r "$jq_authors"'.[] | "\(.token | invitation) \(.client) \(.version // "-") \(.resolver) \(.name)"' || :
}

# Prints NAME VERSION for each node that responds.
list_node_versions() {
    local node at node_state
    while read -r node at node_state; do
        [[ $at != - && $node_state != down ]] || continue
        ask "$(endpoint "$at" "$registry_port")" admin --timeout 2s status server --json 2>/dev/null |
            jq -r --arg node "$node" '"\($node) \(.server.rollcall_version)"' || :
    done < <(list_nodes)
}

# Adds VERSION and RESOLVER to the output of add_last_heard. The version of a server or a node is that of rollcalld.
add_reports() {
    awk '
        FILENAME == ARGV[1] { node_version[$1] = $2; next }
        FILENAME == ARGV[2] { report[$1, $2] = $3 " " $4; resolver[$1] = $4; next }
        $2 == "host" { print $0, (($1, $3) in report ? report[$1, $3] : "- -"); next }
        { print $0, ($1 in node_version ? node_version[$1] : "-"), ($1 in resolver ? resolver[$1] : "-") }
    ' <(list_node_versions) <(list_agents) -
}

# Prints NAME SECONDS for each silent item in the array at PATH.
list_silent() { # PATH NAME_FIELD COMMAND...
    as_admin "${@:3}" --json 2>/dev/null |
        jq -r "${1}[]?"' | select(.silent_since_us) | "\(.'"$2"') \(now - .silent_since_us / 1e6 | floor)"' || :
}

# Adds IS_SILENT to the output of add_reports. The agent of a server may outlive its node, and is then heard later.
# A server that has restarted does not know when a node was lost, so the time of that node's agent stands in.
add_silence() {
    awk '
        FILENAME == ARGV[1] { lost[$1] = $2; next }
        FILENAME == ARGV[2] { agent_lost[$1] = $2; next }
        ($4 == "down" || $4 == "disconnected") && !($1 in lost) {
            if ($1 in agent_lost) lost[$1] = agent_lost[$1]
            else if ($5 == "-") lost[$1] = "-"
        }
        $2 == "host" || !($1 in lost) || ($5 != "-" && $5 < lost[$1] && !($1 in agent_lost)) { print $0, "false"; next }
        { print $1, $2, $3, $4, lost[$1], "-", "-", "true" }
    ' <(list_silent .cluster.nodes name status cluster) <(list_silent . client hosts) -
}

print_hosts_as_json() {
    jq -c -n -R '[inputs | split(" ") | map(if . == "-" then null else . end)
        | {name: .[0], role: .[1], address: .[2], state: .[3], idle_s: (.[4] | if . then tonumber else . end),
           version: .[5], resolver: .[6], silent: (.[7] == "true")}]'
}

print_hosts() {
    awk '
        function span(s) {
            if (s < 120) return s "s"
            if (s < 7200) return int(s / 60) "m"
            return int(s / 3600) "h"
        }
        function heard(s, is_silent) {
            if (s == "-") return is_silent == "true" ? "silent" : s
            return is_silent == "true" ? "silent for " span(s) : span(s) " ago"
        }
        BEGIN {
            format = "%-20s %-7s %-16s %-9s %-15s %-8s %s\n"
            printf format, "NAME", "ROLE", "ADDRESS", "STATE", "HEARD", "VERSION", "RESOLVER"
        }
        { printf format, $1, $2, $3, $4, heard($5, $8), $6, $7 }'
}

command_list() {
    local hosts heard
    check_operands 0 0
    has_identity || exec rollcall hosts ${is_json:+--json} # A standalone server has only agents to list.
    is_dry_run=yes # It needs no lock.
    begin_on_server
    hosts=$(list_hosts)
    heard=$(list_heard_hosts)
    if [ -n "$is_json" ]; then
        add_last_heard "$heard" <<<"$hosts" | add_reports | add_silence | print_hosts_as_json
    else
        add_last_heard "$heard" <<<"$hosts" | add_reports | add_silence | print_hosts
    fi
}

# ── invite ──

invite() { # ROLE
    local contents='a token'
    [ "$1" = host ] || contents='tokens and certificates'
    step "create $contents for $target" create_invitation "$1"
    step "print the invitation of the $1 $target" print_invitation join "$1" "$target" "$target_address"
}

create_invitation() { # ROLE
    issue_certificates "$1" "$target" "$target_address"
    grant_tokens as_admin "$1" "$target"
    if [ "$1" != host ]; then
        echo "$target $1 $target_address" >>"$known_hosts"
        update_known_hosts
    fi
}

# A host would lose its token at once, or keep rights that its new role must not have.
check_role_is_kept() { # ROLE
    local tokens
    find_host "$target"
    if [ -n "$known_name" ] && [ "$known_role" != "$1" ] && [ "$known_state" != removed ]; then
        fail "$target is a $known_role; to make it a $1, first run: sudo rollcall cluster remove $target"
    fi
    tokens=$(list_tokens | select_tokens admin "$target")
    if [ "$1" != server ] && [ -n "$tokens" ]; then
        fail "$target still has an admin token; first run: sudo rollcall token revoke ${tokens%% *}"
    fi
}

advice_if_taken='choose another, or use sudo rollcall cluster remove or replace'

# An invitation may be repeated, but must not give away the name or the address of another host.
check_name_is_free() {
    find_host "$target"
    [ "$known_state" != removed ] || return 0
    if [ "${known_address:--}" != - ] && [ "$known_address" != "$target_address" ]; then
        fail "$target is the $known_role at $known_address; $advice_if_taken"
    fi
}

check_address_is_free() {
    find_host "$target_address"
    if [ -n "$known_name" ] && [ "$known_name" != "$target" ] && [ "$known_state" != joining ]; then
        fail "$target_address is the address of $known_name; $advice_if_taken"
    fi
}

# Earlier invitations stay valid, unless they grant more than the new one.
revoke_wider_tokens() {
    local tokens
    tokens=$(list_wider_tokens "$target")
    confirm_loss_of_leases "$tokens"
    [ -z "$tokens" ] || step "revoke the tokens of $target that have more rights" revoke_tokens "$tokens"
}

command_invite() {
    check_operands 0 0
    case $invited_role in
    '') usage_error "invite: expected --server NAME=ADDRESS, --node NAME=ADDRESS or --host NAME" ;;
    host) parse_name "$invited" ;;
    *) parse_host "$invited" ;;
    esac
    if [ "$invited_role" != server ]; then
        [ -n "$write_scope" ] || usage_error "invite: name the services that $target may register, as in --write web,db"
        [ -z "$with_ca_key" ] || usage_error "invite: --with-ca-key applies only to a server"
    fi
    check_invitation_output
    begin_on_server
    [ "$invited_role" = host ] || need_ca_key
    check_role_is_kept "$invited_role"
    check_name_is_free
    [ "$invited_role" = host ] || check_address_is_free
    revoke_wider_tokens
    invite "$invited_role"
}

# ── join ──

need_programs() { # ROLE
    local packages=()
    [ "$1" != host ] || return 0
    # rollcalld alone may be from rollcall-server-core, which has neither the unit nor the configuration.
    { is_installed rollcalld && [ -e "$main_config" ]; } || packages+=(rollcall-server)
    is_installed openssl || packages+=(openssl)
    is_installed jq || packages+=(jq)
    if [ "$1" = server ]; then
        is_installed etcd || packages+=(etcd-server)
        is_installed etcdctl || packages+=(etcd-client)
    fi
    [ ${#packages[@]} -eq 0 ] || fail "a $1 needs more packages; run: sudo apt-get install ${packages[*]}"
}

check_invitation_is_for_this_host() {
    # After a total loss, `init` gives the cluster a new ID, but can keep its CA.
    if [ "$cluster_id" != "${invitation[cluster]}" ] && ! cmp -s "$state/ca.pem" "$bundle/ca.pem"; then
        fail "this host is part of another cluster; run sudo rollcall cluster leave first"
    fi
    if [ "$name $role" != "${invitation[name]} ${invitation[role]}" ]; then
        fail "this host is the $role $name, but the invitation is for the ${invitation[role]} ${invitation[name]};" \
            "to change that, first run: sudo rollcall cluster leave"
    fi
    if [ "$address" != "${invitation[address]}" ] && [ "${invitation[kind]}" = renew ]; then
        fail "this host has joined at $address, but the renewal is for ${invitation[address]}"
    fi
}

adopt_invitation() {
    if has_identity; then
        load_identity
        check_invitation_is_for_this_host
    elif [ "${invitation[kind]}" = renew ]; then
        fail "this host has not joined, so there is nothing to renew; use sudo rollcall cluster invite"
    fi
    check_invitation_is_current
    cluster_id=${invitation[cluster]} name=${invitation[name]} role=${invitation[role]} address=${invitation[address]}
    # Configuration management repeats an invitation for years, while the servers change.
    if has_identity && [ "$(invitation_sum)" = "$(cat "$applied_invitation" 2>/dev/null)" ]; then
        return
    fi
    order_servers "${invitation[servers]}"
}

confirm_standalone_is_unused() {
    local services
    if is_standalone; then
        read_standalone
        services=$(services_in_backup true | paste -s -d ' ')
        [ -z "$services" ] || confirm "This host's server has instances of: $services
Only those in service files will move to the cluster. Save the others with rollcall backup."
    fi
}

applied_invitation=$state/applied/invitation
invitation_sum() { tail -n 1 "$tmp/received"; }

install_invitation() {
    choose_routable_only
    note_enabled_clients
    save_identity
    put "$state/version" 644 <<<"${invitation[version]}"
    install_credentials
    # This record is no change of the host, since each invitation of a server or a node differs.
    [ -z "$is_dry_run" ] || return 0
    mkdir -p "$stamps"
    invitation_sum >"$applied_invitation"
}

join_as_server() {
    local kind
    check_etcd_version
    check_etcd_unused
    await "reach an etcd quorum" has_quorum
    need_quorum
    find_member "$address"
    kind=$member_kind
    if [ "$kind" != voter ]; then
        check_members
    elif [ ! -d "$etcd_data/member" ]; then
        fail "this server has lost its etcd data; use: sudo rollcall cluster replace $name=$address"
    fi
    ensure "install the certificates and tokens in $state" install_invitation
    [ "$kind" = voter ] || step "add this host to etcd as a learner, which has no vote" add_learner
    ensure "start etcd" start_member
    ensure "run rollcalld as a node, with $node_config" start_node
    [ "$kind" = voter ] || step "promote this host to a voting member" promote_learner
    ensure "update this host's list of servers" follow_servers
}

# The last steps of `init` and `join`.
finish_joining() {
    ensure "write $client_config, and start the agent" start_agent
    [ ! -e "$own_instances" ] || step "hand this host's instances to the agent" hand_over_instances
    ! is_restoring || step "wait for the hosts and the check results, and then serve DNS to other hosts" open_dns
    ensure "start the timer that follows changes of the servers" start_refresh_timer
    [ -z "$with_resolver" ] || ensure_resolver "the cluster"
}

# Fails unless a server accepts the token, or clearly rejects the invitation. A certificate that is only out of its
# period may be due to this host's clock.
has_verdict_on_invitation() {
    local output
    output=$(as_host status server 2>&1) && return
    [[ $output =~ WRONGPASS|NOAUTH|NOPERM ]] && return
    [[ $output == *'invalid peer certificate'* && ! $output =~ not\ yet\ valid|has\ expired ]] || fail "$output"
}

# A token that has just been created may take a second to reach the other nodes.
check_invited_token() {
    [ -e "$bundle/host.token" ] || return 0
    credentials=$bundle
    await "reach a server" has_verdict_on_invitation
    retry 2 "use the invitation" as_host status server
}

# A node may lack etcdctl.
server_has_quorum() { as_host status cluster --json | jq -e '.cluster.fresh == 1' >/dev/null; }

join_cluster() {
    if runs_node; then
        check_settings
        confirm_standalone_is_unused
        ! has_identity || keep_own_certificates
    fi
    if [ "$role" = server ]; then
        join_as_server
    else
        ! runs_node || await "reach an etcd quorum" server_has_quorum
        ensure "install the certificates and the token in $state" install_invitation
        ! runs_node || ensure "run rollcalld as a node, with $node_config" start_node
    fi
    finish_joining
    has_changed || return 0
    conclude "$name has joined as a $role."
    if [ "$role" = server ] && [ $((${#servers[@]} % 2)) -eq 0 ]; then
        conclude "${#servers[@]} servers tolerate no more failures than $((${#servers[@]} - 1)); add another."
    fi
}

command_join() {
    check_operands 0 1 FILE
    make_temporary_directory
    # Read before locking, because the command at the other end of the pipe may hold the lock.
    if [ "${operands[0]:--}" != - ]; then
        [ -r "${operands[0]}" ] || fail "cannot read ${operands[0]}"
        read_invitation <"${operands[0]}"
    else
        [ ! -t 0 ] || usage_error "join: expected an invitation on standard input, or its file"
        read_invitation
    fi
    begin
    adopt_invitation
    need_programs "$role"
    if runs_node; then
        check_own_address "$address"
        check_certificates
    fi
    check_invited_token
    check_resolver_options
    if [ "${invitation[kind]}" = join ]; then
        join_cluster
    else
        ensure "install the renewed credentials in $state, and apply them" apply_renewal install_invitation
    fi
    report_changes
}

# ── refresh ──

# New endpoints would replace the node's process, and the cluster would take the new one for a node that has returned.
check_not_removed() {
    if ! is_among "$address" "${servers[*]}"; then
        fail "this server is no longer a member; run sudo rollcall cluster leave here, or replace on another server"
    fi
}

follow_servers() {
    if [ "$role" = server ]; then
        need_quorum
        load_servers_from_etcd
        check_not_removed
    else
        load_servers_from_node
    fi
    apply_servers
}

# Prints a checksum of what a refresh reads and writes, with few processes. Fails if a server does not respond.
refresh_sum() {
    local status file files=()
    status=$(as_host status --json) || return
    ! runs_node || status+=$(ask_own_node status --json) || return
    for file in "$script" "$main_config" "$etc"/conf.d/* "$client_config" "$state"/* "$resolver_dir"/*; do
        [ ! -f "$file" ] || files+=("$file")
    done
    grep -oE '"(endpoint|dns_listen|(forwarded_)?domain_[0-9]+)":"[^"]*"' <<<"$status" | cksum - "${files[@]}"
}

# The time and the refresh_sum of the last refresh that found nothing to do. It expires, because the sum cannot tell
# whether that refresh has got the same replies.
idle_refresh=$run/idle-refresh
idle_refresh_max_s=1800

is_refresh_redundant() { # SUM
    local since sum
    [ -r "$idle_refresh" ] || return
    read -r -d '' since sum <"$idle_refresh" || :
    [ "$sum" = "$1" ] && [ $((EPOCHSECONDS - since)) -lt $idle_refresh_max_s ]
}

command_refresh() {
    local before sum=''
    check_operands 0 1 ADDRESS
    [[ ${operands[0]:-10.0.0.1} =~ ^$address_pattern$ ]] || usage_error "refresh: invalid address \"${operands[0]}\""
    if [ -w "$state" ] && [ -z "${operands[*]}$with_resolver$is_dry_run" ]; then
        load_identity
        if [ "$role" != server ] && sum=$(refresh_sum 2>/dev/null) && is_refresh_redundant "$sum"; then
            return
        fi
    fi
    begin
    load_identity
    check_resolver_options
    before=${servers[*]}
    [ ${#operands[@]} -eq 0 ] || servers=("${operands[0]}")
    if [ -n "$is_dry_run" ]; then
        say "would ask ${servers[*]} for the list of servers, and apply it"
        return
    fi
    follow_servers
    [ "$role" != server ] || update_known_hosts 2>/dev/null || : # It needs a running node, which the rest does not.
    if [ -n "$sum" ] && [ "$sum" = "$(refresh_sum 2>/dev/null)" ]; then
        put "$idle_refresh" 600 <<<"$EPOCHSECONDS $sum"
    fi
    [ "${servers[*]}" = "$before" ] || say "The servers are now ${servers[*]}."
    [ -z "$with_resolver" ] || ensure_resolver "the cluster"
}

# ── renew ──

# apply_renewal FUNCTION: the function installs the credentials. If certificates have expired, the quorum returns only
# when most servers have been renewed, so its absence is an error only if this renewal has caused it.
apply_renewal() {
    if [ "$role" = host ] || has_quorum; then
        "$1"
        apply_all
        return
    fi
    "$1"
    [ "$role" != server ] || apply_etcd
    note_change
    if is_active rollcalld; then
        reload_node
    else
        systemctl --no-block restart rollcalld
    fi
    if (retry 10 "reach etcd" has_quorum) 2>/dev/null; then
        apply_all
    else
        say "  There is no etcd quorum yet. If the certificates of other servers have expired, renew those too."
    fi
}

# Only etcd knows for certain whether the host has been removed, and a certificate cannot be revoked.
renew_without_quorum() {
    check_own_certificate
    need_ca_key
    [ -z "$with_ca_key" ] || fail "--with-ca-key needs an etcd quorum"
    read -r known_name known_role known_address <<<"$(recall_host "$target")"
    [ -n "$known_name" ] || fail "there is no etcd quorum, and this server knows no server or node named $target"
    confirm "There is no etcd quorum, so this server cannot verify that $target ($known_address) is still a $known_role.
Do not continue if it has been removed: new certificates would give it full access again."
    step "create certificates for $target" issue_certificates "$known_role" "$target" "$known_address"
    step "print the renewal of the $known_role $target" print_invitation renew "$known_role" "$target" "$known_address"
}

# Like find_host, but fails unless the target can be renewed.
find_host_to_renew() {
    find_host "$target"
    [ -n "$known_name" ] || fail "there is no host named $target; see sudo rollcall cluster list"
    [ "$known_state" != removed ] || fail "$target has been removed; to take it back, invite it"
    [ -z "$with_ca_key" ] || [ "$known_role" = server ] || fail "--with-ca-key applies only to a server"
    [ "$known_role" != host ] && [ "$known_address" = - ] || return 0
    # A node whose certificate has expired is down.
    read -r _ _ known_address <<<"$(recall_host "$target")"
    if [ -z "$known_address" ] || [ "$known_state" = invited ]; then
        fail "the address of $target is unknown, because it is $known_state; start, invite or remove it"
    fi
}

renew_with_quorum() {
    load_servers_from_etcd
    # If the previous renewal has restored the quorum, the nodes need several seconds more to load the registry.
    wait_deadline=$(($(uptime_s) + 30))
    await "read the registry" list_tokens
    find_host_to_renew
    # Between `ca add` and `ca switch`, the hosts need only the list of CAs, and the old key may be lost.
    if [ ! -e "$next_ca_key" ] && [ "$known_role" != host ]; then
        need_ca_key
        step "create certificates for $target" issue_certificates "$known_role" "$target" "$known_address"
    fi
    [ ! -e "$outdated" ] || step "create new tokens for $target" renew_tokens "$known_role" "$target"
    step "print the renewal of the $known_role $target" print_invitation renew "$known_role" "$target" "$known_address"
    [ -n "$is_dry_run" ] || mark_renewed "$target"
}

command_renew() {
    check_operands 0 1 NAME
    if [ ${#operands[@]} -eq 1 ]; then
        parse_name "${operands[0]}"
        check_invitation_output
    fi
    begin
    load_server_identity
    if [ -z "$target" ]; then
        need_ca_key
        step "renew this host's certificates" apply_renewal renew_own_certificates
    elif has_quorum; then
        renew_with_quorum
    else
        renew_without_quorum
    fi
}

# ── remove, replace and leave ──

try_forget_node() {
    local nodes
    nodes=$(list_nodes) || return
    ! grep -q "^$1 " <<<"$nodes" || as_admin forget "$1"
}

forget_node() { retry 60 "forget the node $1" try_forget_node "$1"; }

# Removing a working server while another is down would cost the quorum, or leave no margin.
check_other_members() { # ADDRESS of the one that goes
    local each
    for each in "${servers[@]}"; do
        if [ "$each" != "$1" ] && ! member_responds "$each"; then
            fail "the server $each does not respond; start or remove it first"
        fi
    done
}

# A host learns of a server within two refreshes. It would be cut off if all the servers that it knows left sooner.
wait_for_successors() { # ADDRESS of the one that goes
    local each since oldest=$EPOCHSECONDS left
    for each in "${servers[@]}"; do
        since=$(known_since "$each")
        if [ "$each" != "$1" ] && [ "${since:-$oldest}" -lt "$oldest" ]; then
            oldest=$since
        fi
    done
    left=$((oldest + two_refreshes_s - EPOCHSECONDS))
    [ $left -gt 0 ] || return 0
    # Hosts ask this server for the list too, and its timer cannot run while this command does.
    step "update this host's list of servers" apply_servers
    step "wait $left s, until all hosts know another server (--force skips this)" sleep $left
}

is_working_server() { # ADDRESS
    [ -z "$is_forced" ] && is_among "$1" "${servers[*]}" && member_responds "$1"
}

advise_new_invitations() {
    conclude "Stored invitations and images know only the servers of their time." \
        "Create them again once the new servers have joined."
}

remove_known_host() { # after find_host
    local is_working=''
    if [ "$known_role" = server ] && [ "$known_state" != invited ] && [ ! -e "$ca_key" ]; then
        say "warning: this host does not have the CA key, so $known_name may have the only copy, in $ca_key"
    fi
    if [ "$known_role" = server ] && is_working_server "$known_address"; then
        is_working=yes
        check_other_members "$known_address"
    fi
    step "revoke the tokens of $known_name, and deregister its leased instances" revoke_host "$known_name"
    [ -z "$is_working" ] || wait_for_successors "$known_address"
    [ "$known_role" = host ] || step "forget the node $known_name, so that it raises no alert" forget_node "$known_name"
    [ "$known_role" != server ] || step "remove the etcd member $known_name" remove_member "$known_address"
    [ "$known_role" != server ] || step "update this host's list of servers" follow_servers
    [ -n "$is_dry_run" ] || update_known_hosts
    [ "$known_role" != server ] || advise_new_invitations
}

# The leases would expire and raise alerts. While the token is valid, an agent would register the instances again.
# Deregistering an instance that is gone ends its alert.
revoke_host() { # NAME
    local instances
    instances=$(list_lost_instances && list_leases)
    revoke_tokens_of "$1"
    select_tokens host "$1" <<<"$instances" | cut -d ' ' -f 2,3 | deregister_all || :
    mark_renewed "$1"
    handle_remains "$1"
}

confirm_shared_removal() { # NAME
    local addresses
    addresses=$(list_heard_hosts | awk -v name="$1" '$1 == name { print $2 }' | paste -s -d ' ')
    [[ $addresses != *' '* ]] || confirm "These hosts share the invitation of $1, and all lose their access: $addresses"
}

command_remove() {
    local key=${operands[0]:-} client_name
    check_operands 1 1 NAME
    [[ $key =~ ^$address_pattern$ ]] || parse_name "$key"
    begin_on_server
    find_host "$key"
    if [ -z "$known_name" ]; then
        client_name=$(list_clients | awk -v address="$key" '$2 "" == address && !n++ { print $1 }')
        [ -z "$client_name" ] || find_host "$client_name"
    fi
    if [ -z "$known_name" ]; then
        say "$key is not part of the cluster, or has been removed already."
        [ -n "$is_dry_run" ] || handle_remains "$key"
    elif [ "$known_name" = "$name" ]; then
        refuse_old_resolver
        leave_cluster
    else
        [ "$known_role" != host ] || confirm_shared_removal "$known_name"
        remove_known_host
        if [ "$known_state" != down ] && [ "$known_state" != invited ]; then
            say "If $known_name is still running, run there: sudo rollcall cluster leave"
        fi
        if [ "$known_role" != host ]; then
            say "If $known_name is in the wrong hands, replace the CA and all tokens;" \
                "start with: sudo rollcall cluster ca add"
        fi
    fi
}

fail_to_replace_self() { # NEW_ADDRESS PROBLEM
    local other
    other=$(other_servers | sed -n 1p)
    [ -n "$other" ] || fail "$2. As the only server, it moves with: sudo rollcall cluster init $name=$1"
    say "$program: $2. Take these steps:"
    [ ! -e "$ca_key" ] || say "  Here, to give another server the CA key:
    sudo cat $ca_key | ssh $other sudo install -m 600 /dev/stdin $ca_key"
    say "  On a server that has the CA key:
    sudo rollcall cluster replace $name=$1 | ssh $1 sudo rollcall cluster join"
    exit 1
}

command_replace() {
    check_operands 1 1 NAME=ADDRESS
    parse_host "${operands[0]}"
    check_invitation_output
    load_server_identity
    [ "$target" != "$name" ] || fail_to_replace_self "$target_address" "a server cannot replace itself"
    begin_on_server
    need_ca_key
    check_role_is_kept server
    check_address_is_free
    find_host "$target"
    if [ -z "$known_name" ] || [[ $known_state =~ ^(invited|removed)$ ]]; then
        say "There is no server $target to replace, so this only invites one." \
            "To undo: sudo rollcall cluster remove $target"
    elif [ "$known_state" = detached ]; then
        say "$target has no etcd member to remove, so this only invites it again."
    elif ! member_responds "$known_address"; then
        confirm_loss_of_leases "$(tokens_of "$target")"
        remove_known_host
    elif [ "$known_address" != "$target_address" ]; then
        fail "$target is working at $known_address; to move it, first run there: sudo rollcall cluster leave"
    fi
    invite server
}

# The member leaves while it still votes, which a cluster of two needs. Stopping a leader first hands over its role.
leave_etcd() {
    if [ "$member_kind" = voter ] && [ ${#servers[@]} -eq 1 ]; then
        systemctl start etcd
    else
        [ ! -e "$units/$etcd_drop_in" ] || systemctl stop etcd
    fi
    remove_member "$address"
}

# The node's files have the cluster's instances, token hashes and settings.
# The standalone store has the tokens of the time of init, so the server admits no client until they are up to date.
remove_node() {
    local directory
    directory=$(server_state_dir)
    if [ -e "$node_config" ] || [ -e "$state/applied/node" ] || [ -e "$confirmed_tokens" ]; then
        [ ! -e "$tmp/confirmed" ] || mv "$tmp/confirmed" "$confirmed_tokens"
        systemctl stop rollcalld
        rm -f "$directory/snapshot-$name"-* "$directory/shared-settings-$name"
        if [ -e "$was_open" ]; then
            rm -f "$directory/closed"
            say "  As before, the server needs no token unless its configuration requires one."
        fi
        [ ! -e "$confirmed_tokens" ] || configure_pause
        rm -f "$node_config"
        systemctl start rollcalld
        [ ! -e "$confirmed_tokens" ] || revoke_unconfirmed_tokens
        rm -f "$state/applied/node" "$confirmed_tokens"
    fi
    resume_standalone
}

# The agent stops first, so that it can still deregister its instances.
stop_services() {
    ! is_resolver_enabled || step "restore the resolver" disable_resolver
    step "stop the agent and the timer, and remove $client_config" remove_clients
    ! runs_node || step "run rollcalld as a standalone server again" remove_node
}

# Sets `others_remain` unless the cluster needs no notice, or ends with this host.
others_remain=''
plan_departure() {
    # A join may have stopped before it installed these. The token is invalid if this host has been removed already.
    [ -e "$state/admin.token" ] && [ -e "$state/node.pem" ] && [ -e "$state/ca.pem" ] || return 0
    ! is_rejected as_admin || return 0
    if [ -n "$(other_servers)" ] || member_responds "$address"; then
        has_quorum || fail "cannot reach an etcd quorum; add --force to clean up this host anyway"
        load_servers_from_etcd
    fi
    if [ "${servers[*]}" = "$address" ]; then
        confirm "This is the last server. Leaving deletes the cluster with all its registrations, tokens and settings."
        return
    fi
    if is_working_server "$address"; then
        check_other_members "$address"
        wait_for_successors "$address"
    fi
    mapfile -t servers < <(other_servers)
    need_quorum
    find_member "$address"
    others_remain=yes
}

# The keys of the CAs stay, because they may be the only copies.
remove_state() {
    local key
    for key in "$state"/ca-key*.pem; do
        mv --backup=numbered "$key" "$etc/former-${key##*/}"
        say "  The key of a CA is kept as $etc/former-${key##*/}."
    done
    find "$state" -mindepth 1 ! -name identity ! -name servers -delete
    rm "$state/identity"
    rm -r "$state"
}

# This host's own list may be a minute behind etcd's.
current_other_servers() (
    if has_quorum; then
        load_servers_from_etcd
    fi
    other_servers
)

leave_cluster() {
    local advice='' heirs='' clients unit
    refuse_old_resolver
    check_resolver_can_stop
    clients=$(cat "$enabled_clients" 2>/dev/null) || :
    if [ -e "$ca_key" ] || [ -e "$next_ca_key" ]; then
        heirs=$(current_other_servers)
    fi
    if [ -n "$heirs" ] && [ -e "$next_ca_key" ]; then
        confirm "This host has begun to replace the CA, and only it has the new key, $next_ca_key.
First finish with sudo rollcall cluster ca switch and retire, or else start again with ca add on another server."
    elif [ -n "$heirs" ]; then
        confirm "This host has the CA key. Unless another server has it too, first pass it on with:
    sudo rollcall cluster renew --with-ca-key NAME | ssh NAME sudo rollcall cluster join"
    fi
    if [ "$role" != server ] || { [ -n "$is_forced" ] && ! has_quorum; }; then
        advice=" Unless you have done so, run on a server: sudo rollcall cluster remove $name"
    else
        plan_departure
    fi
    ask_for_valid_tokens
    [ -z "$others_remain" ] || step "forget the node $name, so that it raises no alert" forget_node "$name"
    stop_services
    if [ -n "$others_remain" ]; then
        step "remove this host from etcd" leave_etcd
        step "revoke the tokens of $name" revoke_tokens_of "$name"
    fi
    [ "$role" != server ] || step "stop etcd, and delete its data" remove_etcd
    step "delete the certificates and tokens in $state" remove_state
    for unit in $clients; do
        step "start $unit again, which this host used before" start_unit "$unit"
    done
    conclude "$name has left the cluster.$advice"
    [ -z "$others_remain" ] || advise_new_invitations
    ! runs_node || conclude "rollcalld has its earlier registrations and settings again, and no token that was added since."
    [ -z "$(ls -A $backups 2>/dev/null)" ] || conclude "The backups in $backups are kept, and contain secrets."
}

command_leave() {
    check_operands 0 0
    begin
    if has_identity; then
        load_identity
        leave_cluster
    else
        say "This host is not part of a cluster."
    fi
}
