"""The storage and write rate quotas of tokens. tests/unit/model/registry/test_quota.c tests the accounting."""

import json
import signal

import pytest

from access_fixture import connect, private_file, run, secret, token_file
from http_client import http_request, metrics
from listing import listed
from memory import MEASURED, resident_kb, scaled_kb
from quota_fixture import LARGE, MIB, dotted_tags, until_refused, usage
from resp_client import Error
from waiting import wait_until


def put(s, target, body=None):
    status, _, text = http_request(s, "PUT", target, json.dumps(body), secret("writer"))
    return status, text


def test_dotted_tags_are_charged_what_they_cost(server, tmp_path):
    s = server(options={"access.tokens": token_file(tmp_path)}, env=MEASURED)
    before = resident_kb(s.pid)
    with connect(s, "writer") as c:
        _, error = until_refused(lambda i: c.call("REGISTER", "payroll", "10.0.0.1", i + 1, *dotted_tags(i)), 300)
    assert f'QUOTA token "writer" would exceed its storage quota of {96 * MIB} bytes' in error
    assert resident_kb(s.pid) - before < scaled_kb(s.pid, 96 * 1024)


def assert_fits(s, n, total):
    """Asserts that the writer's `n` instances take no more than their part of what `total` instances may."""
    used = usage(s, "writer")
    assert used["stored_bytes"] / n * total < used["storage_quota"]
    assert used["written_bytes"] / n * total < used["rate_quota"] * 600


def test_an_import_fits_the_defaults(server, tmp_path):
    s = server(options={"access.tokens": token_file(tmp_path, writer="write=*")})
    services = [{"name": f"service-{i // 10}", "address": "10.100.100.100", "port": 10000 + i} for i in range(500)]
    token = private_file(tmp_path / "writer", secret("writer"))
    s.cli("--token-file", token, "import", "--ttl", "1h", "-", stdin=json.dumps({"services": services}))
    assert_fits(s, len(services), 100000)


def test_a_deployment_fits_the_defaults(server, tmp_path):
    s = server(options={"access.tokens": token_file(tmp_path)})
    n = 500
    options = ["CHECK", "ttl 1h"]
    for k in range(10):
        options += ["TAG", f"traefik.http.routers.payroll{k}.entrypoints=websecure"]
    for k in range(5):
        options += ["META", f"deployment-{k}", "0123456789abcdef" * 2]
    with connect(s, "writer") as c:
        for i in range(n):
            c.send("REGISTER", "payroll", "10.0.0.1", i + 1, "ID", f"i{i}", *options)
            c.send("REPORT", "payroll", f"i{i}", "passing")
        assert not [reply for reply in (c.read() for _ in range(2 * n)) if isinstance(reply, Error)]
    assert_fits(s, n, 15000)


def test_every_interface_names_the_quota(server, tmp_path):
    tokens = token_file(tmp_path, writer="write=payroll storage_quota=8k rate_quota=10")
    s = server(options={"access.tokens": tokens, "access.anonymous": "write=public storage_quota=1"})
    service = {"Name": "payroll", "ID": "a", "Address": "10.0.0.1", "Check": {"TTL": "1h"}}
    large = {**service, "Meta": {f"k{k}": "v" * 500 for k in range(20)}}
    assert put(s, "/v1/agent/service/register", service)[0] == 200
    for target, body in (("/v1/agent/service/register", large),
                         ("/v1/catalog/register", {"Node": "n", "Address": "10.0.0.2",
                                                   "Service": {"Service": "payroll", "Meta": large["Meta"]}})):
        status, text = put(s, target, body)
        assert status == 429
        assert "storage quota of 8192 bytes" in text
    assert 'token "anonymous" would exceed its storage quota' in str(run(s, "none", "REGISTER public 10.0.0.1 80"))
    refused = s.cli("register", "public", "10.0.0.1", 80, check=False)
    assert refused.returncode == 1
    assert "raise its storage_quota" in refused.stderr

    with connect(s, "writer") as c:
        _, error = until_refused(lambda i: c.call("REPORT", "payroll", "a", ("critical", "passing")[i % 2]), 1000)
        assert 'QUOTA token "writer" has exceeded its write rate quota of 10 bytes per second' in error
        for _ in range(10):  # Moves the quota out of reach, however slow the machine is.
            assert run(s, "admin", "DRAIN payroll a OFF") == 0
            assert c.call("DRAIN", "payroll", "a") > 0
        for status, text in (put(s, "/v1/agent/check/pass/service:a"),
                             put(s, "/v1/agent/service/maintenance/a?enable=false"),
                             put(s, "/v1/instances/payroll/a?drain=no")):
            assert status == 429
            assert "write rate quota" in text
        assert not isinstance(c.call("RENEW", "payroll", "a"), Error)
    assert put(s, "/v1/agent/service/register", service)[0] == 200
    assert put(s, "/v1/agent/service/deregister/a")[0] == 200
    counts = metrics(s)
    assert counts['rollcall_quota_refusals_total{token="writer",quota="storage"}'] == 2
    assert counts['rollcall_quota_refusals_total{token="writer",quota="rate"}'] == 4
    assert counts['rollcall_token_stored_bytes{token="writer"}'] == 0


