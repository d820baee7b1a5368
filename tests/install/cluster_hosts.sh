# The hosts of cluster_guest. Each is an overlay on $image with its own namespaces, cgroup and systemd.
# shellcheck shell=sh disable=SC2154 # tests/install/cluster exports $top, $work and $cgroup.

hosts='10.0.0.1 a
10.0.0.2 b
10.0.0.3 c
10.0.0.4 d
10.0.0.5 app1
10.0.0.6 app2'
image=$work/root
gateway=10.0.0.100
second_upstream=10.0.0.101 # Each name server returns its own address for example.com.

address_of() { echo "$hosts" | sed -n "s/ $1\$//p"; }

create_network() {
    mount -t tmpfs tmpfs /run
    ip link set lo up
    # Without an address of its own, a bridge uses that of a port, and is cut off when that host is destroyed.
    ip link add lan address 02:00:00:00:01:00 type bridge
    ip address add $gateway/24 dev lan
    ip address add $second_upstream/24 dev lan
    ip link set lan up
    "$top/tests/install/cluster_network" $second_upstream >/dev/null 2>&1 &
    "$top/tests/install/cluster_network" $gateway >"$work/alerts" 2>"$work/network.log" &
}

# Starts a newly installed host.
boot() {
    directory=$work/hosts/$1
    mkdir -p "$directory/upper" "$directory/work" "$directory/root"
    mount -t overlay -o "lowerdir=$image,upperdir=$directory/upper,workdir=$directory/work,volatile" overlay \
        "$directory/root"
    echo "$1" >"$directory/root/etc/hostname"
    printf '127.0.0.1 localhost\n%s\n' "$hosts" >"$directory/root/etc/hosts"
    echo "nameserver $gateway" >"$directory/root/etc/resolv.conf"
    tr -d - </proc/sys/kernel/random/uuid >"$directory/root/etc/machine-id"
    ip netns add "$1"
    ip link add "to-$1" type veth peer name eth0 netns "$1" address "02:00:00:00:00:0$(address_of "$1" | cut -d . -f 4)"
    ip link set "to-$1" master lan up
    ip -n "$1" address add "$(address_of "$1")/24" dev eth0
    ip -n "$1" link set eth0 up
    ip -n "$1" route add default via $gateway
    power_on "$1"
}

power_on() {
    directory=$work/hosts/$1
    mkdir "$cgroup/$1"
    sh -c 'echo $$ >"$0/cgroup.procs" && exec "$@"' "$cgroup/$1" nsenter --net="/run/netns/$1" \
        unshare --mount-proc --pid --fork --uts --ipc --cgroup \
        "$top/tests/install/enter" "$directory/root" /lib/systemd/systemd >"$directory/console" 2>&1 &
    echo $! >"$directory/pid"
}

wait_for_boot() {
    for host; do
        eventually on "$host" systemctl is-active multi-user.target
    done
}

power_off() {
    echo 1 >"$cgroup/$1/cgroup.kill"
    eventually grep -q 'populated 0' "$cgroup/$1/cgroup.events"
    find "$cgroup/$1" -depth -type d -delete
}

# shut_down HOST...: lets the hosts stop their units in order. SIGRTMIN+4 asks systemd to power off.
shut_down() {
    for host; do
        kill -s RTMIN+4 "$(head -n 1 "$cgroup/$host/init.scope/cgroup.procs")"
    done
    for host; do
        eventually grep -q 'populated 0' "$cgroup/$host/cgroup.events"
        power_off "$host"
    done
}

# The network namespace outlasts the host, so this removes the links and rules that a real machine would forget.
reset_network() {
    for link in $(ip -n "$1" -brief link | awk -F '[@ ]' '$1 != "lo" && $1 != "eth0" { print $1 }'); do
        ip -n "$1" link delete "$link" 2>/dev/null || : # It may have gone with its peer.
    done
    nsenter --net="/run/netns/$1" chroot "$work/root" nft flush ruleset
}

# Disconnects a host, kills it and discards its disk.
destroy() {
    ip link delete "to-$1"
    power_off "$1"
    ip netns delete "$1"
    umount -l "$work/hosts/$1/root"
    rm -rf "$work/hosts/$1"
}

# on HOST COMMAND...: runs the command as root, without a terminal.
on() {
    init=$(cat "$work/hosts/$1/pid")
    init=$(cat "/proc/$init/task/$init/children")
    shift
    # Until it has changed its root, the host's first process sees the test machine's files.
    [ "$(cat "/proc/${init% }/comm")" = systemd ] &&
        nsenter --target "${init% }" --all setsid --wait env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root "$@"
}

# as_operator HOST SCRIPT: runs a script as the user who has sudo and ssh access to all hosts.
as_operator() { on "$1" runuser -l operator -s /bin/bash -c "set -e -o pipefail; $2" </dev/null; }
