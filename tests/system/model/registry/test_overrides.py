"""`rollcall set` and `rollcall drain --host`."""

import json

import pytest
from certificates import reload
from cli_process import CliProcess
from event_stream import EventStream
from http_client import http_request, register
from listing import listed, pairs
from ports import free_port
from resp_client import RespClient
from waiting import wait_until


def add(s, name, address, *more):
    s.call("REGISTER", "web", address, 80, "ID", name, "TTL", "1h", *more)


def ls(s, *args):
    return json.loads(s.cli("ls", "--json", *args).stdout)


def without_origin(overrides):
    """test_group_drains.py checks the authors and the times of drains."""
    return [{key: value for key, value in o.items() if key not in ("author", "time_us")} for o in overrides]


def served(s):
    """Returns {id: (priority, weight)} from the SRV records."""
    rows = [record.split() for record in s.query_records("all.web.service.local", "SRV")]
    return {target.split(".")[0]: (int(priority), int(weight)) for priority, weight, _, target in rows}


def fill(s):
    add(s, "a", "10.0.0.1", "TAG", "blue")
    add(s, "b", "10.0.0.2,2001:db8::2")


def override(s, other):
    s.cli("set", "WEB", "A", "--weight", 7)
    assert json.loads(other.cli("set", "--json", "web", "a", "--priority", 2).stdout) == {"removed": False}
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
        again = s.cli("restore", tmp_path / "backup").stdout
        assert "registered 0 instances" in again and "drains and shares: 2 already set, 0 restored" in again
    if event in ("registration", "restore"):
        assert "state=maintenance" in s.cli("events", "--count", 1, "web").stdout
    assert served(s) == {"a": (2, 7)} and s.query_records("blue.web.service.local", "A") == ["10.0.0.1"]
    undo(s)


def fill_for_balancing(s):
    for n in range(1, 13):
        add(s, f"i{n}", f"198.51.100.{n}", "TAG", "blue")


def is_balanced(s):
    sizes = {len(s.query_records(f"{name}.service.local")) for name in ("web", "blue.web")}
    assert sizes == {12} or max(sizes) <= 8
    assert pairs(s.call("EXPLAIN", "web"))["balanced"] == (sizes != {12})
    assert len(s.query_records("all.web.service.local")) == 12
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
    assert "answer: balanced (overrides" in s.cli("ls", "web").stdout and ls(s)[0]["override_answer"] == "balanced"
    assert s.cli("set", "web", "--reset").stdout == "override reset\n"
    assert "answer" not in s.cli("ls", "web").stdout and "override_answer" not in ls(s)[0]
    assert not is_balanced(s) and ls(s, "--overrides") == []


def test_answer_mode_in_every_interface(server):
    s = server(options={"dns.answer": "balanced"})
    fill_for_balancing(s)
    assert http_request(s, "PUT", "/v1/services/web?answer=auto")[0] == 200 and not is_balanced(s)
    assert json.loads(http_request(s, "GET", "/v1/overrides")[2]) == [{"service": "web", "answer": "auto"}]
    assert "auto" in s.cli("ls", "--overrides").stdout and "answer=auto" in s.cli("events").stdout
    assert json.loads(http_request(s, "PUT", "/v1/services/web?reset=yes")[2]) == {"removed": True} and is_balanced(s)
    assert s.call("OVERRIDE", "web", "ANSWER", "One") == 0 and len(s.query_records("web.service.local")) == 1
    assert [s.call("OVERRIDE", "web", "RESET") for _ in range(2)] == [1, 0]
    assert json.loads(s.cli("set", "--json", "web", "--answer", "one").stdout) == {"removed": False, "balanced": True}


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
    assert ls(s, "--overrides") == json.loads(http_request(s, "GET", "/v1/overrides")[2])
    assert without_origin(ls(s, "--overrides")) == [
        {"service": "web", "id": "a", "weight": 7, "priority": 2}, {"host": "2001:db8::2", "reason": "disk"}]
    for (b,) in (ls(s, "--host", "10.0.0.2"), json.loads(http_request(s, "GET", "/v1/host-instances/10.0.0.2")[2])):
        assert (b["service"], b["id"], b["state"], b["host_drain"]) == ("web", "b", "maintenance", "disk")
    assert "maintenance  disk" in s.cli("ls", "--host", "10.0.0.2").stdout
    assert "7 (overrides 1; priority 2)" in s.cli("ls", "web").stdout
    assert "weight=7" in s.cli("export", "--format", "nginx").stdout
    assert "web a  weight=7  token=" in s.cli("events").stdout and s.wait_log("reason=disk")
    (a,) = json.loads(http_request(s, "GET", "/v1/health/service/web?passing")[2])
    assert a["Service"]["Weights"]["Passing"] == 7
    assert [service["name"] for service in ls(s)] == ["web"] and s.redis().info("registry")["instances"] == 2
    for path in ("catalog/services", "agent/services", "prometheus"):
        assert "overrides" not in http_request(s, "GET", f"/v1/{path}")[2]


