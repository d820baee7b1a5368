"""Programs that balance the load themselves use every instance and follow the weights. They are configured with the
examples in contrib/clients or with `rollcall export`."""

import collections
import contextlib
import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

import hosts
from client_environment import SERVICE, example
from guide import steps
from lan import Lan
from source_tree import source_path
from tools import Tool
from waiting import wait_until
from web_servers import GRPC_SERVERS, NGINX, get, start_nginx

pytestmark = pytest.mark.third_party

SIZES = (1, 20, 200)
CANARY = {"10.0.0.5": 90, "10.0.0.21": 10}

NGINX_FRONTEND = "server { listen 8080; location / { proxy_pass http://web; } }"
HAPROXY = """global
    maxconn 100
    nbthread 1
defaults
    mode http
    timeout connect 60s
    timeout client 60s
    timeout server 60s
frontend main
    bind 127.0.0.1:8080
    default_backend web
"""
GRPC_CLIENT = """import sys, grpc
channel = grpc.insecure_channel(sys.argv[1], [("grpc.lb_policy_name", "round_robin"), ("grpc.enable_http_proxy", 0),
                                              ("grpc.dns_min_time_between_resolutions_ms", 1000)])
for _ in sys.stdin:
    print(channel.unary_unary("/test/Address")(b"", wait_for_ready=True, timeout=60).decode(), flush=True)
"""


def addresses(count):
    return [f"10.0.0.{21 + n}" for n in range(count)]


def start_haproxy(host, text):
    host.start("haproxy", "-q", "-db", "-f", host.write("haproxy.cfg", HAPROXY + text))


@pytest.fixture
def lan(server, tmp_path):
    """Every remote address has a web server that responds with that address."""
    with contextlib.closing(Lan(tmp_path)) as network:
        network.start_server(server, network.client, {"dns.ttl": "1s"})
        start_nginx(network.remote, "server { listen 80; return 200 $server_addr; }")
        wait_until(lambda: get(network, 80, address=network.router), what="the backends respond")
        yield network


def register(lan, count):
    lan.register(dict.fromkeys(addresses(count), 1), "web")


def assert_all_are_used(request, count):
    """Repeats the request until every instance has responded. No request may fail.

    While its connections are replaced, gRPC picks as if at random, and can need 2,000 requests for 200 instances."""
    unused = set(addresses(count))

    def all_are_used():
        for _ in range(count):
            address = request()
            assert address in addresses(count)
            unused.discard(address)
        return not unused

    wait_until(all_are_used)


def assert_follows_growth(lan, request):
    wait_until(request, what="the first request succeeds")
    for count in SIZES:
        register(lan, count)
        assert_all_are_used(request, count)


def assert_canary_shares(lan, paths, points=2):
    counts = collections.Counter(get(lan, path=path) for path in paths)
    print("\nshares:", counts)
    assert {address: 100 * n / len(paths) for address, n in counts.items()} == pytest.approx(CANARY, abs=points)


def test_haproxy_follows_a_growing_service(lan):
    register(lan, 1)
    start_haproxy(lan.client, example("haproxy.cfg"))
    assert_follows_growth(lan, lambda: get(lan))


@pytest.mark.soak
def test_haproxy_with_the_longest_instance_names(lan):
    for n, address in enumerate(addresses(200)):
        lan.register({address: 1}, "web", "ID", f"{n:i>63}")
    start_haproxy(lan.client, example("haproxy.cfg"))
    wait_until(lambda: get(lan))
    assert_all_are_used(lambda: get(lan), 200)


def test_haproxy_with_the_name_server_of_the_migration_guide_uses_all_of_nomads_instances(lan):
    for n, address in enumerate(addresses(24)):
        lan.register({address: 1}, "web", "ID", f"nomad-task-{n:08}-7c1e-4b52-9d0a-3f6b8e21c4d7-group-web-http")
    guide = Path(source_path("docs/consul.md")).read_text(encoding="utf-8")
    settings = re.findall("`((?:nameserver|accepted_payload_size) .*?)`", guide)
    start_haproxy(lan.client, "\n".join([
        "resolvers rollcall", *settings, "backend web",
        "server-template web 32 _web._tcp.service.local resolvers rollcall resolve-opts allow-dup-ip init-addr none\n"
    ]).replace("10.0.0.53", "127.0.0.1"))
    used = set()
    wait_until(lambda: used.add(get(lan)) or used >= set(addresses(24)))


