"""A check cannot serve as a proxy, disclose its secrets or starve other checks."""

import itertools
import json
import os
import signal
import socket

import pytest
import redis

import confinement
import store_file
from http_client import http_request, register
from listing import pairs
from scripted_target import ScriptedTarget
from waiting import wait_until

pytestmark = pytest.mark.invariant

ADMIN, APP, OTHER, READER = (letter * 32 for letter in "abcd")
TOKENS = f"ops {ADMIN} admin\napp {APP} write=*\nother {OTHER} write=*\nreader {READER} read=*\n"
SQLITE = {"store.type": "sqlite", "store.path": "{directory}/db"}
SERVERS, LOOPBACK = "denied: only an admin may", "denied: only an admin or a local client"
SCHEMES = "http", "https", "tcp", "tls", "udp", "grpc", "grpcs"
IDS = (f"i{n}" for n in itertools.count())


@pytest.fixture
def access(tmp_path, monkeypatch):
    """Returns the server's options, and makes the command line client an admin."""
    for name, text in ("tokens", TOKENS), ("admin", ADMIN):
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o600)
    monkeypatch.setenv("ROLLCALL_PASSWORD_FILE", str(tmp_path / "admin"))
    return {"access.tokens": str(tmp_path / "tokens")}


@pytest.fixture
def t():
    with ScriptedTarget() as target:
        yield target


def call(s, token, *words):
    with s.redis(password=token) as client:
        return client.execute_command(*words)


def output(s, id=None, service="web", token=ADMIN):
    def read():
        return next((pairs(i["checks"][0])["output"] for i in map(pairs, call(s, token, "LIST", service))
                     if id in (None, i["id"])), None)
    wait_until(read, what="the first probe has ended")
    return read()


def probe(s, token, spec, *more, id=None):
    id = id or next(IDS)
    call(s, token, "REGISTER", "web", "127.0.0.1", 9, "ID", id, "CHECK", f"{spec} interval=1h timeout=20s", *more)
    return output(s, id, token=token)


def rejection(*args):
    with pytest.raises(redis.ResponseError, match="BADARG check") as error:
        probe(*args)
    return str(error.value)


def test_only_an_admin_probes_our_listeners(server, access, t):
    s = server(options=access, config="[service auto]\ncheck = http:///healthz\n")
    assert probe(s, ADMIN, f"http://{s.http}/healthz") == "HTTP 200"
    call(s, APP, "REGISTER", "auto", *s.http.split(":"))
    assert SERVERS in output(s, service="auto"), "the admin's connection was reused"
    for scheme, host in itertools.product(SCHEMES, ("", "0.0.0.0", "[::ffff:7f00:1]")):
        assert SERVERS in rejection(s, APP, f"{scheme}://{host}:{s.registry_port}"), (scheme, host)
    assert len(call(s, ADMIN, "LIST", "web")) == 1
    for token in APP, ADMIN:
        assert SERVERS in probe(s, token, f"http://{t.endpoint}/302?to=http://{s.http}/healthz redirects=1")
    assert SERVERS in rejection(s, APP, f"tcp://{s.http}", "AUTHOR", "admin")
    with pytest.raises(redis.ResponseError, match="invalid author"):
        probe(s, APP, f"tcp://{s.http}", "AUTHOR", "root")


