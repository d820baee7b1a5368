# Grants, renews and revokes the access tokens of the cluster's hosts. Their names record a host's role, even before it
# has joined: host-NAME, also admin-NAME for a server, and host-NAME.node for a node. The store has one secret for each
# name. A host gets another one under a name with a number, such as host-NAME.2, so that it keeps working until it has
# applied that.
#
# A server keeps the secrets that it has issued, so that a repeated invitation adds no token. Whoever takes that server
# has etcd too, so deleting them would not spare the operator a new CA.

issued=$state/issued            # The secrets that this server has issued, so that it can repeat an invitation.
outdated=$state/outdated-tokens # The names of those that `ca retire` will revoke.
token_number='(\.[0-9]+)?'

is_rejected() { [[ $("$@" status server 2>&1) =~ WRONGPASS|NOAUTH ]]; } # CLIENT...

# Prints NAME RIGHTS for each valid token, from the oldest to the newest.
list_tokens() {
    as_admin token list --json | jq -r 'sort_by(.time_us)[] | select(.revoked | not) | "\(.name) \(.rights)"'
}

list_stored_names() { # CLIENT
    "$1" token list --json | jq -r '.[] | select(.source == "store" and (.revoked | not)) | .name'
}

# Passes the lines that begin with the name of a token of this kind. Both arguments are regular expressions.
select_tokens() { grep -E "^($1)-$2(\.node)?$token_number( |\$)" || :; } # host|admin HOST

# ── issuing ──

# is_token CLIENT FILE NAME RIGHTS...: returns whether the valid token NAME has that secret and those rights. Only then
# does the server accept the request again. Presenting the secret would make this host one of the token's clients.
is_token() { [ -e "$2" ] && "$1" token create "${@:3}" --output "$2" --yes &>/dev/null; }

# grant CLIENT FILE NAME RIGHTS...: adds a token to $bundle as FILE. CLIENT runs rollcall with admin rights.
grant() {
    local tokens token number=1
    mkdir -p "$issued"
    tokens=$(list_stored_names "$1")
    for token in $tokens; do
        [[ $token == "$3"* && $token =~ ^$3$token_number$ ]] || continue # The first test is much faster.
        if is_token "$1" "$issued/$token.token" "$token" "${@:4}"; then
            cp "$issued/$token.token" "$bundle/$2"
            return
        fi
    done
    token=$3
    while grep -qsxF "$token" - "$outdated" <<<"$tokens"; do
        number=$((number + 1))
        token=$3.$number
    done
    rm -f "$issued/$token.token"
    quietly "$1" token create "$token" "${@:4}" --output "$issued/$token.token" --yes
    cp "$issued/$token.token" "$bundle/$2"
}

# The default rights are those of --write and --read.
grant_tokens() { # CLIENT ROLE NAME [RIGHTS]
    local rights
    read -r -a rights <<<"${4:-write=${write_scope:-*} ${read_scope:+read=$read_scope}}"
    if [ "$2" = server ]; then
        grant "$1" admin.token "admin-$3" admin
    fi
    if [ "$2" = node ]; then
        grant "$1" host.token "host-$3.node" "${rights[@]}"
    else
        grant "$1" host.token "host-$3" "${rights[@]}"
    fi
}

# Returns whether each service or prefix of the second list matches one of the first.
covers() {
    local patterns wanted pattern item
    IFS=, read -r -a patterns <<<"${1,,}"
    IFS=, read -r -a wanted <<<"${2,,}"
    for item in "${wanted[@]}"; do
        for pattern in "${patterns[@]}"; do
            # shellcheck disable=SC2053 # A prefix is a glob pattern.
            [[ $item != $pattern ]] || continue 2
        done
        return 1
    done
}

# Prints the host's tokens that permit more than --write and --read do.
list_wider_tokens() { # NAME
    local words right
    list_tokens | select_tokens host "$1" | while read -r -a words; do
        for right in "${words[@]:1}"; do
            case $right in
            write=*) covers "${write_scope:-*}" "${right#*=}" || echo "${words[0]}" ;;
            read=*) covers "${write_scope:-*},$read_scope" "${right#*=}" || echo "${words[0]}" ;;
            esac
        done
    done | uniq
}

# ── their use ──

# Prints NAME ADDRESS SECONDS TOKEN for each address from which a node has heard a host's valid token, the latest first.
list_clients() {
    local nodes each
    nodes=$(list_nodes)
    awk '$2 != "-" && $3 != "down" { print $2 }' <<<"$nodes" | while read -r each; do
        ask "$(endpoint "$each" "$registry_port")" admin --timeout 2s token list --json 2>/dev/null ||
            say "warning: the node at $each does not respond, so the hosts that only it has heard are missing"
    done | jq -r '.[] | select((.revoked | not) and (.name | startswith("host-"))) | .name as $token | .clients[]?
        | "\($token | ltrimstr("host-") | split(".")[0]) \(.address) \(.idle_ms / 1000 | floor) \($token)"' |
        sort -k 3,3n
}

# Prints NAME ADDRESS SECONDS once for each name and address.
list_heard_hosts() { list_clients | awk '!seen[$1, $2]++ { print $1, $2, $3 }' | sort -V; }

# Prints TOKEN SERVICE ID RENEW_TIMEOUT for each instance that has a lease. The last is "-" if it has none.
list_leases() {
    as_admin export 2>/dev/null | jq -r "$jq_authors"'
        .services[] | select(.lease) | "\(token) \(.name) \(.id) \(.renew_timeout // "-")"' || fail_to_list instances
}

