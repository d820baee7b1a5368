# Finds out which hosts the cluster has.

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
