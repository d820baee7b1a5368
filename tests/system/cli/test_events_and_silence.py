"""`rollcall events` and `rollcall silence`: alert history and notification silencing."""

import json
import re

from cli_process import CliProcess
from http_client import http_request


def test_events(server):
    s = server()
    s.cli("register", "web", "10.0.0.1", "80", "--id", "a", "--check", "ttl 1h")
    s.cli("report", "web", "a", "passing")
    assert s.cli("events", "--alerts").stdout == ""
    with CliProcess(s, "events", "--follow", "web") as follower:
        s.cli("report", "web", "a", "critical", "disk full")
        follower.wait_line("  critical  service_down  web")
        s.cli("report", "web", "a", "passing")
        follower.wait_line("  info      service_up    web  after ")
        lines = s.cli("events").stdout.splitlines()
        assert lines == follower.lines()
    assert lines[0].endswith("  audit     registered    web a  address=10.0.0.1  state=starting  token=anonymous  "
                             "client=127.0.0.1  interface=resp")
    assert re.fullmatch(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d  warning   critical      web a  ttl 1h: disk full", lines[3])
    [last] = s.cli("events", "--count", "1", "--json", "web").stdout.splitlines()
    event = json.loads(last)
    assert event["event"] == "service_up" and event["id"] is None and event["served"] == 1 and event["duration_ms"] >= 0
    assert s.cli("events", "db").stdout == ""


def test_silence_over_http(server):
    s = server()
    status, _, text = http_request(s, "PUT", "/v1/silences/Db-*?duration=2h&note=a%20move")
    assert (status, [(x["service"], x["note"]) for x in json.loads(text)]) == (200, [("db-*", "a move")])
    s.wait_log("event=silenced service=Db-* duration=2h token=anonymous client=127.0.0.1 interface=http")
    for target, error in (("db-*", "missing duration"), ("db-*?duration=", "invalid duration"),
                          ("db-*?duration=367d", "invalid duration"), ("db-*?duration=0&reason=x", "unknown or"),
                          ("db-*?duration=0&note=" + "x" * 101, "the note exceeds"), ("a!b?duration=1h", "invalid")):
        status, _, text = http_request(s, "PUT", f"/v1/silences/{target}")
        assert status == 400 and text.startswith(error), target
    assert [x["service"] for x in json.loads(s.cli("silence", "--json").stdout)] == ["db-*"]
    assert json.loads(http_request(s, "PUT", "/v1/silences/db-*?duration=0")[2]) == []


def test_silence_of_a_compound_duration(server):
    s = server()
    assert http_request(s, "PUT", "/v1/silences/web?duration=1h30m")[0] == 200
    assert re.search(r"web +1h(30|29)m", s.cli("silence").stdout)


def test_silence(server):
    s = server()
    assert s.cli("silence").stderr == "no active silences\n"
    s.cli("silence", "--note", "deploying", "web", "2h")
    assert s.cli("silence", "wbe", "0").stderr == "warning: service wbe has no registered instances\n"
    assert s.cli("silence", "db-*", "30").stderr == ""
    head, web, db = s.cli("silence").stdout.splitlines()
    assert re.fullmatch(r"web +(2h|1h59m|71\d\ds|119m) +anonymous +deploying", web) and db.startswith("db-* ")
    s.cli("silence", "web", "0")
    assert [x["service"] for x in json.loads(s.cli("silence", "--json").stdout)] == ["db-*"]
    assert s.cli("silence", "web", check=False).returncode == 2
    assert 'invalid duration "soon"' in s.cli("silence", "web", "soon", check=False).stderr
