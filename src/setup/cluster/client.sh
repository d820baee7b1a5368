# Runs the rollcall client with admin rights.

ask_socket() { # SOCKET PASSWORD_FILE ARGUMENT...
    env -u ROLLCALL_TLS_CA -u ROLLCALL_PASSWORD_FILE ROLLCALL_CONFIG=/dev/null \
        rollcall -s "unix:$1" --token-file "$2" "${@:3}"
}

as_admin() { ask "$(endpoints '' $registry_port "${servers[@]}")" admin "$@"; }

# Deregisters each SERVICE ID on standard input. Hundreds in a row would outlast their leases, so several run at once.
deregister_all() {
    local service id n=0
    rm -f "$tmp/failed"
    while read -r service id; do
        [ -z "$id" ] || as_admin deregister -- "$service" "$id" >/dev/null || touch "$tmp/failed" &
        [ $((++n % 16)) -ne 0 ] || wait
    done
    wait
    [ ! -e "$tmp/failed" ]
}

# Definitions for jq programs that read instances or alerts, whose author is admin, local:TOKEN or remote:TOKEN.
jq_authors='
    def token: .author // "" | split(":")[1];
    def invitation: select(startswith("host-")) | ltrimstr("host-") | split(".")[0]; # from a token
    def is_remote: .author // "" | startswith("remote:");
    def is_container: .source // "" | startswith("container ");
    def is_of_local_agent: .host_name and (is_remote | not);'

# Prints NAME ADDRESS STATE for each node. A node that is down may have no address, which is printed as "-".
list_nodes() {
    as_admin status cluster --json |
        jq -r '.cluster.nodes[]? | "\(.name) \(.address // "-" | gsub(":[0-9]+$|\\[|\\]"; "")) \(.state)"'
}
