"""Registration through Consul's agent and catalog endpoints. The values in TestLikeConsul are those of Consul 1.7.3."""

import concurrent.futures
import json

import pytest
import redis

from http_client import http_request, register
from waiting import wait_until

TTL = {"TTL": "1h"}
SQLITE = {"store.type": "sqlite", "store.path": "{directory}/registry.db"}
NODE = {"Node": "ext", "Address": "10.0.0.9"}


def put(s, path, headers=None, **body):
    status, _, text = http_request(s, "PUT", "/v1/" + path, json.dumps(body), headers=headers)
    assert status == 200, text


def get(s, path):
    return json.loads(http_request(s, "GET", "/v1/" + path)[2])


def checks(s, field="Status", path="agent/checks"):
    found = get(s, path)
    return {c["CheckID"]: c[field] for c in (found.values() if isinstance(found, dict) else found)}


def addresses(s, name):
    return sorted(s.query_records(f"{name}.service.local", "A"))


class TestLikeConsul:
    @pytest.mark.parametrize("name", ["web", "w1", "web:80", "host/web 1:2"])
    def test_ttl_checks_are_independent(self, server, name):
        s = server()
        assert register(s, "web", ID=name, Checks=[TTL, TTL]) == 200
        put(s, f"agent/check/fail/service:{name}:1".replace(" ", "%20"))
        put(s, f"agent/check/pass/service:{name}:2".replace(" ", "%20"))
        assert register(s, "web", ID=name, Checks=[TTL, TTL], Tags=["new"]) == 200
        assert checks(s) == {f"service:{name}:1": "critical", f"service:{name}:2": "passing"}
        assert http_request(s, "GET", "/v1/agent/health/service/name/web")[0] == 503
        put(s, f"agent/check/deregister/service:{name}:1".replace(" ", "%20"))
        assert checks(s) == {f"service:{name}:2": "passing"}

    def test_maintenance_is_a_critical_check(self, server):
        s = server()
        assert register(s, "web", ID="w1") == 200
        put(s, "agent/service/maintenance/w1?enable=true")
        assert checks(s) == {"_service_maintenance:w1": "critical"}
        put(s, "agent/service/maintenance/w1?enable=false")
        assert checks(s) == {}
        s.call("HOST", get(s, "agent/services")["w1"]["Address"], "DRAIN", "new disk")
        assert checks(s, "Notes") == {"_service_maintenance:w1": "new disk"}

    def test_tags_with_symbols_are_in_dns(self, server):
        s, tags = server(), ["env=prod", "a:b", "v1+b", "a/b"]
        assert register(s, "web", Tags=tags) == register(s, "web", ID="untagged", Address="10.0.0.2") == 200
        assert [addresses(s, f"{tag}.web") for tag in tags] == [["10.0.0.1"]] * len(tags)

    def test_status_follows_the_check_id(self, server):
        s = server()
        register(s, "a", Checks=[TTL, {**TTL, "Status": "passing", "Name": "x", "Notes": "n"}])
        assert checks(s, "Name") == {"service:a:1": "Service 'a' check", "service:a:2": "x"}
        assert checks(s, "Notes") == {"service:a:1": "", "service:a:2": "n"}
        put(s, "agent/check/warn/service:a:1?note=w")
        register(s, "a", Checks=[{"TTL": "2h", "Status": "passing"}, TTL, TTL])
        assert checks(s) == {"service:a:1": "warning", "service:a:2": "passing", "service:a:3": "critical"}
        assert checks(s, "Output")["service:a:1"] == "w"

    def test_heartbeat_does_not_renew_another_check(self, server):
        s = server()
        register(s, "a", Checks=[TTL, {"TTL": "300ms", "Status": "passing"}])
        wait_until(lambda: put(s, "agent/check/pass/service:a:1") or checks(s)["service:a:2"] == "critical")

    def test_checks_are_kept_unless_replaced(self, server):
        s = server()
        register(s, "a", ID="a1", Check=TTL)
        put(s, "agent/check/register", Name="e", ID="", ServiceID="a1", **TTL)
        put(s, "agent/check/pass/e")
        put(s, "agent/service/register?replace-existing-checks=false", Name="a", ID="a1", Port=81)
        assert checks(s) == {"service:a1": "critical", "e": "passing"}
        register(s, "renamed", ID="a1")
        assert set(checks(s)) == {"service:a1", "e"}
        put(s, "agent/service/register?replace-existing-checks", Name="renamed", ID="a1", Check={}, Checks=[TTL])
        assert checks(s) == {"service:a1": "critical"}

    def test_concurrent_check_registrations_are_all_kept(self, server):
        s = server(options=SQLITE)
        register(s, "a")
        with concurrent.futures.ThreadPoolExecutor(12) as pool:
            list(pool.map(lambda n: put(s, "agent/check/register", Name=f"c{n}", ServiceID="a", **TTL), range(12)))
        assert len(checks(s)) == 12

    def test_similar_ids_stay_distinct(self, server):
        s = server()
        ids = ["web-1", "Web-1", "web_1", "web:a_b", "web:a-b", "Web:a-b", "x" * 400 + "1", "x" * 400 + "2", "é"]
        for one in ids * 2:
            assert register(s, "web", ID=one, Check=TTL) == 200
        assert set(checks(s)) == {f"service:{one}" for one in ids}

    def test_agent_returns_what_was_registered(self, server):
        """Nomad registers a service again as long as one of these fields differs."""
        s = server()
        own = {"Address": "10.0.0.1", "Port": 80}
        for fields in [
            {"Tags": ["a", "a", "A", "", "udp", "id", "t" * 300, "traefik.http.routers.a.rule=Host(`a.example`)"]},
            {"Tags": [f"t{n}" for n in range(40)], "EnableTagOverride": True, "Meta": {"a": "1", "A": ""}},
            {"Meta": {f"{n:0128}": "v" * 512 for n in range(64)}},
            {"Weights": {"Passing": 3, "Warning": 0}},
            {"Address": "", "Port": 0},
            {"TaggedAddresses": {"grpc": {"Address": "grpc://10.0.0.1:9000?isSecure=false", "Port": 9000},
                                 "lan_ipv4": own, "wan_ipv4": {"Address": "192.0.2.1", "Port": 0}}},
        ]:
            assert register(s, "shop.cart", ID="id", **fields) == 200
            put(s, "agent/check/register", Name="c", ServiceID="id", **TTL)
            assert {key: get(s, "agent/services")["id"][key] for key in fields} == fields

    def test_unset_fields_are_accepted(self, server):
        s = server()
        put(s, "agent/service/register", Name="a", Kind="", Connect={"Native": False, "SidecarService": None},
            Proxy={"MeshGateway": {}, "Expose": {}}, Check={"HTTP": "", "Status": None}, Checks=None, Meta={"a": None})
        assert get(s, "agent/services")["a"]["Meta"] == {"a": ""} and checks(s) == {}

    def test_catalog_checks_keep_their_stated_status(self, server):
        s = server()
        path = "health/checks/db"
        put(s, "catalog/register", **NODE, Service={"Service": "db"}, Checks=[
            {"Name": "c1", "ServiceID": "db", "Status": "passing", "Output": "o"},
            {"CheckID": "c2", "ServiceID": "db"}])
        put(s, "catalog/register", **NODE, Service={"Service": "db"})
        assert checks(s, path=path) == {"c1": "passing", "c2": "critical"}
        assert checks(s, "Output", path) == {"c1": "o", "c2": ""}
        assert get(s, "health/service/db?passing") == []
        put(s, "catalog/register", **NODE, Check={"CheckID": "c2", "ServiceID": "db", "Status": "passing"})
        assert len(get(s, "health/service/db?passing")) == 1
        put(s, "catalog/deregister", Node="ext", CheckID="c1")
        assert checks(s, path=path) == {"c2": "passing"}

    def test_catalog_node_has_its_own_address_and_metadata(self, server):
        s = server()
        put(s, "catalog/register", **NODE, NodeMeta={"rack": "1"}, Service={"Service": "a", "Address": "10.0.0.1"})
        put(s, "catalog/register", Node="ext", SkipNodeUpdate=True, Service={"Service": "b"})
        for name in "ab":
            assert [(i["Address"], i["NodeMeta"]) for i in get(s, f"catalog/service/{name}")] == [
                ("10.0.0.9", {"rack": "1"})]


