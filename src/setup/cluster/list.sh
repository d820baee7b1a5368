# list: prints the hosts, with their versions and when each was last heard.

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
            format = "%-20s %-7s %-16s %-11s %-15s %-8s %s\n"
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
