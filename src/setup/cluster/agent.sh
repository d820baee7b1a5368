# Configures, starts and stops this host's agent and the other programs that read client.conf.

client_config=$etc/client.conf.d/cluster.conf
agent_drop_in=rollcall-agent.service.d/cluster.conf

print_client_config() {
    local token=host preferred=("${servers[@]}") directory=''
    [ "$role" != server ] || token='admin'
    [ "$role" != node ] || preferred=("$address" "${servers[@]}")
    cat <<END
$generated
[client]
server = $(endpoints '' "$registry_port" "${preferred[@]}")
tls_ca = $state/ca.pem
token_file = $state/$token.token
END
    ! runs_node || directory=$(setting registry services_dir)
    [ -n "$directory" ] || [ -e "$state/routable-only" ] || return 0
    printf '\n[agent]\n'
    [ -z "$directory" ] || echo "services = $directory"
    [ ! -e "$state/routable-only" ] || echo 'routable_only = yes'
}

# Every host has the same bridge addresses. A host that is a member already keeps registering them.
choose_routable_only() {
    has_identity || put "$state/routable-only" 644 <<<yes
}

# `leave` starts these again, with the settings that the host had before.
enabled_clients=$state/enabled-clients
note_enabled_clients() {
    local unit
    ! has_identity || return 0
    note_change
    (umask 022 && mkdir -p "$state")
    for unit in rollcall-agent rollcall-virtual; do
        ! systemctl --quiet is-enabled $unit || echo $unit
    done >"$enabled_clients"
}

apply_clients() {
    print_client_config | put "$client_config" 644
    [ "$role" != server ] || put_unit $agent_drop_in <<END
$generated
[Service]
# The token in client.conf has admin rights on a server.
Environment=ROLLCALL_TOKEN_FILE=$state/host.token
END
    when_changed agent "$client_config" "$state/ca.pem" "$state/host.token" -- systemctl try-restart rollcall-agent
    when_changed virtual "$client_config" "$state/ca.pem" -- systemctl try-restart rollcall-virtual
}

start_agent() {
    apply_clients
    start_unit rollcall-agent
}

remove_clients() {
    if [ -e "$units/$refresh_unit.timer" ]; then
        quietly systemctl disable --now $refresh_unit.timer
    fi
    [ ! -e "$client_config" ] || quietly systemctl disable --now rollcall-agent
    [ ! -e "$client_config" ] || quietly systemctl disable --now rollcall-virtual
    rm -f "$units/$refresh_unit".{timer,service} "$units/$agent_drop_in" "$client_config"
    systemctl daemon-reload
}
