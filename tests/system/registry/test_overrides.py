"""`rollcall set` and `rollcall drain --host`."""

import json

import pytest
from certificates import reload
from http_client import ask, register
from listing import listed
from ports import free_port
from waiting import wait_until


def add(s, name, address, *more):
    s.call("REGISTER", "web", address, 80, "ID", name, "TTL", "1h", *more)


def ls(s, *args):
    return json.loads(s.cli("ls", "--json", *args).stdout)


def served(s):
    """Returns {id: (priority, weight)} from the SRV records."""
    rows = [record.split() for record in s.ask("all.web.service.local", "SRV")]
    return {target.split(".")[0]: (int(priority), int(weight)) for priority, weight, _, target in rows}


def fill(s):
    add(s, "a", "10.0.0.1", "TAG", "blue")
    add(s, "b", "10.0.0.2,2001:db8::2")


def override(s, other):
    s.cli("set", "WEB", "A", "--weight", 7)
    assert json.loads(other.cli("set", "--json", "web", "a", "--priority", 2).stdout) == {"override": "set"}
    for node in (s, other):
        assert node.cli("drain", "--json", "--host", "2001:DB8:0::02", "--reason", "disk").stdout == '{"safe_s":5}\n'


def undo(s):
    s.cli("set", "web", "a", "--reset")
    s.cli("drain", "--host", "2001:db8::2", "--off")
    assert served(s) == {"a": (0, 1), "b": (0, 1)} and ls(s, "--overrides") == []


@pytest.mark.invariant
@pytest.mark.parametrize("event", ["registration", "crash", "upgrade", "restore"])
def test_overrides_survive(server, tmp_path, event):
    s = server(options={"store.type": "sqlite", "store.path": str(tmp_path / "db")} if event == "crash" else {},
               dns=f"127.0.0.1:{free_port()}")
    fill(s)
    override(s, s)
    if event == "registration":
        assert s.call("DEREGISTER", "web", "a") == s.call("DEREGISTER", "web", "b") == 1
        assert s.cli("backup", tmp_path / "backup", check=False).returncode == 4
        fill(s)
    elif event == "crash":
        s.kill()
        s.restart()
    elif event == "upgrade":
        s.replace()
    else:
        s.cli("backup", tmp_path / "backup")
        s = server(options={"registry.allow_permanent": "no"})
        s.cli("restore", tmp_path / "backup")
        assert "registered 0 instances" in s.cli("restore", tmp_path / "backup").stdout
    if event in ("registration", "restore"):
        assert "state=maintenance" in s.cli("events", "--count", 1, "web").stdout
    assert served(s) == {"a": (2, 7)} and s.ask("blue.web.service.local", "A") == ["10.0.0.1"]
    undo(s)


def fill_for_balancing(s):
    for n in range(1, 13):
        add(s, f"i{n}", f"198.51.100.{n}", "TAG", "blue")


def is_balanced(s):
    sizes = {len(s.ask(f"{name}.service.local")) for name in ("web", "blue.web")}
    assert sizes == {12} or max(sizes) <= 8
    assert json.loads(s.call("EXPLAIN", "web"))["balanced"] == (sizes != {12})
    assert len(s.ask("all.web.service.local")) == 12
    return sizes != {12}


def test_weights_are_compared_within_an_address_family(server):
    s = server()
    fill_for_balancing(s)
    add(s, "v6", "2001:db8::1", "TAG", "blue", "WEIGHT", 5)
    assert not is_balanced(s)


@pytest.mark.invariant
@pytest.mark.parametrize("event", ["registration", "reload", "crash", "upgrade", "restore"])
def test_answer_mode_survives(server, tmp_path, event):
    s = server(options={"store.type": "sqlite", "store.path": str(tmp_path / "db")}, dns=f"127.0.0.1:{free_port()}",
               config="")
    fill_for_balancing(s)
    assert not is_balanced(s)
    assert "must use all.web.service.local" in s.cli("set", "WEB", "--answer", "balanced").stdout
    assert is_balanced(s)
    if event == "registration":
        for n in range(1, 13):
            s.call("DEREGISTER", "web", f"i{n}")
        fill_for_balancing(s)
    elif event == "reload":
        s.write("rollcalld.conf", "[service web]\nanswer = all\n")
        reload(s)
    elif event == "crash":
        s.kill()
        s.restart()
    elif event == "upgrade":
        s.replace()
    else:
        s.cli("backup", tmp_path / "backup")
        s = server()
        s.cli("restore", tmp_path / "backup")
    assert is_balanced(s) and ls(s, "--overrides") == [{"service": "web", "answer": "balanced"}]
    assert s.cli("set", "web", "--reset").stdout == "override reset\n"
    assert not is_balanced(s) and ls(s, "--overrides") == []


