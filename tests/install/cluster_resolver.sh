# The parts of cluster_guest that test `rollcall resolver` on the host d, with each owner of resolv.conf.
# shellcheck shell=sh disable=SC2016,SC2086,SC2154 # cluster_guest sets the variables, which have no spaces.

apt='apt-get -qy --no-install-recommends'

# serve_dhcp NAME_SERVER [DOMAIN]: the lease is short, so that clients renew it every 10 s.
serve_dhcp() {
    on app2 tee /srv/udhcpd.conf >/dev/null <<END
interface eth0
start 10.0.0.200
end 10.0.0.201
static_lease 02:00:00:00:00:04 10.0.0.4
lease_file /srv/leases
min_lease 20
option lease 20
option subnet 255.255.255.0
option router $gateway
option dns $1
${2:+option domain $2}
END
    succeeds on app2 sh -c 'systemctl stop dhcp; systemd-run --collect --unit dhcp busybox udhcpd -f /srv/udhcpd.conf'
}

reboot_d() { # OWNER
    power_off d
    [ "$1" = static ] || ip -n d -4 address flush dev eth0
    power_on d
    wait_for_boot d
}

# Boots d as an application host whose resolv.conf has that owner.
boot_with() { # OWNER
    boot d
    wait_for_boot d
    succeeds on d dpkg --purge rollcall-server etcd-server
    serve_dhcp $gateway
    case $1 in
    static) return ;;
    dhcpcd) packages='ifupdown dhcpcd-base' ;;
    dhclient) packages='ifupdown isc-dhcp-client' ;;
    resolvconf | openresolv) packages="ifupdown dhcpcd-base $1" ;;
    systemd-resolved) packages=$(on d sh -c '[ -e /lib/systemd/systemd-resolved ] || echo systemd-resolved') ;;
    *) packages=$1 ;;
    esac
    succeeds on d sh -ec "echo >/etc/resolv.conf; DEBIAN_FRONTEND=noninteractive $apt install $packages"
    case $1 in
    network-manager) succeeds on d nmcli connection add type ethernet ifname eth0 ipv6.method disabled ;;
    systemd-resolved)
        succeeds on d sh -ec 'printf "[Match]\nName=eth0\n[Network]\nDHCP=ipv4\n" >/etc/systemd/network/eth0.network
            systemctl enable systemd-networkd systemd-resolved
            ln -sf ../run/systemd/resolve/stub-resolv.conf /etc/resolv.conf'
        ;;
    *) succeeds on d sh -c 'printf "auto eth0\niface eth0 inet dhcp\n" >/etc/network/interfaces' ;;
    esac
    reboot_d "$1"
    eventually resolves d www.example.com $gateway
}

join_d() { operate "sudo rollcall cluster invite --host d --write api | ssh d $join --resolver"; }
discard_d() {
    succeeds on a rollcall cluster remove d
    destroy d
}

# The C library would wait for 1 s before it tried another server.
resolves_at_once() { prints "^$2 " on d timeout 0.9 getent ahostsv4 "$1"; }
resolves_all() { # UPSTREAM
    succeeds resolves_at_once web.service.local 10.0.0.5
    succeeds resolves_at_once www.example.com "$1"
    fails prints . on d sh -c 'grep ^nameserver /etc/resolv.conf | grep -v " 127\\.0\\.0\\.\\| 169\\.254\\.80\\."'
}
resolves_in_container() { succeeds prints "^$1\$" on d dig +short @169.254.80.53 www.example.com; }
# The packets of d to these servers vanish.
cut_off() { for server; do ip -n d neighbour replace "$server" lladdr 02:00:00:00:09:09 dev eth0 nud permanent; done; }
has_own_resolver() { # UPSTREAM
    eventually resolves d www.example.com "$1"
    fails on d getent hosts web.service.local. # The search domain has a wildcard.
    fails prints . on d sh -c 'grep -Rls "rollcall resolver\|10\.0\.0\.[123]$" /etc/resolv* /etc/dhcp* \
        /etc/NetworkManager /etc/systemd/resolved.conf.d /etc/systemd/network /lib/resolvconf; pgrep -x rollcalld'
}
# Lookups fail for a moment whenever systemd-resolved reloads or restarts.
without_a_reload_on_d() { # COMMAND...
    succeeds on d journalctl -q --cursor-file /srv/cursor
    "$@"
    fails prints '\(Reloading\|Stopping\) .*Network Name Resolution' on d journalctl -q --cursor-file /srv/cursor
}

