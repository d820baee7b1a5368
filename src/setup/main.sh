# Parses the command lines of rollcall-cluster and rollcall-resolver, and runs the command.

print_cluster_help() {
    cat <<END
usage: rollcall cluster COMMAND [OPTIONS]

cluster: set up a cluster with TLS and tokens, and add or remove its hosts. Run it as root.

  init [NAME=ADDRESS]           make this host the first server, keeping its registrations;
                                on the only server, follow a change of its address
  init --restore FILE           rebuild a lost cluster from a backup and the old CA key
  invite --server NAME=ADDRESS  print an invitation for a server (a node and an etcd member)
  invite --node NAME=ADDRESS    print an invitation for an application host with a node of its own
  invite --host NAME            print an invitation for an application host
  join [FILE]                   apply an invitation or a renewal from standard input or FILE
  leave                         take this host out of the cluster, or undo an interrupted join
  remove NAME                   remove a host, dead or alive, and revoke its tokens
  replace NAME=ADDRESS          remove a dead server, and print an invitation for its successor
  renew [NAME]                  renew this server's certificates, or print a renewal for NAME
  ca add|switch|retire          replace the CA and the tokens of all hosts in three stages
  restore [SNAPSHOT]            make this the only server, with an etcd snapshot or its own data
  refresh [ADDRESS]             update this host's list of servers now; a timer does this every minute
  list                          list the hosts, with their versions and when each was last heard
  etcdctl ARGUMENT...           run etcdctl against this server's member

options:
  -n, --dry-run                 print the steps without changing anything
  -y, --yes                     do not ask for confirmation
      --json                    list: print JSON; init, join: print whether anything has changed
      --max-wait DURATION       join: keep trying for this long, such as 30m, while no server can be reached
      --write SERVICES          invite, replace: the services that the host may register, such as 'web,api-*'
      --read SERVICES           invite, replace: further services that the host may list and watch
      --with-ca-key             invite, replace, renew: give the server a copy of the CA key
      --days N                  init, invite, replace, renew: lifetime of the certificates (default: that of the CA)
      --resolver                init, join, refresh: also run rollcall resolver enable
      --verify NAME             with --resolver: a name that must still resolve; repeatable
      --purge                   remove: also delete the permanent instances, overrides and silences of the host
      --force                   remove, leave, ca: skip the checks that depend on other hosts
                                leave: also edit a resolv.conf that another program manages
                                join: accept an invitation that is older than what this host has
                                init: restore without the old CA key, or the same backup again
  -s, --server ADDRESS          init, join: the address of the standalone server on this host
      --token-file FILE         init, join: an admin token of that server
  -h, --help                    show this help

example:
  rollcall cluster invite --server b=10.0.0.2 | ssh b sudo rollcall cluster join

See rollcall-cluster(8).
END
}

print_resolver_help() {
    cat <<END
usage: rollcall resolver COMMAND [OPTIONS]

resolver: let this host's programs resolve service names. Run it as root.

  enable                        start a local resolver, and let programs and containers use it; undone if that fails
  disable                       return to the host's own name servers
  check                         repeat the checks of enable, as rollcall doctor does; silent if all pass
  upgrade                       update the set-up of an earlier release, as the package does, or name the step

options:
  -n, --dry-run                 print the steps without changing anything
      --json                    enable: print whether anything has changed
      --force                   enable: go on even if an internal network of Docker gains outside names
                                disable: edit resolv.conf even if another program manages it
      --verify NAME             enable: a name that must still resolve; repeatable
  -s, --server ADDRESS          enable, outside a cluster: the servers (default: those of client.conf)
      --token-file FILE         enable, outside a cluster: a token for them
  -h, --help                    show this help

example:
  sudo rollcall resolver enable --verify intranet.corp.example

See rollcall-resolver(8).
END
}

command='' operands=() given_options=() client_options=() verified_names=()
is_dry_run='' is_confirmed='' is_forced='' is_json='' with_ca_key='' with_purge='' with_resolver=''
invited='' invited_role='' write_scope='' read_scope='' backup_file=''
target='' target_address=- # the host that the command is about

# The commands, and the options that each accepts besides --dry-run and --yes.
if [ "$subject" = resolver ]; then
    with_resolver=yes
    declare -A options_of=(
        [enable]='--json --force --verify --server --token-file'
        [disable]='--force --server --token-file'
        [check]=' '
        [upgrade]=' '
    )
else
    declare -A options_of=(
        [init]='--json --days --restore --force --resolver --verify --server --token-file'
        [invite]='--server --node --host --write --read --with-ca-key --days'
        [join]='--json --max-wait --force --resolver --verify --server --token-file'
        [leave]='--force'
        [remove]='--force --purge'
        [replace]='--write --read --with-ca-key --days'
        [renew]='--with-ca-key --days'
        [ca]='--force'
        [restore]=' '
        [refresh]='--resolver --verify'
        [list]='--json'
        [etcdctl]=' '
    )
fi

parse_name() {
    if [[ ! $1 =~ ^$name_pattern$ ]]; then
        usage_error "$command: invalid name \"$1\": expected up to 50 lower-case letters, digits and hyphens"
    fi
    target=$1
}