@pytest.mark.parametrize("app, admin", [(APP, ADMIN), (None, None)], ids=["tokens", "insecure"])
def test_remote_client_cannot_probe_loopback(server, access, app, admin, start_network):
    options = access if app else {"registry.insecure": "yes", "http.insecure": "yes"}
    here, there = start_network(2)
    s = server(options=options, registry=f"{here.address}:0", http=f"{here.address}:0", dns="0.0.0.0:53",
               config="".join(f"[service {x}]\ncheck = {x}://localhost timeout=20s\n" for x in SCHEMES))
    with there, ScriptedTarget(there.address) as t:
        assert probe(s, app, f"http://{t.endpoint}") == "HTTP 200"
        assert SERVERS in rejection(s, app, f"tcp://{here.address}:53")
        for scheme in SCHEMES:
            assert LOOPBACK in rejection(s, app, f"{scheme}://localhost", "AUTHOR", "local:ops")
            call(s, app, "REGISTER", scheme, there.address, 9)
            assert LOOPBACK in output(s, service=scheme, token=app)
            for host in "169.254.169.254", "[fd00:ec2::254]":
                assert "metadata" in rejection(s, admin, f"{scheme}://{host}")
        assert LOOPBACK in probe(s, admin, f"http://{t.endpoint}/302?to=http://0x7f.1/ redirects=1")
        assert "metadata" in probe(s, admin, f"http://{t.endpoint}/302?to=http://169.254.169.254/ redirects=1")
        check = {"TCP": ":9", "Interval": "1h"}
        assert register(s, "api", app, Address="127.0.0.1", Author="local:ops", Check=check) == 400


def test_no_spelling_of_localhost_lets_a_remote_client_probe_it(server, start_network):
    here, there = start_network(2)
    s = server(options={"registry.insecure": "yes"}, registry=f"{here.address}:0")
    with ScriptedTarget() as t, there:
        port = t.endpoint.split(":")[1]
        with pytest.raises(redis.ResponseError, match="omit the host"):
            call(s, None, "REGISTER", "web", there.address, 9, "CHECK", "http://localhost")
        assert "omit the host" not in rejection(s, None, "http://localhost")  # The instance is on loopback too.
        for scheme in "http", "tcp":
            assert LOOPBACK in probe(s, None, f"{scheme}://a.localhost:{port}")
            found = probe(s, None, f"{scheme}://LOCALHOST.:{port}")
            assert LOOPBACK in found or "resolve" in found  # That depends on the resolver.
        assert not t.requests


def test_remote_client_cannot_use_the_shared_settings(server, tmp_path, start_network):
    settings = "[notify ops]\ntype = webhook\nurl = http://127.0.0.1:9/hunter2\n"
    here, there = start_network(2)
    s = server(options={"registry.insecure": "yes"}, registry=f"{here.address}:5380")
    local = ("-s", f"unix:{s.unix_path}")
    s.cli(*local, "config", "apply", "-", stdin=settings)
    s.cli(*local, "register", "web", "10.0.0.1", 80)
    complete = s.cli(*local, "backup", "-").stdout
    with there:
        remote = ("-s", f"{here.address}:5380")
        for verb in "apply", "diff":
            assert "NOPERM" in s.cli(*remote, "config", verb, "-", stdin=settings, check=False).stderr
        done = s.cli(*remote, "backup", "-", check=False)
        assert done.returncode == 1 and done.stdout == "" and "NOPERM" in done.stderr
        done = s.cli(*remote, "restore", "-", stdin=complete, check=False)
        assert "1 instance is already" in done.stdout and "shared settings are not restored" in done.stderr


def test_allow_list(server, access, t, monkeypatch):
    monkeypatch.delenv(confinement.VARIABLE)  # It would override the file.
    config = "[service auto]\ncheck = http://\n[script ok]\ncommand = /bin/true\n[health]\nallow = "
    s = server(config=config + "127.0.0.1\n", env={"http_proxy": "http://127.0.0.1:9"},
               options=access)
    assert probe(s, ADMIN, f"http://{t.endpoint}") == "HTTP 200"
    assert "not in [health] allow" in probe(s, ADMIN, f"http://{t.endpoint}/302?to=//127.0.0.2/ redirects=1")
    specs = f"http://{t.endpoint}", "script:ok", *(f"{scheme}://localhost" for scheme in SCHEMES)
    commands = [("REGISTER", "web", "127.0.0.1", 9, "ID", n, "CHECK", f"{spec} interval=500ms timeout=20s")
                for n, spec in enumerate(specs)]
    for command in commands:
        call(s, ADMIN, *command)
    s.write("rollcalld.conf", config + "127.0.0.2\n")
    s.signal(signal.SIGHUP)
    s.wait_log("reloaded")
    for n, spec in enumerate(specs):
        assert "not in [health] allow" in rejection(s, ADMIN, spec)
        call(s, ADMIN, *commands[n])
        wait_until(lambda: "not in [health] allow" in output(s, str(n)))
    n_requests = len(t.requests)
    call(s, ADMIN, "REGISTER", "auto", *t.endpoint.split(":"))
    assert "not in [health] allow" in output(s, service="auto") and len(t.requests) == n_requests


