"""The query log, as `rollcall queries`, HTTP clients and dnstap readers see it."""
import contextlib
import glob
import json
import os
import signal
import socket
import struct
import subprocess
import time

import dns.message
import pytest

import hosts
from http_client import http_request
from local_user import as_user
from resp_client import Error, RespClient
from tools import Tool
from upstream import ADDRESS, Upstream
from listing import pairs
from waiting import TIMEOUT_S, wait_until

WEB = "web.service.local."


def counter(s, name):
    return s.redis().info("dns")["querylog_" + name]


@contextlib.contextmanager
def queries(nodes, *args):
    """Runs `rollcall queries` at the first node, and yields the process once it reads from all nodes."""
    before = [counter(s, "readers") for s in nodes]
    command = [nodes[0].client, "-s", "unix:" + nodes[0].unix_path, "queries", *args]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            wait_until(lambda: all(counter(s, "readers") > n for s, n in zip(nodes, before)))
            yield process
        finally:
            process.kill()


def output(process):
    text, errors = process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 0, errors
    return text


def flood(s, until):
    """Sends queries, each of which must be answered, until the condition holds. Returns their number."""
    packet = dns.message.make_query(".".join(["x" * 55] * 4) + ".service.local", "A").to_wire()
    with s.dns.udp_socket() as client:
        for sent in range(50, 200_000, 50):
            for _ in range(50):
                client.send(packet)
            for _ in range(50):
                client.recv(2048)
            if sent % 1000 == 0 and until():
                return sent
    raise AssertionError("no entry was dropped")


def test_every_response_path_is_logged_once(server):
    with Upstream() as upstream:
        s = server(options={"forward.upstreams": upstream.address})
        s.cli("register", "web", "10.0.0.1", 80, "--id", "a")
        s.query("unlogged.service.local")
        cases = [(WEB, "A", "udp", "NOERROR", ["10.0.0.1"])] * 2  # built, then cached
        cases += [("one.example.com.", "A", "udp", "NOERROR", [ADDRESS])] * 2
        cases += [("two.example.com.", "A", "tcp", "NOERROR", [ADDRESS]),
                  ("a." + WEB, "A", "tcp", "NOERROR", ["10.0.0.1"]), ("\\027[2J." + WEB, "MX", "udp", "NXDOMAIN", [])]
        with queries([s], "--json", "-n", str(len(cases))) as process:
            for name, rdtype, transport, _, _ in cases:
                s.query(name, rdtype, tcp=transport == "tcp")
            lines = [json.loads(line) for line in output(process).splitlines()]
    assert [(x["name"], x["type"], x["transport"], x["rcode"], x["answer"]) for x in lines] == cases
    assert {x["client"] for x in lines} == {"127.0.0.1"}


def test_a_service_name_selects_all_its_names(server):
    s = server(options={"dns.domain": "Service.Local"})
    names = ["My-App.service.local.", "v2.my_app.service.local.", "_my_app._tcp.service.local."]
    with queries([s], "my_app", "-n", "3") as process:
        for name in ["my-app.db.service.local.", "my-app2.service.local.", "service.local.", *names]:
            s.query(name)
        lines = output(process).splitlines()
    assert [x.split()[1:] for x in lines] == [["127.0.0.1", n, "A", "NXDOMAIN"] for n in names]


def test_uncommon_types_are_printed_in_hex(server):
    """ldns would look up each of these 7,200 ports in /etc/services."""
    rdata = bytes([192, 0, 2, 1, 6]) + b"\xff" * 900

    def with_wks(query):
        record = struct.pack("!HHHIH", 0xc00c, 11, 1, 60, len(rdata)) + rdata
        response = dns.message.make_response(query)
        response.use_edns(False)
        wire = response.to_wire()
        return wire[:6] + b"\0\1" + wire[8:] + record

    with Upstream(with_wks) as upstream:
        s = server(options={"forward.upstreams": upstream.address})
        with queries([s], "--json", "-n", "1") as process:
            s.dns.send_udp(dns.message.make_query("example.com", "WKS", use_edns=0).to_wire())
            assert json.loads(output(process))["answer"] == ["\\# 905 " + rdata.hex()]


