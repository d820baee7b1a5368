# Functions that tests/tree/lint and tests/tree/analyse share.
# shellcheck shell=sh
passed=0 failed=0

# source_files FIND_TEST...: an in-tree build generates its sources and scripts outside these directories.
source_files() {
    find .ci contrib src tests -name corpus -prune -o -type f "$@" -print
}

# The checks return 0 if they pass and 77 if they are skipped.

require() { # PROGRAM PACKAGE
    command -v "$1" >/dev/null && return 0
    echo "$1 is not installed: apt-get install $2"
    return 77
}

record() { # STATUS NAME
    case $1:${ROLLCALL_TESTS_REQUIRED:-} in
    0:*) passed=$((passed + 1)) ;;
    77:) echo "skipped: $2" ;;
    *)
        echo "failed: $2"
        failed=$((failed + 1))
        ;;
    esac
}

report_totals() {
    echo "$passed passed, $failed failed"
    [ "$failed" -eq 0 ]
}