def test_privilege_survives_restart_restore_and_adoption(server, cluster, access, t):
    s, c = server(options={**access, **SQLITE}), cluster(nodes=2, options=access)
    for id, token in ("app", APP), ("ops", ADMIN):
        assert probe(s, token, f"tcp://a.localhost:{c.etcd.endpoints.split(':')[1]}", "TTL", 0, id=id) == "connected"
    s.restart()
    c[0].cli("restore", "-", stdin=s.cli("backup", "-").stdout)
    wait_until(lambda: SERVERS in probe(c[0], APP, f"tcp://a.localhost:{c[1].registry_port}"))
    for node in c:
        assert SERVERS in output(node, "app") and output(node, "ops") == "connected"
        node.stop()


def test_instance_without_an_author_has_the_least_privilege(server, access, t):
    check = {"TCP": t.endpoint, "Interval": "1h"}
    service = {"name": "file", "address": "127.0.0.1", "port": 9, "check": check}
    s = server(files={"file.json": json.dumps({"service": service})},
               options={**access, **SQLITE, "registry.services_dir": "{directory}"})
    for name in "intact", "edited":
        assert register(s, name, ADMIN, Address="127.0.0.1", Check=check) == 200
    s.stop()
    with store_file.edit(s.path("db")) as db:
        db.execute("UPDATE instance SET attributes = replace(attributes, ?, '') WHERE service = 'edited'",
                   ["author admin\n"])
    s.start()
    assert LOOPBACK in output(s, service="edited")
    assert output(s, service="intact") == output(s, service="file") == "connected"
    # An admin who keeps the check while changing the instance does not lend it more privilege.
    assert register(s, "edited", ADMIN, Address="127.0.0.1", Tags=["new"]) == 400
    assert register(s, "intact", ADMIN, Address="127.0.0.1", Tags=["new"]) == 200


def test_merged_checks_gain_nothing(server, access, t):
    s = server(options=access)
    for name, first, second in ("a", APP, ADMIN), ("b", ADMIN, APP):
        check = {"HTTP": f"http://{t.endpoint}", "Interval": "1h"}
        assert register(s, name, first, Address="127.0.0.1", Check=check) == 200
        assert register(s, name, second, Address="127.0.0.1", Tags=["new"]) == 200
        assert pairs(call(s, ADMIN, "LIST", name)[0])["author"] == "local:app"
    assert register(s, "d", ADMIN, Address="127.0.0.1", Check={"TCP": s.http, "Interval": "1h"}) == 200
    assert register(s, "d", APP, Address="127.0.0.1", Tags=["new"]) == 400
    check = {"HTTP": f"http://{t.endpoint}/?key=hunter2", "Interval": "1h"}
    assert register(s, "c", ADMIN, Address="127.0.0.1", Check=check) == 200
    assert register(s, "c", APP, Address="127.0.0.2") == 400
    assert register(s, "c", APP, Address="127.0.0.2", Check=check) == 200


