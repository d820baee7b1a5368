# Builds the packages in a minimal Debian system, and leaves them in $debs. In addition to the variables of host.sh:
#
#     DEBS               directory that keeps the packages between runs; they are built only if it has none
#     BUILD_USER         root, or the name of a user to create, who uses sudo (default: builder)
#     DEB_BUILD_OPTIONS  for example "noopt nocheck"
# shellcheck shell=sh disable=SC2154 # The sourcing script sets $top.
. "$top/tests/install/host.sh"
debs=${DEBS:-$work/debs}
user=${BUILD_USER:-builder}

need_debs() {
    ! ls "$debs"/rollcall-server_*.deb >/dev/null 2>&1 || return 0
    heading "contrib/package on ${SUITE:-trixie} as $user"
    root=$work/build-${SUITE:-trixie}
    bootstrap "$root"
    mkdir -p "$debs"
    copy_sources
    [ "$user" = root ] || in_root "apt-get update; $install sudo; useradd -m $user; chown -R $user /src
        echo '$user ALL=NOPASSWD: ALL' >/etc/sudoers.d/build"
    in_root "cd /src; DEB_BUILD_OPTIONS='${DEB_BUILD_OPTIONS:-}' runuser -u $user contrib/package /tmp/debs"
    rm -f "$root"/tmp/debs/*-dbgsym_*
    heading "lintian"
    in_root "$install lintian; lintian --fail-on error /tmp/debs/*.deb"
    grep '^W: rollcall' "$work/log" || :
    cp "$root"/tmp/debs/*.deb "$debs" # only now, because a later run does not check them again
}
need_debs
