"""The option `sni` selects the site of a web server too, except in Consul's format."""

import json
import os

import pytest

from certificates import Authority
from http_client import register
from listing import check
from scripted_target import ScriptedTarget
from waiting import wait_until

APP = "app.localhost"  # libcurl resolves such a name itself, to an address that the target does not have.
ADDRESS = "127.0.0.2"
ONCE = "interval=1h timeout=20s"
SQLITE = {"store.type": "sqlite", "store.path": "{directory}/db"}


@pytest.fixture
def ca(tmp_path):
    return Authority(tmp_path, "ca")


@pytest.fixture
def t(ca, tmp_path):
    with ScriptedTarget(ADDRESS, certificate=ca.issue(tmp_path / "app", f"DNS:{APP}")) as target:
        yield target


def probe(s, t, spec, id="a"):
    s.call("REGISTER", "web", ADDRESS, t.port, "ID", id, "TTL", 0, "CHECK", f"{spec} {ONCE}")
    wait_until(lambda: check(s, "web", id)[1], what="the first probe has ended")
    return check(s, "web", id)


def test_sni_sets_host_unless_a_header_does(server, ca, t):
    s = server(options={"health.ca_file": ca.pem})
    assert probe(s, t, f"https:///502;echo=Host sni={APP}") == ("critical", f"HTTP 502, expected 2xx: {APP}:{t.port}")
    assert probe(s, t, f'https:/// sni={APP} header="host: other.test"', "b")[0] == "passing"
    assert t.requests[-1].headers.get_all("Host") == ["other.test"]
    assert t.names == [APP, APP]


def test_host_omits_the_default_port(start_network, server, ca, tmp_path):
    start_network(1)
    s = server(options={"health.ca_file": ca.pem})
    with ScriptedTarget(ADDRESS, 443, ca.issue(tmp_path / "app", f"DNS:{APP}")) as t:
        assert probe(s, t, f"https://:443/200 sni={APP}")[0] == "passing"
        assert t.requests[-1].headers["Host"] == APP


def test_a_redirect_to_the_same_site_stays_with_the_instance(server, ca, t):
    s = server(options={"health.ca_file": ca.pem})
    spec = f"https:///302?to=https://{APP}:{t.port}/200?hops=1 sni={APP} redirects=2 header=X-Key:secret"
    assert probe(s, t, spec) == ("passing", "HTTP 200")
    assert [(r.headers["Host"], r.headers["X-Key"]) for r in t.requests] == [(f"{APP}:{t.port}", "secret")] * 3

    with ScriptedTarget() as other:
        spec = f"https:///302?to=http://localhost:{other.port}/ sni={APP} redirects=1 header=X-Key:secret"
        assert probe(s, t, spec, "b") == ("passing", "HTTP 200")
        assert [(r.headers["Host"], r.headers["X-Key"]) for r in other.requests] == [(f"localhost:{other.port}", None)]


def assert_stored_checks_keep_their_host(server, ca, t, programs):
    """Registers checks at a server from `programs`, and runs them in this release after a restart and a restore."""
    def wait_hosts(*paths):
        wait_until(lambda: {r.path for r in t.requests} >= set(paths), what="every check has run")
        for r in list(t.requests):  # A restore may also bring back the file's instance.
            assert r.headers["Host"] == (f"{APP}:{t.port}" if r.path == "/200;native" else t.endpoint)

    def consul_check(name):
        return {"http": f"https://{t.endpoint}/200;{name}", "tls_server_name": APP, "interval": "1h"}

    options = {"health.ca_file": ca.pem, **SQLITE}
    service = {"name": "web", "id": "file", "address": ADDRESS, "port": t.port, "check": consul_check("file")}
    s = server(files={"web.json": json.dumps({"service": service})},
               options={**options, "registry.services_dir": "{directory}"},
               programs=programs)
    assert register(s, "web", ID="api", Address=ADDRESS, Port=t.port, Check=consul_check("api")) == 200
    probe(s, t, f"https:///200;native sni={APP}")
    backup = s.cli("backup", "-").stdout
    s.stop()

    t.requests.clear()
    s.use_programs(os.path.dirname(os.environ["ROLLCALLD"]))
    s.start()
    wait_hosts("/200;file", "/200;api", "/200;native")
    s.stop()

    t.requests.clear()
    server(options=options).cli("restore", "-", stdin=backup)
    wait_hosts("/200;api", "/200;native")


def test_consul_checks_keep_their_host_when_stored(server, ca, t):
    assert_stored_checks_keep_their_host(server, ca, t, None)


def test_consul_checks_keep_their_host_when_stored_by_the_previous_release(server, ca, t, previous_release):
    assert_stored_checks_keep_their_host(server, ca, t, previous_release)