def test_answer_mode_in_every_interface(server):
    s = server(options={"dns.answer": "balanced"})
    fill_for_balancing(s)
    assert ask(s, "PUT", "/v1/services/web?answer=auto")[0] == 200 and not is_balanced(s)
    assert json.loads(ask(s, "GET", "/v1/overrides")[2]) == [{"service": "web", "answer": "auto"}]
    assert "auto" in s.cli("ls", "--overrides").stdout and "answer=auto" in s.cli("events").stdout
    assert json.loads(ask(s, "PUT", "/v1/services/web?reset=yes")[2]) == {"removed": True} and is_balanced(s)
    assert s.call("OVERRIDE", "web", "ANSWER", "One") == 0 and len(s.ask("web.service.local")) == 1
    assert [s.call("OVERRIDE", "web", "RESET") for _ in range(2)] == [1, 0]
    assert json.loads(s.cli("set", "--json", "web", "--answer", "one").stdout) == {"override": "set", "balanced": True}


@pytest.mark.parametrize("name", ["answer", "reset"])
def test_instance_ids_that_are_keywords(server, name):
    s = server()
    add(s, name, "10.0.0.1")
    s.cli("set", "web", "--answer", "all")
    s.cli("set", "web", name, "--weight", 2)
    s.cli("set", "web", name, "--reset")
    assert ls(s, "--overrides") == [{"service": "web", "answer": "all"}]


def test_answer_mode_applies_at_all_nodes(cluster):
    c = cluster(nodes=2)
    fill_for_balancing(c[0])
    c[1].cli("set", "web", "--answer", "balanced")
    wait_until(lambda: ls(c[0], "--overrides"))
    assert is_balanced(c[0]) and is_balanced(c[1])
    c[1].stop()
    c[1].start()
    assert is_balanced(c[1])
    c[0].cli("set", "web", "--reset")
    wait_until(lambda: not ls(c[1], "--overrides"))
    assert not is_balanced(c[0]) and not is_balanced(c[1])


def test_every_view_shows_overrides(server):
    s = server()
    fill(s)
    override(s, s)
    assert ls(s, "--overrides") == json.loads(ask(s, "GET", "/v1/overrides")[2]) == [
        {"service": "web", "id": "a", "weight": 7, "priority": 2}, {"host": "2001:db8::2", "reason": "disk"}]
    for (b,) in (ls(s, "--host", "10.0.0.2"), json.loads(ask(s, "GET", "/v1/host-instances/10.0.0.2")[2])):
        assert (b["service"], b["id"], b["state"], b["host_drain"]) == ("web", "b", "maintenance", "disk")
    assert "maintenance  disk" in s.cli("ls", "--host", "10.0.0.2").stdout
    assert "7 (overrides 1; priority 2)" in s.cli("ls", "web").stdout
    assert "weight=7" in s.cli("export", "--format", "nginx").stdout
    assert "weight=7  token=" in s.cli("events").stdout and s.wait_log("reason=disk")
    (a,) = json.loads(ask(s, "GET", "/v1/health/service/web?passing")[2])
    assert a["Service"]["Weights"]["Passing"] == 7
    assert [service["name"] for service in ls(s)] == ["web"] and s.redis().info("registry")["instances"] == 2
    for path in ("catalog/services", "agent/services", "prometheus"):
        assert "overrides" not in ask(s, "GET", f"/v1/{path}")[2]


def test_every_balancer_follows_overrides(server):
    s = server()
    fill(s)
    s.call("OVERRIDE", "web", "a", "WEIGHT", 9)
    assert sum("10.0.0.1" in str(s.call("PICK", "web")) for _ in range(20)) == 18
    assert "10.0.0.1:80 weight 9" in s.cli("export", "--format", "haproxy").stdout
    assert f"0 {9 * 256} 80 a.web" in s.cli("export", "--format", "zone").stdout
    assert '"ServiceWeights":{"Passing":9,"Warning":9}' in ask(s, "GET", "/v1/catalog/service/web")[2]
    s.call("OVERRIDE", "web", "a", "PRIORITY", 1)
    assert "10.0.0.2" in str(s.call("PICK", "web"))
    (envoy,) = json.loads(ask(s, "POST", "/v3/discovery:endpoints", '{"resource_names": ["web"]}')[2])["resources"]
    assert [[e["load_balancing_weight"] for e in group["lb_endpoints"]] for group in envoy["endpoints"]] == [[1], [9]]