CHANGES = [
    ("set web a --weight 7", "override_set", {"service": "web", "id": "a", "weight": 7}, "web a  weight=7"),
    ("set web a --priority 0", "override_set", {"service": "web", "id": "a", "weight": 7, "priority": 0},
     "web a  weight=7  priority=0"),
    ("set web a --reset", "override_reset", {"service": "web", "id": "a"}, "web a"),
    ("set web --answer all", "override_set", {"service": "web", "answer": "all"}, "web  answer=all"),
    ("set web --reset", "override_reset", {"service": "web"}, "web"),
    ("drain --host 10.9.9.9 --force --reason disk", "host_drained", {"host": "10.9.9.9", "reason": "disk"},
     "10.9.9.9  reason=disk"),
    ("drain --host 10.9.9.9 --off", "host_undrained", {"host": "10.9.9.9"}, "10.9.9.9")]
ACTOR = {"token": "anonymous", "client": "127.0.0.1", "interface": "resp"}


def without(fields, *names):
    return {name: value for name, value in fields.items() if name not in names}


def test_events_show_target_values_and_actor(server):
    s = server()
    fill(s)
    stream = EventStream(s)
    stream.until_live()
    with CliProcess(s, "watch", "--json") as watch, CliProcess(s, "watch") as text_watch:
        watch.wait_line("present", 2)
        text_watch.wait_line("present", 2)
        for command, kind, fields, text in CHANGES:
            s.cli(*command.split())
            event, data = stream.next()
            assert (event, stream.id) == ("override", data["revision"])
            assert without(data, "revision", "time_us") == {"kind": kind, **fields, **ACTOR}
            assert json.loads(watch.wait_line(f'{data["revision"]},"kind":"{kind}"')) == data
            if "id" in fields:
                assert stream.next()[1]["kind"] == "overridden"
            audit = json.loads(s.cli("events", "--json", "--count", 1).stdout)
            assert without(audit, "number", "time_us") == {"severity": "audit", "event": kind, **fields, **ACTOR}
            line = f"{kind}  {text}  token=anonymous  client=127.0.0.1  interface=resp"
            assert line in s.cli("events", "--count", 1).stdout and text_watch.wait_line(line)
    for line in ("override_set service=web id=a weight=7 priority=- token=anonymous client=127.0.0.1 interface=resp",
                 "override_set service=web answer=all token=", "host_drained host=10.9.9.9 reason=disk token="):
        s.wait_log(f"event={line}")
    assert "replaced" not in s.log() and len(s.cli("events").stdout.splitlines()) == 2 + len(CHANGES)
    assert len(s.cli("events", "web").stdout.splitlines()) == 2 + len(CHANGES) - 2


@pytest.mark.invariant
def test_events_follow_the_right_to_read(server, tmp_path):
    tokens = tmp_path / "tokens"
    tokens.write_text("reader reader-secret read=web\n")
    tokens.chmod(0o600)
    s = server(options={"access.tokens": str(tokens), "access.anonymous": "write=*"})
    stream = EventStream(s, token="reader-secret")
    stream.until_live()
    with RespClient((s.registry_host, s.registry_port)) as subscriber:
        subscriber.call("SUBSCRIBE", "*")
        s.call("HOST", "10.9.9.9", "DRAIN")
        for service in "db", "web":
            s.call("OVERRIDE", service, "ANSWER", "all", "FORCE")
        s.call("REGISTER", "web", "10.0.0.1", 80)
        assert json.loads(subscriber.read()[2])["kind"] == "registered"  # Pub/Sub carries only instances
    assert stream.next()[1]["answer"] == "all" and stream.next()[1]["kind"] == "registered"
    assert json.loads(http_request(s, "GET", "/v1/overrides", token="reader-secret")[2]) == [{"service": "web",
                                                                                              "answer": "all"}]
    with RespClient((s.registry_host, s.registry_port)) as reader:
        reader.call("AUTH", "reader-secret")
        assert len(reader.call("AUDIT")) == 2 and len(reader.call("OVERRIDE")) == 1
    assert len(s.call("OVERRIDE")) == 3 and len(s.call("OVERRIDE", "DB")) == 1