@pytest.mark.invariant
@pytest.mark.skipif(hosts.skip_reason() is not None, reason=str(hosts.skip_reason()))
def test_only_operators_read_all_queries_without_a_token(server):
    s = server(files={"group": "root:x:0:\nrollcall:x:4242:\n"},
               through=["unshare", "--mount", "sh", "-c", 'mount --bind group /etc/group && exec "$@"', "sh"])
    os.chmod(s.directory, 0o755)
    tcp = (s.registry_host, s.registry_port)

    def is_allowed(address, *args):
        with RespClient(address) as c:
            reply = c.call("QUERIES", *args)
        if isinstance(reply, Error):
            assert reply.startswith("NOPERM") and "run as root" in reply and "group rollcall" in reply
        return not isinstance(reply, Error)

    assert is_allowed(s.unix_path, "*") and is_allowed(tcp, "*")
    assert http_request(s, "GET", "/v1/queries")[0] == 200
    with as_user(65534, groups=[4241]):
        for address in s.unix_path, tcp:
            assert is_allowed(address, "web")
            for args in ["*"], ["*", "TOP"], ["."], ["debian.org"], ["service.local"]:
                assert not is_allowed(address, *args)
        assert http_request(s, "GET", "/v1/queries?top")[0] == 403
    with as_user(65534, gid=4242):
        assert is_allowed(s.unix_path, "*")
    with as_user(65534, groups=range(4000, 4300)):
        assert is_allowed(s.unix_path, "*")


@pytest.mark.invariant
def test_health_check_cannot_read_all_queries(server):
    s = server()
    s.cli("register", "spy", "127.0.0.1", 80, "--check", f"http://{s.http}/v1/queries")
    assert "403" in s.wait_log("new=critical")[0]


def test_rankings_cover_the_cluster(cluster):
    a, b = cluster(nodes=2)
    with queries([a, b], "--top", "--json", "--duration", "1h") as process:
        assert "counting" in process.stderr.readline()
        for s, name in [(a, "service.local"), (a, WEB), (b, WEB.upper()), (b, WEB)]:
            s.query(name)
        wait_until(lambda: counter(a, "entries") == counter(b, "entries") == 2)
        process.send_signal(signal.SIGINT)
        assert json.loads(output(process)) == {
            "total": 4, "dropped": 0, "names": [{"name": WEB, "count": 3}, {"name": "service.local.", "count": 1}],
            "clients": [{"client": "127.0.0.1", "count": 4}], "nxdomains": [{"name": WEB, "count": 3}]}


def test_node_that_is_down_is_named_and_joins_when_it_returns(cluster):
    a, b = cluster(nodes=2)
    b.stop()
    wait_until(lambda: pairs(a.call("NODES")[1])["address"] is None)
    with queries([a], "--count", "1") as process:
        assert "queries at node n1 are missing: the node is down" in process.stderr.readline()
        b.start()
        wait_until(lambda: counter(b, "readers") == 1)
        b.query(WEB)
        assert "  n1  " in output(process)


def test_rankings_are_printed_but_fail_if_the_server_is_lost(server):
    s = server()
    with queries([s], "--top", "--duration", "1h") as process:
        assert "counting" in process.stderr.readline()
        s.kill()
        assert "retrying" in process.stderr.readline()
        process.send_signal(signal.SIGINT)
        assert "queries: 0" in process.communicate(timeout=TIMEOUT_S)[0]
    assert process.returncode == 3


