# Parses the command line of rollcall-cluster, and runs the command.

print_help() {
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
  refresh [ADDRESS]             update this host's list of servers now, which normally happens by itself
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
      --purge                   remove: also delete the permanent instances, drains, shares, overrides and
                                silences of the host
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
flags='--force|--json|--purge|--resolver|--with-ca-key'
value_options='--server|--node|--host|--write|--read|--days|--max-wait|--restore|--verify|--token-file'
verbatim_command=etcdctl

is_confirmed='' with_ca_key='' with_purge='' with_resolver=''
invited='' invited_role='' write_scope='' read_scope='' backup_file=''
target='' target_address=- # the host that the command is about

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

read_option() { # OPTION [VALUE]
    local seconds scope='[A-Za-z0-9_*-]+(,[A-Za-z0-9_*-]+)*'
    case $command$1 in
    *--yes) is_confirmed=yes ;;
    *--purge) with_purge=yes ;;
    *--resolver) with_resolver=yes ;;
    *--with-ca-key) with_ca_key=yes ;;
    invite--server | *--node | *--host)
        [ -z "$invited_role" ] || usage_error "invite: an invitation is for one host"
        invited_role=${1#--} invited=$2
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
    *) read_common_option "$@" ;;
    esac
}

command_etcdctl() {
    load_server_identity
    [ -z "$is_dry_run" ] || usage_error "--dry-run does not apply to etcdctl"
    etcd_at "$address" "${operands[@]}"
}

read_arguments "$@"
check_command
[ ${#verified_names[@]} -eq 0 ] || [ -n "$with_resolver" ] || usage_error "--verify needs --resolver"
[ "$command" != init ] || [ -z "$is_forced" ] || [ -n "$backup_file" ] || usage_error "init --force needs --restore"
"command_$command"
