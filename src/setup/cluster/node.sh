# Generates the configuration of this host's cluster node, and runs it. Each apply_ function writes its files, and
# restarts or reloads only what they affect.

was_open=$state/was-open # rollcalld remembers that it was closed, which `leave` must undo
restoring=$state/restoring # the backup of an unfinished `init --restore`; DNS is closed to other hosts meanwhile
replace_request=/run/rollcall/replace # see ExecReload in rollcalld.service

# add_listener LIST ADDRESS PORT: prints the list, with the endpoint added unless the list covers it.
add_listener() {
    local wanted wildcard=0.0.0.0:$3 items=${1//,/ }
    wanted=$(endpoint "$2" "$3")
    [[ $2 != *:* ]] || wildcard="[::]:$3"
    if is_among "$wanted" "$items" || is_among "$wildcard" "$items"; then
        echo "$1"
    else
        echo "${1:+$1, }$wanted"
    fi
}

print_node_config() {
    local dns registry
    dns=$(setting dns listen 127.0.0.1:53)
    if [ -e "$restoring" ]; then
        dns=$(grep -oE '(127\.[0-9.]+|\[::1\]):[0-9]+' <<<"$dns" | paste -s -d ,) || dns=127.0.0.1:0
    else
        dns=$(add_listener "$dns" "$address" 53)
    fi
    registry=$(setting registry listen "127.0.0.1:$registry_port, unix:/run/rollcall/rollcall.sock")
    cat <<END
$generated
# The listen options are your own, with this host's address added.
[dns]
listen = $dns

[access]
closed = yes

[registry]
listen = $(add_listener "$registry" "$address" "$registry_port")
tls_cert = $state/node.pem
tls_key = $state/node.pem
tls_ca = $state/ca.pem
# The agent registers this host's service files.
services_dir =

[store]
type = etcd

[etcd]
node = $name
address = $(endpoint "$address" "$registry_port")
endpoints = $(endpoints '' "$client_port" "${servers[@]}")
tls = yes
ca_file = $state/ca.pem
cert_file = $state/node.pem
key_file = $state/node.pem
END
    [ -n "$(setting http tls_listen)" ] || cat <<END

[http]
tls_listen = $(endpoint "$address" "$https_port")
tls_cert = $state/node.pem
tls_key = $state/node.pem
END
}

# Writes the node's configuration. If rollcalld rejects it, the previous one stays, so that a restart still works.
configure_node() {
    local output
    print_node_config >"$tmp/node.conf"
    ! cmp -s "$tmp/node.conf" "$node_config" || return 0
    note_change
    if [ -e "$node_config" ]; then
        cp "$node_config" "$tmp/previous.conf"
    elif [ ! -e "$(server_state_dir)/closed" ] && [ -z "$(setting access tokens)$(setting registry password_file)" ]
    then
        : >"$was_open"
    fi
    put "$node_config" 644 <"$tmp/node.conf"
    output=$(rollcalld -t -c "$main_config" 2>&1) && return
    rm "$node_config"
    [ ! -e "$tmp/previous.conf" ] || put "$node_config" 644 <"$tmp/previous.conf"
    fail "the configuration is invalid: $output"
}

own_node_state() {
    ask_own_node status cluster --json | jq -r --arg name "$name" '.cluster.nodes[]? | select(.name == $name) | .state'
}

node_is_ready() {
    local node_state
    node_state=$(own_node_state) || return
    [[ $node_state = live || $node_state = stale ]] || fail "it has not joined yet"
}

wait_for_node() { retry 60 "use this host's node; see sudo journalctl -u rollcalld" node_is_ready; }

# The running rollcalld hands its sockets to a new process, which loses no query.
replace_process() {
    install -m 644 /dev/null $replace_request
    systemctl reload rollcalld
}

# A reload refuses a mistyped name that a start only reports. That must not let the certificates expire.
reload_node() { systemctl try-reload-or-restart rollcalld || replace_process; }

# A change of the store needs a restart.
restart_node() {
    if [ -e "$state/applied/node" ] && is_active rollcalld; then
        replace_process
        # Each list of endpoints has its own snapshot. The node may be renaming a new one just now.
        find "$(server_state_dir)" -ignore_readdir_race -maxdepth 1 -name "snapshot-$name-*" -mtime +30 -delete
    else
        systemctl restart rollcalld
    fi
}

apply_node() {
    configure_node
    when_changed node "$node_config" -- restart_node
    when_changed node-certificates "$state/node.pem" "$state/ca.pem" -- reload_node
}

start_node() {
    apply_node
    start_unit rollcalld
    # A node that was forgotten while it ran becomes a member again by restarting.
    if [ "$(own_node_state 2>/dev/null)" = leaving ]; then
        note_change
        restart_node
    fi
    wait_for_node
}

# with_private_server FUNCTION OPTION...: runs the function while a second rollcalld runs with these options. That
# process has a password of its own, which as_private_admin presents, and no listener that clients know.
with_private_server() {
    local directory=$run/private pid
    rm -rf "$directory"
    install -d -m 700 -o rollcall "$directory"
    openssl rand -hex 16 | install -m 600 -o rollcall /dev/stdin "$directory/password"
    openssl rand -hex 16 >"$tmp/own.token"
    echo "admin-$name $(<"$tmp/own.token") admin" | install -m 600 -o rollcall /dev/stdin "$directory/tokens"
    local options=(
        "server.state_dir=$directory" dns.listen=127.0.0.1:0 dns.dnstap= http.listen= http.tls_listen=
        access.closed=yes "registry.listen=unix:$directory/socket" "registry.password_file=$directory/password"
        registry.services_dir= store.path= etcd.import= etcd.export= "access.tokens=$directory/tokens" "${@:2}"
    )
    # timeout forwards the signal that it receives when this script dies.
    setpriv --pdeathsig TERM timeout 1h rollcalld -c "$main_config" "${options[@]/#/--option=}" &>"$run/private.log" &
    pid=$!
    retry 60 "start a temporary server; see $run/private.log" as_private_admin token list
    "$1"
    kill $pid
    wait $pid || :
    rm -rf "$directory"
}

# Makes that process use etcd under this node's name.
with_private_node() { # FUNCTION
    with_private_server "$1" store.type=etcd "etcd.node=$name" etcd.tls=yes \
        "etcd.address=$(endpoint "$address" "$registry_port")" "etcd.endpoints=$(endpoint "$address" "$client_port")" \
        "etcd.ca_file=$state/ca.pem" "etcd.cert_file=$state/node.pem" "etcd.key_file=$state/node.pem"
}

as_private_admin() { ask_socket "$run/private/socket" "$run/private/password" "$@"; }

# Makes this server's admin the author, so that `token revoke` does not suspect what it writes.
as_own_admin() { ask_socket "$run/private/socket" "$tmp/own.token" "$@"; }

grant_own_tokens() {
    grant_tokens as_own_admin server "$name"
    install_credentials
}
