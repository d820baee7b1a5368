# Moves what a standalone server has into the cluster; see "From a standalone server" in docs/design/host-setup.md.

own_instances=$state/standalone-files # SERVICE ID of each instance that this host's agent takes over
pause_password=$state/pause.password   # exists while the server may be paused
pause_socket=/run/rollcall/paused.sock
is_paused=''

is_standalone() { is_active rollcalld && [ ! -e "$state/applied/node" ] && [ ! -e "$node_config" ]; }

ask_paused() { ask_socket $pause_socket "$pause_password" "$@"; }

# The operator's options and client.conf apply, because the standalone server may need a token.
ask_standalone() {
    if [ -n "$is_paused" ]; then
        ask_paused "$@"
    else
        rollcall "${client_options[@]}" "$@"
    fi
}

# ── pausing ──

try_pause() { replace_process && ask_paused status server; }
try_resume() { replace_process && ! ask_paused status server; }

configure_pause() {
    openssl rand -hex 16 | put "$pause_password" 640 rollcall
    put "$pause_config" 644 <<END
$generated
# If this file remains, a command was interrupted. Repeat it, or run: rollcall cluster leave
[registry]
listen = unix:$pause_socket
password_file = $pause_password

[http]
listen =
tls_listen =
END
}

# Replaces the server's process with one that answers DNS queries but has no clients, and so acknowledges no change that
# the copy would lack. The file is removed at once, so that any restart ends the pause.
pause_standalone() {
    on_failure=resume_standalone
    configure_pause
    retry 30 "pause rollcalld; see sudo journalctl -u rollcalld" try_pause
    rm "$pause_config"
    is_paused=yes
}

resume_standalone() {
    rm -f "$pause_config"
    if [ -e "$pause_password" ] && is_standalone; then
        retry 30 "let rollcalld accept clients again; run sudo systemctl restart rollcalld" try_resume
    fi
    rm -f "$pause_password"
}

# ── reading ──

# Writes the standalone server's backup to $tmp/backup.json. It is an empty object if there is nothing to save.
read_standalone() {
    local output status=0
    rm -f "$tmp/backup.json"
    output=$(ask_standalone backup "$tmp/backup.json" 2>&1) || status=$?
    if [ $status -eq 4 ]; then
        echo '{}' >"$tmp/backup.json"
    elif [ $status -ne 0 ]; then
        fail "cannot read the registrations of the running server; name an admin token with --token-file: $output"
    fi
}

# Prints the services in $tmp/backup.json that have an instance for which the jq expression is true.
services_in_backup() { jq -r "[.services[]? | select($1) | .name] | unique[]" "$tmp/backup.json"; }

# Prints SERVICE ID for the instances in $tmp/backup.json that have an address on one of this host's container bridges.
# The agent decides about its own containers.
list_bridged_instances() {
    jq -r '[.services[]?.address | splits(",") | select(test("^[0-9.]+$|:"))] | unique[] | "route get \(.)"' \
        "$tmp/backup.json" | { ip -force -batch - 2>/dev/null || :; } |
        awk '!/ via / && / dev ((docker|podman|cni-podman)[0-9]+|br-[0-9a-f]+) / { print $1 }' >"$tmp/bridged"
    jq -r --rawfile bridged "$tmp/bridged" "$jq_authors"'($bridged | split("\n")) as $addresses | .services[]?
        | select((.address | IN(splits(","); $addresses[])) and (is_container and is_of_local_agent | not))
        | "\(.name) \(.id)"' "$tmp/backup.json"
}

# list_instances CLIENT SERVICE...: prints a JSON object for each instance, with the additional member `service`.
list_instances() {
    local service
    for service in "${@:2}"; do
        printf '"%s"\n' "$service"
        "$1" ls --json "$service" || return
    done | jq -c -n 'inputs as $service | input[] | .service = $service'
}

