# init --restore: a new cluster with the contents of a backup. See "From a backup" in docs/design/host-setup.md.

restored=$stamps/restored # the checksum of the backup from which this cluster was built
hold_min_s=10             # Every agent tries again within this time, also one that the backup does not know.
hold_checks_s=60
hold_hosts_s=120 # since the last host has returned, so that any number of them can be refreshed in turn

is_restoring() { [ -e "$restoring" ] || [ -n "$backup_file" ]; }

try_backup() { as_own_admin restore --dry-run --json -- "$backup_file" >"$tmp/trial" || :; }

# A few invalid records must not prevent a recovery. Without its settings, the cluster might serve another domain.
check_backup() {
    local settings
    [ -f "$backup_file" ] || fail "cannot read the backup $backup_file"
    with_private_server try_backup store.type=memory
    grep -q '^{"event":"checked"' "$tmp/trial" || fail "$backup_file is not a usable backup; nothing has changed"
    cp "$backup_file" "$tmp/backup.json"
    check_shared_rights
    settings=$(jq -r '.settings // ""' "$tmp/backup.json" | sed 1d)
    if [ -n "$settings" ] && ! grep -q '^{"event":"settings","outcome":"restored"' "$tmp/trial"; then
        fail "the backup's shared settings do not suit this host's $main_config; nothing has changed"
    fi
}

check_old_ca_key() {
    if [ -e "$ca_key" ]; then
        { openssl x509 -in "$ca_key" -noout && openssl pkey -in "$ca_key" -noout; } &>/dev/null ||
            fail "$ca_key is not a CA key with its certificate; nothing has changed"
    elif ! has_certificates && [ -z "$is_forced" ]; then
        fail "the hosts trust only the old CA, so put your copy of its key at $ca_key." \
            "If there is none, add --force; every host must then leave, and be invited again"
    fi
}

describe_backup() {
    jq -r '
        def age: (now - (.backup.time | fromdate)) / 3600 | floor
            | if . < 48 then "\(.) hours" else "\(. / 24 | floor) days" end;
        def section($heading): select(length > 0)
            | $heading, "  \(.[:20][])", (length - 20 | select(. > 0) | "  and \(.) more");
        "The backup is from \(.backup.time), \(age) ago.",
        (select(.backup.stale) | "It is stale: its server had lost etcd, so its data may be older than that."),
        ([(.overrides[]?.host // empty | "host \(.)"), (.services[] | select(.draining) | "\(.name) \(.id)")]
            | section("It has these drains, which may have ended since:")),
        ([.services[] | select(.static) | "\(.name) \(.id)"]
            | section("These instances are not restored, because only a service file or an etcd import defines them:")),
        ([.services[] | select((.lease or .checks or .static) | not) | "\(.name) \(.id) at \(.address)"]
            | section("It has these permanent instances without a check, which may be gone:"))' "$tmp/backup.json" >&2
    say "warning: tokens that were revoked since are valid again, and hosts invited since need new invitations."
}

# Keeps the identity and the certificates. Without the stamps, every service is restarted.
discard_cluster() {
    systemctl stop rollcalld
    set_etcd_data_aside
    rm -rf "$etcd_bootstrap" "$node_config" "$partial_copy" "$stamps"
}

is_restored_already() { [ "$(sha256sum <"$backup_file")" = "$(cat "$restored" 2>/dev/null)" ] && [ -z "$is_forced" ]; }

# Validates --restore. Sets `replaces_cluster` if this host's cluster must make way.
replaces_cluster=''
plan_rebuild() {
    local each
    check_backup
    if is_restored_already; then
        backup_file=''
        return
    fi
    check_old_ca_key
    describe_backup
    if [ -e "$restoring" ]; then
        cmp -s "$restoring" "$backup_file" ||
            fail "the restore of another backup is unfinished; complete it with init, or undo it with leave"
    elif has_identity; then
        [ "$role" = server ] || fail "this host has joined a cluster; run sudo rollcall cluster leave first"
        for each in "${servers[@]}"; do
            ! member_responds "$each" || fail "etcd is running on $each. To add what the cluster lacks, run" \
                "sudo rollcall restore $backup_file. To replace it, first stop etcd and rollcalld on all servers"
        done
        for each in $(other_servers); do
            ! connects "$each" "$registry_port" ||
                fail "rollcalld on $each would serve the instances before they are checked; stop it first"
        done
        confirm "This host will become the only server, with the data of $backup_file.
If its etcd still has its data, use sudo rollcall cluster restore instead."
        replaces_cluster=yes
    fi
    servers=("$address")
}

begin_rebuild() {
    [ -z "$replaces_cluster" ] || step "set the present cluster aside" discard_cluster
    ensure "keep the backup until it is restored" put "$restoring" 600 <"$backup_file"
}

# Status 1 means that single records were rejected.
load_backup() {
    local status=0
    as_own_admin restore "$restoring" >/dev/null || status=$?
    [ $status -le 1 ] || fail "cannot restore the backup; repeat the command"
    [ $status -eq 0 ] || : >"$tmp/incomplete"
}

list_starting_services() { as_admin ls --json | jq -r '[.[] | select(.states.starting) | .name] | join(" ")'; }

# Prints NAME HOST_NAME for the application hosts that have leased instances in the backup. Several hosts may share
# the NAME of an invitation. HOST_NAME is "-" unless an agent has given one that can identify its host.
list_leasing_hosts() {
    jq -r "$jq_authors"'
        def host_name: .host_name // "-" | ascii_downcase | sub("^localhost$"; "-");
        .services[] | select(.lease) | "\(token // "" | invitation) \(host_name)"' "$restoring" |
        sort -u | grep -v -f <(list_hosts | awk '$2 == "server" { print "^" $1 " " }') || :
}

# Prints both of those forms for each agent.
list_returned_hosts() { list_agents | awk '{ print $1, "-"; print $1, tolower($5) }'; }

name_hosts() { awk '{ print ($2 == "-" ? $1 : $2) }' <<<"$1" | sort -u | xargs; } # LINES of list_leasing_hosts

# The restored leases of a host end unless its agent finds this server. The list of absent hosts only shrinks, which
# bounds the wait.
wait_for_hosts() {
    local absent awaited='' deadline
    absent=$(list_leasing_hosts)
    while absent=$(grep -vxF -f <(list_returned_hosts) <<<"$absent") && [ -n "$absent" ]; do
        if [ "$absent" != "$awaited" ]; then
            awaited=$absent deadline=$(($(uptime_s) + hold_hosts_s))
            say "  Waiting up to $hold_hosts_s s for the agents of: $(name_hosts "$absent")"
        elif [ "$(uptime_s)" -ge "$deadline" ]; then
            say "warning: the services of these hosts are out of DNS until their agents return: $(name_hosts "$absent")"
            : >"$tmp/incomplete"
            return
        fi
        sleep 2
    done
}

wait_for_checks() {
    local deadline=$(($(uptime_s) + hold_checks_s)) starting
    while starting=$(list_starting_services) && [ -n "$starting" ] && [ "$(uptime_s)" -lt $deadline ]; do
        sleep 1
    done
    [ -z "$starting" ] || say "warning: these services still have instances without a check result: $starting"
}

# An empty response would replace the addresses that the hosts have kept since the loss.
open_dns() {
    say "  If no former server had this address, run now on every other host: sudo rollcall cluster refresh $address"
    sleep $hold_min_s
    wait_for_hosts
    wait_for_checks

    sha256sum <"$restoring" | put "$restored" 600
    rm -f "$stamps/node" "$restoring" # The first listener may change, so the node restarts.
    start_node
}
