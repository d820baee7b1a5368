"""Listen addresses that the host does not have when the server starts."""

import json
import os
import socket
import ssl
import subprocess

import pytest

import hosts
from certificates import Authority
from dns_client import DnsClient
from http_client import metrics
from waiting import TIMEOUT_S

pytestmark = pytest.mark.skipif(hosts.skip_reason() is not None, reason=str(hosts.skip_reason()))

V4, V6 = "10.9.0.1", "fd09::1"
PORTS = (53, 5380, 8500, 8501)  # DNS, the rollcall protocol (also used between nodes), HTTP and HTTPS


@pytest.fixture
def network(start_network):
    """Runs the test on host 0. Host 1 is a neighbour that reaches V4 and V6 whenever host 0 has them."""
    network = start_network(2)
    network[1].run("ip", "address", "add", "10.9.0.2/24", "dev", "eth0")
    return network


def endpoint(address, port):
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


def start(server, tmp_path, address):
    """Starts an unprivileged server that has every kind of listener on `address`."""
    pem, key = Authority(tmp_path, "ca").issue(tmp_path / "server")
    dns, registry, http, https = (endpoint(address, port) for port in PORTS)
    s = server(dns=f"127.0.0.1:53,{dns}", registry=f"127.0.0.1:5380,{registry}", http=f"127.0.0.1:8500,{http}",
               options={"server.user": "nobody", "server.workers": 2, "registry.insecure": "yes",
                        "http.insecure": "yes", "http.tls_listen": https, "http.tls_cert": pem, "http.tls_key": key})
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0)
    return s


def first_line(connection, request):
    with connection:
        connection.sendall(request)
        return connection.recv(4096).split(b"\r\n")[0]


def assert_served(network, address):
    get = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n"
    tls = ssl.create_default_context()
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    with network[1]:
        client = DnsClient(endpoint(address, 53))
        for _ in range(8):  # enough source ports to reach both workers
            assert client.query_records("web.service.local") == ["10.0.0.1"]
            assert client.query_records("web.service.local", tcp=True) == ["10.0.0.1"]
        registry, http, https = (socket.create_connection((address, port), TIMEOUT_S) for port in PORTS[1:])
    assert first_line(registry, b"PING\r\n") == b"+PONG"
    assert first_line(http, get) == b"HTTP/1.1 200 OK"
    assert first_line(tls.wrap_socket(https), get) == b"HTTP/1.1 200 OK"


def wait_reported(s, event, address, count):
    for port in PORTS:
        assert len(s.wait_log(f"event=listen_address_{event} address={endpoint(address, port)} ", count)) == count


def missing(s):
    return json.loads(s.cli("status", "--json", "server").stdout)["server"]["missing_listen"]


@pytest.mark.parametrize("address, prefix", [(V4, "24"), pytest.param(V6, "64 nodad", marks=pytest.mark.ipv6)])
def test_address_is_served_whenever_it_exists(network, server, tmp_path, address, prefix):
    def change(verb):
        network[0].run("ip", "address", verb, *f"{address}/{prefix}".split(), "dev", "eth0")

    if address == V6:
        network[1].run("ip", "address", "add", "fd09::2/64", "dev", "eth0", "nodad")
    s = start(server, tmp_path, address)
    wait_reported(s, "missing", address, 1)
    assert s.query_records("web.service.local") == ["10.0.0.1"]
    assert missing(s) == ",".join(endpoint(address, port) for port in PORTS)
    assert metrics(s)["rollcall_listen_addresses_missing"] == len(PORTS)

    change("add")
    wait_reported(s, "appeared", address, 1)
    assert_served(network, address)
    assert missing(s) == "" and metrics(s)["rollcall_listen_addresses_missing"] == 0

    change("delete")
    wait_reported(s, "missing", address, 2)
    s.replace("-o", "server.workers=3")  # The additional worker needs new sockets.
    wait_reported(s, "missing", address, 3)
    change("add")
    wait_reported(s, "appeared", address, 2)
    assert_served(network, address)


@pytest.mark.ipv6
def test_tentative_address_is_served_after_duplicate_address_detection(network, server):
    network[0].run("ip", "link", "add", "late", "up", "type", "veth", "peer", "name", "other")
    network[0].run("ip", "address", "add", f"{V6}/64", "dev", "late")  # stays tentative without a carrier
    s = server(dns=f"127.0.0.1:53,[{V6}]:53")
    assert missing(s) == f"[{V6}]:53"
    network[0].run("ip", "link", "set", "other", "up")
    s.wait_log(f"event=listen_address_appeared address=[{V6}]:53 ")
    assert DnsClient(f"[{V6}]:53").rcode("service.local", "SOA") == "NOERROR"


def test_server_without_any_dns_address_waits(network, server):
    s = server(dns=f"{V4}:53")
    done = s.cli("doctor", "--json", check=False)
    assert done.returncode == 1
    assert json.loads(done.stdout)[0]["message"] == \
        f"rollcalld listens for DNS only on {V4}:53, which this host cannot reach"
    network[0].run("ip", "address", "add", f"{V4}/24", "dev", "eth0")
    assert s.dns.rcode("service.local", "SOA") == "NOERROR"


def test_doctor_warns_and_tests_another_address(network, server, tmp_path):
    s = server(dns=f"{V4}:53,127.0.0.1:53")
    found = json.loads(s.cli("doctor", "--json", "--root", tmp_path, check=False).stdout)
    assert [f["message"] for f in found if f["check"] == "server" and f["state"] == "warning"] == \
        [f"rollcalld waits for the listen address {V4}:53, which its host does not have"]
    assert [f["state"] for f in found if f["check"] == "dns"] == ["ok"]


def test_configuration_test_warns_and_succeeds(network):
    done = subprocess.run([os.environ["ROLLCALLD"], "--test", "--dev", "--dns", f"127.0.0.53:53,0.0.0.0:54,{V4}:53",
                           "--http", f"{V4}:80", "-o", "http.insecure=yes"],
                          capture_output=True, text=True, timeout=TIMEOUT_S)
    reason = "this host does not have the address; it will be served when it appears"
    assert done.returncode == 0
    assert done.stderr.splitlines() == [f"rollcalld: warning: {V4}:53 in [dns] listen: {reason}",
                                        f"rollcalld: warning: {V4}:80 in [http] listen: {reason}"]


def test_second_server_cannot_take_a_missing_address(network, server):
    server(dns=f"{V4}:53")
    with pytest.raises(AssertionError, match=f"cannot listen on {V4}:53/udp: Address already in use"):
        server(dns=f"{V4}:53")
