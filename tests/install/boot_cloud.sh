# The parts of boot_guest in which cloud-init or systemd-networkd sets up the network of app1. The server a runs DHCP.
# shellcheck shell=sh disable=SC2016,SC2154 # The hosts' shells expand the quoted scripts; boot_guest has the variables.

start_metadata_service() {
    ip address add 169.254.169.254/32 dev lan
    "$top/tests/install/ec2_metadata" "$work" 2>"$work/metadata.log" &
}

# Leaves app1 with the packages of an application host, and an invitation in $work/invitation.
create_site() {
    add_hosts a app1
    rm -f "$work"/user-data.*
    succeeds on a rollcall cluster init a=10.0.0.1
    succeeds on a rollcall register kept 10.0.0.51 80 --ttl 0
    on a rollcall cluster invite --host web --write web >"$work/invitation" 2>"$work/log"
    on a tee /srv/udhcpd.conf >/dev/null <<END
interface eth0
start 10.0.0.200
end 10.0.0.201
static_lease 02:00:00:00:00:05 10.0.0.5
lease_file /srv/leases
option subnet 255.255.255.0
option router $gateway
option dns $gateway
END
    succeeds on a systemd-run busybox udhcpd -f /srv/udhcpd.conf
    succeeds on app1 sh -ec 'dpkg --purge rollcall-server etcd-server
        apt-get install -qy --no-install-recommends systemd-resolved; systemctl enable systemd-networkd'
}

# In a container, cloud-init recognises EC2 only by /sys/hypervisor/uuid, and this kernel may lack the directory.
install_cloud_init() {
    succeeds on app1 sh -ec 'DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends cloud-init
        mkdir /srv/hypervisor /etc/systemd/system/cloud-.service.d
        echo ec2e1916-9099-7caf-fd21-012345abcdef >/srv/hypervisor/uuid'
    on app1 tee /etc/systemd/system/cloud-.service.d/ec2.conf >/dev/null <<END
[Service]
TemporaryFileSystem=/sys
BindPaths=/sys/class /sys/devices /sys/fs /srv/hypervisor:/sys/hypervisor
END
    # The other modules would resize disks and create keys.
    on app1 tee /etc/cloud/cloud.cfg.d/90_ec2.cfg >/dev/null <<END
datasource_list: [ Ec2, None ]
cloud_init_modules: [write-files]
cloud_config_modules: [runcmd]
cloud_final_modules: [scripts-user]
END
    succeeds on app1 sh -c 'echo "policy: enabled" >/etc/cloud/ds-identify.cfg'
}

# The network namespace outlasts the host, but a real machine starts with its link down.
reboot_app1() {
    shut_down app1
    ip -n app1 link set eth0 down
    ip -n app1 address flush dev eth0
    boots app1
}

cloud_init_succeeds() {
    eventually on app1 test -e /run/cloud-init/result.json
    succeeds prints '"datasource": "DataSourceEc2Local"' on app1 cat /run/cloud-init/result.json
    printed '"errors": \[\]'
    eventually resolves app1 www.example.com
}

join_app1() { succeeds on app1 rollcall cluster join --resolver <"$work/invitation"; }

part_ec2() {
    heading "an EC2 host reboots with the resolver"
    create_site
    install_cloud_init
    reboot_app1
    cloud_init_succeeds
    join_app1
    for _ in 1 2; do
        reboot_app1
        cloud_init_succeeds
        eventually resolves app1 kept.service.local
    done
    remove_hosts
}

boot_as_image() {
    succeeds on app1 cloud-init clean --machine-id
    reboot_app1
    cloud_init_succeeds
}

# Prints those of the four optional units that are enabled or running.
list_optional_units() {
    on app1 sh -c 'for unit in agent relay resolver virtual; do
        if systemctl -q is-enabled rollcall-$unit || systemctl -q is-active rollcall-$unit; then echo $unit; fi
    done | xargs'
}

part_image() {
    heading "the first boot of an image"
    create_site
    install_cloud_init
    boot_as_image
    succeeds prints '^$' list_optional_units

    heading "an image with a unit of its own choice, and the recipe of the guide"
    succeeds on app1 systemctl enable rollcall-virtual
    sed -n '/^#cloud-config/,/^```/{/^```/!p}' "$top/docs/cluster.md" |
        sed "s|INVITATION_IN_BASE64|$(base64 -w0 "$work/invitation")|" >"$work/user-data.10.0.0.5"
    boot_as_image
    succeeds resolves app1 kept.service.local
    succeeds prints '^agent relay resolver virtual$' list_optional_units

    heading "systemctl preset-all"
    succeeds on app1 systemctl preset-all
    reboot_app1
    cloud_init_succeeds
    eventually resolves app1 kept.service.local
    [ "${SUITE:-}" = bookworm ] || succeeds prints '^agent relay resolver virtual$' list_optional_units
    remove_hosts
}

is_unmanaged() { prints ' unmanaged$' on app1 networkctl list --no-legend '*rollcall*'; }

part_networkd() {
    heading "systemd-networkd matches every Ethernet link"
    create_site
    succeeds on app1 sh -c 'printf "[Match]\nType=ether\n[Network]\nDHCP=ipv4\n" >/etc/systemd/network/00-all.network'
    succeeds on app1 dpkg --purge rollcall-server-core
    reboot_app1
    eventually resolves app1 www.example.com
    succeeds on app1 sh -c 'dpkg -i /srv/rollcall-server-core_*.deb'
    join_app1
    eventually is_unmanaged
    reboot_app1
    eventually on app1 systemctl is-active systemd-networkd-wait-online
    succeeds is_unmanaged
    succeeds on app1 dig @169.254.80.53 kept.service.local
    remove_hosts
}
