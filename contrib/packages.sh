# Debian package lists and functions for installing and building, sourced by the scripts in contrib.
# shellcheck shell=sh disable=SC2034 # The sourcing scripts use the package lists.

# Build dependencies.
packages_build="gcc libc6-dev make autoconf automake pkgconf libev-dev libldns-dev libinih-dev libjansson-dev
    libcurl4-openssl-dev libc-ares-dev libsqlite3-dev libnghttp2-dev libssl-dev libprotobuf-c-dev protobuf-c-compiler
    libmicrohttpd-dev libgnutls28-dev libseccomp-dev libfstrm-dev libmnl-dev"
# Tools used by the demo.
packages_try="bind9-dnsutils redis-tools"
# Unit tests and core system tests.
packages_core="libcmocka-dev python3 python3-pytest python3-pytest-xdist python3-dnspython python3-grpcio python3-redis
    python3-aiosmtpd python3-consul python3-jsonschema python3-yaml openapi-specification curl bind9-dnsutils
    knot-dnsutils ldnsutils redis-tools netcat-openbsd ca-certificates openssl mandoc procps iproute2 fstrm-bin"
# The other tests. Node.js from other repositories includes npm and conflicts with Debian's npm package.
packages_test="python3-etcd3 python3-gunicorn python3-protobuf valgrind systemd dbus chromium chromium-driver openssh-client postgresql-client
    default-jdk-headless mold musl-tools git jq $(command -v npm >/dev/null || echo nodejs npm)"
# tests/tree/lint and tests/tree/analyse, on Debian 12 only
packages_lint="clang clang-format-14 clang-tidy flake8 mypy node-typescript shellcheck"
packages_npm="eslint@9.39.5 globals@15.15.0"
# The examples in Go, and the test program that uses the etcd Go client, which takes about 70 seconds to compile.
packages_go="golang-go golang-etcd-server-dev golang-github-gomodule-redigo-dev golang-google-grpc-dev"
# The fuzzers and distcheck, in make check-release
packages_release="clang libclang-rt-dev xz-utils"
# contrib/package. Unit tests need /etc/hosts from netbase and the CA bundle, which a minimal system lacks.
packages_debian="build-essential debhelper dpkg-dev libcmocka-dev python3 netbase ca-certificates"

# etcd is unpacked rather than installed, because installing it starts a server.
packages_etcd="etcd-server etcd-client"
# Resolvers that the snippets in contrib/resolver are tested with.
packages_resolvers="bind9 dnsmasq-base pdns-recursor knot-resolver dns-root-data systemd-resolved network-manager
    libnss-mdns avahi-daemon"
# Third-party programs used by the tests. They are unpacked because installing most of them starts servers.
packages_unpacked="bind9-utils $packages_etcd haproxy nginx prometheus unbound nscd knot nsd $packages_resolvers
    postgresql patroni python3-etcd nats-server nftables conntrack zsh zsh-common mariadb-server-core isc-dhcp-client
    dhcpcd-base iptables ansible-core cloud-init prometheus-node-exporter"
# promtool is a separate package since Debian 13.
grep -qsx VERSION_CODENAME=bookworm /etc/os-release || packages_unpacked="$packages_unpacked promtool"
# This conflicts with systemd-resolved, which has a program of the same name, so it is unpacked separately and later.
packages_unpacked_last="resolvconf"
# make check-engines and check-agent, on Debian 12. They are unpacked because installing Docker starts it.
packages_engines="docker.io docker-compose containerd runc podman conmon netavark aardvark-dns slirp4netns iptables
    golang-github-containers-common golang-github-containers-image busybox-static nginx"

# Prints the libraries, the Python modules and the PostgreSQL server that apt would install with the packages of the
# list $1. Their names differ between releases.
# The C library is left out, because it works only with its own dynamic loader.
packages_libraries() {
    plan=$(echo "$1" | xargs apt-get install --simulate --no-install-recommends) || return 1
    echo "$plan" |
        awk '$1 == "Inst" && $2 ~ /^lib|-libs$|^python3-|^postgresql-[0-9]+$/ &&
            $2 !~ /^lib(c6|c-|js-)|-(dev|perl)$/ { print $2 }'
}

