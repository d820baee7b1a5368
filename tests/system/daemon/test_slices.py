"""Slow work is divided among event loop iterations, and one client's work does not keep the server from others.
The tests count iterations and revisions; tests/bench/operations measures the time."""

import contextlib
import http.client
import json
import os
import signal
import socket
import subprocess
import time

import pytest
import redis

from http_client import TOKENS, http_request, register
from listing import instance, pairs
from memory import resident_kb
from processes import is_stopped
from resp_client import RespClient, encode
from upgrade import addresses
from waiting import TIMEOUT_S, wait_until

WRITES_PER_ITERATION = 256 + 32  # WRITES_PER_TICK, and the rest of a slice
WEB = "/v1/health/service/web"


def fill(s, n, token=""):
    pipe = s.redis(password=token or None).pipeline(transaction=False)
    for i in range(n):
        pipe.execute_command("REGISTER", "web", f"10.0.{i // 250}.{i % 250 + 1}", 80, "ID", f"i{i}", "PRIORITY", i % 3)
    pipe.execute()


def get(s, target, token=""):
    """Returns the response with its body unread."""
    connection = http.client.HTTPConnection(s.http, timeout=TIMEOUT_S)
    connection.request("GET", target, headers={"Connection": "close", **({"X-Consul-Token": token} if token else {})})
    return connection.getresponse()


def service_ids(text):
    return [entry["Service"]["ID"] for entry in json.loads(text)]


def iterations(s):
    return s.redis().info()["loop_iterations"]


@pytest.mark.parametrize("interface", ["protocol", "http"])
def test_check_result_overtakes_other_requests(server, interface):
    s = server(options={"server.log_level": "warn"})
    register(s, "db", ID="db1", Check={"TTL": "1h"})
    before = instance(s, "db", "db1")["revision"]
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(RespClient((s.registry_host, s.registry_port))) for _ in range(41)]
        web = stack.enter_context(contextlib.closing(http.client.HTTPConnection(s.http, timeout=TIMEOUT_S)))
        web.request("GET", "/healthz")
        assert web.getresponse().read() and all(c.call("PING") for c in clients)
        s.signal(signal.SIGSTOP)  # All requests arrive in the same iteration.
        stack.callback(s.signal, signal.SIGCONT)
        wait_until(lambda: is_stopped(s.pid))
        for k, c in enumerate(clients):
            if k != 20:
                c.send_raw(b"".join(encode("REGISTER", f"s{k}", "10.0.0.1", i + 1) for i in range(100)))
            elif interface == "http":
                web.request("PUT", "/v1/agent/check/pass/service:db1")
            else:
                c.send("REPORT", "db", "db1", "PASSING")
        s.signal(signal.SIGCONT)
        assert web.getresponse().status == 200 if interface == "http" else clients[20].read()
    assert 0 < instance(s, "db", "db1")["revision"] - before <= WRITES_PER_ITERATION + 1


@pytest.mark.extended
def test_long_responses_are_complete_and_take_many_iterations(server):
    s = server(options={"server.log_level": "warn"})
    fill(s, 5000)
    external = {"Node": "far", "Address": "10.9.0.1", "Service": {"ID": "last", "Service": "web", "Port": 80}}
    assert http_request(s, "PUT", "/v1/catalog/register", json.dumps(external))[0] == 200
    ids = [f"web:i{i}" for i in range(5000)]

    def fetch(target, body=None):
        before = iterations(s)
        status, headers, text = http_request(s, "POST" if body else "GET", target, body)
        assert (status, headers.get("transfer-encoding")) == (200, "chunked") and iterations(s) - before > 30
        return text

    slow_tests = [f"Checks.Name=={n}" for n in range(40)] + ["Node.ID+matches+`(.?){60}x`"] * 4
    laborious = "+or+".join(slow_tests)  # It has no output to end a slice.
    assert service_ids(fetch(f"{WEB}?filter={laborious}")) == []
    assert service_ids(fetch(f"{WEB}?near=far")) == ["last", *ids]
    assert service_ids(fetch(WEB)) == service_ids(fetch(WEB)) == [*ids, "last"]
    assert len(json.loads(fetch("/v1/services/web"))["instances"]) == 5001
    clusters = json.loads(fetch("/v3/discovery:endpoints", '{"resource_names": ["none", "web"]}'))["resources"]
    assert [[(g["priority"], len(g["lb_endpoints"])) for g in c["endpoints"]] for c in clusters] == \
        [[], [(0, 1668), (1, 1667), (2, 1666)]]
    assert [pairs(e)["id"] for e in s.call("AUDIT", "web", "COUNT", 5000)][:-1] == [f"i{i}" for i in range(1, 5000)]
    assert [pairs(i)["address"] for i in s.call("HOST", "10.9.0.1")] == ["10.9.0.1"]
    with socket.create_connection(s.http.rsplit(":", 1), TIMEOUT_S) as half_closed:
        half_closed.sendall(f"GET {WEB}?filter=Service.Port==80 HTTP/1.0\r\n\r\n".encode())
        half_closed.shutdown(socket.SHUT_WR)
        assert len(service_ids(b"".join(iter(lambda: half_closed.recv(65536), b"")).split(b"\r\n\r\n")[1])) == 5001