test_edited_search_line() {
    succeeds on d sed -i 's/^search .*/& mine.example.com/' /etc/resolv.conf
    succeeds on d nmcli device modify eth0 ipv4.dns-search other.example.com
    eventually on d grep other.example.com /run/NetworkManager/resolv.conf
    succeeds on d run-parts --regex rollcall /etc/NetworkManager/dispatcher.d
    succeeds on d grep '^search .*mine.example.com' /etc/resolv.conf
}

test_owner() {
    heading "an application host with $1"
    boot_with "$1"
    join_d
    resolves_all $gateway
    succeeds resolves d www.corp.example.com $second_upstream
    # systemd-resolved sends the reverse names of a link's own subnet only to that link's name servers.
    [ "$1" = systemd-resolved ] || succeeds prints app1.node.service.local on d getent -s dns hosts 10.0.0.5
    succeeds on d rollcall doctor web
    eventually on a sh -c 'rollcall hosts --json | jq -e "any(.name == \"d\" and .resolver == \"fresh\")"'
    succeeds prints '^127.0.0.80:53$' on d sh -c "ss -Hlnptu | awk '/rollcalld/ { print \$5 }' | sort -u | xargs"
    succeeds on d rm -f /etc/rollcall/resolver/applied # as if the servers had changed
    without_a_reload_on_d refresh d
    without_a_reload_on_d succeeds on d rollcall resolver enable

    upstream=$gateway
    if [ "$1" != static ]; then
        upstream=$second_upstream
        serve_dhcp "$upstream" example.com
        eventually resolves d www.example.com "$upstream"
        # By default, systemd-networkd ignores the domain of a lease.
        [ "$1" = systemd-resolved ] || eventually resolves d www "$upstream"
        resolves_all "$upstream"
    fi
    [ "$1" != network-manager ] || test_edited_search_line
    reboot_d "$1"
    eventually resolves d www.example.com "$upstream"
    resolves_all "$upstream"

    succeeds on d systemctl stop rollcall-resolver
    succeeds resolves d web.service.local 10.0.0.5
    succeeds resolves d www.example.com "$upstream"
    succeeds on d systemctl start rollcall-resolver
    succeeds on d sh -c 'dpkg -i /srv/rollcall-client_*.deb /srv/rollcall-server-core_*.deb'
    resolves_all "$upstream"

    for server in $(on d cut -d ' ' -f 1 $state/servers); do
        cut_off "$server"
        resolves_all "$upstream"
    done
    ip -n d neighbour flush nud permanent

    succeeds on d sh -c "$apt purge rollcall-client"
    printed 'keys and tokens stay in /etc/rollcall/cluster'
    has_own_resolver "$upstream"
    resolves_in_container "$upstream"
    succeeds on d sh -ec "dpkg -r rollcall-server-core; dpkg -i /srv/rollcall-server-core_*.deb"
    resolves_in_container "$upstream"
    discard_d
}

test_owners() { # OWNER...
    for host in a b c; do
        on $host sh -c "printf '[forward corp.example.com]\nupstreams = $second_upstream\n' \
            >/etc/rollcall/conf.d/test.conf; systemctl reload rollcalld"
    done
    for owner; do
        test_owner "$owner"
    done
}

part_owners() { test_owners ${OWNERS:-static dhcpcd dhclient resolvconf openresolv network-manager systemd-resolved}; }

