"""`rollcall explain`, services whose leases expired, and per-service metrics."""

import json
import re
import signal

import pytest

from http_client import http_request
from waiting import wait_until


def register(s, service, one, *more, ttl="1h"):
    s.call("REGISTER", service, "10.0.0.5", 80, "ID", one, "TTL", ttl, *more)


def explain(s, name):
    return re.sub(r"(for|least|expired|anonymous,) \d\w*", r"\1 T", s.cli("explain", name).stdout).splitlines()


def passing(s, **request):
    text = http_request(s, "GET", "/metrics", **request)[2]
    return {name: int(n) for name, n in re.findall(r'_instances{service="(.*)",state="passing"} (\d+)', text)}


def test_a_tag_and_a_port_name_do_not_combine(server):
    s = server()
    assert s.cli("register", "db", "10.0.0.1:5432", "--id", "one", "--tag", "primary", "--tag", "v1.2",
                 "--named-port", "postgresql=5432").returncode == 0
    for name in ("_postgresql._tcp.primary.db", "_postgresql._tcp.one.db", "v1.2.primary.db"):
        assert s.query_records(f"{name}.service.local", "SRV") == []
        assert "do not combine" in explain(s, name)[0], name
    for name in ("_postgresql._tcp.replica.db", "_mysql._tcp.primary.db", "_postgresql._udp.primary.db"):
        assert "has no instance with this tag" in explain(s, name)[0], name
    for name in ("_postgresql._tcp.db", "primary.db"):
        assert "1 of them included" in explain(s, name)[0], name


def test_every_instance_is_explained(server):
    s = server()
    register(s, "my_web", "a", "TAG", "v1")
    for one in "bcd":
        register(s, "my_web", one, "CHECK", "ttl 1h")
    s.call("REPORT", "my_web", "b", "PASSING")
    s.call("REPORT", "my_web", "b", "CRITICAL", "disk full")
    s.call("DRAIN", "my_web", "c")
    for name in ("MY-web", "my_web.service.local.", "_my-web._tcp", "all.my_web"):
        assert explain(s, name) == ["4 instances of my_web, 1 of them included in responses.",
                                    "  b is excluded, critical for T: ttl 1h: disk full",
                                    "  c is excluded, draining for T: the instance c of my-web is drained "
                                    "(by anonymous, T ago)",
                                    "  d is excluded, starting for T: its checks have not passed yet",
                                    "  a is served, passing for T: nothing checks it"]
    register(s, "my_web", "a", "TAG", "v2")
    assert explain(s, "v2.my_web")[1:] == ["  a is served, passing for T: nothing checks it"]
    assert "no instance with this tag" in explain(s, "v1.my_web")[0]
    register(s, "my_web", "e", "PRIORITY", 1)
    assert "standby" in explain(s, "my_web")[-1]
    assert "b is served" in explain(s, "b.my_web")[1]
    assert explain(s, "my_wbe")[1] == explain(s, "_my-wbe._tcp.service.local")[1] == "Did you mean my_web?"
    for text in (s.cli("--json", "explain", "c.my_web").stdout, http_request(s, "GET", "/v1/explain/c.my_web")[2]):
        assert [i["state"] for i in json.loads(text)["instances"]] == ["draining"]
    for name in (".", "service.local", "x" * 63, ".".join(["_" * 62] * 4), "_._", "a.\\000"):
        assert len(explain(s, name)) == 1
    assert s.cli("explain", "a..b", check=False).returncode == 1 and \
        http_request(s, "GET", "/v1/explain/a..b")[0] == 400


def test_different_ports_cause_a_warning(server):
    s = server()

    def warnings(name):
        found = json.loads(http_request(s, "GET", f"/v1/explain/{name}")[2])["warnings"]
        assert [line for line in explain(s, name) if "different ports" in line] == found
        return [re.search(r"\((.*)\).*--format haproxy web`", text).group(1) for text in found]

    for n, port in enumerate((80, 80, 0)):
        s.call("REGISTER", "web", f"10.0.0.{n}", port, "TAG", "v1", "PORT", "metrics", 9100 + n)
    assert warnings("web") == []
    s.call("REGISTER", "web", "10.0.0.9", 81, "ID", "a", "CHECK", "ttl 1h")  # It will be served once it passes.
    assert warnings("web") == warnings("all.web") == warnings("peers.web") == ["80, 81"]
    for name in ("v1.web", "a.web", "_web._tcp", "_metrics._tcp.web", "nothing"):
        assert warnings(name) == [], name
    for port in range(65531, 65536):
        s.call("REGISTER", "web", "10.0.0.9", port)
    assert warnings("web") == ["80, 81, 65531, 65532 and others"]


def test_containers_of_two_hosts_at_one_address_cause_a_warning(server):
    s = server()
    container = ("CHECK", "agent:health initial=passing", "SOURCE")
    register(s, "billing", "a-app1", *container, "container billing on app1")
    register(s, "metrics", "a-app1", *container, "container metrics on app1")
    register(s, "db", "a-app2", "SOURCE", "container is only a word here")
    assert "both have" not in s.cli("explain", "billing").stdout
    register(s, "wiki", "a-app2", *container, "container wiki on app2")
    assert "on app1) and wiki (container wiki on app2) both have the address 10.0.0.5" in \
        " ".join(s.cli("explain", "billing").stdout.split())


