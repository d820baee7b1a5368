# ca: replaces the cluster's CA in three stages.

# Names the hosts for which `renew` has not run since the last stage.
pending=$state/renewal-pending

# Prints the lines of list_hosts for the other hosts that have not been removed.
list_other_hosts() { list_hosts | awk -v own="$name" '$1 != own && $4 != "removed"'; }

check_stage_complete() {
    local hosts
    [ -e "$pending" ] && [ -z "$is_forced" ] || return 0
    hosts=$(list_other_hosts | cut -d ' ' -f 1)
    hosts=$(grep -xFf "$pending" <<<"$hosts" | xargs) || :
    [ -z "$hosts" ] || fail "first renew or remove these hosts, or add --force: $hosts"
    check_new_tokens_are_used
}

mark_renewed() { # NAME
    [ ! -e "$pending" ] || sed -i "/^$1\$/d" "$pending"
}

begin_stage() {
    local hosts generation serial
    hosts=$(list_other_hosts)
    awk 'NF { print $1 }' <<<"$hosts" >"$pending"
    read -r generation serial <<<"$(installed_version)"
    put "$state/version" 644 <<<"$((generation + 1)) $serial"
}

# Fails unless `FUNCTION ADDRESS` succeeds for every host whose role matches the pattern.
check_hosts() { # ROLES FUNCTION PROBLEM
    local hosts each each_role each_address
    [ -z "$is_forced" ] || return 0
    hosts=$(list_other_hosts)
    while read -r each each_role each_address _; do
        [[ $each_role =~ $1 ]] || continue
        "$2" "$each_address" >/dev/null 2>&1 || fail "$each $3; renew or remove it first"
    done <<<"$hosts"
}

accepts_next_ca() { # ADDRESS
    issue "$next_ca_key" probe "$name" "$address" >"$tmp/probe.pem"
    etcd_at "$1" --cert "$tmp/probe.pem" --key "$tmp/probe.pem" endpoint status
}

presents_current_ca() { # ADDRESS
    openssl x509 -in "$ca_key" >"$tmp/current.pem"
    ask "$(endpoint "$1" "$registry_port")" admin --tls-ca "$tmp/current.pem" status server
}

add_ca() {
    begin_stage
    if [ ! -e "$next_ca_key" ]; then
        outdate_tokens
        create_ca "$next_ca_key"
    fi
    renew_tokens "$role" "$name"
    install_credentials
    if ! is_signed_by "$state/ca.pem" "$next_ca_key"; then
        { cat "$state/ca.pem" && openssl x509 -in "$next_ca_key"; } | put "$state/ca.pem" 644
    fi
}

switch_ca() {
    begin_stage
    [ ! -e "$next_ca_key" ] || mv "$next_ca_key" "$ca_key"
    need_ca_key
    renew_own_certificates
}

retire_other_cas() {
    revoke_outdated_tokens
    begin_stage
    openssl x509 -in "$ca_key" | put "$state/ca.pem" 644
}

trusts_only_own_ca() { [ "$(openssl x509 -in "$ca_key")" = "$(cat "$state/ca.pem")" ]; }

# `ca add` appends to the list. Another server may have a copy of the old key, and must not take it for the new one.
need_newest_ca_key() {
    need_ca_key
    if [[ $(cat "$state/ca.pem") != *"$(openssl x509 -in "$ca_key")" ]]; then
        fail "this host has only the key of the old CA; run the command on the server that ran ca add"
    fi
}

describe_only_ca() {
    local created
    created=$(date -u -d "@$(($(expiry_of "$ca_key") - ca_days * 86400))" '+%F %R UTC')
    echo "the CA of $created is still in use; to replace it, start with: sudo rollcall cluster ca add"
}

stage_add() {
    if [ -e "$next_ca_key" ] && is_signed_by "$state/ca.pem" "$next_ca_key"; then
        say "Nothing has changed: the new CA is trusted already"
    else
        step "create a CA and tokens, which are valid in addition to the present ones" add_ca
    fi
}

stage_switch() {
    if [ -e "$next_ca_key" ]; then
        check_stage_complete
        check_hosts server accepts_next_ca "does not accept the new CA"
    else
        need_newest_ca_key
        if trusts_only_own_ca; then
            fail "there is no new CA, and $(describe_only_ca)"
        fi
        if is_signed_by "$ca_key" "$state/node.pem" && is_signed_by "$ca_key" "$state/member.pem"; then
            say "Nothing has changed: this host signs with the new CA already"
            return
        fi
    fi
    step "sign with the new CA, and renew this host's certificates" switch_ca
}

stage_retire() {
    [ ! -e "$next_ca_key" ] || fail "the new CA is not in use yet; run: sudo rollcall cluster ca switch"
    need_newest_ca_key
    if ! trusts_only_own_ca; then
        check_stage_complete
        check_hosts 'server|node' presents_current_ca "has no certificate of the new CA"
        step "trust only the new CA and the new tokens" retire_other_cas
    elif [[ $(installed_version) == '0 '* ]]; then
        fail "there is no old CA to retire, and $(describe_only_ca)"
    else
        say "Nothing has changed: the old CA was retired earlier, and $(describe_only_ca)"
    fi
}

command_ca() {
    local renewal='sudo rollcall cluster renew NAME | ssh NAME sudo rollcall cluster join'
    check_operands 1 1 "add, switch or retire"
    [[ ${operands[0]} =~ ^(add|switch|retire)$ ]] || usage_error "ca: expected add, switch or retire"
    begin
    load_server_identity
    "stage_${operands[0]}"
    # The earlier run of a repeated stage may have been interrupted before this step.
    step "bring this host's services up to date" apply_all
    [ "${operands[0]}" != retire ] || [ -n "$is_dry_run" ] || describe_other_secrets
    if [ -s "$pending" ]; then
        conclude "Next, for each of $(xargs <"$pending"): $renewal"
    fi
}
