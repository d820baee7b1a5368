"""`rollcall resolver enable` and `disable` on a host with the real systemd, as glibc and musl see them.

`make check-cluster` covers the programs that manage resolv.conf."""

import re
import shutil
from pathlib import Path

import pytest

import tools
from resolver_site import BRIDGE, DISABLE, ENABLE, LAB_DNS, RESOLV_CONF, ROUTER, SERVER, WEB, WEB_ADDRESS, ResolverSite
from source_tree import source_path
from upstream import ADDRESS
from waiting import wait_until

pytestmark = pytest.mark.third_party

LOCAL_SERVERS = ["127.0.0.80", "169.254.80.53"]
OWN_LINES = f"# Ask before editing.\nsearch corp.example\nnameserver\t{ROUTER}  \n\noptions ndots:1\n"

MASQUERADE = """add table ip nat
add chain ip nat postrouting { type nat hook postrouting priority 100; }
add rule ip nat postrouting ip saddr 172.17.0.0/16 oifname != docker0 masquerade
"""
NGINX_CONF = "events {} http { access_log off; upstream late { server late.service.local; } }"
# Prints each way in which its user can bind the resolver's address, and keeps the sockets for argv[1] seconds.
INTRUDER = """import itertools, sys, time
from socket import *
kept = []
for kind, (family, address), device in itertools.product(
        [SOCK_DGRAM, SOCK_STREAM], [(AF_INET, "127.0.0.80"), (AF_INET6, "::ffff:127.0.0.80")], [b"", b"lo"]):
    try:
        s = socket(family, kind)
        for option, value in (SO_REUSEADDR, 1), (SO_REUSEPORT, 1), (SO_BINDTODEVICE, device):
            s.setsockopt(SOL_SOCKET, option, value)
        s.bind((address, 53))
        if kind == SOCK_STREAM:
            s.listen()
        else:
            kept.append(s)
        print(kind.name, address, device, flush=True)
    except OSError:
        pass
s.close()
time.sleep(int(sys.argv[1]))
"""
INTRUDE = "setpriv --reuid 65534 /usr/bin/python3 /etc/intruder.py"
# Like Debian's unit, this one tests the configuration first, and has no Restart=.
NGINX_UNIT = """[Service]
Type=forking
ExecStartPre=/usr/local/bin/nginx -e stderr -c /etc/nginx.conf -t
ExecStart=/usr/local/bin/nginx -e stderr -c /etc/nginx.conf
"""


@pytest.fixture
def site(server, tmp_path):
    with ResolverSite() as site:
        site.start(server, tmp_path)
        yield site


@pytest.fixture
def host(site):
    site.write(RESOLV_CONF, OWN_LINES)
    return site.host


def assert_all_resolve(site, prefix=""):
    assert site.resolves(WEB, WEB_ADDRESS, prefix=prefix)
    assert site.resolves("www.example.com", ADDRESS, prefix=prefix)


def name_servers(host):
    return host.run(f"awk '/^nameserver/ {{ print $2 }}' {RESOLV_CONF}").split()


def test_a_static_file_lists_only_the_local_resolver_and_is_restored(site, host):
    assert site.resolves(WEB)
    host.run(ENABLE)
    assert name_servers(host) == LOCAL_SERVERS
    assert_all_resolve(site)
    assert host.run("hostname -I").split()[0] == host.network.address

    enabled = host.path(RESOLV_CONF).read_text()
    host.path(RESOLV_CONF).write_text(enabled.replace(ROUTER, LAB_DNS))
    wait_until(lambda: site.resolves("scope.lab.example", "10.98.0.1"))
    host.path(RESOLV_CONF).write_text(enabled)

    host.run(DISABLE)
    assert host.path(RESOLV_CONF).read_bytes() == OWN_LINES.encode()
    assert host.run(f"find /etc/resolv* /etc/dhcp {host.etc} -type f").split() == [RESOLV_CONF]
    assert site.resolves("www.example.com", ADDRESS)
    assert site.resolves(WEB)