def test_doctor_warns_about_different_ports(server):
    s = server()

    def findings(*args):
        found = json.loads(s.doctor("--json", *args))
        return [(f["state"], f["message"]) for f in found if f["check"] == "ports"]

    for address in ("10.0.0.1", "10.0.0.2"):
        s.call("REGISTER", "web", address, 80, "TAG", "v1")
    assert findings("web") == []
    s.call("REGISTER", "web", "10.0.0.2", 81)
    for args in ([], ["web"], ["--dns", f"127.0.0.1:{s.dns.port}", "web"]):
        (state, message), = findings(*args)
        assert state == "warning" and re.match(r"web.service.local: .* ports \(8., 8.\).*haproxy web`", message)
    assert findings("v1.web") == findings("_web._tcp") == []


def test_overrides_and_host_drains(server):
    s = server()
    for one in "ab":
        register(s, "web", one)
    s.cli("set", "web", "b", "--priority", "1")
    assert "standby" in explain(s, "web")[2]
    s.cli("drain", "--host", "10.0.0.5", "--reason", "new disk")
    assert explain(s, "web")[1].endswith("the host 10.0.0.5 is drained (by anonymous, T ago): new disk")
    assert passing(s) == {"web": 0}


def test_shadowing_and_on_empty(server):
    s = server(files={"zone": "x A 192.0.2.1\n"}, options={"dns.zone_file": "{directory}/zone", "dns.on_empty": "all"})
    register(s, "web", "a", "CHECK", "ttl 1h")
    assert "on_empty" in explain(s, "web")[0] and "a is served" in explain(s, "web")[1]
    s.write("zone", "web A 192.0.2.1\n")
    s.signal(signal.SIGHUP)
    wait_until(lambda: "the zone file shadows it" in explain(s, "web")[0])


def assert_down(s):
    wait_until(lambda: passing(s) == {"web": 0})
    assert explain(s, "web") == ["The service web is down: no instance is registered, and 1 expired or crashed.",
                                 "  a is excluded, expired T ago: its lease was not renewed"]
    typo = s.cli("explain", "wbe", check=False)  # A scoped token gets the suggestion in an error.
    assert "did you mean web?" in (typo.stdout + typo.stderr).lower()
    assert s.cli("ls").stdout.split()[4:] == ["web", "0", "0", "down"]
    assert [(x["name"], x["served"]) for x in json.loads(http_request(s, "GET", "/v1/services")[2])] == [("web", 0)]


def test_expired_service_stays_down_until_it_is_deregistered(server):
    s = server(dev=False, options={"store.path": "{directory}/db"})
    register(s, "web", "a", ttl="1s")
    assert_down(s)
    s.restart()
    assert_down(s)
    register(s, "web", "a")
    assert passing(s) == {"web": 1} and len(explain(s, "web")) == 2
    s.call("DEREGISTER", "web", "a")
    assert passing(s) == {}
    s.restart()
    assert passing(s) == {}


def test_deregistration_of_the_last_instance_is_explained(server):
    s = server()
    for one in "ab":
        register(s, "db", one)
    s.call("DEREGISTER", "db", "a")
    assert "deregistered" not in s.cli("explain", "db").stdout
    s.cli("deregister", "db", "b")
    register(s, "dbs", "a")
    for name in ("db", "DB.service.local", "primary.db", "_db._tcp"):
        _, sentence = explain(s, name)
        assert re.fullmatch(r"The last instance of db, b at 10.0.0.5, was deregistered \w+ ago by "
                            r"(the client at 127.0.0.1|user \d+ on a server's host)\.", sentence)
    assert json.loads(s.cli("--json", "explain", "db").stdout)["instances"] == []
    register(s, "db", "c")
    s.call("DEREGISTER", "db", "c", "CRASHED")
    assert "deregistered" not in s.cli("explain", "db").stdout


def test_deregistration_names_the_host(server):
    s = server()
    register(s, "db", "a", "HOST_NAME", "db1")
    s.call("DEREGISTER", "db", "a")
    assert explain(s, "db")[-1].startswith("The last instance of db, a on db1 at 10.0.0.5, was deregistered")


def test_removed_service_file_is_not_blamed_on_a_client(server, tmp_path):
    (tmp_path / "db.json").write_text('{"service": {"name": "db", "address": "10.0.0.5", "port": 5432}}')
    s = server(options={"registry.services_dir": tmp_path})
    (tmp_path / "db.json").unlink()
    wait_until(lambda: "no client is on record" in explain(s, "db")[-1])


