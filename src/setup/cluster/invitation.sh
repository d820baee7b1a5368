# Writes and reads invitations, the files with which a host joins the cluster. An invitation is text that is validated
# as data, line by line, before any of it is used:
#
#     rollcall-invitation 1
#     FIELD VALUE               see field_patterns
#     file NAME BASE64          see files_of
#     sha256 SUM                of the lines above; it detects a transfer that was cut short, but not a forgery
#
# Errors do not quote the input, which contains secrets.

invitation_header='rollcall-invitation 1'
invitation_max=65536
declare -A invitation=()
declare -A field_patterns=(
    [kind]='join|renew'
    [cluster]='[0-9a-f]{16}'
    [name]=$name_pattern
    [role]='server|node|host'
    [address]="$address_pattern|-"
    [version]='(0|[1-9][0-9]{0,8}) (0|[1-9][0-9]{0,14})'
    [servers]="$address_pattern( $address_pattern)*"
)

# files_of KIND ROLE: prints the files that such an invitation carries. A question mark makes one optional.
files_of() {
    case $1-$2 in
    join-server) echo 'ca.pem host.token node.pem member.pem admin.token ca-key.pem?' ;;
    join-node) echo 'ca.pem host.token node.pem' ;;
    join-host) echo 'ca.pem host.token' ;;
    renew-server) echo 'ca.pem node.pem? member.pem? ca-key.pem? host.token? admin.token?' ;;
    renew-node) echo 'ca.pem node.pem? host.token?' ;;
    renew-host) echo 'ca.pem host.token?' ;;
    esac
}

check_invitation_output() {
    if [ -t 1 ] && [ -z "$is_dry_run" ]; then
        fail "an invitation contains secrets; pipe it to \`ssh HOST sudo rollcall cluster join\`, or to a file"
    fi
    # The user's shell has created the file, usually readable for all.
    [ ! -f /dev/stdout ] || [ -n "$is_dry_run" ] || chmod 600 /dev/stdout || :
}

# print_invitation KIND ROLE NAME ADDRESS: includes the files in $bundle.
print_invitation() {
    local file version
    version=$(next_version "$2")
    cp "$state/ca.pem" "$bundle"
    [ -z "$with_ca_key" ] || cp "$ca_key" "$bundle"
    {
        printf '%s\n' "$invitation_header" "kind $1" "cluster $cluster_id" "role $2" "name $3" "address $4"
        printf '%s\n' "version $version" "servers ${servers[*]}"
        for file in "$bundle"/*; do
            echo "file ${file##*/} $(base64 -w 0 "$file")"
        done
    } >"$tmp/invitation"
    [ ! -f /dev/stdout ] || chmod 600 /dev/stdout
    cat "$tmp/invitation"
    echo "sha256 $(sha256sum <"$tmp/invitation" | cut -d ' ' -f 1)"
}

invalid_invitation() { fail "invalid invitation: $1; nothing has changed"; }

read_invitation_line() { # NUMBER KEY VALUE
    local file_pattern='^([a-z][a-z-]*\.(pem|token)) ([A-Za-z0-9+/=]+)$'
    if [ "$2" = file ] && [[ $3 =~ $file_pattern ]]; then
        base64 -d <<<"${BASH_REMATCH[3]}" >"$bundle/${BASH_REMATCH[1]}" || invalid_invitation "line $1 is damaged"
        return
    fi
    # The key must be harmless before it is used as a subscript.
    [[ $2 =~ ^[a-z]+$ ]] || invalid_invitation "line $1 is malformed"
    [ -n "${field_patterns[$2]:-}" ] || invalid_invitation "line $1 is malformed"
    [[ $3 =~ ^(${field_patterns[$2]})$ ]] || invalid_invitation "line $1 has an invalid $2"
    invitation[$2]=$3
}

check_invitation_files() {
    local expected file
    read -r -a expected <<<"$(files_of "${invitation[kind]}" "${invitation[role]}")"
    for file in "${expected[@]}"; do
        [[ $file == *\? ]] || [ -s "$bundle/$file" ] || invalid_invitation "it lacks $file"
    done
    for file in "$bundle"/*; do
        is_among "${file##*/}" "${expected[*]%\?}" || invalid_invitation "it has a file of another role"
    done
}

