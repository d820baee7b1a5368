"""gRPC health checks against a real gRPC server."""

import subprocess

import pytest

pytest.importorskip("grpc", reason="apt-get install python3-grpcio")

from grpc_health import NOT_SERVING, SERVING, HealthTarget  # noqa: E402
from http_client import register  # noqa: E402
from listing import check, state  # noqa: E402
from waiting import wait_until  # noqa: E402


def probed(s, port, spec, expected, id="a"):
    s.call("REGISTER", "web", "127.0.0.1", port, "ID", id, "TTL", "0", "CHECK", f"{spec} timeout=20s")
    wait_until(lambda: state(s, "web", id) != "starting", what=f"the first result of {spec}")
    assert check(s, "web", id) == expected


def test_states_of_services(server):
    s = server()
    with HealthTarget({"": SERVING, "shop.Cart": SERVING, "shop.Pay": NOT_SERVING}) as t:
        probed(s, t.port, "grpc:// interval=1h", ("passing", "SERVING"), "whole")
        probed(s, t.port, "grpc:///shop.Cart interval=1h", ("passing", "SERVING"), "cart")
        probed(s, t.port, "grpc:///shop.Pay interval=1h", ("critical", "NOT_SERVING"), "pay")
        probed(s, t.port, "grpc:///shop.Gone interval=1h", ("critical", 'unknown gRPC service "shop.Gone"'),
               "gone")


def test_instance_fails_and_recovers(server):
    s = server()
    with HealthTarget() as t:
        probed(s, t.port, "grpc:// interval=100ms", ("passing", "SERVING"))
        t.services[""] = NOT_SERVING
        wait_until(lambda: s.query_records("web.service.local") == [], what="the instance leaves DNS")
        t.services[""] = SERVING
        wait_until(lambda: s.query_records("web.service.local") == ["127.0.0.1"], what="the instance returns to DNS")
    wait_until(lambda: state(s, "web", "a") == "critical", what="the check fails")
    assert check(s, "web", "a") == ("critical", "connection refused")


def test_an_idle_connection_does_not_hold_up_a_graceful_stop(server):
    s = server()
    with HealthTarget() as t:
        s.call("REGISTER", "web", "127.0.0.1", t.port, "ID", "a", "CHECK", "grpc://")
        wait_until(lambda: state(s, "web", "a") == "passing")
        s.call("DEREGISTER", "web", "a")
        assert t.server.stop(grace=60).wait(20)  # The server closes an idle connection after 30 s anyway.


def test_missing_health_service_is_critical(server):
    s = server()
    with HealthTarget(has_health=False) as t:
        probed(s, t.port, "grpc:// interval=1h", ("critical", "the server does not implement grpc.health.v1"))


def self_signed_certificate(tmp_path):
    files = str(tmp_path / "cert.pem"), str(tmp_path / "key.pem")
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-days", "2", "-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", files[1],
                    "-out", files[0]],
                   check=True, capture_output=True)
    return files


def test_tls_skip_verify_is_honoured_over_http(server, tmp_path):
    s = server()
    with HealthTarget(certificate=self_signed_certificate(tmp_path)) as t:
        grpc = {"GRPC": f"127.0.0.1:{t.port}", "GRPCUseTLS": True, "Interval": "1h", "Timeout": "20s"}
        assert register(s, "web", ID="a", Address="127.0.0.1", Check={**grpc, "TLSSkipVerify": True}) == 200
        assert register(s, "web", ID="b", Address="127.0.0.2", Check={**grpc, "TLSSkipVerify": False}) == 200
        wait_until(lambda: "starting" not in (state(s, "web", "a"), state(s, "web", "b")), what="both checks have run")
        assert s.query_records("web.service.local") == ["127.0.0.1"]


def test_tls(server, tmp_path):
    files = self_signed_certificate(tmp_path)
    with HealthTarget(certificate=files) as t:
        s = server(options={"health.ca_file": files[0]})
        probed(s, t.port, "grpcs:// interval=1h", ("passing", "SERVING"))
        s = server()
        probed(s, t.port, "grpcs:// interval=1h", ("critical", "invalid peer certificate: self-signed certificate"))
        probed(s, t.port, "grpcs:// interval=1h insecure=yes", ("passing", "SERVING"), "b")


def test_grpc_check_in_a_consul_service_file(server, tmp_path):
    with HealthTarget({"shop.Cart": SERVING}) as t:
        (tmp_path / "shop.json").write_text(
            '{"service": {"name": "shop", "address": "127.0.0.1", "port": %d,'
            ' "check": {"grpc": "127.0.0.1:%d/shop.Cart", "interval": "1h"}}}' % (t.port, t.port))
        s = server(options={"registry.services_dir": str(tmp_path)})
        wait_until(lambda: s.query_records("shop.service.local") == ["127.0.0.1"])
