# Brings the standalone server's tokens up to date when its host leaves the cluster.

confirmed_tokens=$state/confirmed-tokens # exists until the standalone server's tokens are up to date

# Prints NAME HASH RIGHTS for each valid stored token.
list_token_hashes() { # CLIENT
    rm -f "$tmp/backup.json"
    "$1" backup "$tmp/backup.json" &>/dev/null || return
    jq -r '.tokens[]? | select(.revoked | not) | "\(.name) \(.hash) \(.rights)"' "$tmp/backup.json"
}

must_confirm_tokens() {
    [ -e "$founder" ] && [ ! -e "$was_open" ] && [ ! -e "$confirmed_tokens" ] && [ -e "$node_config" ] || return 1
    # After an interrupted init, the node may never have run.
    [ -e "$state/applied/node" ] || [ ! -S $pause_socket ]
}

# A cluster that cannot be asked may have revoked any token.
ask_for_valid_tokens() {
    must_confirm_tokens || return 0
    { has_quorum && list_token_hashes as_admin; } >"$tmp/confirmed" ||
        confirm "The cluster cannot say which tokens are still valid, so the standalone server will revoke all of its own."
}

# The cluster never had the local tokens, so it could not revoke them. The password must not remain their author,
# or `token revoke` would suspect them.
renew_local_tokens() {
    local replace=(token create --replace --yes --output)
    rm -f "$etc"/local-{admin,agent}.token
    quietly ask_paused "${replace[@]}" "$tmp/admin" local-admin admin
    quietly ask_socket $pause_socket "$tmp/admin" "${replace[@]}" "$etc/local-agent.token" local-agent 'write=*'
    quietly ask_socket $pause_socket "$tmp/admin" "${replace[@]}" "$etc/local-admin.token" local-admin admin
}

# `token grant` may have appended rights.
is_confirmed_token() { sed 's/.*/ & /' "$confirmed_tokens" | grep -F -- " $1 " >/dev/null; }

revoke_unconfirmed_tokens() {
    local tokens token rest
    renew_local_tokens
    tokens=$(list_token_hashes ask_paused) || fail "cannot read the tokens of rollcalld; repeat the command"
    while read -r token rest; do
        if ! is_among "$token" 'local-admin local-agent' && ! is_confirmed_token "$token $rest"; then
            quietly ask_paused token revoke --yes -- "$token"
            say "  Revoked the token $token, which the cluster has not confirmed."
        fi
    done <<<"$tokens"
}