def test_haproxy_uses_instances_that_share_an_address(lan):
    ports = {"81", "82", "83"}
    start_nginx(lan.remote, "server { listen 81; listen 82; listen 83; return 200 $server_port; }")
    for port in ports:
        with lan.client:
            lan.server.call("REGISTER", "web", "10.0.0.5", port)
    start_haproxy(lan.client, example("haproxy.cfg"))
    wait_until(lambda: {get(lan) for _ in range(6)} == ports)


def test_haproxy_follows_srv_weights(lan):
    lan.register(CANARY, "web")
    start_haproxy(lan.client, example("haproxy.cfg"))
    for address in CANARY:
        wait_until(lambda a=address: get(lan) == a)
    assert_canary_shares(lan, ["/"] * 400)


@pytest.mark.soak
def test_nginx_follows_a_growing_service(lan):
    register(lan, 1)
    start_nginx(lan.client, example("nginx.conf"))
    assert_follows_growth(lan, lambda: get(lan, 8080) and get(lan, 8081))


def test_nginx_follows_weights_over_many_ttls(lan):
    """Each `resolver` directive has its own cache, so 200 copies of the example's location stand for 200 TTLs."""
    lan.register(CANARY, "web")
    body, paths = re.search(r"location / {(.*?)}", example("nginx.conf"), re.S)[1], [f"/{n}" for n in range(200)]
    locations = "".join(f"location = {path} {{ resolver 127.0.0.1; {body} }}" for path in paths)
    start_nginx(lan.client, f"server {{ listen 8080; {locations} location / {{ return 200 ready; }} }}")
    wait_until(lambda: get(lan))
    assert_canary_shares(lan, sorted(paths * 5), points=4)  # nginx selects at random within a response


@pytest.mark.parametrize("count", SIZES[1:])
def test_nginx_upstream_gets_every_instance(lan, count):
    register(lan, count)
    start_nginx(lan.client, f"upstream web {{ server all.{SERVICE}; }} {NGINX_FRONTEND}")
    wait_until(lambda: get(lan))
    assert {get(lan) for _ in range(count)} == set(addresses(count))


def start_nginx_of_guide(lan, first_word):
    """Starts nginx with an example of the guide, before the service has an instance."""
    (text,) = (text for text, _ in steps("docs/balancing.md") if text.startswith(first_word))
    start_nginx(lan.client, text + "server { listen 8081; return 200 ready; }")
    wait_until(lambda: get(lan, 8081), what="nginx has started")
    assert get(lan) is None


@pytest.mark.parametrize("first_word", ["server", pytest.param("upstream", marks=pytest.mark.interop)])
def test_nginx_starts_without_instances_and_follows_them(lan, first_word):
    start_nginx_of_guide(lan, first_word)
    for address in addresses(2):
        lan.register({address: 1}, "web", "ID", "only")
        wait_until(lambda a=address: {get(lan) for _ in range(4)} == {a})
    with lan.client:
        lan.server.call("DEREGISTER", "web", "only")
    wait_until(lambda: get(lan) is None)


@pytest.mark.interop
def test_nginx_with_resolve_follows_a_growing_service(lan):
    start_nginx_of_guide(lan, "upstream")
    register(lan, 1)
    assert_follows_growth(lan, lambda: get(lan))


@pytest.mark.interop
def test_nginx_with_resolve_follows_weights_and_priorities(lan):
    start_nginx_of_guide(lan, "upstream")
    lan.register({"10.0.0.99": 100}, "web", "PRIORITY", 1)
    wait_until(lambda: get(lan) == "10.0.0.99")
    lan.register(CANARY, "web")
    for address in CANARY:
        wait_until(lambda a=address: get(lan) == a)
    assert_canary_shares(lan, ["/"] * 400)