@pytest.mark.no_sanitizer  # It encodes 150 MB.
@pytest.mark.extended
def test_slow_readers_use_bounded_memory_and_block_no_other_client(server):
    s = server(options={"server.log_level": "warn"})
    fill(s, 10000)
    before, held = resident_kb(s.pid), []
    for i in range(15):  # Each client requests a different URL and stops reading.
        response = get(s, f"{WEB}?pretty&other={i}")
        assert response.status == 200
        held.append((response, response.read(7_000_000)))
    assert resident_kb(s.pid) - before < 100_000
    expected = http_request(s, "GET", f"{WEB}?pretty")[2].encode()
    assert len(service_ids(expected)) == 10000
    assert all(start + response.read() == expected for response, start in held[::7])
    for response, _ in held:
        response.close()


@pytest.mark.invariant
@pytest.mark.extended
def test_list_survives_changes_and_an_upgrade(server):
    s = server(**addresses())
    fill(s, 10000)  # more than the socket buffers hold
    response = get(s, WEB)
    start = response.read(1000)
    s.call("DEREGISTER", "web", "i0")
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "i0")
    s.call("DEREGISTER", "web", "i9999")
    old = s.process
    s.launch("--replace")
    s.wait_ready()
    assert service_ids(start + response.read()) == [f"web:i{i}" for i in range(9999)]
    assert old.wait(TIMEOUT_S) == 0


def test_head_of_a_long_list_has_no_body(server):
    s = server(options={"server.log_level": "warn"})
    fill(s, 500)
    with socket.create_connection(s.http.rsplit(":", 1), TIMEOUT_S) as c:
        c.sendall(f"HEAD {WEB} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n".encode())
        headers, body = b"".join(iter(lambda: c.recv(65536), b"")).split(b"\r\n\r\n", 1)
    assert headers.startswith(b"HTTP/1.1 200") and body == b""


def test_interrupted_list_does_not_look_complete(server, tmp_path):
    (tmp_path / "tokens").write_text(TOKENS)
    (tmp_path / "tokens").chmod(0o600)
    s = server(config="", options={"access.tokens": tmp_path / "tokens", "access.anonymous": "read=web",
                                   "server.log_level": "warn"})
    fill(s, 10000, "operator-1234")
    response = get(s, f"{WEB}?pretty", "deploy-12345")
    assert response.status == 200
    (tmp_path / "tokens").write_text(TOKENS.replace("deploy-12345", "deploy-67890"))
    subprocess.run([os.environ["ROLLCALLD"], "--reload", str(s.pid)], check=True, timeout=TIMEOUT_S)
    with pytest.raises((http.client.IncompleteRead, ConnectionResetError)):
        response.read()


@pytest.mark.invariant
def test_registration_during_the_removal_of_a_service_file_is_not_lost(server, tmp_path):
    services = [{"name": "web", "id": f"i{i:05}", "address": "10.0.0.1", "port": i + 1} for i in range(10000)]
    (tmp_path / "web.json").write_text(json.dumps({"services": services}))
    s = server(options={"registry.services_dir": str(tmp_path), "server.log_level": "warn"})
    client = s.redis()
    (tmp_path / "web.json").unlink()

    def is_registered():
        if client.info()["instances"] == len(services):
            return False
        try:
            return client.execute_command("REGISTER", "web", "10.0.0.1", 10000, "ID", "i09999")
        except redis.ResponseError as e:
            assert str(e).startswith("UNAVAILABLE")
            return False

    deadline = time.monotonic() + TIMEOUT_S
    while not is_registered():  # A pause could miss the removal.
        assert time.monotonic() < deadline
    wait_until(lambda: client.info()["service_file_instances"] == 0)
    assert client.info()["instances"] == 1


def test_large_service_file_is_applied_in_steps_before_the_reload_returns(server, tmp_path):
    def write(prefix):
        services = [{"name": "web", "id": f"{prefix}{i}", "address": "10.0.0.1", "port": i + 1} for i in range(5000)]
        (tmp_path / "target").write_text(json.dumps({"services": services}))

    (tmp_path / "services.d").mkdir()
    (tmp_path / "services.d" / "web.json").symlink_to(tmp_path / "target")  # Only a reload detects its changes.
    write("a")
    s = server(config="", options={"registry.services_dir": str(tmp_path / "services.d"), "server.log_level": "warn"})
    write("b")
    before = iterations(s)
    subprocess.run([os.environ["ROLLCALLD"], "--reload", str(s.pid)], check=True, timeout=TIMEOUT_S)
    info = s.redis().info()
    assert info["instances"] == info["service_file_instances"] == 5000 and s.query_records("b4999.web.service.local",
                                                                                           "A")
    assert info["loop_iterations"] - before >= 10000 // WRITES_PER_ITERATION
    (tmp_path / "services.d" / "web.json").unlink()
    wait_until(lambda: s.redis().info()["service_file_instances"] == 0)
    write("c")
    (tmp_path / "target").rename(tmp_path / "services.d" / "web.json")
    s.signal(signal.SIGHUP)
    s.stop()  # during the scan