def test_unsupported_fields_are_rejected(server):
    s = server()
    db = {**NODE, "Service": {"Service": "db"}}
    requests = [("agent/service/register", {"Name": "a", **more}, word) for more, word in [
        ({"Namespace": "x"}, "namespace"), ({"Partition": "x"}, "partition"), ({"Kind": "mesh-gateway"}, "Connect"),
        ({"Connect": {"SidecarService": {}}}, "Connect"), ({"Connect": {"Native": True}}, "Connect"),
        ({"Proxy": {"DestinationServiceName": "b"}}, "Connect"), ({"Chek": TTL}, 'did you mean "check"'),
        ({"Weights": {"Passing": 1, "Warning": 70000}}, "65535"), ({"Meta": {"consul-x": "1"}}, "reserved"),
        ({"TaggedAddresses": {"a": "b"}}, "expected"), ({"ID": "x" * 513}, "512"),
        ({"Tags": ["t" * 4000] * 17}, "total"),
    ]] + [
        ("agent/check/register", {"Name": "disk", **TTL}, "node-level"),
        ("catalog/register", {**db, "Check": {"Name": "disk", "Status": "critical"}}, "node-level"),
        ("catalog/register", {**db, "Check": {"Name": "c", "ServiceID": "other"}}, "Missing service"),
        ("catalog/register", {**db, "Datacenter": "other"}, "No path"),
        ("catalog/deregister", {**NODE, "Namespace": "x"}, "namespace"),
    ]
    for path, body, word in requests:
        status, _, text = http_request(s, "PUT", "/v1/" + path, json.dumps(body))
        assert status >= 400 and word in text, text
    assert get(s, "catalog/services") == {}
    assert register(s, "a", Namespace="default", Partition="default") == 200


