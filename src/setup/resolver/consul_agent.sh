# Checks that a Consul agent on this host can start again once the host has the local resolver's private address.
#
# Without bind_addr or advertise_addr, the agent needs exactly one private address. Its sockets would not show
# advertise_addr, nor a setting that awaits the next start, so this reads its arguments and files as it would.

print_consul_files() { # PATH HAS_FORMAT
    local file
    for file in "$1" "$1"/*; do
        [[ -f $file && (-n $2 || $file =~ \.(hcl|json)$) ]] || continue
        cat "$file" && echo
    done
}

# Prints the agent's settings as HCL and JSON. The later ones win.
print_consul_settings() { # ROOT WORKING_DIRECTORY ARGUMENT...
    local root=$1 directory=$2 flag value flags='' has_format=''
    [[ " $* " != *' -config-format'* ]] || has_format=yes
    [[ ! " $* " =~ \ --?dev(=true)?\  ]] || echo 'bind_addr = "127.0.0.1"'
    shift 2
    while [ $# -gt 0 ]; do
        flag=${1%%=*} value=${2:-}
        [[ $1 != *=* ]] || value=${1#*=}
        case ${flag/#--/-} in
        -bind | -advertise) flags+="${flag##*-}_addr = \"$value\""$'\n' ;;
        -hcl) flags+=$value$'\n' ;;
        -config-dir | -config-file)
            [[ $value == /* ]] && value=$root$value || value=$directory/$value
            print_consul_files "$value" "$has_format"
            ;;
        esac
        shift
    done
    echo "$flags"
}

# Prints the last value of a key in the text, outside strings and comments.
consul_setting() { # KEY TEXT
    local string='"(\\.|[^"\\])*"' comment='(#|//)[^\n]*|(?s:/\*.*?\*/)'
    { grep -zoP "\"?\\b$1\"?\\s*[=:]\\s*\\K$string|($string|$comment)(*SKIP)(*F)" <<<"$2" || :; } |
        tail -zn 1 | tr -d '"\0'
}

check_consul_agent() { # ROOT WORKING_DIRECTORY PROGRAM ARGUMENT...
    local settings bind
    [ "${4:-}" = agent ] || return 0
    settings=$(print_consul_settings "$1" "$2" "${@:5}")
    bind=$(consul_setting bind_addr "$settings")
    [[ ${bind:-0.0.0.0} == 0.0.0.0 && -z $(consul_setting advertise_addr "$settings") ]] || return 0
    report error "Consul's agent has no bind_addr, so it cannot start once $link_name has a second private address" \
        "Set bind_addr in its configuration to the address that \`consul members\` shows for this host."
}

# Only root can read the files. An agent in a container with its own network does not see the address.
check_consul() {
    local file process arguments=()
    [ $EUID -eq 0 ] || return 0
    while read -r file; do
        process=${file%/*}
        [ "$process/ns/net" -ef /proc/self/ns/net ] || continue
        mapfile -d '' arguments <"$process/cmdline" || continue
        check_consul_agent "$process/root" "$process/cwd" "${arguments[@]}"
    done < <(grep -lsx consul /proc/[0-9]*/comm)
    # One that is stopped starts at the next boot. A variable in its unit may have the setting.
    ! is_active consul && systemctl --quiet is-enabled consul 2>/dev/null || return 0
    read -r -a arguments < <(systemctl show -P ExecStart consul | sed -n 's/.*argv\[\]=\([^$;]*\) ;.*/\1/p') || return 0
    check_consul_agent '' '' "${arguments[@]}"
}
