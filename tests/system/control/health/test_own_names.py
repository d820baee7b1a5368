"""A check that names its own service tests its own instance, and any other name is looked up.

The programs run on a host of their own, whose resolv.conf names the server."""

import contextlib
import itertools
import json

import pytest

from agent_site import UNWATCHED, put, wait_served
from certificates import Authority, reload
from http_client import http_request, register
from http_target import HttpTarget
from listing import check, instance, listed, pairs
from scripted_target import ScriptedTarget
from waiting import wait_until

A, B, DEAD = "127.0.0.2", "127.0.0.3", "127.0.0.4"
SHOP = "shop.service.local"
ONCE = "interval=1h timeout=20s"
PASSED, REFUSED = ("passing", "HTTP 200"), ("critical", "connection refused")
IDS = (f"i{n}" for n in itertools.count())
TWO_CLUSTERS = {"dns.domain": "service.local,Example.Test", "http.datacenter": "dc1",
                "forward dc2.service.local.upstreams": "127.0.0.1:9",
                "forward dc2.service.local.remote_domain": "service.local"}


class Site(contextlib.ExitStack):
    def __init__(self, network, server, directory):
        super().__init__()
        self.network, self.start_server = network, server
        (directory / "resolv.conf").write_text("nameserver 127.0.0.1\noptions timeout:1 attempts:1\n")
        (directory / "nsswitch.conf").write_text("passwd: files\ngroup: files\nhosts: files dns\n")
        mounts = " && ".join(f'mount --bind "$0/{name}" /etc/{name}' for name in ("resolv.conf", "nsswitch.conf"))
        self.through = ["unshare", "--mount", "sh", "-c", f'{mounts} && exec "$@"', str(directory)]

    def server(self, **kw):
        return self.start_server(dns="127.0.0.1:53", through=self.through, **kw)

    def target(self, address=A, **kw):
        return self.enter_context(ScriptedTarget(address, **kw))

    def twins(self):
        """Starts two web servers with the same port."""
        twins = HttpTarget(A), HttpTarget(B)
        for twin in twins:
            twin.port = 8080
            self.enter_context(twin)
        return twins


@pytest.fixture
def site(start_network, server, tmp_path):
    with Site(start_network(3), server, tmp_path) as made:
        yield made


def result(s, id, service="shop"):
    wait_until(lambda: (instance(s, service, id) or {}).get("checks") and check(s, service, id)[1],
               what="the first probe has ended")
    return check(s, service, id)


def probe(s, address, port, spec, *more, id=None, service="shop"):
    id = id or next(IDS)
    s.call("REGISTER", service, address, port, "ID", id, "TTL", 0, "CHECK", f"{spec} {ONCE}", *more)
    return result(s, id, service)


@pytest.mark.parametrize("place", ["registration", "default", "agent"])
def test_a_new_service_is_served_and_only_a_crashed_instance_leaves(site, start_agent, tmp_path, place):
    spec = f"http://{SHOP}/healthz"
    s = site.server(options={"service shop.check": spec} if place == "default" else {})
    _, second = site.twins()
    if place == "agent":
        put(tmp_path / "services.d", "shop.json",
            [{"name": "shop", "id": id, "address": address, "port": 8080, "check": spec, **UNWATCHED}
             for id, address in (("a", A), ("b", B))])
        start_agent(s, through=site.through)
    else:
        for address in A, B:
            s.call("REGISTER", "shop", address, 8080, "TTL", 0, *(("CHECK", spec) if place == "registration" else ()))
    wait_served(s, "shop", A, B)
    second.stop()
    wait_served(s, "shop", A)
    assert {i["address"]: i["state"] for i in listed(s, "shop")} == {A: "passing", B: "critical"}
    second.start()
    wait_served(s, "shop", A, B)


def test_each_instance_keeps_its_own_connection(site):
    s = site.server()
    twins = site.twins()
    for address in A, B:
        s.call("REGISTER", "shop", address, 8080, "TTL", 0, "CHECK", f"http://{SHOP}/healthz")
    wait_until(lambda: all(len(twin.paths) - twin.connections >= 2 for twin in twins), what="connections are reused")


OWN_NAMES = [SHOP, "SHOP.Service.LOCAL", f"{SHOP}.", "shop.example.test", "shop.dc1.service.local", f"all.{SHOP}",
             f"peers.{SHOP}", f"v1.2.{SHOP}", f"all.v1.2.{SHOP}", f"blue-green.{SHOP}"]
TAGS = "v1.2", "Blue_Green"