def test_names_do_not_capture_each_other(server):
    s = server()
    register(s, "primary.db", Address="10.0.0.66")
    assert addresses(s, "primary.db") == addresses(s, "primary\\.db") == []
    register(s, "db", ID="a", Tags=["primary", "primary", "tcp", "a", "b"])
    register(s, "db", ID="b", Address="10.0.0.2")
    assert addresses(s, "primary.db") == addresses(s, "tcp.db") == addresses(s, "a.db") == ["10.0.0.1"]
    assert addresses(s, "b.db") == ["10.0.0.2"]
    assert len(s.query_records("_db._tcp.service.local", "SRV")) == 2
    assert len(get(s, "health/service/primary.db?passing")) == 1
    assert s.cli("pick", "primary.db").stdout == "10.0.0.66:80\n"
    put(s, "agent/service/deregister/b")
    assert addresses(s, "b.db") == ["10.0.0.1"]


def test_warning_weight_applies_to_srv_records(server):
    s = server()
    register(s, "web", Weights={"Passing": 10, "Warning": 1}, Check=TTL)
    for verb, weight in ("pass", 10), ("warn", 1), ("pass", 10):
        put(s, f"agent/check/{verb}/service:web")
        assert s.query("web.service.local", "SRV").answer[0][0].weight == weight


