"""DNS does not serve a service whose name has a dot. The commands say so when a label or a file gives it one."""

import pytest

from agent_site import put
from fake_engine import FakeEngine
from fake_engine_host import FakeEngineHost
from listing import listed
from waiting import wait_until

EXPLANATION = "web.staging is not in DNS, because its name has a dot; call it web-staging"


@pytest.fixture(params=["label", "file"])
def start(request, server, start_agent, tmp_path):
    """Yields a function that starts a server and an agent with one service, and returns the host and its dry run."""
    with FakeEngine(tmp_path / "engine.sock") as engine:
        def start(service, *client_options, **server_options):
            host = FakeEngineHost(server(**server_options), engine, start_agent)
            if request.param == "label":
                engine.run("web1", {"rollcall.service": service})
            else:
                put(tmp_path / "services.d", "web1.json", {"name": service})
            host.start_agent(*client_options)
            return host, host.server.cli("agent", "--dry-run", "--engine", engine.path, "--services",
                                         tmp_path / "services.d", *client_options, check=False)

        yield start


def test_each_command_says_so(lone_host, start):
    host, dry_run = start("web.staging")
    s = host.server
    wait_until(lambda: [i["state"] for i in listed(s, "web.staging")] == ["passing"])  # Clients of an API can use it.
    assert dry_run.returncode == 0
    host.agent.wait_log(EXPLANATION)
    for output in dry_run.stderr, s.cli("hosts").stdout, s.doctor():
        assert any(EXPLANATION in line and "web1" in line for line in output.splitlines()), output

    doctor = (s.client, "-s", f"{s.registry_host}:{s.registry_port}", "doctor")
    assert "has no address" not in lone_host.output(*doctor)
    named = lone_host.output(*doctor, "web.staging")
    assert any(line.startswith("error") and EXPLANATION in line for line in named.splitlines()), named


def test_other_names_get_no_warning(start):
    host, dry_run = start("web-staging")
    s = host.server
    s.call("REGISTER", "go.micro.greeter", "10.0.0.1", 80)
    wait_until(lambda: listed(s, "web-staging"))
    for output in dry_run.stderr, s.cli("hosts").stdout, s.doctor(), host.agent.log():
        assert "dot" not in output.replace("dotted", "")


@pytest.mark.parametrize("service, advice", [("web.staging", EXPLANATION), ("db", "token grant app write=db")])
def test_a_right_is_advised_only_where_it_would_help(start, tmp_path, service, advice):
    for name, text in ("app", "a" * 20), ("tokens", f"app {'a' * 20} write=web\n"):
        (tmp_path / name).touch(0o600)
        (tmp_path / name).write_text(text)
    host, dry_run = start(service, "--token-file", tmp_path / "app", options={"access.tokens": tmp_path / "tokens"})
    host.agent.wait_log("event=instance_rejected")
    for output in dry_run.stderr, host.agent.log():
        assert advice in output and ("token grant" in output) == (service == "db")
