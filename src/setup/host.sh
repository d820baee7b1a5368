# Addresses, what this host is in its cluster, and how it reaches the servers.

# ── names and addresses ──

byte_pattern='(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])'
address_pattern="(($byte_pattern\\.){3}$byte_pattern|[0-9a-f]{1,4}(:[0-9a-f]{0,4}){2,7})"

# endpoints PREFIX PORT ADDRESS...: prints a comma-separated list.
endpoints() {
    local prefix=$1 each
    for each in "${@:3}"; do
        [[ $each != *:* ]] || each=[$each]
        printf '%s' "$prefix$each:$2"
        prefix=,$1
    done
    echo
}

endpoint() { endpoints '' "$2" "$1"; } # ADDRESS PORT

# Prints the address of an endpoint or URL.
address_of() {
    local text=${1#*://}
    text=${text%:*}
    echo "${text//[][]/}"
}

# ── this host ──

# The role is `server` (a node and an etcd member), `node` (a node without a member) or `host` (only clients).
role='' address=''
servers=() # the addresses of the servers, in the order in which this host uses them

has_identity() { [ -e "$state/identity" ]; }
runs_node() { [ "$role" != host ]; }

load_identity() {
    has_identity || fail "this host is not part of a cluster; start with init or join"
    # shellcheck disable=SC2034 # Only rollcall-cluster needs the first two.
    read -r cluster_id name role address <"$state/identity"
    mapfile -t servers <"$state/servers"
    servers=("${servers[@]%% *}")
}

other_servers() { printf '%s\n' "${servers[@]}" | grep -vxF "$address" || :; }

is_resolver_enabled() { [ -e "$resolver_manager" ]; }

# ── the rollcall client ──

registry_port=5380
credentials=$state # the directory with this host's certificates and tokens

# ask SERVERS TOKEN_NAME ARGUMENT...: runs the client independently of the operator's settings.
ask() {
    env -u ROLLCALL_PASSWORD_FILE ROLLCALL_CONFIG=/dev/null \
        rollcall -s "$1" --tls-ca "$credentials/ca.pem" --token-file "$credentials/$2.token" "${@:3}"
}

as_host() { ask "$(endpoints '' $registry_port "${servers[@]}")" host "$@"; }
ask_own_node() { ask "$(endpoint "$address" "$registry_port")" host "$@"; }

# json_strings NAME: prints the members with that name, which have no escapes. An application host may lack jq.
json_strings() { grep -o "\"$1\":\"[^\"]*\"" | cut -d '"' -f 4 || :; }

connects() { "${@:3}" rollcall internal tcp "$1" "$2"; } # ADDRESS PORT [COMMAND...]
