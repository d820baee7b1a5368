# Parses the command line. The main.sh of each script has the rest:
#
#     options_of      the commands, and the options that each accepts besides --dry-run and --yes
#     flags           the options without a value, as a regular expression
#     value_options   the others
#     read_option     a function that stores one of them
#     print_help

command='' operands=() given_options=() client_options=() verified_names=()
is_dry_run='' is_forced='' is_json=''
verbatim_command=none # Its arguments are for another program.

check_operands() { # MIN MAX [WHAT]
    [ ${#operands[@]} -ge "$1" ] || usage_error "$command: expected $3"
    [ ${#operands[@]} -le "$2" ] || usage_error "$command: unexpected argument \"${operands[$2]}\""
}

check_value() { # OPTION VALUE PATTERN EXPECTED
    [[ $2 =~ ^($3)$ ]] || usage_error "invalid $1 \"$2\": expected $4"
}

# The word must be harmless before it is used as a subscript.
has_known_command() { [[ $command =~ ^[a-z]+$ ]] && [ -n "${options_of[$command]:-}" ]; }

refuse_command() {
    local meant
    # shellcheck disable=SC2046 # Sorted, so that a tie has the same result with every bash.
    meant=$(rollcall internal command "$command" $(printf '%s\n' "${!options_of[@]}" | sort)) || :
    [ -n "$meant" ] || usage_error "unknown command \"$command\""
    say "$program: unknown command \"$command\"; did you mean \"$meant\"?"
    exit 2
}

refuse_option() { # OPTION
    local meant options="${flags//|/ } ${value_options//|/ }"
    ! has_known_command || options=${options_of[$command]}
    # shellcheck disable=SC2086 # It is a list.
    meant=$(rollcall internal option "$1" ${options//--/} dry-run yes help version) || :
    [ -n "$meant" ] || usage_error "unknown option $1"
    say "$program: unknown option $1; did you mean --$meant?"
    exit 2
}

read_common_option() { # OPTION [VALUE]
    case $1 in
    --force) is_forced=yes ;;
    --json) is_json=yes ;;
    --server | --token-file) client_options+=("$1" "$2") ;;
    --verify)
        check_value "$1" "$2" '[A-Za-z0-9_][A-Za-z0-9_.-]*' "a host name"
        verified_names+=("$2")
        ;;
    esac
}

read_arguments() {
    while [ $# -gt 0 ] && [ "$command" != "$verbatim_command" ]; do
        case $1 in
        --?*=*) set -- '' "${1%%=*}" "${1#*=}" "${@:2}" ;;
        -s) set -- '' --server "${@:2}" ;;
        -h | --help) print_help && exit ;;
        --version) exec rollcall --version ;;
        -n | --dry-run) is_dry_run=yes ;;
        -y | --yes) read_option --yes ;;
        -?*)
            given_options+=("$1")
            if [[ $1 =~ ^($flags)$ ]]; then
                read_option "$1"
            elif [[ $1 =~ ^($value_options)$ ]]; then
                [[ ${2:-} == [!-]* ]] || usage_error "$1 needs a value"
                read_option "$1" "$2"
                shift
            else
                refuse_option "$1"
            fi
            ;;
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
    has_known_command || refuse_command
    for option in "${given_options[@]}"; do
        is_among "$option" "${options_of[$command]}" || usage_error "$option does not apply to $command"
    done
}
