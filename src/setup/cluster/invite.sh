# invite: prints an invitation, unless it would take the place of another host.

invite() { # ROLE
    local contents='a token'
    [ "$1" = host ] || contents='tokens and certificates'
    step "create $contents for $target" create_invitation "$1"
    step "print the invitation of the $1 $target" print_invitation join "$1" "$target" "$target_address"
}

create_invitation() { # ROLE
    issue_certificates "$1" "$target" "$target_address"
    grant_tokens as_admin "$1" "$target"
    if [ "$1" != host ]; then
        echo "$target $1 $target_address" >>"$known_hosts"
        update_known_hosts
    fi
}

# A host would lose its token at once, or keep rights that its new role must not have.
check_role_is_kept() { # ROLE
    local tokens
    find_host "$target"
    if [ -n "$known_name" ] && [ "$known_role" != "$1" ] && [ "$known_state" != removed ]; then
        fail "$target is a $known_role; to make it a $1, first run: sudo rollcall cluster remove $target"
    fi
    tokens=$(list_tokens | select_tokens admin "$target")
    if [ "$1" != server ] && [ -n "$tokens" ]; then
        fail "$target still has an admin token; first run: sudo rollcall token revoke ${tokens%% *}"
    fi
}

advice_if_taken='choose another, or use sudo rollcall cluster remove or replace'

# An invitation may be repeated, but must not give away the name or the address of another host.
check_name_is_free() {
    find_host "$target"
    [ "$known_state" != removed ] || return 0
    if [ "${known_address:--}" != - ] && [ "$known_address" != "$target_address" ]; then
        fail "$target is the $known_role at $known_address; $advice_if_taken"
    fi
}

check_address_is_free() {
    find_host "$target_address"
    if [ -n "$known_name" ] && [ "$known_name" != "$target" ] && [ "$known_state" != joining ]; then
        fail "$target_address is the address of $known_name; $advice_if_taken"
    fi
}

# Earlier invitations stay valid, unless they grant more than the new one.
revoke_wider_tokens() {
    local tokens
    tokens=$(list_wider_tokens "$target")
    confirm_loss_of_leases "$tokens"
    [ -z "$tokens" ] || step "revoke the tokens of $target that have more rights" revoke_tokens "$tokens"
}

command_invite() {
    check_operands 0 0
    case $invited_role in
    '') usage_error "invite: expected --server NAME=ADDRESS, --node NAME=ADDRESS or --host NAME" ;;
    host) parse_name "$invited" ;;
    *) parse_host "$invited" ;;
    esac
    if [ "$invited_role" != server ]; then
        [ -n "$write_scope" ] || usage_error "invite: name the services that $target may register, as in --write web,db"
        [ -z "$with_ca_key" ] || usage_error "invite: --with-ca-key applies only to a server"
    fi
    check_invitation_output
    begin_on_server
    [ "$invited_role" = host ] || need_ca_key
    check_role_is_kept "$invited_role"
    check_name_is_free
    [ "$invited_role" = host ] || check_address_is_free
    revoke_wider_tokens
    invite "$invited_role"
}
