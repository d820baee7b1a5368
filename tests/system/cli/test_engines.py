"""Name resolution in real Docker and Podman containers, before and after rollcalld listens on their bridge."""

import contextlib
import json
import os
import re
import shlex

import dns.message
import dns.rcode
import pytest

from engine_host import IMAGE, EngineHost
from hosts import Namespace
from resolver_host import SERVICE, SERVICE_ADDRESS, UPSTREAM, public_dns
from source_tree import source_path
from upstream import ADDRESS, Upstream
from waiting import wait_until

pytestmark = [pytest.mark.engines, pytest.mark.seconds(300)]

PUBLIC = ("8.8.8.8", "8.8.4.4")
LOOKUPS = f"nslookup -type=a {SERVICE}; nslookup -type=a wiki.corp.example; busybox cat /etc/resolv.conf"
NETWORKS = ("", "--network own", "--network host")


def unknown(query):
    response = dns.message.make_response(query, recursion_available=True)
    response.set_rcode(dns.rcode.NXDOMAIN)
    return response


@pytest.fixture
def make_host(server, tmp_path):
    """Yields a function that returns a host whose resolv.conf names its rollcalld, with the default settings."""
    with contextlib.ExitStack() as stack:
        def make(*engines):
            host = stack.enter_context(contextlib.closing(EngineHost(tmp_path, engines)))
            stack.enter_context(host)
            for address in (UPSTREAM, *PUBLIC):
                host.run("ip", "address", "add", f"{address}/32", "dev", "lo")
                stack.enter_context(Upstream(public_dns if address == UPSTREAM else unknown, address, 53))
            host.path("/etc/resolv.conf").write_text(f"nameserver {UPSTREAM}\n")
            host.server = server(config="", dev=False, dns=None, through=host.wrapper)
            host.server.call("REGISTER", "web", SERVICE_ADDRESS, 80, "TTL", 0)
            host.path("/etc/resolv.conf").write_text("nameserver 127.0.0.1\n")
            return host

        yield make


def doctor(host):
    """Returns the checks that have found a fault."""
    s = host.server
    output = host.shell(f"{s.client} -s {s.registry_host}:{s.registry_port} doctor --json", check=False)
    return [f["check"] for f in json.loads(output) if f["state"] != "ok"]


def fix(host, gateway):
    assert doctor(host) == ["containers"]
    host.server.write("rollcalld.conf", f"[dns]\nlisten = 127.0.0.1:53, {gateway}:53\n")
    host.server.restart()
    host.path("/etc/resolv.conf").write_text(f"nameserver 127.0.0.1\nnameserver {gateway}\n")
    assert doctor(host) == []


def addresses(output):
    return re.findall(r"^Name:.*\nAddress: (\S+)", output, re.M)


def assert_fault(host, engine):
    output = host.container(engine, LOOKUPS)
    assert addresses(output) == [] and "nameserver 8.8.8.8" in output, output


def assert_resolved(output):
    assert addresses(output) == [SERVICE_ADDRESS, ADDRESS] and "8.8.8.8" not in output, output


def assert_all_networks_resolve(host, engine):
    host.shell(f"{engine} network create own")
    for network in NETWORKS:
        assert_resolved(host.container(engine, LOOKUPS, network))


def test_docker(make_host):
    host = make_host("docker")
    host.start_docker()
    assert_fault(host, "docker")
    fix(host, "172.17.0.1")
    assert_all_networks_resolve(host, "docker")

    services = {"app": {"image": IMAGE, "command": ["sh", "-c", LOOKUPS]}}
    host.path("/run/compose.yaml").write_text(json.dumps({"services": services}))
    assert_resolved(host.shell("docker-compose -f /run/compose.yaml run -T app"))

    host.stop_engine("docker")  # As at boot, rollcalld starts before the bridge exists.
    host.run("ip", "link", "delete", "docker0")
    host.server.restart()
    host.start_docker()
    assert_resolved(host.container("docker", LOOKUPS))


def test_the_resolvers_addresses_keep_an_internal_network_closed(make_host):
    """`rollcall resolver enable` needs systemd, so this runs only its choice, and lists the address that is left."""
    def resolves(network):
        host.path("/etc/resolv.conf").write_text("nameserver 169.254.80.53\n")
        output = host.container("docker", "nslookup -type=a -timeout=2 wiki.corp.example || :", f"--network {network}")
        return addresses(output) == [ADDRESS]

    def omits_loopback():
        script = (f'ask_docker() {{ docker "$@"; }}; . {source_path("src/setup/resolver/docker_networks.sh")}; '
                  "must_omit_loopback_address && echo yes")
        return host.shell(f"bash -c {shlex.quote(script)}", check=False) == "yes\n"

    host = make_host("docker")
    host.start_docker()
    with contextlib.closing(Namespace()) as resolver, contextlib.ExitStack() as stack:
        host.run("ip", "link", "add", "veth-rollcall", "up", "type", "veth", "peer", "eth0",
                 "netns", f"/proc/{os.getpid()}/fd/{resolver.fd}")
        host.run("ip", "address", "add", "169.254.80.49/29", "dev", "veth-rollcall")
        resolver.run("ip", "address", "add", "169.254.80.53/29", "dev", "eth0")
        resolver.run("ip", "link", "set", "eth0", "up")
        with resolver:
            stack.enter_context(Upstream(public_dns, "169.254.80.53", 53))
        host.shell("docker network create own")
        assert not omits_loopback()
        host.shell("docker network create --internal closed")
        # Debian has fixed this in a later revision of its package.
        leaks = addresses(host.container("docker", f"nslookup -type=a {SERVICE} || :", "--network closed")) != []
        assert omits_loopback() == leaks
        assert [resolves(network) for network in ("bridge", "own", "closed")] == [True, True, False]


def test_podman(make_host):
    host = make_host("podman")
    host.prepare_podman()
    assert_fault(host, "podman")
    fix(host, "10.88.0.1")
    assert_all_networks_resolve(host, "podman")
    wait_until(lambda: "podman0" not in host.run("ip", "link"), what="the bridge is gone")
    assert_resolved(host.container("podman", LOOKUPS))

    host.run("ip", "address", "add", "10.88.0.1/32", "dev", "lo")
    assert_resolved(host.container("podman", LOOKUPS))
    assert doctor(host) == []


def test_rootless_podman(make_host):
    host = make_host("podman")
    podman = host.prepare_rootless_podman()
    assert "nameserver 8.8.8.8" in host.container(podman, LOOKUPS)
    fix(host, "10.88.0.1")
    assert_all_networks_resolve(host, podman)
