# Finds the servers, and the domains that the local resolver sends to them.

uses_own_server=''
served_domains=()
resolver_domains=()   # the served ones, and then those that the servers forward
resolver_upstreams=() # the DNS listeners of the servers, as ADDRESS:PORT

is_this_host() { [[ $1 == 127.* ]] || is_among "$1" "::1 $(hostname -I)"; } # ADDRESS

# Sets `servers` from the client's settings, or empties it if they name this host.
load_servers_from_client() {
    local list each found=()
    list=$(ask_for_status | json_strings servers) || [ -n "$is_dry_run" ] || fail "cannot read the server's domains"
    servers=()
    for each in ${list//,/ }; do
        [[ $each != unix:* ]] || return 0
        [[ $each =~ ^$address_pattern$ || $each == ::1 ]] || each=$(address_of "$each")
        each=$(getent ahosts "$each" | awk 'NR == 1 { print $1 }') || fail "cannot resolve the servers $list"
        ! is_this_host "$each" || return 0
        found+=("$each")
    done
    servers=("${found[@]}")
}

ask_for_status() {
    if ! has_identity; then
        rollcall "${client_options[@]}" status --json
    elif runs_node; then
        ask_own_node status --json
    else
        as_host status --json
    fi
}

# Prints the first DNS listener in the status of this host's server.
own_listener() { # STATUS
    local first
    first=$(json_strings dns_listen <<<"$1" | cut -d , -f 1)
    first=${first/#0.0.0.0:/127.0.0.1:}
    echo "${first/#\[::\]:/[::1]:}"
}

# Sets the variables above from a server's status.
plan_resolver() { # STATUS
    local each domain_pattern='[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*'
    mapfile -t resolver_domains < <(json_strings '\(forwarded_\)\?domain_[0-9]*' <<<"$1" | grep -xE "$domain_pattern")
    mapfile -t served_domains < <(json_strings 'domain_[0-9]*' <<<"$1" | grep -xE "$domain_pattern")
    [ ${#resolver_domains[@]} -gt 0 ] || fail "the server reports no domain"
    resolver_upstreams=()
    if [ "$role" = server ] || [ "$role" = node ] || [ ${#servers[@]} -eq 0 ]; then
        uses_own_server=yes
        resolver_upstreams=("$(own_listener "$1")")
    fi
    for each in $(other_servers); do
        resolver_upstreams+=("$(endpoint "$each" 53)")
    done
}

# ── probes ──

ede_prohibited=18 # RFC 8914 section 4.19

# query_dns ENDPOINT NAME TYPE [COMMAND...]: prints the response as cli/cmd/internal.c describes, or fails after a
# second. Sends the query from within the command, if there is one. A host may lack dig.
query_dns() { "${@:4}" rollcall internal dns "$(address_of "$1")" "${1##*:}" "$2" "$3" 2>/dev/null; }

responds() { # ADDRESS [COMMAND...]
    for _ in 1 2 3; do
        ! query_dns "$1:53" localhost A "${@:2}" >/dev/null || return 0
    done
    return 1
}

# Bypasses the local resolver, whose stale responses would hide an outage.
any_server_responds() {
    local each
    for each in "${resolver_upstreams[@]}" "${resolver_upstreams[@]}"; do
        ! query_dns "$each" "${resolver_domains[0]}" SOA >/dev/null || return 0
    done
    return 1
}

# Asks the first server that is up. If there is none, the previous decision stands.
is_refused_by_servers() { # DOMAIN
    local each
    for each in "${resolver_upstreams[@]}"; do
        query_dns "$each" "${resolver_domains[0]}" SOA >/dev/null || continue
        [ "$(query_dns "$each" "$1" SOA | sed -n 1p)" = "ede $ede_prohibited" ]
        return
    done
    ! grep -qsixF "domain $1" "$relay_routes"
}

# By default, the servers forward only for their own subnets. Elsewhere, a route to them would take names away.
drop_refused_domains() {
    local each kept=("${resolver_domains[0]}")
    for each in "${resolver_domains[@]:1}"; do
        if is_refused_by_servers "$each"; then
            say "The domain $each stays with this host's own name servers; see [forward] allow on the servers."
        else
            kept+=("$each")
        fi
    done
    resolver_domains=("${kept[@]}")
}
