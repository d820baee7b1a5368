# Runs the steps of contrib/test and tests/runner/release, and has the builds that both use. A step is a function
# step_NAME. The sourcing script sources contrib/packages.sh, and sets:
#
#     work              directory for the builds, with a copy of the source tree in src
#     logs              directory for the output and the result of each step
#     TESTS_RETRIED     directory for the logs of tests that pass only on retry
#     progress_seconds  interval of the progress lines
#     packet_counter    optionally, the path of tests/runner/count_packets, under which `check` then runs the tests
#
# To end within 30 minutes on two CPUs, `contrib/test --all` leaves these to the release check: seven eighths of the
# costly system tests, most random fault schedules, the benchmarks' smoke test, and, under sanitizers, the slow test
# programs and all but a sixteenth of the core system tests. The seed chooses the samples, so successive runs cover them
# all.
#
# Cheap failures come first. The system tests mostly wait, so the other steps run beside them, and a step's CPU time
# says more about its cost than its elapsed time. The sanitizer build uses the distributed files, which shows that they
# are complete.
# shellcheck shell=bash disable=SC2154 # See the list above.

umask 022 # Some tests run the programs as another user.
jobs=$(count_jobs)
passed=0 failed=0 skipped=0
declare -A job_of # the background job that runs each step
export ROLLCALL_SEED=${ROLLCALL_SEED:-$((RANDOM << 15 | RANDOM))}
export ROLLCALL_TEST_TOOLS=${ROLLCALL_TEST_TOOLS:-$work/tools}
mkdir -p "$TESTS_RETRIED"
# Each step and test adds a line to this file as soon as it fails, and `report` prints those while it waits.
export TESTS_FAILURES=$logs/failures
: >"$TESTS_FAILURES"
exec {failures_fd}<"$TESTS_FAILURES"
# Compiling and linking take much of the CPU time of a full run.
instrumented_cflags="-O1 -g1"
fast_linker=LDFLAGS=-fuse-ld=mold

# ── running steps ──

# run NAME: runs step_NAME and records its output, its status, and its elapsed and CPU seconds. The step may write totals
# to $count. The CPU time omits processes that outlive their parents.
run() {
    count=$logs/$1.count
    TIMEFORMAT='%0R %0U %0S'
    { time { ("step_${1//-/_}") >"$logs/$1.log" 2>&1; }; } 2>"$logs/$1.ending"
    status=$?
    [ $status -eq 0 ] || echo "the step $1; see $logs/$1.log" >>"$TESTS_FAILURES"
    read -r seconds user system < <(tail -n 1 "$logs/$1.ending")
    echo "$status $seconds $((user + system))" >"$logs/$1.ending" && mv "$logs/$1.ending" "$logs/$1.end"
}

# start NICENESS NAME...: runs the steps in order in the background.
start() {
    set -m # A separate process group lets `interrupt` kill the whole job.
    {
        set +m
        renice "$(($(nice) + $1))" -p "$BASHPID" >/dev/null 2>&1
        for name in "${@:2}"; do run "$name"; done
    } </dev/null &
    set +m
    for name in "${@:2}"; do job_of[$name]=$!; done
}

interrupt() {
    for job in $(jobs -p); do kill -- "-$job"; done
    echo "interrupted; logs and builds: $logs"
    exit 130
}
trap interrupt HUP INT TERM

# progress NAME: describes how far a step has come.
progress() {
    programs=$(grep -scE '^(PASS|FAIL|SKIP): ' "$logs/$1.log")
    last=$(tail -n 1 "$logs/$1.log")
    if [ "${programs:-0}" -eq 0 ]; then
        case $last in
        '  CC'* | '  AR '* | '') echo "$(find "$work" -name '*.o' 2>/dev/null | wc -l) files compiled" ;;
        *) echo "${last:0:100}" ;;
        esac
    elif grep -q ': tests/system/run$' "$logs/$1.log"; then
        echo "$programs test programs and the system tests finished"
    else
        system=$(grep -shoE '^[.sFE]+( +\[|$)' "$TESTS_RETRIED"/run.* | tr -cd .sFE | wc -c)
        echo "$programs test programs and $system system tests finished"
    fi
}

# excerpt LOG LINES: prints the log from shortly before the first error, or its end if no error is recognized.
excerpt() {
    from=$(grep -n -m 1 -E '(error|Error): |^=+ (FAILURES|ERRORS) =|^\[  ERROR   \]|Sanitizer|Traceback ' "$1" | cut -d: -f1)
    [ -n "$from" ] && from=$((from > 3 ? from - 3 : 1)) # A unit test prints the details before its failed assertion.
    if [ -n "$from" ]; then tail -n "+$from" "$1" | head -n "$2"; else tail -n "$2" "$1"; fi | cut -c1-300 | sed 's/^/    | /'
}

