"""Unmodified programs on a host whose only name server is rollcalld. Each must reach a service, follow the replacement
of its backends, and reach external names. Clients under continuous load must lose no request."""

import contextlib
import importlib.util
import os
import re
import sys
from pathlib import Path

import pytest

import hosts
from greeter import GRPC_METHOD, GRPC_PORT
from client_environment import EXTERNAL, EXTERNAL_ADDRESS, MOUNT_NSCD, SERVICE, ClientEnvironment
from tools import Tool, find
from waiting import wait_until

pytestmark = [pytest.mark.third_party, pytest.mark.seconds(300)]

FETCH_SOURCE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "fetch.c")

PYTHON = "import sys, urllib.request as u; print(u.urlopen(sys.argv[1]).read())"
# By default gRPC resolves a name at most every 30 s.
GRPC = f"""import sys, time, grpc
channel = grpc.insecure_channel(sys.argv[1] + ':{GRPC_PORT}', [("grpc.dns_min_time_between_resolutions_ms", 100)])
for _ in range(int(sys.argv[2])):
    print(channel.unary_unary('{GRPC_METHOD}')(b'', wait_for_ready=True, timeout=60).decode())
    time.sleep(0.01)
"""
JAVA = """public class Fetch {
    public static void main(String[] args) throws Exception {
        for (int i = 0; i < Integer.parseInt(args[1]); i++) {
            System.out.print(new String(java.net.URI.create(args[0]).toURL().openStream().readAllBytes()));
            Thread.sleep(10);
        }
    }
}
"""

# Commands that contact NAME (or its first LABEL) and print the backend's address, keyed by the required program.
CLIENTS = {
    "getent": ["getent", "ahosts", "NAME"],
    "curl": ["curl", "-sS", "http://NAME/"],
    "ssh": ["sh", "-c", "ssh -v -F none NAME 2>&1 | grep 'remote software version'"],
    "psql": ["psql", "host=NAME user=any dbname=any sslmode=disable gssencmode=disable", "-Atc", "SELECT who"],
    "python3": [sys.executable, "-c", PYTHON, "http://NAME/"],
    "perl": ["perl", "-MHTTP::Tiny", "-e", "print HTTP::Tiny->new->get(shift)->{content}", "http://NAME/"],
    "java": ["java", "-XX:TieredStopAtLevel=1", "DIRECTORY/Fetch.java", "http://NAME/", "1"],
    "musl-gcc": ["DIRECTORY/fetch", "NAME"],
    "grpc": ["env", "GRPC_DNS_RESOLVER=ares", sys.executable, "-c", GRPC, "NAME", "1"],
    "nginx": ["curl", "-sS", "-H", "Host: NAME", "http://127.0.0.1:8080/"],
    "haproxy": ["curl", "-sS", "-H", "Host: NAME", "http://127.0.0.1:8090/"],
    "prometheus": ["curl", "-sS", "http://127.0.0.1:8100/api/v1/query?query=answered%7Bjob=%22LABEL%22%7D"],
    "nscd": ["sh", "-c",
             f"{MOUNT_NSCD} && mount --bind DIRECTORY/files-alone /etc/nsswitch.conf && getent ahosts NAME"],
    "systemd-resolved": ["sh", "-c", "mount --bind DIRECTORY/stub /etc/resolv.conf && getent ahosts NAME"],
}

LATE = ("prometheus", "nscd")  # they refresh every 5 and 15 s

PACE = ["curl", "-sS", "--rate", "1000/s"]
LOADS = {  # (request count, command) to run while backends are replaced
    # --resolve stops curl from caching the address for the whole run.
    "curl": (10000, [*PACE, "-H", "Connection: close", "--resolve", f"-{SERVICE}:80", f"http://{SERVICE}/?[1-COUNT]"]),
    "haproxy": (10000, [*PACE, "http://127.0.0.1:8090/?[1-COUNT]"]),
    "nginx": (3000, [*PACE, "http://127.0.0.1:8080/?[1-COUNT]"]),
    "java": (500, ["java", "-XX:TieredStopAtLevel=1", "-Dsun.net.inetaddr.ttl=1",
                   "-Dhttp.keepAlive=false", "DIRECTORY/Fetch.java", f"http://{SERVICE}/", "COUNT"]),
    "grpc": (500, ["env", "GRPC_DNS_RESOLVER=ares", sys.executable, "-c", GRPC, SERVICE, "COUNT"]),
}


@pytest.fixture(scope="module")
def site(module_server, tmp_path_factory):
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    Tool("unbound")
    site = ClientEnvironment(tmp_path_factory.mktemp("legacy"), module_server)
    site.write("Fetch.java", JAVA)
    site.write("files-alone", "hosts: files\n")  # only nscd can then resolve the name
    site.write("stub", "nameserver 127.0.0.53\n")
    if find("musl-gcc") is not None:
        Tool("musl-gcc").accepts("-static", "-o", f"{site.directory}/fetch", FETCH_SOURCE)
    with contextlib.closing(site):
        site.start()
        yield site


def is_installed(client):
    return find(client) is not None or client == "grpc" and importlib.util.find_spec(client) is not None


def answered(site, client, name):
    """Runs a client and returns the addresses of the backends that responded."""
    if not is_installed(client):
        pytest.skip(f"{client} is not installed")
    words = [w.replace("NAME", name).replace("LABEL", name.split(".")[0]) for w in CLIENTS[client]]
    out = site.host.output(*site.expand(words))
    print(client, name, out)
    return set(re.findall(r"\b10\.77\.0\.\d+\b", out))


@pytest.mark.parametrize("client", CLIENTS)
def test_service_is_reached(site, client):
    found = wait_until(lambda: answered(site, client, SERVICE))
    assert found <= set(site.backends)


@pytest.mark.parametrize("client", CLIENTS)
def test_external_name_is_reached(site, client):
    assert wait_until(lambda: answered(site, client, EXTERNAL)) == {EXTERNAL_ADDRESS}


@pytest.fixture(scope="module")
def outputs(site):
    """Replaces all backends one at a time under load, and returns each client's output lines."""
    old, loads, outputs = set(site.backends), [], {}
    for name in filter(is_installed, LOADS):
        count, command = LOADS[name]
        outputs[name] = site.write(f"{name}.heard", "")
        with open(outputs[name], "wb") as log:
            loads.append(site.host.start(*site.expand(w.replace("COUNT", str(count)) for w in command), stdout=log,
                                         stderr=log))
    while old & set(site.backends) or any(load.poll() is None for load in loads):
        site.replace()
    return {name: Path(path).read_text(encoding="utf-8").splitlines() for name, path in outputs.items()}


@pytest.mark.parametrize("name", LOADS)
def test_no_request_is_lost(outputs, name):
    if name not in outputs:
        pytest.skip(f"{name} is not installed")
    bad = [line for line in outputs[name] if not line.startswith("answered")]
    assert (len(outputs[name]), bad) == (LOADS[name][0], [])


@pytest.mark.parametrize("client", CLIENTS)
def test_client_follows_backend_replacement(site, outputs, client):
    def follows():
        found = answered(site, client, SERVICE)
        return found and found <= set(site.backends)

    assert wait_until(follows) if client in LATE else follows()
