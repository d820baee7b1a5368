# restore: makes this host the only server, with an etcd snapshot or its own data.

# A snapshot may be older than this host's tokens, or come from another installation.
regain_access() {
    local deadline=$((SECONDS + 20))
    until as_admin token list >/dev/null 2>&1 && ask_own_node status cluster >/dev/null 2>&1; do
        if [ $SECONDS -ge $deadline ]; then
            systemctl stop rollcalld
            with_private_node grant_own_tokens
            systemctl start rollcalld
            break
        fi
        sleep 0.5
    done
    wait_for_node
}

has_recovered() { ask_own_node status cluster --json | jq -e '.cluster.recovering != 1'; }

# Only the running processes have what the snapshot lacks, and a new list of servers replaces them. This host's node
# knows the instances of all nodes, so it also tells when the others have finished.
wait_for_write_back() {
    (retry 300 "confirm that etcd has everything, so review rollcall ls" has_recovered) || :
}

command_restore() {
    local each others
    check_operands 0 1 SNAPSHOT
    begin
    load_server_identity
    [ ${#operands[@]} -eq 0 ] || [ -s "${operands[0]}" ] || fail "cannot read the snapshot ${operands[0]}"
    others=$(current_other_servers)
    for each in $others; do
        if member_responds "$each"; then
            fail "etcd is running on $each, which would become a second cluster; run there: sudo systemctl stop etcd"
        fi
    done
    if [ ${#operands[@]} -eq 1 ]; then
        confirm "This host will become the only server, with the data of ${operands[0]}."
        step "restore etcd from ${operands[0]}" restore_etcd_data "${operands[0]}"
    else
        confirm "This host will become the only server, with the data that it has."
        step "make this etcd member a cluster of its own" force_new_cluster
    fi
    servers=("$address")
    step "verify this host's tokens" regain_access
    step "wait until the nodes have written back what etcd lacks" wait_for_write_back
    step "update this host's list of servers" apply_all
    [ -z "$others" ] || conclude "Next, add the other servers again with sudo rollcall cluster replace."
}