# Prints SERVICE ID POSITION STATUS NOTE for each reported check that has a result, from the output of list_instances.
print_reports() {
    jq -r '. as $instance | .checks | to_entries[]
        | select(.value.check | test("^(ttl|agent:)"))
        | select(.value.status | IN("passing", "warning", "critical"))
        | [$instance.service, $instance.id, .key + 1, .value.status, .value.output // ""] | @tsv'
}

# Sends the lines of print_reports from standard input.
send_reports() { # CLIENT
    local service id position status note
    while IFS=$'\t' read -r service id position status note; do
        quietly "$1" report --check "$position" -- "$service" "$id" "$status" "$note"
    done
}

# ── copying ──

# Makes the instances in etcd those of $tmp/backup.json, and renews their leases.
copy_instances() {
    local service id
    list_bridged_instances >"$tmp/drained"
    jq --rawfile drained "$tmp/drained" '($drained | split("\n")) as $ids | {services: (.services // [])
        | map(if "\(.name) \(.id)" | IN($ids[]) then .draining = true else . end)}' \
        "$tmp/backup.json" >"$tmp/wanted.json"
    as_private_admin export >"$tmp/copied.json" || return
    # An import changes everything else, but does not end a drain.
    jq -r '.services[] | [.name, .id, .draining] | @tsv' "$tmp/wanted.json" | sort >"$tmp/wanted"
    jq -r '.services[] | [.name, .id, .draining] | @tsv' "$tmp/copied.json" | sort >"$tmp/copied"
    comm -13 "$tmp/wanted" "$tmp/copied" | while read -r service id _; do
        as_private_admin deregister -- "$service" "$id" || exit
    done || return
    [ ! -s "$tmp/wanted" ] || as_private_admin import "$tmp/wanted.json"
}

# A backup lacks the results of checks. The node repeats its probes, but cannot repeat a client's report.
copy_reports() {
    local services
    mapfile -t services < <(services_in_backup '.checks // [] | any(test("^(ttl|agent:)"))')
    list_instances ask_standalone "${services[@]}" | print_reports | sort >"$tmp/wanted"
    list_instances as_private_admin "${services[@]}" | print_reports | sort >"$tmp/copied"
    comm -23 "$tmp/wanted" "$tmp/copied" | send_reports as_private_admin
}

copy_silences() {
    local service left_ms note
    ask_standalone silence --json | jq -r '.[] | [.service, .remaining_ms + 1, .note] | @tsv' |
        while IFS=$'\t' read -r service left_ms note; do
            quietly as_private_admin silence --note "$note" -- "$service" "${left_ms}ms"
        done
}

# Succeeds if no admin but root has written a token or a shared setting of the standalone server.
is_root_sole_author() {
    { ask_standalone token list --json && ask_standalone config show --json; } >"$tmp/authors.json" &&
        jq -es '[.[0][], .[1].options[]?] | all(.author | IN(null, "local-admin"))' "$tmp/authors.json" >/dev/null
}

# Copies the overrides, host drains, tokens and shared settings. This host's tokens in the cluster replace its local
# ones (see src/client/settings.h), which `remove` would not revoke.
copy_settings() {
    grep -q '"backup"' "$tmp/backup.json" || return 0
    jq '.services = [] | del(.tokens[]? | select(.name | IN("local-admin", "local-agent")))' "$tmp/backup.json" \
        >"$tmp/settings.json"
    if is_root_sole_author; then
        quietly as_own_admin restore "$tmp/settings.json"
    else
        quietly as_private_admin restore "$tmp/settings.json"
    fi
}

# The agent's own instances get new IDs too if its address changes, as it does from 127.0.0.1.
note_own_instances() {
    local services
    jq -r "$jq_authors"'.services[]? | select(is_of_local_agent) | "\(.name) \(.id)"' "$tmp/backup.json" \
        >"$own_instances"
    [ "$(ask_standalone status services --json | jq .services.service_file_instances)" != 0 ] || return 0
    mapfile -t services < <(services_in_backup '.lease == null and .author == null')
    list_instances ask_standalone "${services[@]}" | jq -r 'select(.file) | "\(.service) \(.id)"' >>"$own_instances"
}

# The first pass keeps the pause short. It may fail, for example for a lease that only the shared settings allow.
copy_standalone() {
    note_own_instances
    (copy_instances && copy_reports) &>/dev/null || :
    pause_standalone
    read_standalone
    copy_settings
    copy_silences
    quietly copy_instances
    copy_reports
}
