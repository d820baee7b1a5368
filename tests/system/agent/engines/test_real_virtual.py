"""A virtual address beside the firewall rules of real Docker and Podman."""

import collections
import contextlib

import pytest

from application_host import AGENT_TOKEN, ENGINES, SERVER_ADDRESS, ApplicationHost, write_secret
from virtual_host import Rules

pytestmark = pytest.mark.engines

ADDRESS, URL = "198.18.0.10", "http://virtual.web.service.local/"


@pytest.fixture(params=[*ENGINES, "docker without its proxy"])
def host(request, server, tmp_path):
    def make_server(config, **kw):
        return server(config=f"[service web]\nvirtual = {ADDRESS}:80\n", **kw)

    engine = request.param.split()[0]
    with contextlib.closing(ApplicationHost(tmp_path, engine, make_server)) as host:
        host.has_proxy = "proxy" not in request.param
        if not host.has_proxy:
            host.path("/etc/docker/daemon.json").write_text('{"userland-proxy": false}')
        host.rules = Rules(host, f"{SERVER_ADDRESS}:5380", tmp_path)
        with contextlib.closing(host.rules):
            write_secret(tmp_path / "token", AGENT_TOKEN)
            host.rules.start("--token-file", tmp_path / "token")
            host.start_engine(engine)
            host.start_agent()
            yield host


def start_replica(host, name, options):
    """The container serves its own name."""
    host.start_container(name, f"-l rollcall.service=web {options}",
                         f"sh -c 'echo {name} >/www/index.html; exec httpd -f -h /www'")
    if host.engine == "podman":
        # Without udev, the bridge's MAC address changes as containers come and go, which cuts the others off for 10 s.
        mac = host.shell("ip -brief link show podman0").split()[2]
        host.shell(f"ip link set podman0 address {mac}")


def fetch(n, client="busybox timeout 20 busybox wget -qO-"):
    return f"for i in {' '.join('x' * n)}; do {client} {URL}; done"


def from_host(host, n):
    return collections.Counter(host.shell(fetch(n, "curl -sS -m 20")).split())


def test_replicas_on_random_published_ports(host):
    names = ["web1", "web2", "web3"]
    for name in names:
        start_replica(host, name, "-p 80")
    host.rules.wait_for(ADDRESS, *("%s:%d" % host.published(name) for name in names))
    even = dict.fromkeys(names, 2)
    assert from_host(host, 6) == even
    assert collections.Counter(host.container(host.engine, fetch(6)).split()) == even
    # Podman 4.3 does not let a container reach its own published port. The repeated SYN then goes to another replica.
    assert len(host.cli(f"exec web1 sh -c '{fetch(6)}'").split()) == 6

    host.cli("network create other")
    direct = "busybox timeout 5 busybox wget -qO- http://%s:%d/ || :" % host.published("web1")
    if host.has_proxy:
        # The new bridge makes the loader rewrite the rules, which may restart their count between two requests.
        replies = host.container(host.engine, fetch(6), "--network other").split()
        assert len(replies) == 6 and set(replies) == set(names)
    else:  # Docker then isolates its networks even from each other's published ports.
        assert host.container(host.engine, direct, "--network other") == ""

    host.cli("rm -f web1" if host.engine == "docker" else "rm -f -t 0 web1")
    host.rules.wait_for(ADDRESS, *("%s:%d" % host.published(name) for name in names[1:]))
    assert from_host(host, 4) == {"web2": 2, "web3": 2}


def test_containers_without_published_ports(host):
    for name in ("web1", "web2"):
        start_replica(host, name, "--expose 80")
    host.rules.wait_for(ADDRESS, *("%s:%d" % host.endpoint(name) for name in ("web1", "web2")))
    assert from_host(host, 4) == {"web1": 2, "web2": 2}
    assert host.cli(f"exec web1 sh -c '{fetch(4)}'").split() == ["web2"] * 4


def test_a_container_reaches_a_remote_instance_through_a_forward_policy_of_drop(host):
    host.shell("iptables -P FORWARD DROP")
    host.rollcall("register", "web", SERVER_ADDRESS, "5380")  # rollcalld stands in for the instance.
    host.rules.wait_for(ADDRESS, f"{SERVER_ADDRESS}:5380")
    assert "NOAUTH" in host.container(host.engine, f"(echo LIST; sleep 1) | busybox nc {ADDRESS} 80")
