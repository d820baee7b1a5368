# The cluster's CA and certificates. A key and its certificate share one file, so that they are replaced together.

ca_key=$state/ca-key.pem           # the CA that signs
next_ca_key=$state/ca-key.next.pem # the CA that `ca add` has created
ca_days=7300
certificate_days='' # By default, a certificate expires with its CA.
member_common_name=rollcall-etcd-member
new_key=(-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes)

# certify COMMON_NAME EXPIRY EXTENSIONS SIGNER_OPTION...: prints a new key and its certificate. EXPIRY is for date(1).
#
# It is valid from a day ago, because a new host's clock may be behind, or be set to local time. Before OpenSSL 3.4,
# only `openssl ca` can do that, and it needs a database.
certify() {
    cat >"$tmp/ca.conf" <<END
[ca]
default_ca = cluster
[cluster]
database = $tmp/index
new_certs_dir = $tmp
rand_serial = yes
default_md = sha256
policy = policy
x509_extensions = extensions
[policy]
commonName = supplied
[extensions]
subjectKeyIdentifier = hash
authorityKeyIdentifier = keyid
$3
END
    : >"$tmp/index"
    quietly openssl req "${new_key[@]}" -subj "/CN=$1" -keyout "$tmp/new.key" -out "$tmp/new.csr"
    quietly openssl ca -batch -notext -config "$tmp/ca.conf" -in "$tmp/new.csr" -out "$tmp/new.pem" \
        -startdate "$(date -u -d '1 day ago' +%Y%m%d%H%M%SZ)" -enddate "$(date -u -d "$2" +%Y%m%d%H%M%SZ)" "${@:4}"
    cat "$tmp/new.key" "$tmp/new.pem"
}

create_ca() { # FILE
    certify "rollcall CA $(openssl rand -hex 4)" "$ca_days days" "basicConstraints = critical,CA:TRUE
keyUsage = critical,keyCertSign" -selfsign -keyfile "$tmp/new.key" | put "$1" 600
}

# Prints the Unix time at which the certificate expires.
expiry_of() { date -d "$(openssl x509 -in "$1" -noout -enddate | cut -d = -f 2)" +%s; }

is_signed_by() { openssl verify -CAfile "$1" "$2" >/dev/null 2>&1; }

need_ca_key() {
    local advice="Copy it here from the SERVER that has it:
    ssh SERVER sudo cat $ca_key | sudo install -m 600 /dev/stdin $ca_key
If it is lost, replace the CA; see \"ca\" in rollcall-cluster(8)"
    [ -e "$ca_key" ] || fail "this host does not have the CA key. $advice"
    is_signed_by "$state/ca.pem" "$ca_key" || fail "$ca_key is not the key of this cluster's CA. $advice"
}

check_own_certificate() {
    local end
    [ -e "$credentials/node.pem" ] || return 0
    end=$(openssl x509 -in "$credentials/node.pem" -noout -enddate -checkend 0) && return
    end=${end%%$'\n'*}
    fail "this host's certificate expired on ${end#*=}; on the server that has the CA key, run:" \
        "sudo rollcall cluster renew"
}

# Prints the names ns.DOMAIN that a certificate has.
list_ns_names_of() { # FILE
    openssl x509 -in "$1" -noout -ext subjectAltName 2>/dev/null | grep -oE 'DNS:ns\.[^, ]+' | cut -d : -f 2 | sort -u || :
}

# Prints the names by which programs reach any node. Those of this host's certificate stay, because its node may be down,
# or may not have read the shared settings yet.
list_ns_names() {
    {
        list_ns_names_of "$state/node.pem"
        ask_own_node status --json 2>/dev/null | json_strings 'domain_[0-9]*' | grep -xE '[A-Za-z0-9_.-]+' |
            sed 's/.*/ns.\L&/' || :
    } | sort -u
}

has_ns_names() { ! grep . | grep -qvxFf <(list_ns_names_of "$1"); } # FILE; reads the names

# issue SIGNER COMMON_NAME NAME ADDRESS [FURTHER_NAME...]: prints a new key and its certificate.
issue() {
    local expiry="$certificate_days days" names
    names=$(printf ',DNS:%s' "$3" localhost "${@:5}")
    [ -n "$certificate_days" ] || expiry=@$(expiry_of "$1")
    certify "$2" "$expiry" "basicConstraints = critical,CA:FALSE
keyUsage = critical,digitalSignature
extendedKeyUsage = serverAuth,clientAuth
subjectAltName = IP:$4,IP:127.0.0.1$names" -cert "$1" -keyfile "$1"
}

# issue_certificates ROLE NAME ADDRESS: adds those of the role to $bundle. Only a member's certificate opens etcd's peer
# port.
issue_certificates() {
    local ns_names
    [ "$1" != host ] || return 0
    mapfile -t ns_names < <(list_ns_names)
    issue "$ca_key" "node $2" "$2" "$3" "${ns_names[@]}" >"$bundle/node.pem"
    [ "$1" != server ] || issue "$ca_key" $member_common_name "$2" "$3" >"$bundle/member.pem"
}

# Installs the files in $bundle, each readable only by the program that needs it.
install_credentials() {
    local file
    for file in "$bundle"/*; do
        case ${file##*/} in
        ca.pem) put "$state/ca.pem" 644 ;;
        node.pem) put "$state/node.pem" 640 rollcall ;;
        member.pem) put "$state/member.pem" 640 etcd ;;
        *) put "$state/${file##*/}" 600 ;;
        esac <"$file"
    done
    credentials=$state
}

renew_own_certificates() {
    issue_certificates "$role" "$name" "$address"
    install_credentials
}

# ── replacing the CA ──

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