def test_containers_resolve_if_their_bridge_is_masqueraded(site, host):
    host.run(BRIDGE)
    before = site.settings()
    assert "containers on docker0 cannot reach the local resolver" in host.refusal(ENABLE)
    assert site.settings() == before

    with host.network:
        tools.Tool("nft").accepts(MASQUERADE)
    host.run(ENABLE)
    # Docker copies resolv.conf without the loopback addresses. `ip netns exec` mounts this file in its place.
    host.run(f"""mkdir -p /etc/netns/container
        grep -v '^nameserver 127' {RESOLV_CONF} >/etc/netns/container/resolv.conf""")
    in_container = "ip netns exec container"
    assert_all_resolve(site, in_container)

    host.run(DISABLE)
    assert site.resolves("www2.example.com", ADDRESS, prefix=in_container)
    assert site.resolves(WEB, prefix=in_container)


def test_a_resolver_that_cannot_start_takes_no_name_away(site, host):
    spoil = f"mkdir -p {host.etc}/resolver/conf.d; echo nonsense >{host.etc}/resolver/conf.d/own.conf"
    host.run(spoil)
    before = site.settings()
    assert "rollcall-resolver.service" in host.refusal(ENABLE)
    assert site.settings() == before

    host.run(f"rm -r {host.etc}/resolver/conf.d; {ENABLE}; {spoil}")
    host.refusal("systemctl restart rollcall-resolver")
    assert_all_resolve(site)


def allow_low_ports(site):
    site.write("/etc/intruder.py", INTRUDER)
    site.host.run("echo 0 >/proc/sys/net/ipv4/ip_unprivileged_port_start")


def test_no_user_can_bind_the_resolvers_address(site, host):
    allow_low_ports(site)
    assert "SOCK_DGRAM" in host.run(f"{INTRUDE} 0")
    spoil = f"mkdir {host.etc}/resolver/conf.d; echo nonsense >{host.etc}/resolver/conf.d/own.conf"
    for event in ENABLE, "systemctl daemon-reexec", "systemctl stop rollcall-resolver rollcall-relay", spoil:
        assert host.run(f"{event}; {INTRUDE} 0") == "", event

    host.power_cycle()  # Only the relay starts.
    site.wait_for_services()
    assert host.run(f"{INTRUDE} 0") == ""
    assert_all_resolve(site)


def test_a_user_who_has_bound_the_address_first_is_found(site, host):
    allow_low_ports(site)
    site.start_unit("intruder", f"{INTRUDE} 3600")
    wait_until(lambda: "SOCK_STREAM 127" in host.run("cat /run/services.log") and not host.run("ss -Htl"))
    before = site.settings()
    assert "user 65534 has bound 127.0.0.80:53" in host.refusal(ENABLE)
    assert site.settings() == before

    host.run(f"systemctl stop intruder; {ENABLE}")
    assert site.complaints() == ""
    host.run("""systemctl stop rollcall-{resolver,containers}.socket rollcall-{resolver,relay}
        systemctl start rollcall-resolver.socket intruder""")
    wait_until(lambda: "uid:65534" in host.run("ss -uane"))
    assert "error: user 65534 has bound" in host.attempt("rollcall resolver check").stdout


@pytest.mark.parametrize("listen", ["0.0.0.0:53", "127.0.0.1:8600"])
def test_names_outlast_a_standalone_server(site, host, listen):
    host.path(f"{host.etc}/rollcalld.conf").write_text(f"[dns]\nlisten = {listen}\n")
    host.run(f"""id rollcall || useradd --system --no-log-init rollcall
        systemctl start rollcalld
        rollcall register web {WEB_ADDRESS} 80 --id one --ttl 0
        rollcall resolver enable""")
    assert_all_resolve(site)

    host.run("systemctl stop rollcalld")
    assert site.resolves("www2.example.com", ADDRESS)
    assert site.resolves(WEB, WEB_ADDRESS)

    host.run("systemctl start rollcalld; rollcall deregister web one")
    wait_until(lambda: site.resolves(WEB))


