# This host's etcd member, and the membership of etcd.

etcd_data=/var/lib/etcd/rollcall
etcd_environment=$state/etcd.env
etcd_bootstrap=$state/etcd-bootstrap.env # read only while the data directory is empty
etcd_once=$run/etcd-once.env             # applies to one start
etcd_drop_in=etcd.service.d/rollcall.conf
learner_key=cluster-setup/learner        # ADDRESS NAME of the latest learner, which has no name until it starts

peer_url() { echo "https://$(endpoint "$1" "$peer_port")"; }

# etcd_at ADDRESS ARGUMENT...
etcd_at() {
    etcdctl --endpoints "https://$(endpoint "$1" "$client_port")" --cacert "$credentials/ca.pem" \
        --cert "$credentials/node.pem" --key "$credentials/node.pem" "${@:2}"
}

member_responds() { etcd_at "$1" --command-timeout 2s endpoint status >/dev/null 2>&1; }
member_commits() { etcd_at "$1" --command-timeout 2s get health >/dev/null; }

# Sets `voter` to a server that is part of a quorum. etcdctl would also send requests to learners and to members that
# have been cut off or removed. Each server is asked twice, because the first request may meet an election.
voter=''
has_quorum() {
    local each
    for each in "${servers[@]}" "${servers[@]}"; do
        if member_commits "$each" 2>/dev/null; then
            voter=$each
            return
        fi
    done
    return 1
}

need_quorum() {
    has_quorum && return
    check_own_certificate
    fail "cannot reach an etcd quorum on port $client_port of ${servers[*]}.
Check the servers, the firewall, and whether their certificates have expired (see rollcall cluster renew).
If half of the servers are lost permanently, use sudo rollcall cluster restore; if all data is, init --restore."
}

# Prints ID ADDRESS KIND NAME for each member. KIND is `voter` or `learner`. A member that never started has no name.
list_members() {
    etcd_at "$voter" member list | awk -F ', ' '{
        gsub(/^https?:\/\/|:[0-9]+$|\[|\]/, "", $4)
        print $1, $4, ($6 == "true" ? "learner" : "voter"), $3
    }'
}

# Sets member_id and member_kind for the member at the address, or empties them.
find_member() { # ADDRESS
    local members
    members=$(list_members)
    read -r member_id _ member_kind _ <<<"$(awk -v address="$1" '$2 "" == address' <<<"$members")"
}

list_voters() { list_members | awk '$3 == "voter" { print $2 }'; }

load_servers_from_etcd() {
    local voters
    voters=$(list_voters)
    order_servers "$voters"
}

# ── the local member ──

# A server joins as a learner, which etcd 3.3 lacks.
check_etcd_version() {
    local version
    version=$(etcd --version | sed -n 's/^etcd Version: //p')
    if [[ $version =~ ^(2|3\.[0-3])\. ]]; then
        fail "a server needs etcd 3.4 or later, but this host has $version; choose a newer system as the server," \
            "and add this host with invite --host or --node"
    fi
}

# Installing Debian's package starts an empty etcd on localhost, whose unit this script takes over.
check_etcd_unused() {
    local problem="etcd on this host is in use for something else; choose another host, or use invite --node"
    [ ! -e "$units/$etcd_drop_in" ] || return 0
    if [ -e "$etcd_environment" ] && member_responds "$address"; then
        return # Our member is running, and has only lost that file.
    fi
    if grep -qsE '^ *(export +)?ETCD_(NAME|DATA_DIR|LISTEN|INITIAL|CONFIG)' /etc/default/etcd; then
        fail "$problem (see /etc/default/etcd)"
    fi
    if is_active etcd && [ -n "$(etcdctl get '' --prefix --keys-only --limit 1 2>&1)" ]; then
        fail "$problem (it has keys, or does not respond on localhost)"
    fi
}

configure_etcd() {
    local client_url
    client_url=https://$(endpoint "$address" "$client_port")
    put "$etcd_environment" 644 <<END
$generated
ETCD_NAME=$name
ETCD_DATA_DIR=$etcd_data
ETCD_LISTEN_CLIENT_URLS=$client_url
ETCD_ADVERTISE_CLIENT_URLS=$client_url
ETCD_LISTEN_PEER_URLS=$(peer_url "$address")
ETCD_INITIAL_ADVERTISE_PEER_URLS=$(peer_url "$address")
ETCD_CERT_FILE=$state/member.pem
ETCD_KEY_FILE=$state/member.pem
ETCD_TRUSTED_CA_FILE=$state/ca.pem
ETCD_CLIENT_CERT_AUTH=true
ETCD_PEER_CERT_FILE=$state/member.pem
ETCD_PEER_KEY_FILE=$state/member.pem
ETCD_PEER_TRUSTED_CA_FILE=$state/ca.pem
ETCD_PEER_CLIENT_CERT_AUTH=true
ETCD_PEER_CERT_ALLOWED_CN=$member_common_name
END
    if [ ! -e "$units/$etcd_drop_in" ]; then
        note_change
        rm -f "$stamps/etcd" "$stamps"/unit-etcd.* # systemd may have loaded and started the unit without it.
    fi
    put_unit $etcd_drop_in <<END
$generated
[Unit]
StartLimitIntervalSec=0

[Service]
# With Type=notify, a start would wait for a quorum.
Type=exec
# Keeps a member from forcing an election when it returns after a partition.
Environment=ETCD_PRE_VOTE=true
# etcd keeps the transactions since its last snapshot in memory, and the default before 3.6 is 100,000.
Environment=ETCD_SNAPSHOT_COUNT=5000
EnvironmentFile=$etcd_environment
EnvironmentFile=$etcd_bootstrap
EnvironmentFile=-$etcd_once
ExecStartPost=+rm -f $etcd_once
# etcd may wait for connections to a peer that has gone, and every write is already on disk.
TimeoutStopSec=15
Restart=always
RestartSec=2
END
}

