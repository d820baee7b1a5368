# Creates a work directory and a cgroup, and removes both on exit. Mounts exist only in private namespaces.
#
#     SUITE     Debian release to test (default: trixie)
#     MIRROR    Debian mirror (default: that of debootstrap)
#     ROOT_TAR  archive of a minimal Debian system, used instead of debootstrap
# shellcheck shell=sh disable=SC2154 # The sourcing script sets $top and $root.
. "$top/tests/install/steps.sh"
. "$top/contrib/packages.sh"

cgroups=$(findmnt -n -f -t cgroup2 -o TARGET || :)
if [ "$(id -u)" -ne 0 ] || [ ! -w "$cgroups" ]; then
    echo "$0 needs root and a writable cgroup2 file system" >&2
    exit 1
fi
work=$(mktemp -d "${TMPDIR:-/var/tmp}/rollcall-install.XXXXXX")
cgroup=$cgroups/${work##*/}
mkdir "$cgroup"

clean_up() {
    echo 1 >"$cgroup/cgroup.kill"
    eventually grep -q 'populated 0' "$cgroup/cgroup.events"
    find "$cgroup" -depth -type d -delete
    rm -rf --one-file-system "$work"
}
trap clean_up EXIT
trap 'exit 1' INT TERM

# isolated [UNSHARE_OPTION...] COMMAND...: runs the command as PID 1 in the test's cgroup and in new namespaces.
isolated() {
    sh -c 'echo $$ >"$0/cgroup.procs" && exec unshare --mount-proc --pid --fork --uts --ipc --cgroup "$@"' \
        "$cgroup" "$@"
}

# Creates a minimal Debian system in the directory $1.
bootstrap() {
    if [ -z "${ROOT_TAR:-}" ]; then
        packages_need debootstrap
        suite=${SUITE:-trixie}
        case $suite in
        bullseye) option=--no-merged-usr ;; # as on a host that was upgraded from an earlier release
        jammy) option=--components=main,universe ;;
        *) option= ;;
        esac
        succeeds isolated debootstrap --variant=minbase ${option:+"$option"} "$suite" "$work/$suite" ${MIRROR:+"$MIRROR"}
        ROOT_TAR=$work/$suite.tar
        tar -C "$work/$suite" -cf "$ROOT_TAR" .
    fi
    mkdir "$1"
    tar -C "$1" --numeric-owner -xf "$ROOT_TAR"
    echo force-unsafe-io >"$1/etc/dpkg/dpkg.cfg.d/no-fsync"
}

# shellcheck disable=SC2034 # The sourcing scripts use it.
install="apt-get install -qy --no-install-recommends"

# Runs the shell commands $1 in the system at $root.
in_root() { succeeds isolated "$top/tests/install/enter" "$root" sh -ec "$1"; }

# Copies the source tree to /src in the system at $root.
copy_sources() {
    mkdir "$root/src"
    tar -C "$top" --anchored --exclude=./.git --exclude=./build --exclude='./build-*' -c . | tar -C "$root/src" -x
}