def test_every_own_name(site):
    s, t = site.server(options=TWO_CLUSTERS), site.target()
    tags = [word for tag in TAGS for word in ("TAG", tag)]
    for name in OWN_NAMES:
        assert probe(s, DEAD, t.port, f"http://{name}/", *tags) == REFUSED, name
        assert probe(s, A, t.port, f"http://{name}/", *tags) == PASSED, name
        assert t.requests[-1].headers["Host"].lower().replace(".:", ":") == f"{name.lower().rstrip('.')}:{t.port}"
    assert probe(s, A, t.port, f"http://shop-1.{SHOP}/", id="shop-1") == PASSED
    assert probe(s, A, t.port, "http://my-shop.service.local/", service="My_Shop") == PASSED

    assert probe(s, A, t.port, f"http://primary.{SHOP}/ tag=primary") == PASSED
    assert probe(s, DEAD, t.port, f"http://primary.{SHOP}/ tag=primary") == REFUSED


def test_every_own_name_in_the_agent(site, start_agent, tmp_path):
    s, t = site.server(options=TWO_CLUSTERS), site.target()
    site.target(B, port=t.port)
    s.call("REGISTER", "shop", B, t.port, "TTL", 0, *(word for tag in TAGS for word in ("TAG", tag)))
    checks = [f"http://{name}/ interval=1s timeout=20s" for name in (*OWN_NAMES, f"stated.{SHOP}")]
    start_agent(s, through=site.through)
    for address, expected in (DEAD, REFUSED), (A, PASSED):
        put(tmp_path / "services.d", "shop.json",
            [{"name": "shop", "id": "stated" if "stated" in spec else f"n{n}", "address": address, "port": t.port,
              "tags": TAGS, "check": spec, **UNWATCHED} for n, spec in enumerate(checks)])

        def results():
            found = [pairs(c) for i in listed(s, "shop") if i["address"] == address for c in i["checks"]]
            return [(c["status"], c["output"]) for c in found]
        wait_until(lambda: results() == [expected] * len(checks), what=f"all checks of {address} have {expected}")


def test_other_names_are_looked_up(site):
    s, t = site.server(options=TWO_CLUSTERS), site.target(B)
    s.call("REGISTER", "shop", B, t.port, "ID", "other", "TTL", 0, "TAG", "primary")
    s.call("REGISTER", "db", B, t.port, "TTL", 0, "TAG", "shop")
    s.call("REGISTER", "workshop", B, t.port, "TTL", 0)
    for name in (f"other.{SHOP}", f"primary.{SHOP}", "db.service.local", "shop.db.service.local",
                 "workshop.service.local"):
        assert probe(s, DEAD, t.port, f"http://{name}/") == PASSED, name
    assert probe(s, DEAD, t.port, "http://shop.db.service.local/", service="shop.db") == PASSED
    for name in f"gone.{SHOP}", "shop.dc2.service.local", "shop.unserved.test", f"{SHOP}.test":
        assert probe(s, B, t.port, f"http://{name}/") == ("critical", f"cannot resolve {name}")


def test_every_type_of_check(site, tmp_path):
    ca = Authority(tmp_path, "ca")
    certificate = ca.issue(tmp_path / "shop", f"DNS:{SHOP}")
    s = site.server(options={"health.ca_file": ca.pem})
    plain, secure = site.target(), site.target(certificate=certificate)
    exchange = r'body="GET /200 HTTP/1.0\r\n\r\n" match=" 200 "'
    for name in SHOP, f"{SHOP}.":
        for t, spec in [(plain, f"tcp://{name}"), (plain, f"tcp://{name} {exchange}"), (secure, f"https://{name}/"),
                        (secure, f"tls://{name}"), (secure, f"tls://{name} {exchange}")]:
            assert probe(s, A, t.port, spec)[0] == "passing", spec
            assert probe(s, DEAD, t.port, spec) == REFUSED, spec
    assert set(secure.names) == {SHOP}
    assert probe(s, DEAD, 9, f"udp://{SHOP}") == REFUSED
    assert probe(s, A, secure.port, f"https://all.{SHOP}/")[0] == "critical", "the certificate lacks this name"


def test_grpc(site, tmp_path):
    pytest.importorskip("grpc", reason="apt-get install python3-grpcio")
    from grpc_health import HealthTarget

    ca = Authority(tmp_path, "ca")
    s = site.server(options={"health.ca_file": ca.pem})
    for scheme, certificate in ("grpc", None), ("grpcs", ca.issue(tmp_path / "shop", f"DNS:{SHOP}")):
        with HealthTarget(certificate=certificate) as t:
            for name in SHOP, f"{SHOP}.":
                assert probe(s, "127.0.0.1", t.port, f"{scheme}://{name}") == ("passing", "SERVING")
                assert probe(s, DEAD, t.port, f"{scheme}://{name}") == REFUSED


