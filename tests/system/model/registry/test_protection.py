"""Protection mode and flap suppression: their effect on responses, their duration, and how they are reported."""

import re
import signal

import pytest

from dns_client import extended_error
from listing import alerts, instance, state
from waiting import stays, wait_until

WEB = "web.service.local"
N = 10
PROTECTION = "[service web]\nprotect_threshold = 50\nprotect_time = {}\nanswer = all\n"
ALL = sorted(f"10.0.0.{i}" for i in range(N))


def register_all(s, ttl=2):
    for i in range(N):
        s.call("REGISTER", "web", f"10.0.0.{i}", 80, "ID", f"i{i}", "TTL", 60)
    assert sorted(s.query_records(WEB)) == ALL
    for i in range(N if ttl != 60 else 0):
        s.call("REGISTER", "web", f"10.0.0.{i}", 80, "ID", f"i{i}", "TTL", ttl)


def ede_text(s):
    return (extended_error(s.query(WEB, use_edns=0)) or (None, None))[1]


def info(s, field):
    return s.call("INFO", "registry")[field]


def test_mass_expiry_without_protection_removes_all_instances(server):
    s = server(options={"dns.answer": "all"})
    register_all(s)
    wait_until(lambda: s.query_records(WEB) == [], what="all instances leave DNS")
    assert s.call("LIST", "web") == []


def test_mass_expiry_starts_protection_mode(server):
    s = server(config=PROTECTION.format("1h"))
    register_all(s)
    wait_until(lambda: ede_text(s) == "protection mode: 10 registered, 0 passing, 10 served", what="protection starts")
    assert sorted(s.query_records(WEB)) == ALL
    assert 1 <= s.query(WEB).answer[0].ttl <= 5
    assert state(s, "web", "i0") == "lost" and 1 <= instance(s, "web", "i0")["state_remaining_ms"] <= 3600000
    assert info(s, "services_protected") == 1 and info(s, "protections_total") == 1 and info(s, "state_lost") == N
    listing = s.cli("ls").stdout
    assert re.search(r"web +10 +10 +10 lost, protection mode for (1h|\d+[ms])", listing), listing
    assert re.search(r"i0 .* lost (1h|\d+[ms])\S*, served", s.cli("ls", "web").stdout)
    s.wait_log("event=protection_started service=web")


@pytest.mark.extended
@pytest.mark.seconds(90)
def test_service_that_only_protection_mode_serves_pages(server):
    s = server(config=PROTECTION.format("1h"))
    register_all(s)
    wait_until(lambda: "service_down" in alerts(s, "web"), deadline=60)
    assert sorted(s.query_records(WEB)) == ALL


def test_protection_mode_ends_after_protect_time(server):
    s = server(config=PROTECTION.format("2s"))
    register_all(s)
    s.wait_log("event=protection_started service=web")
    wait_until(lambda: s.query_records(WEB) == [], what="protect_time elapses")
    s.wait_log("event=protection_ended service=web")
    wait_until(lambda: s.call("LIST", "web") == [], what="the lost instances are removed")
    assert info(s, "services_protected") == 0


def test_recovery_ends_protection_mode(server):
    s = server(config=PROTECTION.format("1h"))
    register_all(s)
    wait_until(lambda: ede_text(s) is not None, what="protection starts")
    wait_until(lambda: state(s, "web", "i9") == "lost")
    for i in range(N):
        assert s.call("REGISTER", "web", f"10.0.0.{i}", 80, "ID", f"i{i}", "TTL", 60)[0] == f"i{i}"
    assert ede_text(s) is None and sorted(s.query_records(WEB)) == ALL
    s.wait_log('reason="no longer below protect_threshold"')


def test_deregistration_bypasses_protection_mode(server):
    s = server(config=PROTECTION.format("1h"))
    register_all(s)
    wait_until(lambda: ede_text(s) is not None, what="protection starts")
    for i in range(N):
        assert s.call("DEREGISTER", "web", f"i{i}") == 1
    assert s.query_records(WEB) == [] and s.call("LIST", "web") == []
    register_all(s, ttl=60)
    for i in range(N):
        s.call("DEREGISTER", "web", f"i{i}")
    assert s.query_records(WEB) == []


def test_reload_disables_protection_mode(server):
    s = server(config=PROTECTION.format("1h"))
    register_all(s)
    wait_until(lambda: ede_text(s) is not None, what="protection starts")
    s.write("rollcalld.conf", PROTECTION.format("1h").replace("= 50", "= 0"))
    s.signal(signal.SIGHUP)
    wait_until(lambda: s.query_records(WEB) == [], what="protection mode ends")
    s.wait_log('reason="protect_threshold was set to 0"')


def test_flapping_instance_is_suppressed(server):
    s = server(options={"health.flap_changes": 3, "health.flap_hold": 8})
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", 0, "CHECK", "ttl 1h")
    for _ in range(2):
        s.call("REPORT", "web", "a", "PASSING")
        s.call("REPORT", "web", "a", "CRITICAL")
    s.call("REPORT", "web", "a", "PASSING")
    assert state(s, "web", "a") == "held" and 1 <= instance(s, "web", "a")["state_remaining_ms"] <= 8000
    assert re.search(r"^a .* held [1-8]s", s.cli("ls", "web").stdout, re.M)
    assert info(s, "flap_suppressions_total") == 1 and info(s, "state_held") == 1
    s.wait_log('new=held reason="flapping, consecutive suppression 1')
    stays(lambda: s.query_records(WEB) == [], 1.0, "the suppressed instance is not served")
    wait_until(lambda: s.query_records(WEB) == ["10.0.0.1"], what="flap suppression ends")
    s.call("REPORT", "web", "a", "CRITICAL")
    assert 8000 < instance(s, "web", "a")["state_remaining_ms"] <= 16000  # twice as long
