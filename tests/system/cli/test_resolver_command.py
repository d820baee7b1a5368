"""`rollcall resolver enable` and `disable` on a host with the real systemd, as glibc and musl see them.

`make check-cluster` covers the programs that manage resolv.conf."""

import contextlib
import re
import shutil
from pathlib import Path

import pytest

import hosts
import tools
from local_resolver import build_musl_client
from source_tree import source_path
from systemd_host import SystemdHost
from upstream import ADDRESS, Upstream, failed, found
from waiting import wait_until

pytestmark = pytest.mark.third_party

ROUTER, OTHER_ROUTER, SERVER = (f"{hosts.NETWORK}{n}" for n in (2, 3, 4))
WEB, WEB_ADDRESS = "web.service.local", "192.0.2.80"
OTHER_ADDRESS = "203.0.113.8"  # what OTHER_ROUTER returns for external names

ENABLE = f"rollcall resolver enable -s {SERVER}:5380"
DISABLE = "rollcall resolver disable"
RESOLV_CONF = "/etc/resolv.conf"
LOCAL_SERVERS = ["127.0.0.80", "169.254.80.53"]
OWN_LINES = f"# Ask before editing.\nsearch corp.example\nnameserver\t{ROUTER}  \n\noptions ndots:1\n"

# What Docker sets up for its default bridge, and one container on it.
BRIDGE = """
ip link add docker0 up type bridge
ip address add 172.17.0.1/16 broadcast + dev docker0
ip netns add container
ip link add veth0 up master docker0 type veth peer name eth0 netns container
ip -n container address add 172.17.0.2/16 dev eth0
ip -n container link set eth0 up
ip -n container route add default via 172.17.0.1
echo 1 >/proc/sys/net/ipv4/ip_forward
"""
MASQUERADE = """add table ip nat
add chain ip nat postrouting { type nat hook postrouting priority 100; }
add rule ip nat postrouting ip saddr 172.17.0.0/16 oifname != docker0 masquerade
"""
NGINX_CONF = "events {} http { access_log off; upstream db { server db.service.local; } }"
# Like Debian's unit, this one tests the configuration first, and has no Restart=.
NGINX_UNIT = """[Service]
Type=forking
ExecStartPre=/usr/local/bin/nginx -e stderr -c /etc/nginx.conf -t
ExecStart=/usr/local/bin/nginx -e stderr -c /etc/nginx.conf
"""


@contextlib.contextmanager
def router(network, address):
    """Runs a name server that denies service names, as any but rollcall does."""
    def answer(query):
        is_known = query.question[0].name.to_text().endswith("example.com.")
        return found(query, address) if is_known else failed("NXDOMAIN")(query)

    with network, Upstream(answer, host=network.address, port=53):  # It must also be closed in its namespace.
        yield


@pytest.fixture(scope="session")
def musl_client(tmp_path_factory):
    tools.Tool("musl-gcc")
    return build_musl_client(tmp_path_factory.mktemp("musl"))


@pytest.fixture
def host(server, musl_client, tmp_path):
    """A host with a static resolv.conf, in a network with two routers and a server."""
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    with contextlib.ExitStack() as stack:
        lan = stack.enter_context(contextlib.closing(hosts.Hosts(4)))
        stack.enter_context(router(lan[1], ADDRESS))
        stack.enter_context(router(lan[2], OTHER_ADDRESS))
        with lan[3]:
            s = server(dns=f"{SERVER}:53", registry=f"{SERVER}:5380", http=None, options={"registry.insecure": "yes"})
            s.call("REGISTER", "web", WEB_ADDRESS, 80, "TTL", 0)
        host = stack.enter_context(SystemdHost(lan[0], tmp_path))
        shutil.copy(musl_client, host.path("/usr/local/bin"))
        host.path(RESOLV_CONF).write_text(OWN_LINES)
        yield host


def look_up(host, name, prefix=""):
    """Returns the addresses that glibc finds, and those that musl finds."""
    glibc = host.attempt(f"{prefix} getent ahosts {name}").stdout
    musl = host.run(f"{prefix} look_up <<<{name}")
    return {line.split()[0] for line in glibc.splitlines()}, set(musl.split())


def assert_resolves(host, name, *addresses, prefix=""):
    assert look_up(host, name, prefix) == (set(addresses), set(addresses))


def assert_all_resolve(host, prefix=""):
    assert_resolves(host, WEB, WEB_ADDRESS, prefix=prefix)
    assert_resolves(host, "www.example.com", ADDRESS, prefix=prefix)


def name_servers(host):
    return host.run(f"awk '/^nameserver/ {{ print $2 }}' {RESOLV_CONF}").split()


def settings(host):
    """Returns what a command that fails must leave as it was."""
    return host.run(f"""cat {RESOLV_CONF}; stat -c %a {RESOLV_CONF}; hostname -I; ip netns list
        find /etc/resolv* /etc/dhcp /etc/systemd/system {host.etc} ! -type d | sort
        systemctl list-units --state=active --plain --no-legend 'rollcall*'""")