def test_overrides_do_not_change_the_capacity_of_a_region(server):
    s = server(config="[region eu]\nsubnets = 10.0.0.0/16\n[region us]\nsubnets = 10.2.0.0/16\n")
    fill(s)
    add(s, "c", "10.2.0.1")
    before = s.call("REGIONS", "web")
    s.call("OVERRIDE", "web", "a", "WEIGHT", 99)
    assert s.call("REGIONS", "web") == before


def test_service_files_consul_and_host_names(server, tmp_path):
    (tmp_path / "web.json").write_text('{"service": {"name": "web", "id": "f", "address": "10.0.0.1", "port": 80}}')
    s = server(options={"registry.services_dir": str(tmp_path)})
    register(s, "web", ID="c", Address="")
    for path, expected in (("instances/web/f?weight=3", {"f": (0, 3 * 256), "c": (0, 256)}),
                           ("agent/maintenance?enable=true", {"f": (0, 3)}),
                           ("instances/web/f?reset=yes", {"f": (0, 1)}),
                           ("hosts/10.0.0.1?drain=yes", {}), ("instances/web/c?weight=5", {}),
                           ("agent/maintenance?enable=false", {"c": (0, 5)})):
        assert ask(s, "PUT", f"/v1/{path}")[0] == 200 and served(s) == expected, path
    assert "has no instances" in s.cli("drain", "--host", "LocalHost").stderr
    add(s, "n", "localhost")
    assert [i["state"] for i in ls(s, "--host", "LOCALHOST")] == ["maintenance"]


def test_an_address_covers_host_names(server):
    s = server()
    add(s, "before", "localhost")
    wait_until(lambda: served(s))
    assert s.call("HOST", "127.0.0.1", "DRAIN") == 5
    add(s, "after", "localhost")
    wait_until(lambda: [i["state"] for i in ls(s, "--host", "127.0.0.1")] == ["maintenance"] * 2)
    assert served(s) == {}
    s.call("HOST", "127.0.0.1", "OFF")
    assert [i["state"] for i in ls(s, "web")] == ["passing"] * 2 and served(s)
    assert "also drain the address" in s.cli("drain", "--host", "localhost").stderr


def test_health_and_instance_drains_continue_during_maintenance(server):
    s = server()
    for name, status in (("a", "PASSING"), ("b", "CRITICAL"), ("c", "PASSING")):
        add(s, name, "10.0.0.1", "CHECK", "ttl 1h")
        s.call("HOST", "10.0.0.1", "DRAIN")
        s.call("REPORT", "web", name, status)
    s.call("DRAIN", "web", "c")
    assert served(s) == {} and s.call("EVENTS", "web") == []
    s.call("HOST", "10.0.0.1", "OFF")
    assert [i["state"] for i in ls(s, "web")] == ["passing", "critical", "draining"]


