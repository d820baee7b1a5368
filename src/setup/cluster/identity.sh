# Writes the record of what this host is, and of the servers that it knows.

cluster_id='' name=''
name_pattern='[a-z0-9]([a-z0-9-]{0,48}[a-z0-9])?'

# Prints this host's addresses, except for link-local ones such as that of veth-rollcall.
own_addresses() { hostname -I | sed 's/169\.254\.[0-9.]* //g'; }

check_own_address() { # ADDRESS
    local own
    own=$(own_addresses)
    is_among "$1" "$own" || fail "this host does not have the address $1; it has ${own% }"
}

load_server_identity() {
    load_identity
    [ "$role" = server ] || fail "this host is not a server; run the command on one of ${servers[*]}"
}

save_identity() {
    save_servers 0
    put "$state/identity" 644 <<<"$cluster_id $name $role $address"
}

# Sets `servers` to the list. A server prefers itself. The other hosts spread over the servers. Those that share
# an invitation have one name, and clones of an image may have one machine ID or one host name.
order_servers() { # ADDRESSES
    local sorted first i
    mapfile -t sorted < <(tr ' ' '\n' <<<"$1" | sort -u)
    first=$(cksum <<<"$name $HOSTNAME $(cat /etc/machine-id 2>/dev/null)")
    first=$((${first%% *} % ${#sorted[@]}))
    for i in "${!sorted[@]}"; do
        [ "${sorted[i]}" != "$address" ] || first=$i
    done
    servers=("${sorted[@]:first}" "${sorted[@]:0:first}")
}

# Prints the Unix time since which this host knows the server, or nothing.
known_since() { # ADDRESS
    [ ! -e "$state/servers" ] || awk -v address="$1" '$1 "" == address { print $2 }' "$state/servers"
}

save_servers() { # TIME at which the new ones became known
    local each since
    for each in "${servers[@]}"; do
        since=$(known_since "$each")
        echo "$each ${since:-$1}"
    done | put "$state/servers" 644
}

# Prints GENERATION SERIAL of the installed credentials; see next_version.
installed_version() { cat "$state/version" 2>/dev/null || echo 0 0; }