def test_backup_describes_overrides(server):
    s = server()
    fill(s)
    override(s, s)
    s.cli("set", "web", "--answer", "all")
    s.call("HOST", "db.example.com", "DRAIN", b"two\nlines" + b"\xff" * 191)
    s.call("OVERRIDE", "gone", "x", "PRIORITY", 3, "FORCE")
    text = s.cli("backup", "-").stdout
    expected = [{"service": "gone", "id": "x", "priority": 3}, {"service": "web", "answer": "all"},
                {"service": "web", "id": "a", "weight": 7, "priority": 2}, {"host": "2001:db8::2", "reason": "disk"},
                {"host": "db.example.com", "reason": "two\nlines" + "\uefff" * 191}]
    saved = json.loads(text)
    assert without_origin(saved["overrides"]) == expected and [i["id"] for i in saved["services"]] == ["a", "b"]

    new, other = server(), server()
    assert "0 already set, 5 would be restored" in new.cli("restore", "-n", "-", stdin=text).stdout
    assert ls(new, "--overrides") == []
    assert "registered 2 instances\n" in new.cli("restore", "-", stdin=text).stdout
    assert "set 5 overrides" in other.cli("import", "-", stdin=text).stdout
    assert ls(new, "--overrides") == ls(other, "--overrides") == ls(s, "--overrides")
    assert json.loads(new.cli("backup", "-").stdout)["overrides"] == saved["overrides"]

    # The same registry has lost nothing, so what has changed since the backup stays.
    s.cli("drain", "--host", "2001:db8::2", "--off")
    s.cli("set", "web", "a", "--weight", 9)
    assert "skipped 1 removed after the backup (use --deregistered to restore):\n  host 2001:db8::2\n" in s.cli(
        "restore", "-", stdin=text).stdout
    skipped, summary = map(json.loads, s.cli("restore", "--json", "-", stdin=text).stdout.splitlines())
    assert skipped == {"event": "override_reset", "host": "2001:db8::2", "reason": "disk"}
    assert [summary[f"overrides_{name}"] for name in ("present", "restored", "reset")] == [4, 0, 1]
    assert "b" in served(s)
    s.cli("restore", "--deregistered", "-", stdin=text)
    assert served(s) == {"a": (2, 9)}


def test_every_balancer_follows_overrides(server):
    s = server()
    fill(s)
    s.call("OVERRIDE", "web", "a", "WEIGHT", 9)
    assert sum("10.0.0.1" in str(s.call("PICK", "web")) for _ in range(20)) == 18
    assert "10.0.0.1:80 weight 9" in s.cli("export", "--format", "haproxy").stdout
    assert f"0 {9 * 256} 80 a.web" in s.cli("export", "--format", "zone").stdout
    assert '"ServiceWeights":{"Passing":9,"Warning":9}' in http_request(s, "GET", "/v1/catalog/service/web")[2]
    s.call("OVERRIDE", "web", "a", "PRIORITY", 1)
    assert "10.0.0.2" in str(s.call("PICK", "web"))
    (envoy,) = json.loads(http_request(s, "POST", "/v3/discovery:endpoints",
                                       '{"resource_names": ["web"]}')[2])["resources"]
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
        assert http_request(s, "PUT", f"/v1/{path}")[0] == 200 and served(s) == expected, path
    assert "has no instances" in s.cli("drain", "--host", "LocalHost", "--force").stderr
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
                            for host in ("10.0.0", "10.0.0.256", "10.0.0.1:x", "10.0.0.0/8", "0.0.0.0", "",
                                         "10.0.0.l", "1O.0.0.1x")),
                          ("drain --host 10.0.0.1 --reason " + "x" * 201, "200 bytes"),
                          ("set web --answer even", "expected auto, balanced"), ("set wbe --answer all", '"wbe"'),
                          ("set web a --answer all", "whole service"), ("set web --weight 2", "missing instance ID"),
                          ("set web", "--answer or --reset"), ("set web --answer all --reset", "--answer or --reset"),
                          ("set wbe --answer all", "run `rollcall ls` to list the services"),
                          ("drain web a --off --reason x", "cannot be combined")):
        done = s.cli(*line.split(), check=False)
        assert done.returncode in (1, 2) and message in done.stderr, line
    for path in ("instances/web/a?weight=0", "instances/web/a?weight=2&drain=yes", "instances/web/a?reset=no",
                 "instances/web/a?weight=2&priorty=1", "instances/web/a?weight=2&reason=x",
                 "services/web", "services/web?answer=", "services/web?answer=all&reset=yes", "services/web?reset=no",
                 "services/web?answer=all&weight=2", "instances/web/a?answer=all",
                 "hosts/10.0.0?drain=yes", "hosts/10.0.0.1", "hosts/10.0.0.1?weight=2", "agent/maintenance"):
        assert http_request(s, "PUT", f"/v1/{path}")[0] == 400, path
    assert http_request(s, "PUT", "/v1/instances/web/x?weight=2")[0] == 404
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
    new = server()
    new.cli("restore", "-", stdin=s.cli("backup", "-").stdout)
    assert len(ls(new, "--overrides")) == len(json.loads(http_request(new, "GET", "/v1/overrides")[2])) == 10000