def test_secrets_and_bodies(server, access, t):
    s = server(options={**access, **SQLITE})
    spec = f"http://u:hunter1@{t.endpoint}/500?pad=9&body=hunter%32 header=X-Key:hunter3 body=hunter4"
    body = "." * 9
    assert probe(s, APP, spec, "CHECK", spec.replace("hunter4", "hunter5") + " interval=1h timeout=20s") == \
        f"HTTP 500, expected 2xx: {body}*******"
    s.wait_log("HTTP 500")
    for token in ADMIN, READER, APP:
        paths = "services/web", "health/service/web", "health/checks/web", "health/state/any", "agent/checks"
        for text in str(call(s, token, "LIST", "web")), *(http_request(s, "GET", f"/v1/{p}", token=token)[2]
                                                          for p in paths):
            assert "HTTP 500" in text and "hunter" not in text and (body in text) == (token != READER)
    export = s.cli("export", "--format", "services")
    for text in s.log(), s.cli("events").stdout, export.stdout:
        assert "hunter" not in text and body not in text
    assert f"http://*@{t.endpoint}/500?* header=* body=*" in export.stdout and "redacted" in export.stderr
    with pytest.raises(redis.ResponseError, match="admin"):
        call(s, APP, "LIST", "web", "SECRETS")

    s.write("backup", "")
    os.chmod(s.path("backup"), 0o644)
    s.restart()
    s.cli("backup", s.path("backup"))
    assert {os.stat(s.path(name)).st_mode & 0o777 for name in ("backup", "db", "db-wal")} == {0o600}
    backup = json.loads(s.cli("backup", "-").stdout)
    assert backup["services"][0]["checks"][0].startswith(spec)
    done = s.cli("restore", "-", stdin=json.dumps({**backup, **json.loads(export.stdout)}), check=False)
    assert done.returncode != 0 and "is redacted" in done.stderr
    assert "hunter" not in s.cli("import", "-", stdin='{"body" "hunter"}', check=False).stderr
    for invalid in "htp://h/?hunter", "http://h?k=a@hunter", "http://h:0/?hunter", "http://1.2/?hunter", "http:///?*":
        with pytest.raises(redis.ResponseError) as error:
            probe(s, APP, invalid)
        assert "hunter" not in str(error.value)


@pytest.mark.parametrize("path, shown", [("/500#hunter1", "/500#*"), ("/500#hunter1?hunter2", "/500#*"),
                                         ("/500?body=hunter2#hunter1", "/500?*")])
def test_url_fragment_is_redacted(server, access, t, path, shown):
    s = server(options=access)
    assert probe(s, APP, f"http://{t.endpoint}{path}").startswith("HTTP 500")
    s.wait_log("HTTP 500")
    listing = str(call(s, APP, "LIST", "web"))
    assert f"http://{t.endpoint}{shown} " in listing
    routes = "services/web", "health/service/web", "agent/checks", "explain/web"
    for text in (listing, s.log(), s.cli("events").stdout, s.cli("export").stdout,
                 *(http_request(s, "GET", f"/v1/{route}", token=APP)[2] for route in routes)):
        assert "hunter" not in text
    assert path in s.cli("backup", "-").stdout
    assert "is redacted" in rejection(s, APP, f"http://{t.endpoint}{shown}")
    for scheme in "htp", "tcp":
        with pytest.raises(redis.ResponseError) as error:
            probe(s, APP, f"{scheme}://h{path}")
        assert "hunter" not in str(error.value)


@pytest.mark.parametrize("n_services, victim", [(1, APP), (40, OTHER)], ids=["one service", "many services"])
def test_hanging_checks_leave_slots(server, access, t, n_services, victim):
    s = server(options={**access, "health.max_probes": 32})
    with socket.create_server(("127.0.0.1", 0)) as silent:
        for n in range(40):
            call(s, APP, "REGISTER", f"s{n % n_services}", *silent.getsockname(), "ID", n,
                 "CHECK", "http:// timeout=10m")
        assert probe(s, victim, f"http://{t.endpoint}") == "HTTP 200"
        assert "token=app" in s.wait_log("probe_share_reached")[0]