parse_host() {
    [[ $1 == *=* ]] || usage_error "$command: invalid host \"$1\": expected NAME=ADDRESS, such as b=10.0.0.2"
    parse_name "${1%%=*}"
    target_address=${1#*=}
    if [[ ! $target_address =~ ^$address_pattern$ || $target_address =~ ^(0|127)\. ]]; then
        usage_error "$command: invalid address \"$target_address\": expected an IP address other than loopback"
    fi
}

check_operands() { # MIN MAX [WHAT]
    [ ${#operands[@]} -ge "$1" ] || usage_error "$command: expected $3"
    [ ${#operands[@]} -le "$2" ] || usage_error "$command: unexpected argument \"${operands[$2]}\""
}

check_value() { # OPTION VALUE PATTERN EXPECTED
    [[ $2 =~ ^($3)$ ]] || usage_error "invalid $1 \"$2\": expected $4"
}

# Has the syntax of duration_parse in base/duration.c, and rounds up. Fails for any other text.
to_seconds() { # DURATION
    local rest=$1 us=0 digits
    local -A unit_us=([d]=86400000000 [h]=3600000000 [m]=60000000 [s]=1000000 [ms]=1000 [us]=1)
    [[ ! $rest =~ ^[0-9]*$ ]] || rest+=s
    while [[ $rest =~ ^([0-9]*)\.?([0-9]*)(ms|us|[dhms])(.*)$ ]]; do
        digits=${BASH_REMATCH[1]}${BASH_REMATCH[2]} rest=${BASH_REMATCH[4]}
        ((${#digits} >= 1 && ${#digits} <= 8)) || return 1
        us=$((us + 10#$digits * ${unit_us[${BASH_REMATCH[3]}]} / 10 ** ${#BASH_REMATCH[2]}))
        ((us >= 0)) || return 1
    done
    [ -z "$rest" ] && ((us % 1000 == 0)) && echo $(((us + 999999) / 1000000))
}

read_option_with_value() { # OPTION VALUE
    local seconds scope='[A-Za-z0-9_*-]+(,[A-Za-z0-9_*-]+)*'
    case $command$1 in
    invite--server | *--node | *--host)
        [ -z "$invited_role" ] || usage_error "invite: an invitation is for one host"
        invited_role=${1#--} invited=$2
        ;;
    *--server | *--token-file)
        client_options+=("$1" "$2")
        ;;
    *--write)
        check_value "$1" "$2" "$scope" "names or prefixes, such as 'web,api-*'"
        write_scope+=${write_scope:+,}$2
        ;;
    *--read)
        check_value "$1" "$2" "$scope" "names or prefixes, such as 'web,api-*'"
        read_scope+=${read_scope:+,}$2
        ;;
    *--restore)
        backup_file=$2
        ;;
    *--days)
        check_value "$1" "$2" '[1-9][0-9]{0,3}' "a number from 1 to 9999"
        certificate_days=$2
        ;;
    *--max-wait)
        seconds=$(to_seconds "$2") || usage_error "invalid $1 \"$2\": expected a duration such as 90s, 30m or 2h"
        wait_deadline=$(($(uptime_s) + seconds))
        ;;
    *--verify)
        check_value "$1" "$2" '[A-Za-z0-9_][A-Za-z0-9_.-]*' "a host name"
        verified_names+=("$2")
        ;;
    esac
}

read_arguments() {
    while [ $# -gt 0 ] && [ "$command" != etcdctl ]; do
        case $1 in
        --?*=*) set -- '' "${1%%=*}" "${1#*=}" "${@:2}" ;;
        -s) set -- '' --server "${@:2}" ;;
        -h | --help) "print_${subject}_help" && exit ;;
        --version) exec rollcall --version ;;
        -n | --dry-run) is_dry_run=yes ;;
        -y | --yes) is_confirmed=yes ;;
        --force) is_forced=yes given_options+=("$1") ;;
        --json) is_json=yes given_options+=("$1") ;;
        --purge) with_purge=yes given_options+=("$1") ;;
        --resolver) with_resolver=yes given_options+=("$1") ;;
        --with-ca-key) with_ca_key=yes given_options+=("$1") ;;
        --server | --node | --host | --write | --read | --days | --max-wait | --restore | --verify | --token-file)
            [[ ${2:-} == [!-]* ]] || usage_error "$1 needs a value"
            given_options+=("$1")
            read_option_with_value "$1" "$2"
            shift
            ;;
        -?*) usage_error "unknown option $1" ;;
        *)
            if [ -z "$command" ]; then
                command=$1
            else
                operands+=("$1")
            fi
            ;;
        esac
        shift
    done
    operands+=("$@")
}

check_command() {
    local option
    [ -n "$command" ] || usage_error "missing command"
    if [[ ! $command =~ ^[a-z]+$ ]] || [ -z "${options_of[$command]:-}" ]; then
        usage_error "unknown command \"$command\""
    fi
    for option in "${given_options[@]}"; do
        is_among "$option" "${options_of[$command]}" || usage_error "$option does not apply to $command"
    done
    [ ${#verified_names[@]} -eq 0 ] || [ -n "$with_resolver" ] || usage_error "--verify needs --resolver"
    [ "$command" != init ] || [ -z "$is_forced" ] || [ -n "$backup_file" ] || usage_error "init --force needs --restore"
}

command_etcdctl() {
    load_server_identity
    [ -z "$is_dry_run" ] || usage_error "--dry-run does not apply to etcdctl"
    etcd_at "$address" "${operands[@]}"
}

read_arguments "$@"
check_command
"command_$command"
