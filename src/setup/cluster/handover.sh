# Replaces the copies of the standalone server's own instances with those that the agent registers.

# Prints SERVICE ID HEIR KIND OPTIONS for each copy that is left.
#   HEIR     the ID of the agent's instance that replaces it; else "?" if the agent has yet to read its file, or "-"
#   KIND     `file` for a service file's instance; else `leased`, or `plain` if it has nothing to pass on
#   OPTIONS  its overrides, for `rollcall set`
list_copies() {
    as_admin ls --json --overrides >"$tmp/overrides.json"
    as_admin export | jq -r --rawfile noted "$own_instances" --slurpfile overrides "$tmp/overrides.json" \
        --arg own_token "^host-$name$token_number\$" "$jq_authors"'
        def is_own: token // "" | test($own_token);
        def folded: ascii_downcase | gsub("_"; "-");
        def options: (.name | folded) as $service | (.id | folded) as $id
            | $overrides[0][] | select(.service == $service and .id == $id)
            | (.weight | numbers | "--weight=\(.)"), (.priority | numbers | "--priority=\(.)");
        def has_state: .draining or [options] != [] or (.checks // [] | any(startswith("ttl")));
        def kind: if .lease == null then "file" elif has_state then "leased" else "plain" end;
        def heir_among($own): . as $copy
            | ($own | map(select(.name == $copy.name))) as $of_service
            | ($of_service | map(select(.port == $copy.port))) as $on_port
            | first($on_port[] | select(.address == $copy.address)).id
                // first($on_port[] | select(.source == $copy.source)).id
                // if kind == "file" and $of_service == [] then "?" else "-" end;
        ($noted | split("\n")) as $copies | (.services | map(select(is_own))) as $own
        | .services[] | select(is_own | not) | select("\(.name) \(.id)" | IN($copies[]))
        | [.name, .id, heir_among($own), kind, options] | join(" ")'
}

# Gives the agent's instance the drain, the overrides and the reports of the copy.
pass_on() { # SERVICE ID HEIR OPTIONS
    local copy
    copy=$(list_instances as_admin "$1" | jq -c --arg id "$2" 'select(.id == $id)')
    if jq -e .draining <<<"$copy" >/dev/null; then
        quietly as_admin drain -- "$1" "$3"
    fi
    if [ -n "$4" ]; then
        # shellcheck disable=SC2086 # Only spaces separate the options.
        quietly as_admin set $4 -- "$1" "$3"
        quietly as_admin set --reset -- "$1" "$2"
    fi
    # The agent has newer results of its own checks.
    jq --arg heir "$3" '.id = $heir | (.checks[] | select(.check | startswith("agent:")) | .status) = null' <<<"$copy" |
        print_reports | send_reports as_admin
}

# Takes lines of list_copies. What is passed on comes first, because a drained instance's heir is served until then.
replace_copies() {
    local service id heir kind options
    while read -r service id heir kind options; do
        if [ "$kind" = plain ]; then
            continue
        elif [ "$heir" = - ]; then
            say "warning: the agent has no instance of $service like $id; any drain or override of that has ended"
        else
            pass_on "$service" "$id" "$heir" "$options" </dev/null
        fi
    done <<<"$1"
    cut -d ' ' -f 1,2 <<<"$1" | deregister_all || fail "cannot remove the copies of the instances; repeat init"
}

# The copies keep DNS complete until the agent has taken over. A container may have stopped meanwhile, so the wait for
# a heir ends 5 s after the latest one.
hand_over_instances() {
    local copies replaced awaited latest=$SECONDS
    while :; do
        copies=$(list_copies)
        replaced=$(awk '$3 ~ /^[^?-]/' <<<"$copies")
        awaited=$(awk '$3 == "?" { print $1 }' <<<"$copies" | sort -u | xargs)
        if [ -z "$copies" ]; then
            break
        elif [ -n "$replaced" ]; then
            replace_copies "$replaced"
            latest=$SECONDS
        elif [ -z "$awaited" ] && [ $SECONDS -ge $((latest + 5)) ]; then
            replace_copies "$copies"
        elif [ $SECONDS -ge $((latest + 30)) ]; then
            fail "cannot hand $awaited to the agent; see sudo journalctl -u rollcall-agent, and repeat init"
        else
            sleep 0.2
        fi
    done
    rm "$own_instances"
}
