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
    sudo install -m 600 /dev/null $ca_key
    ssh SERVER sudo cat $ca_key | sudo tee $ca_key >/dev/null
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