write_bootstrap() { # STATE MEMBERS
    put "$etcd_bootstrap" 644 <<END
ETCD_INITIAL_CLUSTER_STATE=$1
ETCD_INITIAL_CLUSTER=$2
ETCD_INITIAL_CLUSTER_TOKEN=rollcall-$(openssl rand -hex 8)
END
}

# etcd reads its certificate for each connection, but its CAs only when it starts.
apply_etcd() {
    configure_etcd
    when_changed etcd "$etcd_environment" "$state/ca.pem" -- systemctl restart etcd
    activate_unit etcd
}

wait_for_quorum() { retry 60 "use this host's etcd; see sudo journalctl -u etcd" member_commits "$address"; }

# Stops the member, and keeps its data. The data of an earlier time stays too, because it may be the better one.
set_etcd_data_aside() {
    local copy
    systemctl stop etcd
    [ -e $etcd_data ] || return 0
    copy=$etcd_data.old-$(date +%Y%m%dT%H%M%S)
    mv --no-target-directory --backup=numbered $etcd_data "$copy"
    say "  The previous data of etcd is kept in $copy. Delete it when you no longer need it."
}

# A member keeps working at a new address, but the others would look for it at the old one.
update_peer_url() {
    local members id known_address
    members=$(voter=$address list_members)
    read -r id known_address _ <<<"$(awk -v name="$name" '$4 == name' <<<"$members")"
    [ "${known_address:-$address}" != "$address" ] || return 0
    note_change
    quietly etcd_at "$address" member update "$id" --peer-urls "$(peer_url "$address")"
}

found_etcd() {
    [ -e "$etcd_bootstrap" ] || write_bootstrap new "$name=$(peer_url "$address")"
    apply_etcd
    enable_unit etcd
    wait_for_quorum
    update_peer_url
    # If the data directory is ever lost, etcd must fail instead of starting a second cluster.
    sed 's/_STATE=new$/_STATE=existing/' "$etcd_bootstrap" | put "$etcd_bootstrap" 644
}

# ── membership ──

# etcd refuses changes for five seconds after a member has connected, and while they would endanger the quorum.
remove_member() { # ADDRESS
    find_member "$1"
    [ -z "$member_id" ] || retry 30 "remove the etcd member $1" try_remove_member "$member_id"
}

try_remove_member() {
    local members
    members=$(list_members) || return
    ! grep -q "^$1 " <<<"$members" || etcd_at "$voter" member remove "$1"
}

# Fails with advice if etcd would refuse this host as a learner.
check_members() {
    local members each_address kind each
    members=$(list_members)
    while read -r _ each_address kind each; do
        if [ "$each_address" = "$address" ]; then
            continue
        elif [ "$kind" = learner ]; then
            fail "the join of $each_address is incomplete; repeat it, or use:" \
                "sudo rollcall cluster remove $each_address"
        elif [ "$each" = "$name" ]; then
            fail "the server $each_address is already named $name; to take its place, use sudo rollcall cluster replace"
        elif ! member_responds "$each_address"; then
            fail "etcd adds no member while the server $each does not respond; start, remove or replace it first"
        fi
    done <<<"$members"
}

try_add_learner() {
    local members
    members=$(list_members) || return
    [[ $members == *" $address learner"* ]] ||
        etcd_at "$voter" member add "$name" --learner --peer-urls "$(peer_url "$address")"
}

# A learner has no vote, so it is always safe to discard the one of an earlier attempt and to start again.
add_learner() {
    local members
    set_etcd_data_aside
    remove_member "$address"
    retry 30 "write to etcd" etcd_at "$voter" put $learner_key "$address $name"
    retry 30 "add this host to etcd" try_add_learner
    members=$(list_members | while read -r _ each_address _ each; do
        echo "${each:-$name}=$(peer_url "$each_address")"
    done | paste -s -d ,)
    write_bootstrap existing "$members"
}

start_member() {
    apply_etcd
    enable_unit etcd
    retry 120 "start etcd; see sudo journalctl -u etcd, and check that port $peer_port is open" \
        member_responds "$address"
}

try_promote() {
    find_member "$address"
    [ "$member_kind" = voter ] || etcd_at "$voter" member promote "$member_id"
}

promote_learner() {
    retry 300 "promote this member; the other servers must reach its port $peer_port" try_promote
    wait_for_quorum
}

# ── recovery ──

restore_etcd_data() { # SNAPSHOT
    local tool=etcdutl
    is_installed etcdutl || tool=etcdctl
    rm -rf $etcd_data.new
    quietly "$tool" snapshot restore "$1" --data-dir $etcd_data.new --name "$name" \
        --initial-cluster "$name=$(peer_url "$address")" --initial-advertise-peer-urls "$(peer_url "$address")" \
        --initial-cluster-token "rollcall-$(openssl rand -hex 8)"
    chown -R etcd: $etcd_data.new
    set_etcd_data_aside
    mv $etcd_data.new $etcd_data
    systemctl start etcd
    wait_for_quorum
}

force_new_cluster() {
    systemctl stop etcd
    put "$etcd_once" 644 <<<ETCD_FORCE_NEW_CLUSTER=true
    systemctl start etcd
    wait_for_quorum
}

remove_etcd() {
    [ -e "$units/$etcd_drop_in" ] || return 0
    quietly systemctl disable --now etcd
    rm -rf $etcd_data $etcd_data.old* $etcd_data.new "${units:?}/$etcd_drop_in"
    systemctl daemon-reload
}