# Prints TOKEN SERVICE ID for each instance that is gone and still has an alert.
# A failure only leaves those alerts open, so it must not prevent a revocation.
list_lost_instances() {
    as_admin alerts '**' --json 2>/dev/null |
        jq -r "$jq_authors"'.[] | select(.gone and .service and .id) | "\(token) \(.service) \(.id)"' || :
}

# A dead host has nothing to lose. Its instances are those that need frequent renewals, while its token is not in use.
confirm_loss_of_leases() { # TOKENS
    local active leases
    [ -n "$1" ] || return 0
    active=$(list_clients | awk '$3 < 10 { print $4 }')
    leases=$(list_leases | awk '
        FILENAME == ARGV[1] { is_revoked[$1] = 1; next }
        FILENAME == ARGV[2] { is_active[$1] = 1; next }
        $1 in is_revoked && ($4 == "-" || $1 in is_active) { print " ", $2, $3 }' <(echo "$1") <(echo "$active") -)
    [ -z "$leases" ] || confirm "These instances will leave DNS until their host has joined with the new invitation:
$leases"
}

# ── revoking ──

revoke_tokens() { # TOKENS
    local token
    for token in $1; do
        rm -f "$issued/$token.token"
        quietly as_admin token revoke "$token" --yes
    done
}

# Prints the names of the host's valid tokens.
tokens_of() { list_tokens | select_tokens 'host|admin' "$1" | cut -d ' ' -f 1; }

# The token that this server is using goes last.
revoke_tokens_of() { # NAME
    local tokens token in_use=''
    tokens=$(tokens_of "$1")
    for token in $tokens; do
        if is_token as_admin "$state/admin.token" "$token" admin; then
            in_use=$token
        else
            revoke_tokens "$token"
        fi
    done
    revoke_tokens "$in_use"
}

# Lists what the host's revoked tokens have left, or removes it with --purge. What its admin token has left is only
# listed, because that is the operator's own work unless the host was stolen.
handle_remains() { # NAME
    local tokens token
    tokens=$(as_admin token list --json | jq -r '.[] | select(.revoked) | .name')
    for token in $(select_tokens host "$1" <<<"$tokens"); do
        as_admin token revoke "$token" --yes ${with_purge:+--purge} >/dev/null
    done
    for token in $(select_tokens admin "$1" <<<"$tokens"); do
        as_admin token revoke "$token" --yes >/dev/null
    done
}

# ── replacing all of them ──

# Any server may have kept the secret of any host, so a new CA comes with new tokens.
outdate_tokens() {
    list_tokens | select_tokens 'host|admin' "$name_pattern" | cut -d ' ' -f 1 | put "$outdated" 600
    rm -rf "$issued"
}

# Adds the host's new tokens to $bundle. They have the rights of its latest one.
renew_tokens() { # ROLE NAME
    local latest
    latest=$(list_tokens | select_tokens host "$2" | tail -n 1)
    grant_tokens as_admin "$1" "$2" "${latest#* }"
}

# This also finds the hosts that share a name. A running host uses its token at each refresh.
check_new_tokens_are_used() {
    local hosts
    [ -e "$outdated" ] && [ -z "$is_forced" ] || return 0
    hosts=$(list_clients | awk -v recent="$two_refreshes_s" '
        FILENAME != "-" { is_outdated[$1] = 1; next }
        !($4 in is_outdated) { is_renewed[$1, $2] = 1 }
        $4 in is_outdated && $3 < recent { host[$1, $2] = $1 " at " $2 }
        END { for (key in host) if (!(key in is_renewed)) print host[key] }' "$outdated" - | sort | paste -s -d ,)
    [ -z "$hosts" ] || fail "these hosts have not applied a renewal; renew them, or add --force: ${hosts//,/, }"
}

revoke_outdated_tokens() {
    local tokens
    [ -e "$outdated" ] || return 0
    tokens=$(list_tokens | cut -d ' ' -f 1)
    revoke_tokens "$(grep -xFf "$outdated" <<<"$tokens")"
    rm "$outdated"
}

# Names the credentials that only the operator can replace, including a new token that a thief has given another secret.
describe_other_secrets() {
    local tokens words settings secrets grants
    tokens=$(list_tokens | while read -r -a words; do
        is_token as_admin "$issued/${words[0]}.token" "${words[@]}" </dev/null || echo "${words[0]}"
    done | xargs)
    settings=$(as_admin config show --json | jq '.options[] | select(.source == "shared" and .value != "")')
    secrets=$(jq -r 'select((.section | startswith("notify ")) and (.key | IN("url", "password_file", "secret_file")))
        | "  [\(.section)] \(.key)"' <<<"$settings")
    grants=$(jq -r 'select(.key | IN("anonymous", "import", "domain", "virtual", "url", "server"))
        | "  [\(.section)] \(.key) = \(.value) (by \(.author // "an unknown author"))"' <<<"$settings")
    [ -z "$grants" ] || say "These shared settings give access or direct traffic, so check that they are yours:
$grants"
    [ -z "$tokens" ] || say "If a lost host knew or may have created one of these other tokens, revoke it: $tokens"
    [ -z "$secrets" ] || say "A lost server or node knew these secrets, so change them:
$secrets"
}