def test_silences_count_towards_the_rate(server, tmp_path):
    s = server(options={"access.tokens": token_file(tmp_path, writer="write=payroll rate_quota=10")})
    with connect(s, "writer") as c:
        _, error = until_refused(lambda i: c.call("SILENCE", "payroll", f"{i + 100}s"), 1000)
        assert "write rate quota" in error
        assert not isinstance(c.call("SILENCE", "payroll", "0"), Error)
        assert "write rate quota" in until_refused(lambda i: c.call("SILENCE", "payroll", "0"), 1000)[1]


def test_catalog_failures_take_effect_at_the_storage_quota(server, tmp_path):
    s = server(options={"access.tokens": token_file(tmp_path, writer="write=payroll storage_quota=20k")})

    def register(i, status, output, **members):
        check = {"CheckID": "k", "ServiceID": "a", "Status": status, "Output": output}
        return put(s, "/v1/catalog/register", {"Node": f"n{i}", "Address": "10.0.0.2", "Check": check, **members})[0]

    n = 0
    while register(n, "passing", "", Service={"Service": "payroll", "ID": "a"}) == 200:
        n += 1
    assert n > 5
    assert [register(i, "critical", "e" * 1000) for i in range(n)] == [200] * n


def test_usage_survives_a_restart_and_a_reload_raises_the_quota(server, tmp_path):
    tokens = token_file(tmp_path, writer="write=payroll storage_quota=300k")
    s = server(options={"access.tokens": tokens}, dev=False)
    with connect(s, "writer") as c:
        assert until_refused(lambda i: c.call("REGISTER", "payroll", "10.0.0.1", i + 1, *LARGE), 10)[0] == 2
    stored = usage(s, "writer")["stored_bytes"]
    s.restart()
    admin = private_file(tmp_path / "admin", secret("admin"))
    assert f"stored_bytes={stored}," in s.cli("--token-file", admin, "status", "tokens").stdout
    with connect(s, "writer") as c:
        assert isinstance(c.call("REGISTER", "payroll", "10.0.0.2", 80, *LARGE), Error)
        token_file(tmp_path, writer="write=payroll storage_quota=1m")
        s.signal(signal.SIGHUP)
        wait_until(lambda: usage(s, "writer")["storage_quota"] == MIB, what="the new quota applies")
        assert not isinstance(c.call("REGISTER", "payroll", "10.0.0.2", 80, *LARGE), Error)


@pytest.mark.extended
def test_nodes_share_the_usage_of_a_token(cluster, tmp_path):
    c = cluster(nodes=2, options={"access.tokens": token_file(tmp_path, writer="write=payroll rate_quota=1k")})
    with connect(c[0], "writer") as first, connect(c[1], "writer") as second:
        def change(i):
            client = (first, second)[i % 2]
            return client.call("REGISTER", "payroll", "10.0.0.1", i + 1, "ID", "a", "CHECK", "ttl 1h", *LARGE)

        n, error = until_refused(change, 100)
        assert "write rate quota" in error
        assert n in (6, 7)  # The burst is 5.1 instances, and a node may not have seen the other's latest write.

        def is_same(name):
            return usage(c[0], "writer")[name] == usage(c[1], "writer")[name]

        wait_until(lambda: is_same("written_bytes") and is_same("stored_bytes"), what="the nodes agree")
        _, error = until_refused(lambda i: first.call("REPORT", "payroll", "a", ("critical", "passing")[i % 2]), 100)
        assert "write rate quota" in error
        for client in (first, second):  # One of them gets the error from its peer.
            assert "QUOTA" in str(client.call("REPORT", "payroll", "a", "passing"))


def test_aliases_are_charged_for_their_addresses(server, tmp_path):
    """The target grows after the aliases were admitted. Each has another host name, so that they share nothing."""
    def set_quota(size):
        return token_file(tmp_path, writer=f"write=* read=* storage_quota={size}")

    def register_all(client, rows):
        pipe = s.redis(password=secret(client)).pipeline(transaction=False)
        for row in rows:
            pipe.execute_command("REGISTER", *row)
        pipe.execute()

    def incomplete():
        with connect(s, "admin") as c:
            return [row["id"] for row in listed(c, "app") if "storage_quota" in (row.get("incomplete") or "")]

    def n_addresses(id):
        return len(s.query_records(s.name(id, "app"), "AAAA", tcp=True))

    s = server(options={"access.tokens": set_quota("1m")})
    register_all("admin", [(f"via{i}", s.name("db"), 80) for i in range(200)])
    register_all("writer", [("app", s.name(f"via{i}"), 80, "ID", f"a{i}") for i in range(200)])
    plain = usage(s, "writer")["stored_bytes"]
    register_all("admin", [("db", f"fd00::{i + 1:x}", 80) for i in range(500)])
    limited = wait_until(incomplete)[0]
    wait_until(lambda: n_addresses(limited) == 8)
    assert MIB < usage(s, "writer")["stored_bytes"] < MIB * 1.1
    assert run(s, "writer", "REGISTER more 10.0.0.1 80").startswith("QUOTA")

    set_quota("4m")
    s.signal(signal.SIGHUP)
    wait_until(lambda: usage(s, "writer")["stored_bytes"] > plain + 200 * 7500 and n_addresses(limited) == 500)
    with connect(s, "writer") as c:
        for i in range(200):
            c.call("DEREGISTER", "app", f"a{i}")
    assert usage(s, "writer")["stored_bytes"] == 0