# totals PASSED FAILED SKIPPED: prints "N passed, N failed", with ", N skipped" if there are any.
totals() {
    if [ "$3" -gt 0 ]; then echo "$1 passed, $2 failed, $3 skipped"; else echo "$1 passed, $2 failed"; fi
}

print_new_failures() {
    while read -r -u "$failures_fd" failure; do printf '%-13s %4d s   %s\n' FAILED $SECONDS "${failure:0:300}"; done
}

# report NAME: waits for a step, then prints its totals and failures. Returns 0 if the step passed.
report() {
    shown=$SECONDS
    until [ -e "$logs/$1.end" ] || ! kill -0 "${job_of[$1]}" 2>/dev/null; do
        sleep 0.5
        print_new_failures
        [ $((SECONDS - shown)) -ge "$progress_seconds" ] || continue
        shown=$SECONDS
        printf '%-13s    ...   %s\n' "$1" "$(progress "$1")"
    done
    print_new_failures

    status=1 seconds=0 cpu_seconds=0
    [ ! -e "$logs/$1.end" ] || read -r status seconds cpu_seconds <"$logs/$1.end"
    total="1 passed, 0 failed"
    [ "$status" -eq 0 ] || total="0 passed, 1 failed"
    [ ! -s "$logs/$1.count" ] || total=$(tail -n 1 "$logs/$1.count")
    read -r p _ f _ s _ <<<"$total"
    [ "$status" -eq 0 ] || [ "$f" -gt 0 ] || f=1
    passed=$((passed + p)) failed=$((failed + f)) skipped=$((skipped + ${s:-0}))
    printf '%-13s %4d s %5d s CPU   %s\n' "$1" "$seconds" "$cpu_seconds" "$(totals "$p" "$f" "${s:-0}")"
    [ ! -s "$logs/$1.count" ] || sed '$d; s/^/              /' "$logs/$1.count"
    [ "$f" -gt 0 ] || return 0
    excerpt "$logs/$1.log" 60
    return 1
}

step() {
    start 0 "$1"
    report "$1"
}

# Prints the whole first log of each test that passed only on retry, because the files of a CI machine do not outlast
# the run. Returns 0 if there is any.
report_retries() {
    for log in "$TESTS_RETRIED"/*; do
        [ -s "$log" ] || continue
        echo "passed only on retry (ROLLCALL_SEED=$ROLLCALL_SEED): $log"
        sed 's/^/    | /' "$log"
    done | grep -a ''
}

# ── building and testing ──

# configure DIR [arguments]: configures $sources, by default the copy of the source tree, and enters $work/DIR.
configure() {
    mkdir -p "$work/$1" && cd "$work/$1" && "${sources:-$work/src}/configure" -q ${ROLLCALL_TESTS_REQUIRED:+--enable-werror} "${@:2}"
}

build() { make -s -j"$jobs" "$@"; }

# check DIR [make arguments]: runs make check in DIR, counts the results and prints the logs of failed tests.
check() {
    cd "$work/$1" || return 1
    # The system tests occupy one job.
    ${packet_counter:+"$packet_counter"} \
        make -s -j$((jobs + 1)) check VERBOSE=1 LOG_FLAGS="$work/src/tests/runner/retry_once" "${@:2}"
    status=$?
    sh "$work/src/tests/runner/summarize" . >"$count"
    return $status
}

# counted COMMAND...: runs a command that ends with "N passed, N failed", and takes the step's totals from that line.
counted() {
    "$@" 2>&1 | tee "$count.output"
    status=${PIPESTATUS[0]}
    grep -E '^(failed: |skipped: |[0-9]+ passed, )' "$count.output" >"$count"
    return "$status"
}

# If the first download fails, the package lists may be missing or outdated.
unpack_tools() (
    has_apt || return 0
    packages_unpack "$ROLLCALL_TEST_TOOLS" "$packages_unpacked" ||
        { apt-get update -q && packages_unpack "$ROLLCALL_TEST_TOOLS" "$packages_unpacked"; } || return 1
    packages_unpack "$ROLLCALL_TEST_TOOLS" "$packages_unpacked_last"
)

# Builds $work/sanitizers from the files that $work/gcc distributes, which shows that they include everything that
# the tests need.
# At -O1, UBSan hides the range of loop counters from gcc, which causes false truncation warnings. The plain build has
# that warning enabled.
build_sanitizers() {
    make -s -C "$work/gcc" distdir distdir="$work/distributed" &&
        sources=$work/distributed configure sanitizers --disable-dependency-tracking --enable-sanitizers \
            CFLAGS="$instrumented_cflags -Wno-format-truncation" "$fast_linker" &&
        build && build tests/sim/test_cluster && build check-programs CFLAGS="-O0 -g1 -Wno-format-truncation"
}
