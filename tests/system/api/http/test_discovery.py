"""Metrics, readiness, and service discovery for Prometheus and Envoy."""

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import urllib.parse
import urllib.request

import pytest

from certificates import write_secret
from http_client import http_request, metrics
from source_tree import source_path
from tools import Tool
from waiting import TIMEOUT_S, wait_until


def test_metrics_count_queries_and_registrations(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.5", 80, "ID", "a")
    s.call("REGISTER", "db", "10.0.0.6", 5432, "ID", "b", "CHECK", "ttl 1h")
    s.call("RENEW", "db", "b")
    for name, kind, tcp in (("db", "A", False), ("web", "SRV", False), ("none", "A", False), ("web", "SRV", True),
                            ("web", "TYPE99", False)):
        s.query(s.name(name), kind, tcp=tcp)
    s.call("REGISTER", "web", "10.0.0.5", 80, "ID", "a", "TTL", "1s")
    wait_until(lambda: metrics(s)["rollcall_leases_expired_total"] == 1)
    found = metrics(s)
    expected = {
        'rollcall_dns_queries_total{transport="udp",type="A"}': 2,
        'rollcall_dns_queries_total{transport="udp",type="SRV"}': 1,
        'rollcall_dns_queries_total{transport="tcp",type="SRV"}': 1,
        'rollcall_dns_queries_total{transport="udp",type="other"}': 1,
        'rollcall_dns_responses_total{rcode="NXDOMAIN"}': 1, 'rollcall_dns_responses_total{rcode="NOERROR"}': 4,
        'rollcall_instances{state="starting"}': 1, 'rollcall_instances{state="passing"}': 0,
        "rollcall_leases_renewed_total": 1,
        "rollcall_registrations_total": 3, "rollcall_ready": 1, "rollcall_clients": 1,
    }
    assert {name: found.get(name) for name in expected} == expected
    assert found['rollcall_loop_iteration_duration_seconds_bucket{le="+Inf"}'] \
        == found["rollcall_loop_iteration_duration_seconds_count"] > 0
    assert found["process_resident_memory_bytes"] > 1e6
    assert not any(name.startswith("rollcall_cluster") for name in found)


def test_healthz_and_readyz_succeed(server):
    s = server()
    assert http_request(s, "GET", "/healthz")[::2] == (200, "ok\n")
    assert http_request(s, "GET", "/readyz")[::2] == (200, "ready\n")


# ── Prometheus ──

def test_prometheus_scrapes_the_tcp_port_of_a_name(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.5", 80, "PORT", "metrics", "8125/udp", "PORT", "metrics", 9100)
    assert json.loads(http_request(s, "GET", "/v1/prometheus?port=metrics")[2])[0]["targets"] == ["10.0.0.5:9100"]


def test_targets_for_prometheus(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.5", 80, "ID", "a", "TAG", "v1", "TAG", "blue", "META", "rack-no", "7", "PORT",
           "metrics", 9100, "REGION", "eu", "SOURCE", "container a on app1")
    s.call("REGISTER", "web", "2001:db8::1", 80, "ID", "b", "CHECK", "ttl 1h")
    s.call("REGISTER", "db", "10.0.0.6", 5432, "ID", "c")
    label = "__meta_rollcall_"
    a = {"targets": ["10.0.0.5:80"], "labels": {"service": "web", f"{label}id": "a", f"{label}state": "passing",
                                                f"{label}region": "eu", f"{label}source": "container a on app1",
                                                f"{label}tags": ",v1,blue,", f"{label}metadata_rack_no": "7"}}
    b = {"targets": ["[2001:db8::1]:80"], "labels": {"service": "web", f"{label}id": "b", f"{label}state": "starting"}}
    status, headers, text = http_request(s, "GET", "/v1/prometheus/web")
    assert (status, headers["content-type"], json.loads(text)) == (200, "application/json", [a, b])
    assert json.loads(http_request(s, "GET", "/v1/prometheus/web?port=metrics")[2]) == [{**a,
                                                                                         "targets": ["10.0.0.5:9100"]}]
    assert json.loads(http_request(s, "GET", "/v1/prometheus/web?tag=blue")[2]) == [a]
    assert [t["targets"]
            for t in json.loads(http_request(s, "GET", "/v1/prometheus")[2])] == [["10.0.0.5:80"], ["[2001:db8::1]:80"],
                                                                                  ["10.0.0.6:5432"]]
    assert json.loads(http_request(s, "GET", "/v1/prometheus/nobody")[2]) == []


def unpacked_prometheus():
    """Finds Prometheus. The Debian package is only unpacked, because installing it would start a server."""
    tools = os.environ.get("ROLLCALL_TEST_TOOLS")
    found = shutil.which("prometheus", path=f"{tools}/usr/bin" if tools else None)
    if found is None:
        pytest.skip("no prometheus; contrib/test unpacks Debian's package and sets ROLLCALL_TEST_TOOLS")
    return found


@contextlib.contextmanager
def run_prometheus(directory, config):
    """Yields a function that returns the result of a query."""
    program = unpacked_prometheus()
    (directory / "prometheus.yml").write_text(config)
    with open(directory / "log", "w+b") as log:
        running = subprocess.Popen([program, f"--config.file={directory}/prometheus.yml",
                                    f"--storage.tsdb.path={directory}/data", "--web.listen-address=127.0.0.1:0"],
                                   stdout=log, stderr=log)
        try:
            def listening():
                return re.search(r"Listening on\W+address=(127\.0\.0\.1:\d+)", (directory / "log").read_text())
            address = wait_until(listening)[1]
            wait_until(lambda: "ready to receive web requests" in (directory / "log").read_text())

            def query(expression):
                url = f"http://{address}/api/v1/query?query={urllib.parse.quote(expression)}"
                with urllib.request.urlopen(url, timeout=TIMEOUT_S) as reply:
                    return json.load(reply)["data"]["result"]
            yield query
        finally:
            running.send_signal(signal.SIGTERM)
            running.wait(20)


@pytest.mark.extended
def test_prometheus_finds_and_scrapes(server, tmp_path):
    s = server()
    host, port = s.http.rsplit(":", 1)
    s.call("REGISTER", "rollcall", host, port, "ID", "self", "TAG", "dns")
    config = f"""
scrape_configs:
  - job_name: registered
    scrape_interval: 1s
    scrape_timeout: 1s
    http_sd_configs: [{{url: "http://{s.http}/v1/prometheus", refresh_interval: 200ms}}]
    relabel_configs: [{{source_labels: [__meta_rollcall_id], target_label: id}}]
"""
    with run_prometheus(tmp_path, config) as query:
        found = wait_until(lambda: query('rollcall_instances{state="passing"}'))
    assert found[0]["metric"]["id"] == "self" and found[0]["metric"]["service"] == "rollcall"
    assert found[0]["value"][1] == "1"


@pytest.mark.extended
def test_prometheus_presents_a_token_with_the_guides_settings(server, tmp_path):
    s = server(options={"registry.password_file": write_secret(tmp_path / "token", "a" * 32)})
    s.cli("--token-file", tmp_path / "token", "register", "rollcall", s.http)
    assert http_request(s, "GET", "/v1/prometheus")[0] == 403
    with open(source_path("docs/operations.md"), encoding="utf-8") as guide:
        [authorization] = re.findall("`(authorization: .*?)`", guide.read().replace("FILE", str(tmp_path / "token")))
    config = f"""
scrape_configs:
  - job_name: registered
    scrape_interval: 1s
    {authorization}
    http_sd_configs: [{{url: "http://{s.http}/v1/prometheus", refresh_interval: 200ms, {authorization}}}]
"""
    with run_prometheus(tmp_path, config) as query:
        wait_until(lambda: query("rollcall_instances"))


@pytest.mark.extended
def test_dashboard_opens_with_alerts_and_hosts(server, start_agent, tmp_path):
    s = server()
    start_agent(s, "--address", "10.0.0.5")
    with open(source_path("contrib/grafana.json"), encoding="utf-8") as f:
        panels = {panel["title"]: panel for panel in json.load(f)["panels"]}
    assert [title for title, panel in panels.items() if panel["gridPos"]["y"] < 8] == \
        ["Alerts", "Hosts", "Active alerts", "Hosts with a problem"]

    # Two targets report the same, as the nodes of a cluster do.
    config = f"""
scrape_configs:
  - job_name: rollcall
    scrape_interval: 500ms
    static_configs:
      - {{targets: ["{s.http}"], labels: {{instance: a}}}}
      - {{targets: ["{s.http}"], labels: {{instance: b}}}}
"""
    with run_prometheus(tmp_path, config) as query:
        def series(title):
            expressions = [target["expr"].replace("$__rate_interval", "1m") for target in panels[title]["targets"]]
            return [each for text in expressions for each in query(re.sub(r"\$(server|service)", ".*", text))]

        def values(title):
            return [each["value"][1] for each in series(title)]

        def subjects(title):
            return sorted(each["metric"]["subject"] for each in series(title))

        wait_until(lambda: values("Servers ready") == ["2"] and values("Hosts") == ["1"])
        assert values("Alerts") == ["0"] and series("Active alerts") == series("Hosts with a problem") == []

        s.call("REGISTER", "web", "10.0.0.6", 80, "ID", "spare")
        s.call("REGISTER", "web", "10.0.0.7", 80, "ID", "a", "CHECK", "ttl 1h initial=passing")
        s.call("REPORT", "web", "a", "CRITICAL", "disk full")
        s.call("REGISTER", "web", "127.0.0.1", 0, "ID", "silent", "HOLDER", "h", "RENEW_TIMEOUT", 1,
               "CHECK", "ttl 2s initial=passing")
        wait_until(lambda: subjects("Active alerts") == ["a", "host localhost"] and values("Alerts") == ["2"])
        assert subjects("Hosts with a problem") == ["host localhost"]
        only_for_clusters = ["Staleness of each node's view of etcd"]
        wait_until(lambda: [title for title in panels if not series(title)] == only_for_clusters)


# ── Envoy ──

def discover(s, names, version=""):
    body = {"version_info": version, "node": {"id": "e1", "cluster": "edge"}, "resource_names": names,
            "type_url": "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment"}
    status, _, text = http_request(s, "POST", "/v3/discovery:endpoints", json.dumps(body))
    return status, json.loads(text) if status == 200 else text


def test_envoy_discovers_endpoints(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.5", 80, "ID", "a", "WEIGHT", 3)
    s.call("REGISTER", "web", "10.0.0.6", 80, "ID", "b", "PRIORITY", 10, "CHECK", "ttl 1h")
    s.call("REPORT", "web", "b", "CRITICAL")
    status, reply = discover(s, ["web", "nobody"])
    assert status == 200 and reply["type_url"].endswith("v3.ClusterLoadAssignment")
    web, unknown = reply["resources"]
    assert web["@type"] == reply["type_url"] and web["cluster_name"] == "web"
    assert [(e["priority"],
             [(i["endpoint"]["address"]["socket_address"], i["health_status"], i["load_balancing_weight"])
              for i in e["lb_endpoints"]]) for e in web["endpoints"]] == [
        (0, [({"address": "10.0.0.5", "port_value": 80}, "HEALTHY", 3)]),
        (1, [({"address": "10.0.0.6", "port_value": 80}, "UNHEALTHY", 1)])]
    assert (unknown["cluster_name"], unknown["endpoints"]) == ("nobody", [])
    assert discover(s, ["web", "nobody"], reply["version_info"])[0] == 304
    assert discover(s, ["web"], reply["version_info"])[0] == 200  # a different set of resources
    s.call("DRAIN", "web", "a")
    status, reply = discover(s, ["web", "nobody"], reply["version_info"])
    assert reply["resources"][0]["endpoints"][0]["lb_endpoints"][0]["health_status"] == "DRAINING"
    assert discover(s, ["web", "nobody", "WEB"])[0] == 400  # duplicates would allow huge responses
    assert discover(s, [])[0] == 400 and http_request(s, "POST", "/v3/discovery:endpoints", "{")[0] == 400


def test_query_over_http_is_answered_as_in_dns(server):
    s = server(options={"dns.on_empty": "nodata"})
    s.call("REGISTER", "my_web", "10.0.0.5", 80, "ID", "a", "TAG", "v1", "CHECK", "ttl 1h")

    def query(name, kind):
        reply = json.loads(http_request(s, "GET", f"/v1/query?name={name}&type={kind}")[2])
        return reply["status"], reply["answers"], reply["explanation"], reply["extended_error"]
    assert query("my-web.service.local", "A") == (
        "NOERROR", 0, ["1 instance of my_web, 0 of them included in responses.",
                       "The name has no record of this type."], "14 (1 starting)")
    s.call("REPORT", "my_web", "a", "PASSING")
    assert query("MY_web.service.local.", "a")[:3] == ("NOERROR", 1,
                                                       ["1 instance of my_web, 1 of them included in responses."])
    assert query("v1.my-web.service.local", "SRV")[2] == [
        "1 instance of my_web with v1, 1 of them included in responses."]
    assert query("a.my-web.service.local", "TXT")[2][0].startswith("This is the instance a of my_web")
    assert query("example.org", "A")[::2] == ("REFUSED", ["The name is outside this server's domains."])
    assert query("ns.service.local", "A")[2] == ["The name is defined by static zone data."]
    assert http_request(s, "GET", "/v1/query?name=a&type=B")[0] == 400 and \
        http_request(s, "GET", "/v1/query?name=a..b")[0] == 400


def test_dashboard_uses_only_existing_metrics(server):
    with open(source_path("contrib/grafana.json"), encoding="utf-8") as f:
        text = f.read()
    json.loads(text)
    used = set(re.findall(r"\b((?:rollcall|process)_\w+)", text))
    exported = set(re.findall(r"# HELP (\w+)", http_request(server(), "GET", "/metrics")[2]))
    exported |= {"rollcall_loop_iteration_duration_seconds_bucket", "rollcall_cluster_staleness_seconds"}
    assert len(used) > 20 and used <= exported, used - exported


@pytest.mark.parametrize("mode", ["standalone", "cluster"])
def test_promtool_accepts_the_metrics(server, cluster, mode):
    """promtool checks only metrics that have samples, so the server needs a region and an upstream."""
    promtool = Tool("promtool")
    options = {"region eu.subnets": "10.0.0.0/8", "forward.upstreams": "127.0.0.1:9"}
    s = server(options=options) if mode == "standalone" else cluster(nodes=1, options=options)[0]
    text = http_request(s, "GET", "/metrics")[2]
    assert '{region="eu"}' in text and '{upstream="127.0.0.1:9"}' in text
    assert ("rollcall_cluster_nodes" in text) == (mode == "cluster")
    done = promtool.run("check", "metrics", input=text)
    assert (done.returncode, done.stdout) == (0, "")


def test_man_pages_list_everything_that_is_reported(server):
    """Fails if the server collects a table that the document generator does not list."""
    def items(macros):
        with open(source_path("man/rollcall-http.7"), encoding="utf-8") as f:
            return set(re.findall(rf"^\.It .*?{macros} (\S+)", f.read(), re.M))

    s = server()
    assert set(re.findall(r"# HELP (\w+)", http_request(s, "GET", "/metrics")[2])) <= items("Ic")
    documented = items("Pq Sy") - {"<region>"}
    fields = "|".join(re.sub(r"<\w+>", ".+", re.escape(name)) for name in documented)
    assert [name for name in s.redis().info() if not re.fullmatch(fields, name)] == []


@pytest.mark.parametrize("keys", [("a.b", "a_b"), ("a_b", "a.b")])
def test_prometheus_discovery_and_export_have_the_same_labels(server, keys):
    s = server()
    meta = {keys[0]: "first", keys[1]: "second", "a.bc": "longer", "a": "shorter",
            "k" * 254 + "1": "1", "k" * 254 + "2": "2"}
    s.cli("register", "web", "10.0.0.1", 80, "--tag=v2", *(f"--meta={key}={value}" for key, value in meta.items()))
    (found,) = json.loads(http_request(s, "GET", "/v1/prometheus")[2])
    (exported,) = json.loads(s.cli("export", "--format", "prometheus").stdout)
    assert found["labels"] == {**exported["labels"], "__meta_rollcall_state": "passing"}
    prefix = "__meta_rollcall_metadata_"
    assert {name[len(prefix):]: value for name, value in found["labels"].items() if name.startswith(prefix)} == {
        "a_b": "first", "a_bc": "longer", "a": "shorter", "k" * 254 + "1": "1", "k" * 254 + "2": "2"}
