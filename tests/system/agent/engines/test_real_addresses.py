"""`rollcall agent` serves a real container only under addresses at which clients reach it."""

import contextlib

import pytest

from application_host import ENGINES, HOST_ADDRESS, SERVER_ADDRESS, ApplicationHost, repeating
from dns_client import records
from waiting import wait_until

pytestmark = pytest.mark.engines

WEB = "-l rollcall.service=web --expose 80"
LOOPBACK = "127.0.0.1"
only_docker = pytest.mark.parametrize("host", ["docker"], indirect=True)


@pytest.fixture(params=ENGINES)
def host(request, server, tmp_path):
    with contextlib.closing(ApplicationHost(tmp_path, request.param, server)) as host:
        host.start_engine(host.engine)
        yield host


def fetch_from_container(host, options=""):
    """Requests a page from the only address and port that DNS serves."""
    (address, port), = host.served()
    authority = f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
    return host.container(host.engine, f"wget -qO- http://{authority}/", options)


def create_dual_stack_network(host):
    host.cli("network create --ipv6 --subnet fd77:1::/64 dual")


# ── a single host ──

def test_another_container_reaches_a_published_port_on_a_single_host(host):
    host.use_local_server()
    host.start_agent()
    host.start_container("web1", f"{WEB} -p 8080:80 -l rollcall.check=http://:80/")
    host.wait_served((HOST_ADDRESS, 8080))
    assert host.shell("curl -sS web.service.local:8080") == "ok\n"
    assert f"{HOST_ADDRESS}:8080" in host.rollcall("agent", "--dry-run")
    assert "level=warn" not in host.agent_log()
    assert fetch_from_container(host) == "ok\n"

    with repeating(host.served, pause_s=0.002) as samples:
        host.stop_agent()
        host.start_agent()
        host.wait_served(host.start_container("db1", "-l rollcall.service=db --expose 80"), name="db")
    assert [sample for sample in samples if sample != [(HOST_ADDRESS, 8080)]] == []

    host.rollcall("drain", "--self")
    host.wait_served()


@only_docker
def test_other_containers_on_a_single_host_get_an_address_that_they_listen_on(host):
    host.use_local_server()
    host.start_agent()
    private = host.start_container("private", f"{WEB} -p {LOOPBACK}:8081:80")
    host.start_container("labelled", f"{WEB} -p 8082:80 -l rollcall.address={LOOPBACK}")
    host.start_container("shared", f"{WEB} --network host")
    host.wait_served(private, (LOOPBACK, 8082), (HOST_ADDRESS, 80))


@only_docker
@pytest.mark.seconds(120)
def test_a_published_port_follows_the_default_route_and_keeps_its_id(host):
    host.use_local_server()
    host.shell("ip route delete default")
    host.start_agent()
    host.start_container("web1", f"{WEB} -p 8080:80")
    host.wait_served((LOOPBACK, 8080))
    assert f"the host's address is {LOOPBACK}" in host.agent_log()
    first_id = host.instances()[0]["id"]

    def change_network(script, address):
        host.shell(script)
        wait_until(lambda: host.served() == [(address, 8080)], 30, what=f"{address} is served")
        assert [instance["id"] for instance in host.instances()] == [first_id]

    add_route = f"ip route add default via {SERVER_ADDRESS}"
    change_network(add_route, HOST_ADDRESS)
    change_network(f"ip address flush eth0; ip address add 10.77.0.9/24 dev eth0; {add_route}", "10.77.0.9")
    assert fetch_from_container(host) == "ok\n"
    change_network("ip address flush eth0", LOOPBACK)


@only_docker
def test_an_option_keeps_the_loopback_address(host):
    host.use_local_server()
    host.start_agent("--address", LOOPBACK)
    host.start_container("web1", f"{WEB} -p 8080:80")
    host.wait_served((LOOPBACK, 8080))


@only_docker
def test_a_published_port_on_a_single_host_without_ipv4(host):
    host.use_local_server()
    host.shell("ip address flush eth0; ip address add fd77::2/64 dev eth0 nodad; ip route add default via fd77::1")
    create_dual_stack_network(host)
    host.start_agent()
    host.start_container("web1", f"{WEB} -p 8080:80")
    host.wait_served(("fd77::2", 8080))
    assert fetch_from_container(host, "--network dual") == "ok\n"


# ── dual-stack containers ──

ON_IPV4 = "httpd -f -h /www -p 0.0.0.0:80"


def start_dual_stack(host, command, options=""):
    """Starts the agent and the container web1. Returns the container's IPv4 and IPv6 addresses."""
    create_dual_stack_network(host)
    host.start_agent()
    host.start_container("web1", f"{WEB} --network dual {options}", command)
    network = host.inspect("web1")["NetworkSettings"]["Networks"]["dual"]
    return network["IPAddress"], network["GlobalIPv6Address"]


def listen(host, endpoint):
    """Starts a server in web1. It repeats the attempt, because a new IPv6 address may still be tentative."""
    host.cli(f"exec web1 sh -c 'until httpd -h /www -p {endpoint}; do sleep 0.1; done'")


def addresses(host):
    with host.server_host:
        return [address for kind in ("A", "AAAA")
                for address in records(host.server.query("web.service.local", kind), kind)]


def wait_addresses(host, *expected):
    with contextlib.suppress(AssertionError):
        wait_until(lambda: addresses(host) == list(expected))
    assert addresses(host) == list(expected), host.agent_log()


def test_a_refusing_ipv6_address_is_omitted_until_it_listens(host):
    ipv4, ipv6 = start_dual_stack(host, ON_IPV4)
    wait_addresses(host, ipv4)
    with repeating(lambda: addresses(host), pause_s=0.002) as samples:
        host.stop_agent()
        host.start_agent()
        host.wait_served(host.start_container("db1", "-l rollcall.service=db --expose 80"), name="db")
    assert [sample for sample in samples if sample != [ipv4]] == []

    listen(host, f"[{ipv6}]:80")
    wait_addresses(host, ipv4, ipv6)


@only_docker
def test_a_server_on_both_addresses_keeps_both(host):
    wait_addresses(host, *start_dual_stack(host, "httpd -f -h /www"))


@only_docker
def test_a_late_server_on_ipv6_alone_is_served_and_checked_there(host):
    ipv4, ipv6 = start_dual_stack(host, "sleep 1000", "-l rollcall.check=http://:80/")
    wait_until(lambda: [(i["address"], i["state"]) for i in host.instances()] == [(f"{ipv4},{ipv6}", "starting")])
    listen(host, f"[{ipv6}]:80")
    wait_addresses(host, ipv6)
    assert fetch_from_container(host, "--network dual") == "ok\n"


@only_docker
def test_an_address_that_times_out_is_not_omitted(host):
    host.shell("ip6tables -A OUTPUT -p tcp --dport 80 -j DROP")
    ipv4, ipv6 = start_dual_stack(host, ON_IPV4)
    wait_addresses(host, ipv4, ipv6)
    host.shell("ip6tables -F OUTPUT")
    wait_addresses(host, ipv4)
