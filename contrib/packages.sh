# Debian package lists and installation functions, sourced by the scripts in contrib.
# shellcheck shell=sh disable=SC2034 # The sourcing scripts use the package lists.

# Build dependencies.
packages_build="gcc libc6-dev make autoconf automake pkgconf libev-dev libldns-dev libinih-dev libjansson-dev
    libcurl4-openssl-dev libc-ares-dev libsqlite3-dev libnghttp2-dev libssl-dev libprotobuf-c-dev protobuf-c-compiler
    libmicrohttpd-dev libgnutls28-dev libseccomp-dev"
# Tools used by the demo.
packages_try="bind9-dnsutils redis-tools"
# Test dependencies. Tests of the Node.js Consul clients run only if npm is installed.
packages_test="libcmocka-dev python3 python3-pytest python3-pytest-xdist python3-dnspython python3-grpcio python3-redis
    python3-aiosmtpd python3-consul python3-etcd3 curl bind9-dnsutils knot-dnsutils ldnsutils redis-tools netcat-openbsd ca-certificates openssl
    mandoc procps valgrind iproute2 systemd chromium chromium-driver openssh-client postgresql-client default-jdk-headless
    musl-tools"
# tests/lint
packages_lint="clang-format-14 flake8 shellcheck"
# clang builds and fuzzing
packages_clang="clang libclang-rt-14-dev"
# Dependencies of the test program that uses the etcd Go client. It takes about 70 seconds to compile.
packages_go="golang-go golang-etcd-server-dev"
# make distcheck
packages_dist="xz-utils"
# contrib/package
packages_debian="debhelper dpkg-dev libcmocka-dev python3"

# etcd is unpacked rather than installed, because installing it starts a server.
packages_etcd="etcd-server etcd-client"
# Resolvers that the snippets in contrib/resolver are tested with.
packages_resolvers="bind9 dnsmasq-base libnetfilter-conntrack3 libnfnetlink0 libnftables1 libnftnl11 systemd-resolved libsystemd-shared
    network-manager libcurl3-gnutls libnm0 libndp0 libteamdctl0 libmm-glib0 libbluetooth3 libnewt0.52
    libnss-mdns avahi-daemon libavahi-common3 libavahi-core7 libdaemon0"
# Third-party programs used by the tests, and their libraries. They are unpacked because installing starts servers.
packages_unpacked="bind9-utils $packages_etcd haproxy liblua5.3-0 libopentracing-c-wrapper0 libopentracing1 nginx prometheus unbound
    libevent-2.1-7 libpython3.11 nscd libip4tc2 libkmod2 knot nsd libcap-ng0 liblmdb0 liburcu8 $packages_resolvers"

# Downloads the packages of the list $2 and unpacks them into the directory $1. Does not need root.
packages_unpack() {
    mkdir -p "$1/archives" && cd "$1/archives" || return 1
    echo "$2" | xargs apt-get download -q && for archive in *.deb; do
        dpkg -x "$archive" .. || return 1
    done
}

# Installs missing packages, as root or through sudo. Each argument is a list of packages.
packages_need() {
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
    if ! $as_root env DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends $missing >"$log" 2>&1 &&
        ! { $as_root apt-get update -q >"$log" 2>&1 &&
            $as_root env DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends $missing >"$log" 2>&1; }
    then
        cat "$log" >&2
        rm -f "$log"
        return 1
    fi
    rm -f "$log"
}

# Copies the source tree $1 to $2 without build artifacts and generates `configure` there, so that building does not
# modify the original tree.
source_copy() {
    mkdir -p "$2"
    tar -C "$1" --exclude=./.git --exclude=./build --exclude='./build-*' --exclude=./autom4te.cache --exclude=./configure \
        --exclude=./config.status --exclude=./config.h --exclude=./Makefile --exclude='*.o' --exclude='*.a' \
        --exclude=__pycache__ -cf - . | tar -C "$2" -xf -
    (cd "$2" && autoreconf -i)
}