def test_ports(site):
    s = site.server(options={"service shop.virtual": "198.18.0.1:443"})
    main, admin, default = site.target(), site.target(), site.target(port=80)
    assert probe(s, A, main.port, f"http://{SHOP}/200;main") == PASSED
    assert probe(s, A, main.port, f"http://{SHOP}:{admin.port}/200;admin") == PASSED
    assert probe(s, A, main.port, f"http://virtual.{SHOP}:443/200;virtual") == PASSED
    assert register(s, "shop", ID="consul", Address=A, Port=main.port,
                    Check={"HTTP": f"http://{SHOP}/200;consul", "Interval": "1h"}) == 200
    assert result(s, "consul") == PASSED
    assert [[r.path[5:] for r in t.requests] for t in (main, admin, default)] == \
        [["main", "virtual"], ["admin"], ["consul"]]


def test_a_redirect_to_an_own_name_stays_with_the_instance(site):
    s, t, other = site.server(), site.target(), site.target(B)
    s.call("REGISTER", "login", B, other.port, "TTL", 0)
    assert probe(s, A, t.port, f"http:///302?to=http://{SHOP}:{t.port}/200 redirects=1") == PASSED
    assert probe(s, A, t.port, f"http://{SHOP}/302?to=http://login.service.local:{other.port}/ redirects=1") == PASSED
    assert (len(t.requests), len(other.requests)) == (3, 1)


def test_an_instance_with_a_host_name(site):
    s, t = site.server(), site.target()
    for host, address, expected in ("live", A, PASSED), ("dead", DEAD, REFUSED):
        s.call("REGISTER", host, address, t.port, "TTL", 0)
        assert probe(s, f"{host}.service.local", t.port, f"http://{SHOP}/") == expected
    assert t.requests[-1].headers["Host"] == f"{SHOP}:{t.port}"


def test_a_reload_adds_a_domain(site):
    s, t = site.server(config="[dns]\ndomain = service.local\n"), site.target()
    s.call("REGISTER", "shop", A, t.port, "TTL", 0, "ID", "a", "CHECK", "http://shop.example.test/ interval=200ms")
    assert result(s, "a") == ("critical", "cannot resolve shop.example.test")
    s.write("rollcalld.conf", "[dns]\ndomain = service.local, example.test\n")
    reload(s)
    wait_served(s, "shop", A)


@pytest.mark.invariant
def test_allow_applies_to_the_instance(site):
    s, t = site.server(options={"health.allow": A}), site.target()
    forbidden = site.target(B, port=t.port)
    assert probe(s, A, t.port, f"http://{SHOP}/") == PASSED
    for scheme in "http", "https", "tcp", "tls", "udp", "grpc":
        assert probe(s, B, t.port, f"{scheme}://{SHOP}") == ("critical", "denied: the address is not in [health] allow")
    assert forbidden.requests == []


@pytest.fixture
def tokens(tmp_path):
    (tmp_path / "tokens").write_text(f"app {'b' * 32} write=*\n")
    (tmp_path / "tokens").chmod(0o600)
    return {"access.tokens": str(tmp_path / "tokens")}


@pytest.mark.invariant
def test_a_writer_gains_no_rights_from_a_default_check(site, tokens):
    default = {"service shop.check": f"http://{SHOP}:8500/v1/status/leader"}
    s = site.server(http="127.0.0.1:8500", options={**default, **tokens})
    with s.redis(password="b" * 32) as client:
        client.execute_command("REGISTER", "shop", "127.0.0.1", 9, "ID", "a")

        def output():
            return pairs(pairs(client.execute_command("LIST", "shop")[0])["checks"][0])["output"]
        assert wait_until(output).startswith("denied: only an admin may")


@pytest.mark.invariant
def test_a_writer_cannot_move_the_secrets_of_a_check(site, tokens):
    s = site.server(options=tokens)
    for name, expected in (f"all.{SHOP}", 400), ("db.service.local", 200):
        secret = {"HTTP": f"http://{name}:81/", "Header": {"X-Key": ["secret"]}, "Interval": "1h"}
        service = {"Name": "shop", "ID": next(IDS), "Port": 80}
        statuses = [http_request(s, "PUT", "/v1/agent/service/register", json.dumps({**service, **more}), "b" * 32)[0]
                    for more in ({"Address": A, "Check": secret}, {"Address": B})]
        assert statuses == [200, expected]


@pytest.mark.seconds(180)
def test_a_peer_probes_the_instance_that_its_owner_cannot_reach(site, cluster):
    network = site.network
    c = cluster(nodes=0, hosts=[network[0]])
    for name, host in ("a", network[1]), ("b", network[0]):
        with host:
            c.add(name, registry=f"{host.address}:0", dns="127.0.0.1:53", through=site.through,
                  options={"registry.insecure": "yes"})
    a, b = c
    a.wait_log("event=node_joined node=b")
    with network[2]:
        t = site.target(network[2].address)
    network[1].run("ip", "route", "add", "unreachable", network[2].address)
    spec = f"http://{SHOP}/ interval=200ms timeout=1s"
    a.call("REGISTER", "shop", network[2].address, t.port, "TTL", 0, "CHECK", spec)
    wait_served(b, "shop", network[2].address)
    assert [i["owner"] for i in listed(a, "shop")] == ["b"]