# Reads standard input into `invitation` and $bundle.
read_invitation() {
    local text=$tmp/received number=1 key value
    local space=$'([ \t]|\xc2\xa0|\xe2\x80\x8b|\xe3\x80\x80|\xef\xbb\xbf)+'
    # Pasting and saving add empty lines, white space and a byte order mark, none of which the sum covers.
    head -c $invitation_max | tr -d '\r\0' | LC_ALL=C sed -E "s/^$space//; s/$space\$//; /^\$/d" >"$text"
    ! LC_ALL=C grep -q '[^ -~]' "$text" || invalid_invitation "it is not plain ASCII text; save the file as UTF-8"
    [ -s "$text" ] || invalid_invitation "it is empty; see the error of the command that should have printed it"
    [ "$(head -n 1 "$text")" = "$invitation_header" ] || invalid_invitation "it has an unknown format or version"
    if [ "$(tail -n 1 "$text")  -" != "sha256 $(sed '$d' "$text" | sha256sum)" ]; then
        invalid_invitation "it is incomplete or was changed"
    fi
    while read -r key value; do
        number=$((number + 1))
        read_invitation_line $number "$key" "$value"
    done < <(sed '1d; $d' "$text")
    for key in "${!field_patterns[@]}"; do
        [ -n "${invitation[$key]:-}" ] || invalid_invitation "it lacks the field $key"
    done
    check_invitation_files
}

# Refuses certificates that would not work here, before they replace those that do.
check_certificates() {
    local file output
    for file in "$bundle"/node.pem "$bundle"/member.pem; do
        [ -e "$file" ] || continue
        # A new host may yet set its clock.
        await "use the certificate ${file##*/}" is_in_force "$file"
        retry 30 "use the certificate ${file##*/}; compare the clocks of the hosts" is_in_force "$file"
        output=$(openssl verify -CAfile "$bundle/ca.pem" -verify_ip "$address" "$file" 2>&1) ||
            invalid_invitation "$(grep -m 1 '^error' <<<"$output")"
    done
}

is_in_force() {
    [[ $(openssl verify -CAfile "$bundle/ca.pem" "$1" 2>&1) != *'not yet valid'* ]] || fail "it is not yet valid"
}

# Succeeds if the installed certificate does what the invitation's would, for at least half as long.
is_as_good_as_invited() { # FILE
    local present=$state/$1 offered=$bundle/$1
    openssl verify -CAfile "$bundle/ca.pem" -verify_ip "$address" "$present" &>/dev/null &&
        [ "$(openssl x509 -in "$present" -noout -issuer)" = "$(openssl x509 -in "$offered" -noout -issuer)" ] &&
        list_ns_names_of "$offered" | has_ns_names "$present" &&
        [ $((2 * ($(expiry_of "$present") - EPOCHSECONDS))) -ge $(($(expiry_of "$offered") - EPOCHSECONDS)) ]
}

# Each invitation has new keys, but a host that has joined needs none. Only a renewal always replaces them.
keep_own_certificates() {
    local file serial files=(node.pem)
    [ "$role" != server ] || files+=(member.pem)
    for file in "${files[@]}"; do
        is_as_good_as_invited "$file" || return 0
    done
    cp "${files[@]/#/$state/}" "$bundle"
    read -r _ serial <<<"$(installed_version)"
    invitation[version]="${invitation[version]% *} $serial"
}

# ── order ──

# A version is GENERATION SERIAL. The generation counts the stages of `ca`, and so orders the lists of trusted CAs
# without a clock. The serial orders the certificates of one generation.
serial_key=cluster-setup/serial

# The counter in etcd covers clocks that differ, and the clock covers a counter that a restore has set back.
next_version() { # ROLE
    local generation last serial=0
    read -r generation _ <<<"$(installed_version)"
    if [ -z "$voter" ]; then
        serial=$EPOCHSECONDS
    elif [ "$1" != host ]; then
        last=$(etcd_at "$voter" get --print-value-only $serial_key)
        serial=$EPOCHSECONDS
        if [[ $last =~ ^[1-9][0-9]*$ ]] && [ "$last" -ge "$serial" ]; then
            serial=$((last + 1))
        fi
        quietly etcd_at "$voter" put $serial_key "$serial"
    fi
    echo "$generation $serial"
}

check_invitation_is_current() {
    local generation serial own_generation own_serial
    local advice='nothing has changed. Create a new one on a server that is up to date, or add --force'
    [ -z "$is_forced" ] || return 0
    read -r generation serial <<<"${invitation[version]}"
    read -r own_generation own_serial <<<"$(installed_version)"
    if [ "$generation" -lt "$own_generation" ]; then
        fail "the invitation is older than this host's list of trusted CAs; $advice"
    elif [ "$generation" -eq "$own_generation" ] && [ "$serial" -lt "$own_serial" ]; then
        fail "the invitation is older than this host's certificates; $advice"
    fi
}