def test_rankings_fail_without_the_list_of_nodes():
    """Results from one node must not pass for those of the whole cluster."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(TIMEOUT_S)
        command = [os.environ["ROLLCALL"], "-s", f"127.0.0.1:{listener.getsockname()[1]}", "queries", "--top"]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
            with listener.accept()[0] as connection:
                assert b"HELLO" in connection.recv(4096)
                connection.sendall(b"%1\r\n+rollcall_protocol\r\n:1\r\n")
                assert b"NODES" in connection.recv(4096)
                connection.sendall(b"-ERR out of memory\r\n")
                errors = process.communicate(timeout=TIMEOUT_S)[1]
    assert process.returncode == 1 and "out of memory" in errors


@pytest.mark.invariant
def test_scopes_limit_the_log(server, tmp_path):
    (tmp_path / "tokens").touch(0o600)
    (tmp_path / "tokens").write_text("root root-secret admin\nweb web-secret read=web\n")
    s = server(options={"access.tokens": tmp_path / "tokens"})
    cursor = json.loads(http_request(s, "GET", "/v1/queries", token="root-secret")[2])["cursor"]
    expected = {"web": 200, "v2." + WEB: 200, "db": 403, "*": 403, ".": 403, "service.local": 403, "web.com": 403,
                "_tcp.service.local": 403, "web.db.service.local": 403, "web&cursor=" + cursor: 400, "a..b": 400}
    assert {name: http_request(s, "GET", "/v1/queries?name=" + name, token="web-secret")[0] for name in expected} == \
        expected


def test_a_slow_reader_loses_counted_entries(server):
    s = server()
    cursor = pairs(s.call("QUERIES", "*"))["cursor"]
    sent = flood(s, until=lambda: counter(s, "dropped_reader"))
    wait_until(lambda: counter(s, "entries") + counter(s, "dropped_worker") == sent)
    while (reply := pairs(s.call("QUERIES", "*", "CURSOR", cursor)))["queries"]:
        sent -= len(reply["queries"])
    assert reply["dropped"] == sent > 0


def test_a_stream_prints_its_backlog_when_the_duration_ends(server):
    s = server()
    with queries([s], "--duration", "2s") as process:
        s.query(WEB)
        os.read(process.stdout.fileno(), 1000)
        process.send_signal(signal.SIGSTOP)
        sent = flood(s, until=lambda: True)
        wait_until(lambda: counter(s, "entries") == sent + 1)
        time.sleep(2)
        process.send_signal(signal.SIGCONT)
        assert len(output(process).splitlines()) == sent


@pytest.mark.invariant
def test_other_tokens_cannot_occupy_all_readers(server, tmp_path):
    (tmp_path / "tokens").touch(0o600)
    (tmp_path / "tokens").write_text("".join(f"{x} {x}-secret-1 read=web\n" for x in "abcdef"))
    s = server(options={"access.tokens": tmp_path / "tokens"})

    def poll(name, cursor=""):
        status, _, body = http_request(s, "GET", "/v1/queries?name=web" + cursor, token=name + "-secret-1")
        assert status == 200, body
        return "&cursor=" + json.loads(body)["cursor"]

    first = poll("a")
    for cursor in [poll("b") for _ in range(12)]:
        poll("b", cursor)
    for name in "bcde" * 10 + "f":
        poll(name)
    poll("a", first)


def read_dnstap(path):
    return [line.split()[-1] for line in Tool("dnstap-read").accepts(path).splitlines()]


def test_dnstap_files_survive_rotation_and_restart(server):
    s = server(options={"dns.dnstap": "{directory}/tap"})
    s.query("a.service.local", tcp=True)
    wait_until(lambda: "a.service.local" in Tool("dnstap-read").run(s.path("tap")).stdout)
    details = Tool("dnstap-read").accepts("-y", s.path("tap"))
    assert all(x in details for x in ["CLIENT_RESPONSE", "socket_protocol: TCP", "127.0.0.1", "status: NXDOMAIN"])
    os.rename(s.path("tap"), s.path("tap.0"))
    wait_until(lambda: os.path.exists(s.path("tap")))
    s.query("b.service.local")
    s.restart()
    s.query("c.service.local")
    s.stop()
    assert [read_dnstap(p) for p in sorted(glob.glob(s.path("tap*")))] == [[f"{x}.service.local/IN/A"] for x in "cab"]
    assert os.stat(s.path("tap")).st_mode & 0o777 == 0o600


def test_dnstap_reaches_a_collector_that_starts_later(server):
    s = server(options={"dns.dnstap": "unix:{directory}/socket"})
    s.wait_log("dnstap_failing")
    with subprocess.Popen([Tool("fstrm_capture").program, "-t", "protobuf:dnstap.Dnstap", "-u", s.path("socket"),
                           "-w", s.path("tap")]) as collector:
        try:
            s.wait_log("dnstap_recovered")
            s.query(WEB, "SRV")
            s.stop()
        finally:
            collector.terminate()
    assert read_dnstap(s.path("tap")) == ["web.service.local/IN/SRV"]


def test_a_stalled_collector_blocks_neither_dns_nor_shutdown(server):
    s = server(options={"dns.dnstap": "unix:{directory}/socket"})
    with socket.socket(socket.AF_UNIX) as collector:
        collector.bind(s.path("socket"))
        collector.listen()
        with collector.accept()[0]:
            flood(s, until=lambda: counter(s, "dropped_dnstap"))
            s.stop()


def test_the_server_log_can_be_json(server):
    s = server(options={"server.log_format": "json"})
    s.cli("register", "web", "10.0.0.1", 80)
    s.stop()
    assert any(line.get("service") == "web" for line in [json.loads(text) for text in s.log().splitlines()])