# Downloads the packages of the list $2 and their libraries, and unpacks them into the directory $1. Does not need root.
packages_unpack() {
    mkdir -p "$1/archives" && cd "$1/archives" || return 1
    rm -f ./*.deb
    libraries=$(packages_libraries "$2") || return 1
    echo "$2 $libraries" | xargs apt-get download -q &&
        printf '%s\n' ./*.deb | xargs -I ARCHIVE dpkg -x ARCHIVE ..
}

has_apt() { command -v apt-get >/dev/null && command -v dpkg-query >/dev/null; }

# Fails with a list of the build tools, and of the programs in the arguments, that are not installed.
# shellcheck disable=SC2120 # The sourcing scripts pass arguments.
programs_need() {
    missing='' compiler=${CC:-cc}
    for program in "${compiler%% *}" make autoreconf automake pkg-config tar "$@"; do
        command -v "$program" >/dev/null || missing="$missing $program"
    done
    [ -n "$missing" ] || return 0
    echo "missing programs:$missing; install them with the system's package manager" >&2
    echo "configure will then check for these libraries (Debian names):" \
        "$(echo "$packages_build" | grep -o 'lib[^ ]*-dev' | xargs)" >&2
    return 1
}

# Runs apt-get through $as_root with its output in $log, and waits up to ten minutes for apt's locks.
# DPkg::Lock::Timeout would wait silently, and not for the locks on the package lists and on the downloads.
run_apt() {
    attempts=0
    until $as_root env LC_ALL=C DEBIAN_FRONTEND=noninteractive apt-get -qy --no-install-recommends "$@" >"$log" 2>&1; do
        attempts=$((attempts + 1))
        [ $attempts -le 120 ] && grep -q '^E: Could not get lock' "$log" || return 1
        [ $attempts -gt 1 ] || sed -n 's/^E: Could not get lock/waiting for the lock/p' "$log"
        sleep 5
    done
}

# Names the installed packages that apt would remove to install the packages in the arguments.
report_conflicts() {
    conflicts=$(apt-get install --simulate --no-install-recommends "$@" 2>/dev/null | awk '$1 == "Remv" { printf " %s", $2 }')
    [ -n "$conflicts" ] || return 0
    echo "nothing was installed, because apt would remove these conflicting packages:$conflicts"
    echo "remove them yourself if you can do without them, or run this command in a container"
}

# Installs missing packages, as root or through sudo, and never removes one. Each argument is a list of packages. Without
# apt it installs nothing, and source_copy and configure list what is missing.
packages_need() {
    if ! has_apt; then
        echo "apt is not available; using the programs and libraries that are already installed"
        return 0
    fi
    missing=
    # shellcheck disable=SC2048 # The lists are split into package names.
    for package in $*; do
        dpkg-query -W -f '${db:Status-Abbrev}' "$package" 2>/dev/null | grep -q '^ii' || missing="$missing $package"
    done
    [ -n "$missing" ] || return 0
    echo "installing:$missing"
    as_root=
    [ "$(id -u)" -eq 0 ] || as_root=sudo
    if [ -n "$as_root" ] && ! command -v sudo >/dev/null; then
        echo "cannot install missing packages without root or sudo; run as root: apt-get install$missing" >&2
        return 1
    fi
    log=$(mktemp)
    # If the first attempt fails, the package lists may be missing or outdated. Update them and retry.
    # shellcheck disable=SC2086 # $missing is a list.
    if ! { run_apt install --no-remove $missing || { run_apt update && run_apt install --no-remove $missing; }; }; then
        cat "$log" >&2
        report_conflicts $missing >&2
        rm -f "$log"
        return 1
    fi
    rm -f "$log"
}

# Prints the directories of this process's cgroups and of their ancestors, for both versions of cgroups.
list_cgroups() {
    while IFS=: read -r _ controllers path; do
        while [ -n "$path" ]; do
            echo "/sys/fs/cgroup/$controllers$path"
            path=${path%/*}
        done
        echo "/sys/fs/cgroup/$controllers"
    done </proc/self/cgroup
}

# Prints how many jobs may run at once: at most four, and no more than the processors and the memory allow. In a
# container, nproc and /proc/meminfo describe the host, so the limits of the cgroups count too. The largest job is four
# workers of the system tests with their servers.
count_jobs() {
    job_bytes=$((768 * 1024 * 1024))
    {
        echo 4
        nproc
        awk -v job=$job_bytes '$1 == "MemAvailable:" { print int($2 * 1024 / job) }' /proc/meminfo
        list_cgroups | while read -r group; do
            { cat "$group/cpu.max" || paste "$group/cpu.cfs_quota_us" "$group/cpu.cfs_period_us"; } |
                awk '$1 ~ /^[0-9]+$/ { print int($1 / $2) }'
            cat "$group/memory.max" "$group/memory.high" "$group/memory.limit_in_bytes" |
                awk -v job=$job_bytes '$1 ~ /^[0-9]+$/ { print int($1 / job) }'
        done
    } 2>/dev/null | awk 'NR == 1 || $1 < least { least = $1 } END { print (least < 1 ? 1 : least) }'
}

# make_directory NAME PARENT...: creates a private directory in the first parent in which programs can run, and prints
# its path.
make_directory() (
    name=$1
    shift
    for parent; do
        case $parent in *' '*) continue ;; esac # configure rejects such a path.
        directory=$(mktemp -d "$parent/$name.XXXXXX" 2>/dev/null) || continue
        if echo '#!/bin/sh' >"$directory/probe" && chmod +x "$directory/probe" && "$directory/probe" 2>/dev/null; then
            rm "$directory/probe" && realpath "$directory"
            return
        fi
        rm -rf "$directory"
    done
    echo "no temporary directory is writable, mounted without noexec and named without spaces (tried: $*); set TMPDIR to one that is" >&2
    return 1
)

make_work_directory() { make_directory "$1" ${TMPDIR:+"$TMPDIR"} /tmp /var/tmp; }

# Copies the source tree $1 to $2 without build artifacts and generates `configure` there, so that building does not
# modify the original tree.
source_copy() {
    programs_need || return 1
    mkdir -p "$2"
    tar -C "$1" --exclude=./.git --exclude=./build --exclude='./build-*' --exclude=./autom4te.cache --exclude=./configure \
        --exclude=./config.status --exclude=./config.h --exclude=./Makefile --exclude='*.o' --exclude='*.a' \
        --exclude=./proto --exclude=.deps --exclude=.dirstamp --exclude=./stamp-h1 --exclude='*.so' --exclude='*.trs' \
        --exclude=__pycache__ -cf - . | tar -C "$2" --no-same-owner -xf -
    (cd "$2" && autoreconf -i)
}

# Summarizes the output of make or dpkg-buildpackage while it runs, in plain lines that suit a terminal and a log. $1 is
# an optional estimate of the number of files.
# shellcheck disable=SC2120 # Only some of the sourcing scripts pass it.
show_progress() {
    compiled=0 passed=0
    while read -r line; do
        case $line in
        dh_auto_configure*) echo "configuring" ;;
        dh_auto_build*) echo "compiling" ;;
        dh_auto_test*) echo "compiling and running the tests" ;;
        dh_prep*) echo "packing" ;;
        *' -c -o '* | 'CC '*)
            compiled=$((compiled + 1))
            [ $((compiled % 25)) -ne 0 ] || echo "  $compiled${1:+ of about $1} files compiled"
            ;;
        PASS:*)
            passed=$((passed + 1))
            [ $((passed % 25)) -ne 0 ] || echo "  $passed test programs passed"
            ;;
        esac
    done
}