def test_a_static_file_lists_only_the_local_resolver_and_is_restored(host):
    assert_resolves(host, WEB)
    host.run(ENABLE)
    assert name_servers(host) == LOCAL_SERVERS
    assert_all_resolve(host)
    assert host.run("hostname -I").split()[0] == host.network.address

    enabled = host.path(RESOLV_CONF).read_text()
    host.path(RESOLV_CONF).write_text(enabled.replace(ROUTER, OTHER_ROUTER))
    names = (f"www{n}.example.com" for n in range(10000))  # The resolver has a cache.
    wait_until(lambda: look_up(host, next(names)) == ({OTHER_ADDRESS}, {OTHER_ADDRESS}))
    host.path(RESOLV_CONF).write_text(enabled)

    host.run(DISABLE)
    assert host.path(RESOLV_CONF).read_bytes() == OWN_LINES.encode()
    assert host.run(f"find /etc/resolv* /etc/dhcp {host.etc} -type f").split() == [RESOLV_CONF]
    assert_resolves(host, "www.example.com", ADDRESS)
    assert_resolves(host, WEB)


def test_containers_resolve_if_their_bridge_is_masqueraded(host):
    host.run(BRIDGE)
    before = settings(host)
    assert "containers on docker0 cannot reach the local resolver" in host.refusal(ENABLE)
    assert settings(host) == before

    with host.network:
        tools.Tool("nft").accepts(MASQUERADE)
    host.run(ENABLE)
    # Docker copies resolv.conf without the loopback addresses. `ip netns exec` mounts this file in its place.
    host.run(f"""mkdir -p /etc/netns/container
        grep -v '^nameserver 127' {RESOLV_CONF} >/etc/netns/container/resolv.conf""")
    in_container = "ip netns exec container"
    assert_all_resolve(host, in_container)

    host.run(DISABLE)
    assert_resolves(host, "new.example.com", ADDRESS, prefix=in_container)
    assert_resolves(host, WEB, prefix=in_container)


def test_a_resolver_that_cannot_start_takes_no_name_away(host):
    spoil = f"mkdir -p {host.etc}/resolver/conf.d; echo nonsense >{host.etc}/resolver/conf.d/own.conf"
    host.run(spoil)
    before = settings(host)
    assert "rollcall-resolver.service" in host.refusal(ENABLE)
    assert settings(host) == before

    host.run(f"rm -r {host.etc}/resolver/conf.d; {ENABLE}; {spoil}")
    host.refusal("systemctl restart rollcall-resolver")
    assert_all_resolve(host)


@pytest.mark.parametrize("listen", ["0.0.0.0:53", "127.0.0.1:8600"])
def test_names_outlast_a_standalone_server(host, listen):
    host.path(f"{host.etc}/rollcalld.conf").write_text(f"[dns]\nlisten = {listen}\n")
    host.run(f"""id rollcall || useradd --system --no-log-init rollcall
        systemctl start rollcalld
        rollcall register web {WEB_ADDRESS} 80 --id one --ttl 0
        rollcall resolver enable""")
    assert_all_resolve(host)

    host.run("systemctl stop rollcalld")
    assert_resolves(host, "new.example.com", ADDRESS)
    assert_resolves(host, WEB, WEB_ADDRESS)

    host.run("systemctl start rollcalld; rollcall deregister web one")
    wait_until(lambda: look_up(host, WEB) == (set(), set()))


def test_a_kubernetes_node_is_refused_unless_it_is_enabled(host):
    host.run("cp /bin/sleep /usr/local/bin/kubelet")
    host.path("/etc/systemd/system/kubelet.service").write_text("[Service]\nType=exec\nExecStart=kubelet 1h\n")
    host.run("systemctl start kubelet")
    before = settings(host)
    assert "rollcall doctor --snippet coredns" in host.refusal(ENABLE)
    assert settings(host) == before

    host.run(f"systemctl stop kubelet; {ENABLE}; systemctl start kubelet; {ENABLE}")
    assert_all_resolve(host)


@pytest.mark.parametrize("files", ["cluster/resolver", "resolver/{owner,verified}"], ids=["1.0", "1.1"])
def test_the_set_up_of_an_unsupported_release_is_left_alone(host, files):
    host.run(f"mkdir -p {host.etc}/{{cluster,resolver}}; echo file | tee {host.etc}/{files}")
    before = settings(host)
    for command in ENABLE, DISABLE:
        assert "use the programs of release 1.2" in host.refusal(command)
        assert settings(host) == before


def test_dhclient_keeps_the_local_resolver_and_obeys_the_operators_hook(host):
    shutil.copy(tools.Tool("dhclient-script").program, host.path("/usr/local/bin"))
    address = host.network.address
    renew = (f"reason=RENEW interface=eth0 old_ip_address={address} new_ip_address={address} "
             f"new_domain_name_servers={OTHER_ROUTER} dhclient-script")
    host.run(ENABLE)
    enabled = host.path(RESOLV_CONF).read_text()
    for hook in "/etc/dhcp/dhclient-enter-hooks", "/etc/dhcp/dhclient-enter-hooks.d/nodnsupdate":
        host.run(f"echo 'make_resolv_conf() {{ :; }}' >{hook}; {renew}; rm {hook}")
        assert host.path(RESOLV_CONF).read_text() == enabled

    host.run(renew)
    assert name_servers(host) == LOCAL_SERVERS
    assert_resolves(host, WEB, WEB_ADDRESS)
    host.run(DISABLE)
    assert name_servers(host) == [OTHER_ROUTER]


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
    host.run(f"rollcall -s {SERVER}:5380 register db {WEB_ADDRESS} 80 --ttl 0")
    wait_until(lambda: host.attempt("systemctl is-active nginx").returncode == 0)
