"""Flap suppression: its effect on responses, its duration, and how it is reported."""

import re

from listing import instance, state
from waiting import stays, wait_until

WEB = "web.service.local"


def info(s, field):
    return s.call("INFO", "registry")[field]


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