def start_exported(lan, proxy):
    """Starts the proxy with a file that `rollcall export --watch` maintains."""
    if proxy == "nginx":
        config = lan.client.write("nginx.conf", NGINX % f"include /run/exported; {NGINX_FRONTEND}")
        arguments, reload = f"-e stderr -c {config}", "HUP"
    else:
        arguments, reload = f"-q -W -db -f {lan.client.write('haproxy.cfg', HAPROXY)} -f /run/exported", "USR2"
    export = f"{lan.server.client} -s 127.0.0.1:{lan.server.registry_port} export --format {proxy} -o /run/exported web"
    tool = Tool(proxy)
    # The PID namespace ensures that the proxy's workers end with the test.
    lan.client.start(*hosts.PREFIX, "sh", "-c", f"""{export}
        LD_LIBRARY_PATH={tool.env.get("LD_LIBRARY_PATH", "")} {tool.program} {arguments} &
        until nc -z 127.0.0.1 8080; do sleep 0.05; done
        {export} --watch --interval 1s -- kill -{reload} $!""")


@pytest.mark.soak
@pytest.mark.parametrize("proxy", ["nginx", "haproxy"])
def test_export_follows_a_growing_service(lan, proxy):
    register(lan, 1)
    start_exported(lan, proxy)
    assert_follows_growth(lan, lambda: get(lan))


@pytest.mark.soak
@pytest.mark.parametrize("proxy", ["nginx", "haproxy"])
def test_export_follows_weights(lan, proxy):
    lan.register(CANARY, "web")
    start_exported(lan, proxy)
    wait_until(lambda: get(lan))
    assert_canary_shares(lan, ["/"] * 400)


@pytest.mark.soak
def test_prometheus_follows_a_growing_service(lan):
    register(lan, 1)
    lan.client.start(lan.server.client, "-s", f"127.0.0.1:{lan.server.registry_port}", "export", "--format",
                     "prometheus", "--watch", "-o", "/run/web.json", "web")
    text = example("prometheus.yml").replace("15s", "1s")
    text += "  - {job_name: exported, file_sd_configs: [files: [/run/web.json]]}\n"
    lan.client.start("prometheus", f"--config.file={lan.client.write('prometheus.yml', text)}",
                     "--storage.tsdb.path=/run/prometheus", "--web.listen-address=127.0.0.1:8080")

    def targets():
        body = get(lan, path="/api/v1/targets")
        return body and collections.Counter(t["scrapePool"] for t in json.loads(body)["data"]["activeTargets"])

    for count in SIZES:
        register(lan, count)
        wait_until(lambda n=count: targets() == {"web": n, "exported": n})


@pytest.mark.soak
def test_prometheus_keeps_a_failed_target(lan):
    register(lan, 1)
    lan.client.run(lan.server.client, "-s", f"127.0.0.1:{lan.server.registry_port}", "register", "web", "127.0.0.9:1",
                   "--id", "dead", "--ttl", "0", "--check", "tcp://")
    text = example("prometheus.yml") + "global: {scrape_interval: 1s}\n"
    lan.client.start("prometheus", f"--config.file={lan.client.write('prometheus.yml', text)}",
                     "--storage.tsdb.path=/run/prometheus", "--web.listen-address=127.0.0.1:8080")
    wait_until(lambda: "dead.web.service.local:1" in (get(lan, path="/api/v1/query?query=up==0") or ""))


@pytest.mark.soak
@pytest.mark.parametrize("resolver", ["ares", "native"])
def test_grpc_round_robin_follows_a_growing_service(lan, resolver):
    pytest.importorskip("grpc")
    lan.remote.sysctl("net.ipv4.ip_nonlocal_bind=1")
    servers = lan.remote.start(sys.executable, "-c", GRPC_SERVERS, *addresses(SIZES[-1]), stdout=subprocess.PIPE)
    assert servers.stdout.readline()
    register(lan, 1)
    client = lan.client.start("env", f"GRPC_DNS_RESOLVER={resolver}", sys.executable, "-c", GRPC_CLIENT,
                              f"dns:///all.{SERVICE}:50051", stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def call():
        print(file=client.stdin, flush=True)
        return client.stdout.readline().strip()

    assert_follows_growth(lan, call)
