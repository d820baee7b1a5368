# The command line of rollcall-resolver, which the build joins with base.sh and the three parts about the resolver.
# shellcheck shell=bash disable=SC2034,SC2154 # The parts share variables.

print_help() {
    cat <<END
usage: rollcall resolver COMMAND [OPTIONS]

resolver: let this host's programs resolve service names. Run it as root.

  enable                        start a local resolver, and let programs and containers use it; undone if that fails
  disable                       return to the host's own name servers

options:
  -n, --dry-run                 print the steps without changing anything
      --verify NAME             enable: a name that must still resolve; repeatable
  -s, --server ADDRESS          enable, outside a cluster: the servers (default: those of client.conf)
      --token-file FILE         enable, outside a cluster: a token for them
  -h, --help                    show this help

example:
  sudo rollcall resolver enable --verify intranet.corp.example

See rollcall-resolver(8).
END
}

command='' is_dry_run='' with_resolver=yes client_options=() verified_names=()

read_arguments() {
    while [ $# -gt 0 ]; do
        case $1 in
        --?*=*) set -- '' "${1%%=*}" "${1#*=}" "${@:2}" ;;
        -h | --help) print_help && exit ;;
        --version) exec rollcall --version ;;
        -n | --dry-run) is_dry_run=yes ;;
        -s | --server | --token-file | --verify)
            [[ ${2:-} == [!-]* ]] || usage_error "$1 needs a value"
            case $1 in
            --verify) verified_names+=("$2") ;;
            *) client_options+=("$1" "$2") ;;
            esac
            shift
            ;;
        -?*) usage_error "unknown option $1" ;;
        *)
            [ -z "$command" ] || usage_error "$command: unexpected argument \"$1\""
            command=$1
            ;;
        esac
        shift
    done
}

command_enable() {
    begin
    if has_identity; then
        [ ${#client_options[@]} -eq 0 ] || usage_error "${client_options[0]} does not apply to a host of a cluster"
        load_identity
    else
        load_servers_from_client
    fi
    check_resolver_options
    step "point the resolver at rollcall, and verify it" enable_resolver
    conclude "Names in ${resolver_domains[0]:-} now resolve through ${name_servers[0]:-}."
    ! has_container_engine || conclude "Restart any containers that were started before it was first enabled."
}

command_disable() {
    if ! is_resolver_enabled; then
        say "The resolver is not enabled."
        return
    fi
    begin_without_systemd
    step "restore the resolver" disable_resolver
    ! is_active "$relay_unit" || conclude "Running containers keep their DNS through $relay_unit, until the next boot."
}

read_arguments "$@"
case $command in
enable | disable) "command_$command" ;;
'') usage_error "missing command" ;;
*) usage_error "unknown command \"$command\"" ;;
esac