@pytest.mark.invariant
def test_deregistration_names_the_token_only_to_readers(server, tmp_path):
    (tmp_path / "tokens").touch(0o600)
    (tmp_path / "tokens").write_text("app1 app1-secret write=*\n")
    s = server(options={"access.tokens": tmp_path / "tokens", "access.anonymous": "read=db"})
    s.call("AUTH", "app1-secret")
    for name in ("db", "payroll"):
        register(s, name, "a")
        s.call("DEREGISTER", name, "a")
    assert explain(s, "db")[-1].endswith(" with the token app1.")
    for prefix in ("", "a."):
        hidden, unknown = (s.cli("explain", prefix + name, check=False) for name in ("payroll", "unknown"))
        assert (hidden.stdout + hidden.stderr).replace("payroll", "unknown") == unknown.stdout + unknown.stderr


def test_only_the_third_crash_is_a_loop(server):
    s = server()
    register(s, "web", "a")
    for count in (1, 2, 3):
        s.call("DEREGISTER", "web", "a", "CRASHED")
        register(s, "web", "a")
        assert ("crash loop" in explain(s, "web")[1]) == (count == 3)
    events = [dict(zip(words[::2], words[1::2])) for words in s.call("EVENTS", "web")]
    assert [event["reason"] or "" for event in events if event["event"] == "crashed"] == ["", "", "3 times in a row"]


@pytest.mark.parametrize("n_crashes", [1, 3])
def test_state_after_a_crash_is_dated_from_its_own_change(server, n_crashes):
    s = server()

    def since_us():
        return json.loads(http_request(s, "GET", "/v1/explain/web")[2])["instances"][0]["since_us"]

    for _ in range(n_crashes):
        register(s, "web", "a")
        s.call("DEREGISTER", "web", "a", "CRASHED")
    register(s, "web", "a", "CHECK", "ttl 1h")
    for command in ("REPORT", "web", "a", "CRITICAL"), ("DRAIN", "web", "a"):
        before_us = since_us()
        s.call(*command)
        assert since_us() > before_us


def test_dotted_service_without_instances_is_down(server):
    s = server()
    register(s, "a.b", "x")
    s.call("DEREGISTER", "a.b", "x", "CRASHED")
    summary, row = explain(s, "a.b")
    assert "The service a.b is down" in summary and "x is excluded, crashed" in row


def test_expiry_during_maintenance_is_remembered_without_an_alert(server):
    s = server()
    s.call("HOST", "10.0.0.5", "DRAIN")
    register(s, "web", "a", ttl="1s")
    wait_until(lambda: s.call("LIST") == [])
    assert passing(s) == {"web": 0} and "expired during a drain" in explain(s, "web")[1]
    register(s, "web", "a")
    s.call("DEREGISTER", "web", "a")
    assert passing(s) == {} and s.call("EVENTS") == []


def test_service_that_a_check_removed_is_down(server):
    s = server()
    register(s, "web", "a", "CHECK", "ttl 1h remove=1s")
    s.call("REPORT", "web", "a", "PASSING")
    s.call("REPORT", "web", "a", "CRITICAL")
    wait_until(lambda: s.call("LIST") == [])
    assert passing(s) == {"web": 0} and "a is excluded, removed" in explain(s, "web")[1]


def test_any_node_explains(cluster):
    c = cluster(nodes=2)
    register(c[0], "web", "a", ttl="1s")
    assert_down(c[1])
    register(c[0], "db", "a", "CHECK", "ttl 1h")
    c[0].call("REPORT", "db", "a", "PASSING")
    c[0].call("REPORT", "db", "a", "CRITICAL", "disk full")
    wait_until(lambda: "disk full" in explain(c[1], "db")[-1])
    c[1].call("DEREGISTER", "db", "a")
    for node in c:
        wait_until(lambda: re.search("last instance of db, a .* was deregistered .* by ", explain(node, "db")[-1]))


@pytest.mark.invariant
def test_expired_services_respect_scopes(server, tmp_path):
    tokens = tmp_path / "tokens"
    tokens.write_text("root admin-secret admin\n")
    tokens.chmod(0o600)
    s = server(options={"access.tokens": tokens, "access.anonymous": "read=web"})
    s.call("AUTH", "admin-secret")
    for name in ("web", "payroll"):
        register(s, name, "a", ttl="1s")
    wait_until(lambda: passing(s, token="admin-secret") == {"web": 0, "payroll": 0})
    assert_down(s)
    errors = {s.cli("explain", name, check=False).stderr.replace(name, "") for name in ("payroll", "payrol", "unknown")}
    assert len(errors) == 1 and "may not read" in errors.pop()
    assert passing(s, headers={"Host": "attacker.example"}) == {}


def test_series_are_bounded_and_prefer_unhealthy_services(server):
    s = server()
    pipe = s.redis().pipeline(transaction=False)
    for i in range(1100):
        pipe.execute_command("REGISTER", f"s{i}", "10.0.0.5", 80, "ID", "a", "TTL", "1h")
    pipe.execute()
    s.call("DRAIN", "s1099", "a")
    assert len(passing(s)) == 1000 and passing(s)["s1099"] == 0
    assert "\nrollcall_services_omitted 100\n" in http_request(s, "GET", "/metrics")[2]
