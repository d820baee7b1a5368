# Parses the command line of rollcall-resolver, and runs the command.

program='rollcall resolver'

print_help() {
    cat <<END
usage: rollcall resolver COMMAND [OPTIONS]

resolver: let this host's programs resolve service names. Run it as root.

  enable                        start a local resolver, and let programs and containers use it; undone if that fails
  disable                       return to the host's own name servers
  check                         repeat the checks of enable, as rollcall doctor does; silent if all pass
  upgrade                       write the generated files anew and reload the resolver, as the packages do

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

declare -A options_of=(
    [enable]='--json --force --verify --server --token-file'
    [disable]='--force --server --token-file'
    [check]=' '
    [upgrade]=' '
)
flags='--force|--json'
value_options='--server|--verify|--token-file'

read_option() { read_common_option "$@"; }

# Runs a step of rollcall-cluster, which holds the lock and owns $tmp; see cluster/resolver.sh.
run_cluster_step() { # STEP
    trap clean_up EXIT
    trap 'exit 1' HUP INT TERM PIPE
    case $1 in
    check-start) check_resolver_can_start ;;
    start) ensure_resolver "the cluster" ;;
    refresh) refresh_resolver ;;
    check-stop) check_resolver_can_stop ;;
    stop) disable_resolver ;;
    esac
}

if [ -n "${ROLLCALL_CLUSTER_VARIABLES:-}" ]; then
    # shellcheck source=/dev/null
    . "$ROLLCALL_CLUSTER_VARIABLES"
    unset ROLLCALL_CLUSTER_VARIABLES # The doctor runs this script again.
    run_cluster_step "$1"
    exit
fi
read_arguments "$@"
check_command
"command_$command"