def test_protocol_reports_to_one_check(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", 0, "CHECK", "ttl 1h", "CHECK", "ttl 2h")
    s.call("REPORT", "web", "a", "WARNING")
    put(s, "agent/check/pass/service:web:a:2")
    put(s, "agent/check/register", Name="e", ServiceID="web:a", **TTL)
    assert list(checks(s).values()) == ["warning", "passing", "critical"]
    s.cli("report", "--check", "e", "web", "a", "passing")
    s.call("REPORT", "web", "a", "CRITICAL", "CHECK", 1)
    assert list(checks(s).values()) == ["critical", "passing", "passing"]
    with pytest.raises(redis.ResponseError, match='no ttl check "4"'):
        s.call("REPORT", "web", "a", "PASSING", "note", "CHECK", 4)


@pytest.mark.invariant
def test_identity_survives_restart_and_backup(server):
    s, other = server(options=SQLITE), server()
    register(s, "web", Tags=["", "a", "a"], Meta={f"{n:0128}": "v" * 512 for n in range(64)},
             Checks=[{**TTL, "Status": "passing", "Notes": "two\nlines"}] * 2)
    put(s, "agent/check/fail/service:web:1")
    put(s, "catalog/register", **NODE, Service={"Service": "db"},
        Check={"Name": "c", "ServiceID": "db", "Status": "warning"})
    before = get(s, "agent/services"), checks(s, "Notes"), {"c": "warning"}
    s.restart()
    other.cli("import", "-", stdin=s.cli("export").stdout)
    for one in s, other:
        assert (get(one, "agent/services"), checks(one, "Notes"), checks(one, path="health/checks/db")) == before
    put(s, "agent/check/pass/service:web:2")
    assert addresses(s, "web") == []
    put(s, "agent/check/pass/service:web:1")
    assert addresses(s, "web") == ["10.0.0.1"]


@pytest.mark.seconds(120)
def test_heartbeat_through_another_node_selects_its_check(cluster):
    c = cluster(nodes=2)
    remote = {"X-Forwarded-For": "10.0.0.1"}
    put(c[0], "agent/service/register", remote, Name="web", ID="w", Tags=["", "w"], Checks=[TTL, TTL])
    put(c[0], "catalog/register", **NODE, Service={"Service": "db"}, Check={"Name": "c", "ServiceID": "db"})
    assert get(c[1], "health/service/db?consistent&passing") == []
    put(c[1], "agent/check/fail/service:w:1?note=down", remote)
    put(c[1], "agent/check/pass/service:w:2", remote)
    assert checks(c[0], path="health/checks/web") == {"service:w:1": "critical", "service:w:2": "passing"}
    put(c[1], "catalog/register", **NODE, Check={"Name": "c", "ServiceID": "db", "Status": "passing"})
    assert len(get(c[0], "health/service/db?consistent&passing")) == 1


def test_agent_configuration_file_is_loaded(server, tmp_path):
    (tmp_path / "a.json").write_text(json.dumps({
        "datacenter": "dc1", "retry_join": ["10.0.0.1"], "ports": {"dns": 53},
        "services": [{"name": "web", "id": "host:web", "port": 80, "check": {"ttl": "1h", "notes": "n"}}],
        "service": [{"name": "job"}],
        "checks": [{"name": "disk", "service_id": "host:web", "ttl": "1h"}]}))
    s = server(options={"registry.services_dir": str(tmp_path)})
    assert checks(s, "Notes") == {"service:host:web": "n", "disk": ""}
    put(s, "agent/check/pass/disk")
    assert get(s, "health/service/web?passing") == []
    put(s, "agent/check/pass/service:host:web")
    assert len(get(s, "health/service/web?passing")) == len(get(s, "health/service/job?passing")) == 1
    (tmp_path / "b.hcl").write_text('service { name = "db" }')
    (tmp_path / "c.json").write_text('{"check": {"id": "c", "service_id": "db", "ttl": "1h"}}')
    s.wait_log("b.hcl: HCL is not supported")
    s.wait_log("no file has a service with the ID")


def test_ttl_and_interval_may_exceed_a_day(server):
    s = server()
    put(s, "agent/service/register", Name="backup", Check={"TTL": "48h"})
    put(s, "agent/check/pass/service:backup")
    assert len(get(s, "health/service/backup?passing")) == 1
    put(s, "agent/service/register", Name="web", Check={"TCP": "127.0.0.1:1", "Interval": "168h"})
    wait_until(lambda: "refused" in checks(s, "Output")["service:web"])


def test_node_meta_applies_to_the_whole_node(server):
    s = server()
    for name, meta in (("a", {"rack": "x", "old": ""}), ("b", {"rack": "x"}), ("c", {"rack": "y"})):
        put(s, "catalog/register", **NODE, NodeMeta=meta, Service={"Service": name})
    put(s, "catalog/register", **NODE, SkipNodeUpdate=True, Service={"Service": "d"})
    assert sorted(get(s, "catalog/services?node-meta=rack:y")) == ["a", "b", "c", "d"]
    assert get(s, "catalog/service/a")[0]["NodeMeta"] == {"rack": "y"}
    put(s, "catalog/register", **NODE, NodeMeta={"rack": "z"}, Check={"CheckID": "k", "ServiceID": "a"})
    assert len(get(s, "catalog/services?node-meta=rack:z")) == 4
    for invalid in ({"NodeMeta": "rack"}, {"Node": get(s, "catalog/nodes")[0]["Node"], "NodeMeta": {"rack": "x"}}):
        body = json.dumps({**NODE, "Service": {"Service": "e"}, **invalid})
        assert http_request(s, "PUT", "/v1/catalog/register", body)[0] == 400


class TestLargeInstances:
    TAGS = ["t" * 255] * 256

    def test_backup_is_restored_with_default_settings(self, server):
        s, other = server(), server()
        probe = {"HTTP": "http://127.0.0.1:1/", "Interval": "1h", "Method": "POST", "Body": "b" * 1900}
        assert register(s, "web", Address="127.0.0.1", Tags=self.TAGS, Checks=[probe] * 16,
                        Meta={f"{k:0255}": "v" * 340 for k in range(100)}) == 200
        s.cli("backup", s.path("backup.json"))
        other.cli("restore", s.path("backup.json"))
        assert other.cli("export").stdout == s.cli("export").stdout

    def test_expensive_filter_is_streamed(self, server):
        s = server()
        for k in range(10):
            assert register(s, "web" if k < 9 else "db", ID=f"i{k}", Tags=self.TAGS[1:] + [f"v{k}"]) == 200
        query = "?filter=ServiceID+matches+%22[089]%22"
        _, headers, text = http_request(s, "GET", "/v1/catalog/service/web" + query)
        assert headers["transfer-encoding"] == "chunked" and int(headers["x-consul-index"]) > 0
        assert [i["ServiceID"] for i in json.loads(text)] == ["i0", "i8"]
        assert get(s, "catalog/services" + query) == {"web": [self.TAGS[0], "v0", "v8"], "db": [self.TAGS[0], "v9"]}

    def test_tag_has_at_most_16_labels_in_dns(self, server):
        s = server()
        assert register(s, "web", Tags=["a." * 15 + "a", "b." * 16 + "b"]) == 200
        assert addresses(s, "a." * 16 + "web") and not addresses(s, "b." * 17 + "web")


def test_address_is_normalized(server):
    s = server()
    for sent, stored in ("localhost.", "localhost"), ("[fd00::1]", "fd00::1"):
        assert register(s, "web", Address=sent) == 200
        assert get(s, "agent/service/web")["Address"] == stored
    assert {register(s, "web", Address=bad) for bad in (".", "a..", "[", "[]", "[:]", "[a]")} == {400}


def test_long_removal_time(server):
    s = server()
    for after, spec in ("720h", "ttl 1h remove=30d mode=consul"), ("8760h", "ttl 1h"):
        assert register(s, "web", Check={**TTL, "DeregisterCriticalServiceAfter": after}) == 200
        assert repr(spec) in repr(s.call("LIST", "web"))


@pytest.mark.invariant
def test_probe_can_read_the_api_but_not_write(server):
    s = server()
    register(s, "victim", Check=TTL)
    for method, path, status in (("PUT", "v1/agent/service/deregister/victim", "403"),
                                 ("GET", "v1/agent/check/pass/service:victim", "403"), ("GET", "healthz", "200")):
        name = f"{method}-{status}"
        register(s, name, Address="127.0.0.1", Check={"HTTP": f"http://{s.http}/{path}", "Method": method,
                                                      "Interval": "100ms", "Header": {"Rollcall-Probe": [""]}})
        wait_until(lambda: f"HTTP {status}" in checks(s, "Output")[f"service:{name}"])
    assert checks(s)["service:victim"] == "critical"
