# Gives the tests and the demos an environment of their own. The user's variables and dotfiles would change what the
# clients print, and could send their requests to the user's own servers.
# shellcheck shell=bash

# Succeeds if the environment variable $1 is passed on.
is_kept() {
    case $1 in
    # The controls of the tests
    ROLLCALL_TEST* | TESTS_* | ROLLCALL | ROLLCALLD | ROLLCALLD_WITH_BUGS | FAULT_DISK_SO | srcdir) ;;
    ROLLCALL_SEED | ROLLCALL_SCHEDULES | ROLLCALL_FILES | TWINS_SEEDS) ;;
    ROLLCALL_SKIP_SYSTEM | ROLLCALL_RECORD | ROLLCALL_PICTURE | PYTEST_ADDOPTS | CMOCKA_TEST_*) ;;
    # What finds and instruments programs
    PATH | LD_LIBRARY_PATH | PYTHON | PYTHONDONTWRITEBYTECODE | JAVA_HOME | *SAN_OPTIONS | *SAN_SYMBOLIZER_PATH | GCOV_*) ;;
    # Some tests compile.
    CC | CFLAGS | CPPFLAGS | LDFLAGS | CPATH | C_INCLUDE_PATH | LIBRARY_PATH | PKG_CONFIG_* | CCACHE_*) ;;
    MAKE | MAKEFLAGS | NM | CLANG_FORMAT | GOROOT | GOCACHE) ;;
    # Some download packages with npm.
    npm_config_* | NPM_* | NODE_EXTRA_CA_CERTS | SSL_CERT_FILE | SSL_CERT_DIR | no_proxy | NO_PROXY) ;;
    # Without apt, the Python modules may come from pip.
    PYTHONPATH | PYTHONUSERBASE) ! has_apt ;;
    *) false ;;
    esac
}

# isolate DIRECTORY: later commands get only the variables above, DIRECTORY as TMPDIR, and a new home in it. Their
# servers may probe only loopback.
isolate() {
    local variable proxy=${https_proxy:-${HTTPS_PROXY:-${http_proxy:-${HTTP_PROXY:-}}}} home=${HOME:-$1/home}

    # The clients must reach the test servers directly, so only npm learns of the proxy.
    [ -z "$proxy" ] || export npm_config_https_proxy=${npm_config_https_proxy:-$proxy}
    export npm_config_userconfig=${npm_config_userconfig:-${NPM_CONFIG_USERCONFIG:-$home/.npmrc}}
    export PYTHONUSERBASE=${PYTHONUSERBASE:-$home/.local}

    # `unset` would also take away the calling script's variable of the same name.
    for variable in $(compgen -e); do
        is_kept "$variable" || export -n "${variable?}"
    done
    export HOME=$1/home TMPDIR=$1 LANG=C.UTF-8
    export ROLLCALL_CONFIG=/dev/null # This host's client.conf is for other servers.
    # A sample address such as 10.0.0.1 may be a real host on the LAN. See also tests/lib/python/confinement.py.
    export ROLLCALLD_OPT_HEALTH_ALLOW="127.0.0.0/8, ::1/128, 0.0.0.0/32, ::/128"

    # Without this file, curl would go on to the home directory in /etc/passwd.
    mkdir "$HOME" && touch "$HOME/.curlrc"
}
