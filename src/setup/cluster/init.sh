# init: starts a cluster of one server.

partial_copy=$state/partial-copy # exists while etcd has a copy of the standalone server that no node uses yet

check_shared_rights() {
    local settings
    settings=$(jq -r '.settings // ""' "$tmp/backup.json")
    if grep -qE '^anonymous = (.* )?(write=|admin)' <<<"$settings"; then
        fail "the shared [access] anonymous would let anyone on the network write; remove that right, and use tokens"
    fi
}

# Prints "HOST (token NAME): SERVICES" for the clients of the standalone server, other than this host's agent.
list_standalone_clients() {
    ask_standalone token list --json >"$tmp/tokens.json" 2>/dev/null || echo '[]' >"$tmp/tokens.json"
    jq -r --slurpfile tokens "$tmp/tokens.json" --arg own "$(own_addresses)" "$jq_authors"'
        def is_own: test("^(unix:|127[.]|::1$)") or IN($own | splits(" "));
        def uses: $tokens[0][] | select(.revoked | not) | {token: .name, host: .clients[]?.address}
            | select(.host | is_own | not);
        ([uses] | group_by(.token) | INDEX(first.token)) as $uses_of |
        def users_of($token): $uses_of[$token // ""][]?.host;
        def holders: if is_remote then .host_address // users_of(token) // "another host" else "this host" end;
        def leases: .services[]? | select(.lease and (is_of_local_agent | not))
            | {token: token, host: holders, service: .name};
        def client: if .token then "\(.host) (token \(.token))" else .host end;
        def services: map(.service // empty) | unique | if . == [] then "no leased instances" else join(" ") end;
        [uses, leases] | group_by([.host, .token])[] | "  \(first | client): \(services)"' "$tmp/backup.json"
}

confirm_loss_of_clients() {
    local clients
    clients=$(list_standalone_clients)
    [ -z "$clients" ] || confirm "A cluster requires a token and TLS. These clients lose access until they have both,
and their services leave DNS when the leases end:
$clients
On this host, root's rollcall commands reconnect by themselves. Connect another host right afterwards, and then revoke
its present token:
    sudo rollcall cluster invite --host NAME --write SERVICES | ssh HOST sudo rollcall cluster join"
}

# The status is 1 for any invalid service file.
preview_agent() { timeout 30 rollcall agent --dry-run --json "${client_options[@]}" "$@" 2>/dev/null || :; }

# Prints the services of which the agent will skip a container. The backup adds those of an engine that only the agent's
# unit names.
list_unroutable_services() {
    ! has_identity && is_active rollcall-agent || return 0
    preview_agent --routable-only >"$tmp/routable.json"
    { preview_agent && { ! is_standalone || cat "$tmp/backup.json"; }; } |
        jq -rs --slurpfile kept "$tmp/routable.json" "$jq_authors"'
            def endpoint: {name: (.service // .name), address, port};
            [.[] | (arrays[], (objects | .services[]? | select(is_of_local_agent))) | select(is_container) | endpoint]
            - [$kept[][] | endpoint] | map(.name) | unique | join(" ")'
}

confirm_loss_of_bridge_addresses() {
    local skipped drained='' text="On another host, the address of a container bridge leads to a different container."
    skipped=$(list_unroutable_services)
    ! is_standalone || is_restoring || drained=$(list_bridged_instances | cut -d ' ' -f 1 | sort -u | xargs)
    [ -z "$skipped" ] || text+="
The agent will therefore take containers out of DNS, which belong to: $skipped
  To keep them, publish their ports first. If only this host uses them, label them rollcall.address=container."
    [ -z "$drained" ] || text+="
The cluster will therefore drain instances, which belong to: $drained
  Register them with this host's address and a published port. If only this host uses them, end the drains afterwards."
    [ -z "$skipped$drained" ] || confirm "$text"
}

# A token file is local, so the other nodes accept its tokens only if the store has them too.
store_local_tokens() {
    local tokens token secret rights
    local -A seen=()
    tokens=$(setting access tokens)
    [ -z "$(setting registry password_file)" ] || say "warning: [registry] password_file is valid only at this server"
    [ -n "$tokens" ] || return 0
    sed 's/\(^\|[ \t]\)#.*//' "$tokens" | awk NF >"$tmp/tokens"
    while read -r token secret rights; do
        seen[$token]=$((${seen[$token]:-0} + 1))
        [ "${seen[$token]}" -eq 1 ] || token+=.${seen[$token]}
        printf '%s\n' "$secret" >"$tmp/secret"
        read -r -a rights <<<"$rights"
        as_own_admin token create "$token" "${rights[@]}" --output "$tmp/secret" --yes &>/dev/null </dev/null ||
            say "warning: the token $token is valid only at this server; the store takes only generated secrets"
    done <"$tmp/tokens"
    say "  The store now has the tokens of $tokens. Remove [access] tokens and reload rollcalld."
    say "  Until then, this server accepts them even after a revocation, and status cluster warns about it."
}

# Fills etcd while the standalone server is still answering, so that DNS is complete from the node's first query.
fill_store() {
    ! is_restoring || load_backup # first, so that this host's new tokens do not displace those of the backup
    grant_own_tokens
    store_local_tokens
    if is_standalone && ! is_restoring; then
        copy_standalone
    fi
    share_local_settings
}

# The copy of an earlier attempt may have overrides or tokens that were removed since.
copy_to_etcd() {
    if [ -e "$partial_copy" ] && is_standalone; then
        quietly etcd_at "$address" del --prefix ''
    fi
    put "$partial_copy" 644 <<<"$name"
    with_private_node fill_store
}

# Prints the local values of the options that all nodes should share. A notifier that names a program or a CA file can
# only be local.
print_sharable_settings() {
    as_private_admin config show --json |
        jq -r '.options[] | select(.source != "shared") | "\(.section) \(.key)"' >"$tmp/sharable"
    rollcalld --show-config -c "$main_config" | awk '
        FILENAME != "-" { gsub(/[][]/, ""); is_sharable[$0] = 1; next }
        { sub(/(^|[ \t]+)#.*/, "") }
        /^\[/ { section = substr($0, 2, length($0) - 2); sections[++n] = section }
        section ~ /^notify / && ($1 == "command" || $1 == "ca_file") { is_local[section] = 1 }
        (section " " $1) in is_sharable { lines[section] = lines[section] $0 "\n" }
        END {
            for (i = 1; i <= n; i++)
                if (sections[i] in lines && !(sections[i] in is_local))
                    printf "[%s]\n%s", sections[i], lines[sections[i]]
        }' "$tmp/sharable" -
}

# Without this, the other servers would start with the defaults, and serve another domain for example.
share_local_settings() {
    print_sharable_settings >"$tmp/local.conf"
    [ -s "$tmp/local.conf" ] || return 0
    { as_private_admin config show 2>/dev/null && cat "$tmp/local.conf"; } >"$tmp/shared.conf"
    quietly as_own_admin config apply "$tmp/shared.conf"
    say "  Now shared, and changed with rollcall config apply: $(grep '^\[' "$tmp/local.conf" | xargs)"
}

switch_to_node() {
    configure_node
    [ -n "$is_dry_run" ] || rm -f "$partial_copy" "$pause_password"
    start_node
}

# Only the running node knows the domains, which may come from the shared settings or from a backup.
certify_ns_names() {
    issue_certificates node "$name" "$address"
    install_credentials
    apply_node
}

has_certificates() { [ -e "$state/ca.pem" ] && [ -e "$state/member.pem" ] && [ -e "$state/node.pem" ]; }

certificates_have_address() {
    local file
    for file in "$state"/{member,node}.pem; do
        [[ $(openssl x509 -in "$file" -noout -checkip "$address") != *NOT* ]] || return 1
    done
}

# The operator may keep the key elsewhere. Another CA would cut this host off from its cluster.
check_ca_is_kept() {
    if ! has_certificates && { [ -e "$state/ca.pem" ] || [ -e "$state/node.pem" ]; }; then
        [ -e "$ca_key" ] || fail "a certificate is missing in $state; put your copy of the CA key at $ca_key"
        [ ! -e "$state/ca.pem" ] || need_ca_key
    fi
}

create_credentials() {
    choose_routable_only
    note_enabled_clients
    save_identity
    # Installing the present files again repairs their modes.
    find "$state" -maxdepth 1 -type f \( -name '*.pem' -o -name '*.token' \) -exec cp -t "$bundle" {} +
    if ! has_certificates || ! certificates_have_address; then
        [ -e "$ca_key" ] || create_ca "$ca_key"
        [ -e "$state/ca.pem" ] || openssl x509 -in "$ca_key" >"$bundle/ca.pem"
        issue_certificates server "$name" "$address"
    fi
    install_credentials
}

# Prints the addresses among which `init` may choose: not those of container bridges, and IPv6 only if there is no IPv4.
list_likely_addresses() {
    local internal all
    internal=$(ip -o address 2>/dev/null |
        awk '$2 ~ /^(docker|podman|cni-podman|virbr|lx[cd]br)[0-9]+$|^br-/ { sub(/\/.*/, "", $4); print $4 }') || :
    all=$(own_addresses | xargs -n 1 | grep -vxF "${internal:--}") || :
    grep -v : <<<"$all" || echo "$all"
}

# Sets `target` and `target_address`, unless the operand has done so.
choose_target() { # NAME
    local own
    [ ${#operands[@]} -eq 0 ] || return 0
    read -r -a own <<<"$(list_likely_addresses | xargs)"
    [ ${#own[@]} -eq 1 ] || usage_error "init: choose one of this host's addresses (${own[*]}): init $1=ADDRESS"
    parse_host "$1=${own[0]}"
}

choose_identity() {
    choose_target "$(hostname -s | tr '[:upper:]' '[:lower:]')"
    cluster_id=$(openssl rand -hex 8) name=$target role=server address=$target_address servers=("$address")
}

# A server that has lost its address takes its new one. Only a quorum of the others can do that for one of several.
has_moved=''
follow_address() {
    choose_target "$name"
    [ "$target" = "$name" ] || fail "this host is already the server $name"
    [ -z "$(other_servers)" ] || fail_to_replace_self "$target_address" "this server has lost its address $address"
    need_ca_key
    address=$target_address servers=("$address") has_moved=yes
}

# Prepares `init` on a host that has an identity.
resume_identity() {
    if [ "$role" = server ] && ! is_among "$address" "$(own_addresses)"; then
        follow_address
    elif [ ! -e "$founder" ] && { [ "$role" != server ] || [ -n "$(other_servers)" ]; }; then
        fail "this host has joined a cluster; run sudo rollcall cluster leave first"
    elif [ "${operands[0]:-$name=$address}" != "$name=$address" ]; then
        fail "this host is already the server $name=$address"
    fi
}

check_standalone() {
    local services
    if is_standalone && is_restoring; then
        read_standalone
        services=$(services_in_backup '.source // "" | startswith("file ") | not' | paste -s -d ' ')
        [ -z "$services" ] || confirm "The backup will replace this server's instances of: $services"
    elif is_standalone; then
        read_standalone
        check_shared_rights
        confirm_loss_of_clients
    elif ! has_identity && ! is_restoring && [ -s "$(setting store path "$(server_state_dir)/registry.db")" ]; then
        confirm "rollcalld is not running, so the cluster will start without its registrations."
    fi
}

warn_of_loopback_instances() {
    local services
    services=$(as_admin export 2>/dev/null |
        jq -r '[.services[] | select(.address | test("^(127[.]|::1$)")) | .name] | unique | join(" ")') || :
    [ -z "$services" ] || say "warning: other hosts cannot connect to the loopback addresses of: $services"
}

# The file marks a host on which `init`, rather than `join`, has begun.
founder=$state/founder

command_init() {
    check_operands 0 1 NAME=ADDRESS
    [ ${#operands[@]} -eq 0 ] || parse_host "${operands[0]}"
    begin
    need_programs server
    if has_identity; then
        load_identity
    else
        choose_identity
    fi
    [ -z "$backup_file" ] || plan_rebuild
    ! has_identity || resume_identity
    check_own_address "$address"
    check_ca_is_kept
    check_etcd_version
    check_etcd_unused
    check_settings
    check_resolver_options
    [ -n "$is_dry_run" ] || resume_standalone
    check_standalone
    confirm_loss_of_bridge_addresses

    [ -z "$backup_file" ] || begin_rebuild
    ensure "mark this host as the first server, $name=$address" put "$founder" 644 <<<"$name"
    ensure "set up the CA and this host's certificates in $state" create_credentials
    ensure "start etcd" found_etcd
    if [ ! -e "$node_config" ] || [ -n "$replaces_cluster" ]; then
        step "create this host's tokens, and copy the registrations and settings to etcd" copy_to_etcd
    fi
    ensure "run rollcalld as a node, with $node_config" switch_to_node
    if [ -e "$ca_key" ] && ! list_ns_names | has_ns_names "$state/node.pem"; then
        step "add the name ns.DOMAIN to this host's certificate" certify_ns_names
    fi
    finish_joining
    [ -n "$is_dry_run" ] || warn_of_loopback_instances
    [ -z "$has_moved" ] || conclude "Next, run on every other host: sudo rollcall cluster refresh $address"
    [ ! -e "$tmp/incomplete" ] || fail "the cluster is running, but lacks the records or hosts that are named above"
    report_changes "The cluster is running. Keep a copy of $ca_key and of $backups on another machine."
}