part_single() {
    heading "an unknown owner needs our lines"
    boot_with dhcpcd
    succeeds on d sh -ec "$apt install /srv/rollcall-server_*.deb; rollcall register own 10.0.0.4 80 --ttl 0
        cp /etc/resolv.conf /srv; ln -sf /srv/resolv.conf /etc/resolv.conf"
    fails on d rollcall resolver enable
    printed '^#rollcall: nameserver'
    succeeds on d rollcall resolver disable
    succeeds on d mv /srv/resolv.conf /etc/resolv.conf

    heading "a single server"
    unchanged_by d succeeds on d rollcall resolver enable --dry-run
    succeeds on d rollcall resolver enable
    fails prints warning on d rollcall resolver enable
    eventually prints dhcpcd on d head -n 1 /etc/resolv.conf # The first renewal changes the comments.
    unchanged_by d succeeds on d rollcall resolver enable
    fails prints '^warning\|^error' on d rollcall doctor own
    reboot_d dhcpcd
    eventually resolves d own.service.local 10.0.0.4
    succeeds on d systemctl stop rollcalld
    succeeds resolves_at_once www.example.com $gateway
    succeeds resolves_at_once own.service.local 10.0.0.4
    succeeds on d systemctl start rollcalld
    succeeds on d sh -c "touch /etc/rollcall/tokens; $apt purge rollcall-server"
    printed 'rm -r .*/etc/rollcall/tokens'
    has_own_resolver $gateway

    heading "a host that has not joined"
    on a cat $state/ca.pem | on d tee /srv/ca.pem >/dev/null
    on a cat /srv/old.token | on d tee /srv/token >/dev/null
    succeeds on d env ROLLCALL_TLS_CA=/srv/ca.pem rollcall resolver enable -s 10.0.0.2:5380 --token-file /srv/token
    resolves_all $gateway
    succeeds on d rollcall resolver disable
    has_own_resolver $gateway

    heading "a host whose name servers were replaced by hand"
    on d tar -C /srv -c ca.pem token >"$work/credentials.tar"
    destroy d
    boot_with static
    on d tar -C /srv -x <"$work/credentials.tar"
    succeeds on d sh -c 'echo nameserver 10.0.0.2 >/etc/resolv.conf'
    succeeds on d env ROLLCALL_TLS_CA=/srv/ca.pem rollcall resolver enable -s 10.0.0.2:5380 --token-file /srv/token
    printed 'no name server besides rollcall'
    destroy d
}

# Replaces the packages of d with those in OLD_DEBS.
install_old() { succeeds on d sh -ec 'dpkg --purge rollcall-client rollcall-server-core; dpkg -i /srv/old/*.deb'; }

part_upgrade() {
    refresh a b c # Until its timer runs, a server reports only the servers that joined before it.
    for owner in static dhclient resolvconf network-manager systemd-resolved; do
        test_upgrade $owner
    done
}

# No lookup may fail while the packages are upgraded, or while the resolver is set up again.
test_upgrade() { # OWNER
    heading "upgrade a host of the previous release with $1"
    boot_with "$1"
    install_old
    succeeds on d dpkg --purge rollcall-server
    join_d
    on d cat /etc/resolv.conf >"$work/resolv.conf"
    look_up_on_d
    succeeds on d sh -c "$apt install /srv/rollcall-client_*.deb /srv/rollcall-server-core_*.deb"
    succeeds on d sh -c '[ /proc/$(systemctl show -P MainPID rollcall-resolver)/exe -ef /usr/sbin/rollcalld ]'
    without_a_reload_on_d refresh d
    on d cat /etc/resolv.conf | succeeds cmp - "$work/resolv.conf"
    fails on d cat /srv/failures
    [ "$1" != systemd-resolved ] || test_new_domain

    reboot_d "$1"
    eventually resolves d www.example.com $gateway
    look_up_on_d
    succeeds on d rollcall resolver enable
    resolves_all $gateway
    resolves_in_container $gateway
    fails on d cat /srv/failures
    succeeds on d rollcall cluster leave
    has_own_resolver $gateway
    discard_d
}

# Without a route, systemd-resolved would also ask the link's name server, and take the first response.
test_new_domain() {
    succeeds on d systemctl stop queries
    for host in a b c; do
        succeeds on $host sh -ec "printf '[forward lab.example.com]\nupstreams = $second_upstream\n' \
            >/etc/rollcall/conf.d/lab.conf; systemctl reload rollcalld"
    done
    refresh d
    succeeds prints '~lab.example.com' on d resolvectl domain
    for host in a b c; do
        succeeds on $host sh -ec 'rm /etc/rollcall/conf.d/lab.conf; systemctl reload rollcalld'
    done
    refresh d # Otherwise the next `enable` would have to reload systemd-resolved, which refuses queries meanwhile.
    fails on d grep -r lab.example.com /etc/systemd/resolved.conf.d
}

# Records each lookup that fails from now on.
look_up_on_d() {
    succeeds on d systemd-run --collect --unit queries sh -c 'while sleep 0.05; do
        for name in web.service.local www.example.com; do
            getent ahostsv4 $name >/dev/null || echo "$(date +%T) $name" >>/srv/failures; done; done'
}