def test_invalid_input_changes_nothing(server):
    s = server()
    fill(s)
    before = s.call("AUDIT")
    for line, message in (("set web x --weight 2", 'no instance "x"'), ("set wbe a --reset", '"wbe"'),
                          *((f"set web a --priority 1 --weight={n}", "1 to 65535") for n in (0, 65536, -1, "5%", "")),
                          ("set web a --priority 65536", "0 to 65535"), ("set web a", "give a weight"),
                          ("set web a --reset --weight 2", "only reset"), ("set web a --weight 2 --weight 3", "once"),
                          *((f"{command} --host={host}", "invalid address") for command in ("ls", "drain")
                            for host in ("10.0.0", "10.0.0.256", "10.0.0.1:80", "10.0.0.0/8", "0.0.0.0", "",
                                         "10.0.0.l", "1O.0.0.1x")),
                          ("drain --host 10.0.0.1 --reason " + "x" * 201, "200 bytes"),
                          ("register Rollcall.Overrides 10.0.0.1 80 --ttl 0 --meta host=10.0.0.1", "is reserved"),
                          ("set web --answer even", "expected auto, balanced"), ("set wbe --answer all", '"wbe"'),
                          ("set web a --answer all", "whole service"), ("set web --weight 2", "missing instance ID"),
                          ("set web", "--answer or --reset"), ("set web --answer all --reset", "--answer or --reset"),
                          ("set rollcall.overrides --answer all", "no service"),
                          ("drain web a --reason x", "requires --host")):
        done = s.cli(*line.split(), check=False)
        assert done.returncode in (1, 2) and message in done.stderr, line
    for path in ("instances/web/a?weight=0", "instances/web/a?weight=2&drain=yes", "instances/web/a?reset=no",
                 "instances/web/a?weight=2&priorty=1", "instances/web/a?drain=yes&reason=x",
                 "services/web", "services/web?answer=", "services/web?answer=all&reset=yes", "services/web?reset=no",
                 "services/web?answer=all&weight=2", "instances/web/a?answer=all",
                 "hosts/10.0.0?drain=yes", "hosts/10.0.0.1", "hosts/10.0.0.1?weight=2", "agent/maintenance"):
        assert ask(s, "PUT", f"/v1/{path}")[0] == 400, path
    assert ask(s, "PUT", "/v1/instances/web/x?weight=2")[0] == 404
    assert s.call("AUDIT") == before


@pytest.mark.extended
def test_the_number_is_bounded(server):
    s = server()
    fill(s)
    pipe = s.redis().pipeline(transaction=False)
    for n in range(10001):
        pipe.execute_command("HOST", f"h{n}", "DRAIN")
    assert sum(isinstance(reply, Exception) for reply in pipe.execute(raise_on_error=False)) == 1
    assert "limit of 10000" in s.cli("drain", "--host", "10.0.0.1", check=False).stderr
    assert "LIMIT" in s.cli("set", "web", "a", "--weight", 2, check=False).stderr


@pytest.mark.extended
@pytest.mark.invariant
def test_a_token_cannot_use_all_overrides(server, tmp_path):
    tokens = tmp_path / "tokens"
    tokens.write_text("everybody - write=web\nother other-secret write=web\n")
    tokens.chmod(0o600)
    s = server(options={"access.tokens": str(tokens)})
    fill(s)
    pipe = s.redis().pipeline(transaction=False)
    for n in range(4501):
        pipe.execute_command("REGISTER", "web", "10.0.0.3", 80, "ID", f"i{n}")
        pipe.execute_command("OVERRIDE", "web", f"i{n}", "WEIGHT", 2)
        pipe.execute_command("DEREGISTER", "web", f"i{n}")
    (error,) = [reply for reply in pipe.execute(raise_on_error=False) if isinstance(reply, Exception)]
    assert "used its share" in str(error)
    assert ask(s, "PUT", "/v1/instances/web/a?weight=2&token=other-secret")[0] == 200


def test_cluster(cluster):
    c = cluster(nodes=2)
    fill(c[0])
    override(c[1], c[0])
    assert served(c[0]) == served(c[1]) == {"a": (2, 7)}
    assert "weight=7" in c[0].cli("events").stdout
    c[0].stop()
    wait_until(lambda: all(row["owner"] is None for row in listed(c[1], "web")))
    c[0].start()
    assert served(c[0]) == served(c[1]) == {"a": (2, 7)}
    undo(c[0])
    register(c[0], "web", ID="c", Address="10.0.0.3")
    add(c[0], "a", "10.0.0.1", "CHECK", "ttl 1h")  # records the node, but runs on another host
    c[0].call("REPORT", "web", "a", "PASSING")
    for enable in ("true", "false"):
        assert ask(c[0], "PUT", f"/v1/agent/maintenance?enable={enable}")[0] == 200
        wait_until(lambda: sorted(served(c[1])) == (["a", "b"] if enable == "true" else ["a", "b", "c"]))


def test_the_local_snapshot_includes_overrides(cluster):
    c = cluster(nodes=0)
    c.add("a", dns=f"127.0.0.1:{free_port()}", options={"server.state_dir": "{folder}", "etcd.snapshot_max_age": "1h"})
    fill(c[0])
    override(c[0], c[0])
    c[0].stop()
    c.etcd.stop()
    c[0].launch()
    c[0].wait_log("event=snapshot_loaded")
    wait_until(lambda: c[0].query("web.service.local", "A").rcode() == 0)
    assert served(c[0]) == {"a": (2, 7)}
