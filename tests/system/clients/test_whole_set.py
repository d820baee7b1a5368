"""Programs that need every address of a name work with the default settings. Three instances and the client have a
host each in one /24, where a balanced response has one or two addresses. The instances have no health checks, so a
crash is never detected.

`make soak` repeats each test with balancing on and expects failures, which shows that the test can see them."""

import contextlib
import json
import shutil
import subprocess
import sys
import time

import pytest

import postgres
import tools
from lan import Lan
from waiting import TIMEOUT_S, wait_until
from web_servers import GRPC_SERVERS, get, start_nginx

pytestmark = pytest.mark.third_party

ADDRESSES = ("10.0.0.21", "10.0.0.22", "10.0.0.23")
NAME = "app.service.local"
ROTATION = range(len(ADDRESSES))  # This many clients receive every response of the rotation.

# Prints the servers that the channels reach, then waits for a line and prints the number of failed calls. A call
# that was under way when its server stopped fails in any case, so each channel first makes a few that do not count.
GRPC_CLIENT = """import sys, time, grpc
def call(channel):
    try:
        return channel.unary_unary("/test/Address")(b"", timeout=60).decode()
    except grpc.RpcError:
        return None
channels = []
for n in range(3):
    channels.append(grpc.insecure_channel(sys.argv[1], [("grpc.lb_policy_name", "round_robin"),
                                                        ("grpc.use_local_subchannel_pool", 1)]))
    assert call(channels[-1])
print(flush=True)
input()
for channel in channels:
    for _ in range(5):
        call(channel)
        time.sleep(0.02)
print(sum(call(channel) is None for channel in channels for _ in range(100)), flush=True)
"""


@pytest.fixture(params=["default", pytest.param("balanced", marks=pytest.mark.soak)])
def is_balanced(request):
    return request.param == "balanced"


@pytest.fixture
def lan(server, tmp_path, is_balanced):
    with contextlib.closing(Lan(tmp_path)) as network:
        network.start_server(server, network.remote)
        network.register(dict.fromkeys(ADDRESSES, 1), "app")
        if is_balanced:
            with network.remote:
                network.server.cli("set", "app", "--answer", "balanced")
        yield network


@pytest.fixture
def hosts(lan):
    return {address: lan.add_host(address) for address in ADDRESSES}


def assert_failures(n_failed, n, is_balanced):
    print(f"\n{n_failed} of {n} failed")
    assert (n_failed > 0) == is_balanced


def crash(host):
    for process in host.started:
        process.kill()
        process.wait()


def start_web_servers(lan, hosts):
    for address, host in hosts.items():
        start_nginx(host, "server { listen 80; return 200 $server_addr; }")
        wait_until(lambda a=address: get(lan, 80, address=a))


def test_curl_before_a_crash_is_detected(lan, hosts, is_balanced):
    start_web_servers(lan, hosts)
    crash(hosts[ADDRESSES[0]])
    bodies = [lan.client.output("curl", "-sS", f"http://{NAME}/") for _ in range(12)]
    assert_failures(sum(body not in ADDRESSES for body in bodies), len(bodies), is_balanced)


def test_nginx_upstream_when_a_backend_dies(lan, hosts, is_balanced):
    """nginx resolves the name of each `upstream` block once, at startup."""
    start_web_servers(lan, hosts)
    upstreams = "".join(f"upstream app{n} {{ server {NAME}; }}" for n in ROTATION)
    locations = "".join(f"location /{n} {{ proxy_pass http://app{n}; }}" for n in ROTATION)
    start_nginx(lan.client, f"{upstreams} server {{ listen 8080; {locations} }}")
    wait_until(lambda: get(lan, path="/0"))
    crash(hosts[ADDRESSES[0]])
    bodies = [get(lan, path=f"/{n}") for n in ROTATION for _ in range(10)]
    assert_failures(bodies.count(None), len(bodies), is_balanced)


def test_grpc_round_robin_when_a_server_stops(lan, hosts, is_balanced):
    pytest.importorskip("grpc")
    program = GRPC_SERVERS.replace('("grpc.max_connection_age_ms", 3000)', "")
    servers = [host.start(sys.executable, "-c", program, address, stdout=subprocess.PIPE)
               for address, host in hosts.items()]
    assert all(server.stdout.readline() for server in servers)
    client = lan.client.start(sys.executable, "-c", GRPC_CLIENT, f"dns:///{NAME}:50051", stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE, text=True)
    assert client.stdout.readline()
    crash(hosts[ADDRESSES[0]])
    assert_failures(int(client.communicate("\n", TIMEOUT_S)[0]), 300, is_balanced)


def test_psql_finds_the_primary(lan, hosts, tmp_path, is_balanced):
    """The standbys are copies of the primary in recovery. The primary has the address that glibc sorts first, because
    libpq tries the next address of a name only if the connection fails, not if the server has the wrong role."""
    postgres.link_programs(tmp_path / "bin")
    primary = ADDRESSES[0]
    unshare = ["unshare", *postgres.UNPRIVILEGED, "env", f"LD_LIBRARY_PATH={tools.library_path()}"]
    output = hosts[primary].output(*unshare, tmp_path / "bin/initdb", "--no-sync", "--locale=C", "--username=postgres",
                                   "--wal-segsize=1", tmp_path / "data")
    assert "Success" in output, output
    (tmp_path / "data/pg_hba.conf").write_text("host all all all trust\n")
    for address, host in hosts.items():
        data = shutil.copytree(tmp_path / "data", host.directory / "data")
        if address != primary:
            (data / "standby.signal").touch()
        host.start(*unshare, tmp_path / "bin/postgres", "-D", data, "-h", address, "-k", "", "-F",
                   "--shared-buffers=1MB", "--dynamic-shared-memory-type=mmap", "--log-min-messages=fatal")

    def connect(parameters):
        return lan.client.output(str(tmp_path / "bin/psql"), "-XAtc", "select inet_server_addr()",
                                 f"user=postgres {parameters}").strip()

    for address in ADDRESSES:
        wait_until(lambda a=address: connect(f"host={a}") == a, what=f"PostgreSQL at {address} accepts connections")
    reached = [connect(f"host={NAME} target_session_attrs=read-write") for _ in range(12)]
    assert_failures(len(reached) - reached.count(primary), len(reached), is_balanced)
    if not is_balanced:
        assert "not in hot standby mode" in connect(f"host={NAME} target_session_attrs=standby")
        crash(hosts[primary])
        wait_until(lambda: "refused" in connect(f"host={primary}"))
        assert all(connect(f"host={NAME} target_session_attrs=standby") in ADDRESSES[1:] for _ in ROTATION)


def test_nats_servers_form_one_cluster(lan, hosts, is_balanced):
    """A server dials one of the addresses other than its own, and learns the rest from that peer."""
    def is_one_cluster():
        bodies = [get(lan, 8222, "/routez", address) for address in ADDRESSES]
        return all(body and len({route["remote_id"] for route in json.loads(body)["routes"]}) == 2 for body in bodies)

    def forms_one_cluster():
        for host in hosts.values():
            crash(host)
        for address, host in hosts.items():
            host.start("nats-server", "--http_port=8222", "--cluster_name=app", f"--cluster=nats://{address}:6222",
                       f"--routes=nats://{NAME}:6222")
        end = time.monotonic() + (5 if is_balanced else TIMEOUT_S)
        wait_until(lambda: is_one_cluster() or time.monotonic() > end, deadline=2 * TIMEOUT_S)
        return is_one_cluster()

    results = [forms_one_cluster() for _ in range(25 if is_balanced else 8)]
    assert_failures(results.count(False), len(results), is_balanced)