def test_a_kubernetes_node_is_refused_unless_it_is_enabled(site, host):
    host.run("cp /bin/sleep /usr/local/bin/kubelet")
    host.path("/etc/systemd/system/kubelet.service").write_text("[Service]\nType=exec\nExecStart=kubelet 1h\n")
    host.run("systemctl start kubelet")
    before = site.settings()
    assert "rollcall doctor --snippet coredns" in host.refusal(ENABLE)
    assert site.settings() == before

    host.run(f"systemctl stop kubelet; {ENABLE}; systemctl start kubelet; {ENABLE}")
    assert_all_resolve(site)


@pytest.mark.parametrize("files", ["cluster/resolver", "resolver/{owner,verified}"], ids=["1.0", "1.1"])
def test_the_set_up_of_an_unsupported_release_is_left_alone(site, host, files):
    host.run(f"mkdir -p {host.etc}/{{cluster,resolver}}; echo file | tee {host.etc}/{files}")
    before = site.settings()
    for command in ENABLE, DISABLE:
        assert "use the programs of release 1.2" in host.refusal(command)
        assert site.settings() == before


def test_dhclient_keeps_the_local_resolver_and_obeys_the_operators_hook(site, host):
    shutil.copy(tools.Tool("dhclient-script").program, host.path("/usr/local/bin"))
    address = host.network.address
    renew = (f"reason=RENEW interface=eth0 old_ip_address={address} new_ip_address={address} "
             f"new_domain_name_servers={LAB_DNS} dhclient-script")
    host.run(ENABLE)
    enabled = host.path(RESOLV_CONF).read_text()
    for hook in "/etc/dhcp/dhclient-enter-hooks", "/etc/dhcp/dhclient-enter-hooks.d/nodnsupdate":
        host.run(f"echo 'make_resolv_conf() {{ :; }}' >{hook}; {renew}; rm {hook}")
        assert host.path(RESOLV_CONF).read_text() == enabled

    host.run(renew)
    assert name_servers(host) == LOCAL_SERVERS
    assert site.resolves(WEB, WEB_ADDRESS)
    host.run(DISABLE)
    assert name_servers(host) == [LAB_DNS]


def test_networkmanager_changes_the_search_line_until_it_is_edited(site, host):
    def connect(domain):
        site.write("/run/NetworkManager/resolv.conf", f"search {domain}\nnameserver {ROUTER}\n")
        host.attempt("run-parts /etc/NetworkManager/dispatcher.d")
        return host.run(f"grep ^search {RESOLV_CONF}").split()[1:]

    site.write(RESOLV_CONF, "# Generated by NetworkManager\n" + OWN_LINES)
    site.start_unit("NetworkManager", "sleep 1h")
    connect("corp.example")
    host.run(ENABLE)
    assert connect("lab.example") == ["lab.example"]

    with host.full_disk():
        connect("home.arpa")
    assert connect("home.arpa") == ["home.arpa"]

    host.run(f"sed -i s/home.arpa/mine.example/ {RESOLV_CONF}")
    assert connect("corp.example") == ["mine.example"]


@pytest.mark.soak
def test_nginx_starts_once_its_upstream_resolves(host):
    """Follows "Start nginx at boot" in docs/applications.md."""
    guide = Path(source_path("docs/applications.md")).read_text(encoding="utf-8")
    drop_in, lines = re.search(r"# (/etc/systemd/\S+)\n((?: {4}.*\n)+)", guide).groups()
    shutil.copy(tools.Tool("nginx").program, host.path("/usr/local/bin"))
    host.run(f"mkdir -p /var/lib/nginx {Path(drop_in).parent}")
    host.path(drop_in).write_text(lines)
    host.path("/etc/systemd/system/nginx.service").write_text(NGINX_UNIT)
    host.path("/etc/nginx.conf").write_text(NGINX_CONF)
    host.run(f"{ENABLE} && systemctl daemon-reload")

    host.refusal("systemctl start nginx")
    host.run("grep 'host not found in upstream' /run/services.log")
    host.run(f"rollcall -s {SERVER}:5380 register late {WEB_ADDRESS} 80 --ttl 0")
    wait_until(lambda: host.attempt("systemctl is-active nginx").returncode == 0)