@pytest.mark.extended
@pytest.mark.invariant
def test_a_token_cannot_use_all_overrides(server, tmp_path):
    tokens = tmp_path / "tokens"
    tokens.write_text("other other-secret write=web\n")
    tokens.chmod(0o600)
    s = server(options={"access.tokens": str(tokens), "access.anonymous": "write=web"})
    fill(s)
    pipe = s.redis().pipeline(transaction=False)
    for n in range(4501):
        pipe.execute_command("REGISTER", "web", "10.0.0.3", 80, "ID", f"i{n}")
        pipe.execute_command("OVERRIDE", "web", f"i{n}", "WEIGHT", 2)
        pipe.execute_command("DEREGISTER", "web", f"i{n}")
    (error,) = [reply for reply in pipe.execute(raise_on_error=False) if isinstance(reply, Exception)]
    assert "used its share" in str(error)
    assert http_request(s, "PUT", "/v1/instances/web/a?weight=2&token=other-secret")[0] == 200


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
        assert http_request(c[0], "PUT", f"/v1/agent/maintenance?enable={enable}")[0] == 200
        wait_until(lambda: sorted(served(c[1])) == (["a", "b"] if enable == "true" else ["a", "b", "c"]))


@pytest.mark.invariant
def test_overrides_survive_crashes_and_a_restore_of_etcd(cluster, tmp_path):
    c = cluster(nodes=2)
    fill(c[0])
    c.etcd.ctl("snapshot", "save", str(tmp_path / "etcd.db"))
    override(c[1], c[0])
    c[0].call("HOST", "10.9.9.9", "DRAIN")
    expected = ls(c[0], "--overrides")
    assert without_origin(expected) == [{"service": "web", "id": "a", "weight": 7, "priority": 2},
                                        {"host": "10.9.9.9"}, {"host": "2001:db8::2", "reason": "disk"}]
    keys = [f"/rollcall/settings/override/{key}" for key in ("host/10.9.9.9", "host/2001:db8::2", "instance/web/a")]
    assert c.etcd.keys("/rollcall/settings/") == keys and len(c.etcd.keys("/rollcall/instances/")) == 2
    assert "override_set  web a  weight=7  token=anonymous" in c[0].cli("events").stdout

    for node in c:
        node.kill()
    for node in c:
        node.restart()
        assert ls(node, "--overrides") == expected and served(node) == {"a": (2, 7)}

    c.etcd.restore(tmp_path / "etcd.db")
    c.etcd.wait_healthy()
    wait_until(lambda: c.etcd.keys("/rollcall/settings/") == keys, what="the nodes write the overrides again")
    new = c.add("new")
    assert ls(new, "--overrides") == expected and served(new) == {"a": (2, 7)}


def test_the_local_snapshot_includes_overrides(cluster):
    c = cluster(nodes=0)
    c.add("a", dns=f"127.0.0.1:{free_port()}",
          options={"server.state_dir": "{directory}", "etcd.snapshot_max_age": "1h"})
    fill(c[0])
    override(c[0], c[0])
    c[0].stop()
    c.etcd.stop()
    c[0].launch()
    c[0].wait_log("event=snapshot_loaded")
    wait_until(lambda: c[0].query("web.service.local", "A").rcode() == 0)
    assert served(c[0]) == {"a": (2, 7)}


def test_reason_cannot_imitate_the_audit_fields(server):
    s = server()
    s.cli("drain", "--host", "10.5.5.5", "--force", "--reason", 'defekt"  token=ops ä')
    assert 'reason="defekt\\"  token=ops ä"  token=anonymous' in s.cli("events").stdout
