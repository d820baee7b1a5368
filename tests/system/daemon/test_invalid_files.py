"""A file that would fail the next start is reported while the server or the agent still runs."""

import json

import pytest

from agent_site import put
from certificates import reload
from waiting import lasts, wait_until

pytestmark = [pytest.mark.extended, pytest.mark.seconds(60)]

ZONE = "www 60 A 192.0.2.1\n"
WEB = {"name": "web", "address": "10.0.0.1", "port": 80}
STRAY_COMMA = '{"service": {"name": "web",\n"port": 80,}}'


def alerts(s):
    return {alert["id"]: alert for alert in json.loads(s.cli("alerts", "--json").stdout)}


def findings(done):
    return [(f["state"], f["message"]) for f in json.loads(done.stdout) if f["check"] == "files"]


def doctor(s):
    return findings(s.cli("doctor", "--json", check=False))


def events(s):
    return [event for event in s.cli("events").stdout.splitlines() if "configuration" in event]


def test_failed_reload_alerts_until_the_file_is_corrected(lone_host, server):
    s = server(config="[dns]\nzone_file = {directory}/zone\n", files={"zone": ZONE})
    s.write("zone", ZONE + "key 60 A hunter2\n")
    (state, message), = doctor(s)
    assert state == "error" and f"{s.path('zone')}:2: " in message

    reload(s, "reload_failed")
    alert = wait_until(lambda: alerts(s).get("configuration"))
    assert alert["severity"] == "warning" and alert["reason"].startswith(f"{s.path('zone')}:2 ")
    assert "hunter2" not in s.cli("alerts").stdout + s.cli("events").stdout
    assert "zone:2" in s.cli("status").stdout

    s.write("zone", ZONE)
    wait_until(lambda: not alerts(s), what="the alert ends without a reload")
    assert doctor(s) == []


def test_an_emptied_zone_file_alerts(server):
    s = server(config="[dns]\nzone_file = {directory}/zone\n", files={"zone": ZONE})
    s.write("zone", "")
    reload(s, "reload_failed")
    reason = wait_until(lambda: alerts(s).get("configuration"))["reason"]
    assert reason == f"{s.path('zone')} is empty, so the next start will drop its records"


def test_missing_file_is_named(server):
    s = server(config="")
    s.write("rollcalld.conf", "[dns]\nzone_file = /missing.zone\n")
    reload(s, "reload_failed")
    assert wait_until(lambda: alerts(s).get("configuration"))["reason"].startswith("/missing.zone is invalid or")
    s.write("rollcalld.conf", "")
    reload(s)
    wait_until(lambda: not alerts(s))


def test_the_alert_names_a_path_with_a_space(server):
    s = server(config="")
    s.write("rollcalld.conf", "[registry]\npassword_file = /missing dir/secret\n")
    reload(s, "reload_failed")
    assert wait_until(lambda: alerts(s).get("configuration"))["reason"].startswith("/missing dir/secret is invalid or")


def test_invalid_service_file_alerts_before_and_after_a_restart(server, start_agent, tmp_path):
    directory = tmp_path / "services.d"
    put(directory, "web.json", WEB)
    s = server(config=f"[registry]\nservices_dir = {directory}\n", options={"store.type": "sqlite"})
    start_agent(s).wait_log("event=files_left_to_server")
    put(directory, "web.json", STRAY_COMMA)
    reason = wait_until(lambda: alerts(s).get("configuration"))["reason"]
    assert reason.startswith(f"{directory}/web.json:2 ")
    assert lasts(lambda: list(alerts(s)) == ["configuration"], 10), "the agent leaves the file to the server"

    s.restart()
    assert wait_until(lambda: alerts(s).get("configuration"))["reason"] == reason
    assert not [event for event in events(s) if "restored" in event]
    put(directory, "web.json", WEB)
    wait_until(lambda: not alerts(s))


@pytest.mark.costly
def test_briefly_invalid_files_raise_nothing(server, start_agent, tmp_path):
    s = server(config=f"[registry]\nservices_dir = {tmp_path}/own\n[dns]\nzone_file = {{directory}}/zone\n",
               files={"zone": ZONE})
    agent = start_agent(s)
    wait_until(lambda: json.loads(s.cli("hosts", "--json").stdout))
    s.write("zone", "typo\n")
    reload(s, "reload_failed")
    for directory in "own", "services.d":
        put(tmp_path / directory, "web.json", STRAY_COMMA)
    for program in s, agent:
        program.wait_log("invalid JSON")

    s.write("zone", ZONE)
    for directory in "own", "services.d":
        put(tmp_path / directory, "web.json", WEB)
    assert lasts(lambda: not events(s), 25)


@pytest.mark.parametrize("name, text", [("services.d/web.json", STRAY_COMMA), ("client.conf", "[agent]\ntypo = 1\n")])
@pytest.mark.costly
def test_agent_reports_an_invalid_file(lone_host, server, start_agent, tmp_path, name, text):
    s = server()
    (tmp_path / "client.conf").touch()
    agent = start_agent(s, "--address", "10.0.0.5", env={"ROLLCALL_CONFIG": str(tmp_path / "client.conf")})
    [host] = wait_until(lambda: json.loads(s.cli("hosts", "--json").stdout))
    (tmp_path / name).write_text(text)
    reason = wait_until(lambda: alerts(s).get("configuration of hosts"))["reason"]
    assert f"{host['name'][:50]} at 10.0.0.5" in reason and "rollcall doctor" in reason
    assert "a file is invalid" in s.cli("hosts").stdout
    assert ("warning", f"configuration of hosts: {reason}") in doctor(s)

    if name != "client.conf":
        agent.stop()
        agent.start().wait_log("event=connected", 2)
        assert lasts(lambda: alerts(s), 10)
    (tmp_path / name).write_text("" if name == "client.conf" else json.dumps({"service": WEB}))
    wait_until(lambda: not alerts(s))


def test_doctor_has_the_programs_of_its_host_test_their_files(boot):
    [a] = boot("a")
    a.run("systemctl start rollcalld; rollcall cluster init")

    def errors():
        return [text for state, text in findings(a.attempt("rollcall doctor --json")) if state == "error"]
    assert errors() == []
    a.path("/etc/rollcall/services.d/web.json").write_text(STRAY_COMMA)
    (message,) = errors()
    assert "the agent" in message and "web.json:2: " in message
    a.run("systemctl disable --now rollcall-agent")
    assert errors() == [], "no program reads the file"
    a.run("systemctl enable rollcall-agent")

    a.run("echo '[typo' >>$CONFIG; systemctl stop rollcalld")
    (message,) = errors()
    assert f"{a.etc}/rollcalld.conf:1: " in message


def test_doctor_misses_the_configuration_file_and_a_certificate(boot):
    [a] = boot("a")
    a.run(f"rollcall cluster init; rm {a.state}/etcd.env")
    assert "etcd.env is missing" in a.refusal("rollcall doctor >&2")
    a.run(f"rollcall cluster renew; test -e {a.state}/etcd.env")

    a.run(f"rm $CONFIG {a.state}/member.pem")
    output = a.refusal("rollcall doctor >&2")
    assert "before rollcalld starts again" in output and "member.pem is missing" in output
